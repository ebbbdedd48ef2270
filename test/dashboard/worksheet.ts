/**
 * Reads src/guides/worksheet.md and the later pages of experiments as a student does. In a numbered step, each code
 * span is something to do. In the answer with the same number, each code span is a quotation from the screen.
 */

import type { Size } from '../../src/dashboard/terminal/layout.ts';
import { at, defined } from '../../src/lib/assert.ts';
import { GUIDES, findPassage } from '../support/readme.ts';

export interface Action {
  /**
   * `start` runs the demo, and `shell` a program that ends by itself. `command` is typed into the dashboard, and `keys`
   * are hotkeys, such as `5x`.
   */
  readonly kind: 'start' | 'shell' | 'command' | 'keys' | 'wait';
  readonly text: string;
  /** If this is set, the key is pressed again and again, until the screen shows this quotation. */
  readonly until?: string | undefined;
}

export interface Step {
  readonly name: string;
  readonly actions: readonly Action[];
  readonly quotes: readonly string[];
}

export interface Experiment {
  readonly title: string;
  readonly steps: readonly Step[];
  /** Whether the experiment is on a page for those who finish early. */
  readonly isExtra: boolean;
  /** The line of the sources that students replace before the steps. */
  readonly edit: { readonly path: string; readonly oldLine: string; readonly newLine: string } | undefined;
}

/** The guides with numbered sections and folded answers, split at their headings, in the order of those numbers. */
const EXPERIMENT_PAGES = [...GUIDES.values()]
  .filter((page) => /^## \d+\. .*<details>/ms.test(page))
  .map((page) => page.split(/^## /m))
  .toSorted((a, b) => Number.parseInt(at(a, 1), 10) - Number.parseInt(at(b, 1), 10));
const [INTRODUCTION = '', ...WORKSHEET_SECTIONS] = at(EXPERIMENT_PAGES, 0);
const LATER_PAGES = EXPERIMENT_PAGES.slice(1);
const SECTIONS = [...WORKSHEET_SECTIONS, ...LATER_PAGES.flatMap((page) => page.slice(1))];

const [, COLUMNS, ROWS] = /at least (\d+)×(\d+) cells/.exec(INTRODUCTION) ?? [];
/** The smallest terminal in which the worksheet claims to be possible. */
export const REQUIRED_SIZE: Size = { width: Number(COLUMNS), height: Number(ROWS) };

/** What the teacher does at the beginning of a first workshop. */
export const OPENING: readonly Action[] = parseActions(findPassage(/\*\*A first workshop opens.*?\n\n/s));

/** What students do after each start of the demo. */
export const PREPARATION: readonly Action[] = parseActions(
  defined(/\*\*After each start[^.]*/.exec(INTRODUCTION)?.[0], 'preparation'),
);

/** The later pages repeat the preparation. */
export const EXTRA_PREPARATIONS: readonly (readonly Action[])[] = LATER_PAGES.map(([text = '']) =>
  parseActions(text.slice(text.indexOf('Prepare each'))),
);

export const EXPERIMENTS: readonly Experiment[] = SECTIONS.map((section, i) => {
  const answers = listItems(defined(section.split('<details>')[1], 'folded answer'));
  const steps = listSteps(i + 1).map((text, j) => ({
    name: `step ${j + 1} of experiment ${i + 1}`,
    actions: parseActions(text),
    quotes: listQuotes(answers[j] ?? ''),
  }));

  const [, path, oldLine = '', newLine = ''] = /\[(src\/\S+)\].*```diff\n-(.*)\n\+(.*)\n```/s.exec(section) ?? [];
  const edit = path === undefined ? undefined : { path, oldLine, newLine };
  return { title: at(section.split('\n'), 0), steps, edit, isExtra: !WORKSHEET_SECTIONS.includes(section) };
});

/** Lists the texts of an experiment's steps. Experiments are counted from 1. */
function listSteps(experiment: number): readonly string[] {
  return listItems(at(at(SECTIONS, experiment - 1).split('<details>'), 0));
}

export function listQuotes(answer: string): readonly string[] {
  return Array.from(answer.matchAll(/`([^`]+)`/g), ([, quote = '']) => quote);
}

export function listItems(text: string): readonly string[] {
  return Array.from(text.matchAll(/\n\d\. (.*(?:\n {3}.*)*)/g), ([, item = '']) => item.replaceAll(/\s+/g, ' '));
}

export function parseActions(step: string): readonly Action[] {
  const [, experiment, rest = ''] = /^Repeat steps 1 and 2 of experiment (\d)(.*)/.exec(step) ?? [];
  if (experiment !== undefined) return [...listSteps(Number(experiment)).slice(0, 2), rest].flatMap(parseActions);

  const spans = step.matchAll(/(wait\sfor\s)?`([^`]+)`(?:\suntil\s`([^`]+)`)?/gi);
  return Array.from(spans, ([, wait, text = '', until]): Action => {
    if (wait !== undefined) return { kind: 'wait', text };
    if (text.startsWith(':')) return { kind: 'command', text: text.slice(1) };
    if (!text.includes(' ')) return { kind: 'keys', text, until };
    return { kind: text.startsWith('npx oxide-kv demo') ? 'start' : 'shell', text };
  });
}

/** Whether the screen has all the quotations. In them, … stands for any text within a line. */
export function showsQuotes(screen: string, quotes: readonly string[]): boolean {
  const text = removeEarlierMessages(screen);
  return quotes.every((quote) => {
    const escaped = quote.replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`);
    const pattern = escaped.replaceAll(' ', ' +').replaceAll('…', '.+');
    // Above the lanes, a role stands before the name of its node, so `n1 ★n2` must not pass for `n1 ★`.
    return new RegExp(String.raw`${pattern}(?!n\d)`).test(text);
  });
}

/**
 * Removes the messages above the last action (›), so that no quotation is satisfied by an earlier step. The names of
 * the lanes stay, because they show the present roles.
 */
function removeEarlierMessages(screen: string): string {
  return screen.replace(/(?<=╭─ Messages [^\n]*\n[^\n]*\n).*│ +› /s, '');
}
