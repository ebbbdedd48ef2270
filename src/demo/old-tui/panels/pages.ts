/** The pages: each has a title, a note beside it, and as many lines as it needs. The caller scrolls them. */
import type { PageName } from '../layout.ts';
import { behind, type Line } from '../look.ts';
import type { State } from '../state.ts';
import { linksPage } from './links-page.ts';
import type { Panel } from './format.ts';
import { clientsPage } from './clients-page.ts';
import { messagesPage } from './messages-page.ts';
import { nodePage } from './node-page.ts';
import { peoplePage } from './people-page.ts';
import { wrap } from '../text.ts';
import { LEVELS } from '../../lessons/levels.ts';
import { LEVEL_KEYS } from '../positions.ts';
import { GLOSSARY } from '../../lessons/glossary.ts';
import { SIGNS } from './tape.ts';

/** The page `name`, in lines of `cells`. */
export function pageOf(name: PageName, state: State, cells: number): Panel {
  const { view } = state;
  // These pages need no cluster.
  if (name === 'words') return wordsPage(state, cells);
  if (name === 'levels') return levelsPage(state, cells);
  if (name === 'run') return runPage(state, cells);
  if (name === 'people') return peoplePage(state, cells);
  if (view === undefined) return { title: 'Starting', note: [], lines: [[' The nodes are starting']] };
  const pages = { node: nodePage, links: linksPage, messages: messagesPage, clients: clientsPage };
  return pages[name]({ state, view, cells });
}

/** Lines that one explanation takes at most. */
const LINES_MAX = 6;

/* The link or command that replays the run. */

const LINK =
  'This link replays the run up to here, and lets you continue. It is in the clipboard, if your browser allows that, and in the address of this page. "oxide-kv replay" takes it, too.';
const COMMAND =
  'This command replays the run up to here, on any machine with the same version, and lets you continue. It is in the clipboard, if your terminal allows that, and is printed when you quit';
const SHORT = '. You can also select all of it here.';
/** Not every shell takes so long a line. */
const LONG = '. It is long: put it into a file, and "oxide-kv replay FILE" plays that.';
/** On a screen of 80 by 24 it is completely visible. */
const SHORT_CHARS_MAX = 1000;

/** The command, without a blank before it, so that it can be selected with the mouse. */
function runPage({ sharedRun }: State, cells: number): Panel {
  const count = Math.ceil(sharedRun.length / cells);
  const parts = Array.from({ length: count }, (_, i) => sharedRun.slice(i * cells, (i + 1) * cells));
  const isLink = sharedRun.includes('#');
  const text = isLink ? LINK : COMMAND + (sharedRun.length > SHORT_CHARS_MAX ? LONG : SHORT);
  return {
    title: 'This run',
    note: [[`${sharedRun.length} characters, Esc closes`, 'dim']],
    lines: [...behind([' '], wrap(text, cells - 2, LINES_MAX)), [], ...behind([], parts, 'accent')],
  };
}

/* The levels: those to solve, and those solved, each with its explanation. */

const TEXT_CELLS_MAX = 90;

/** The page of levels, by chapters. */
function levelsPage({ solved }: State, cells: number): Panel {
  const count = LEVELS.filter(({ name }) => solved.has(name)).length;
  return {
    title: 'Levels',
    note: [[`${count} of ${LEVELS.length} done`, 'dim']],
    lines: [
      [' Press a letter to begin. The cluster starts anew.'],
      ...LEVELS.flatMap(({ name, title, chapter, teaches, why }, i): readonly Line[] => {
        const isDone = solved.has(name);
        return [
          ...(chapter === LEVELS[i - 1]?.chapter ? [] : [[], [[` ${chapter}`, 'bold']] satisfies Line]),
          [
            isDone ? ['  ✓  ', 'good'] : '     ',
            [`${LEVEL_KEYS[i] ?? ' '}  `, 'accent'],
            title,
            [isDone ? `: ${teaches}` : '', 'dim'],
          ],
          ...(isDone
            ? behind(['        '], wrap(why, Math.min(TEXT_CELLS_MAX, cells - 9), LINES_MAX), 'dim')
            : []),
        ];
      }),
    ],
  };
}

/* The meaning of the words on the screen. */

const TAPE = 'The run so far, above the keys';
const WORD_CELLS = 15;

/** The glossary. */
export function wordsPage({ ascii }: Pick<State, 'ascii'>, cells: number): Panel {
  const tape = Object.values(SIGNS).map(({ sign: [sign], means }) => [sign, means] as const);
  const lines = [...GLOSSARY, { title: TAPE, words: tape }].flatMap(({ title, words }): readonly Line[] => [
    [[` ${title}`, 'bold']],
    ...[...words].flatMap(([word, means]) =>
      behind(
        [[`  ${word.padEnd(WORD_CELLS - 2)}`, 'accent']],
        wrap(means, cells - WORD_CELLS - 1, LINES_MAX),
      ),
    ),
  ]);
  return { title: 'Words', note: [[`${ascii ? 'up dn' : '↑ ↓'} scroll, Esc closes`, 'dim']], lines };
}
