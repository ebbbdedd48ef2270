/** The last lines: prompt, toast or notes, and hints for the keys. The hint for help is never cut. */
import { unreachable } from '../../../lib/assert.ts';
import { clip, display, width } from '../text.ts';
import type { Line, Part } from '../look.ts';
import { groupsText } from '../../../sim/script/action.ts';
import { COMMANDS, type StageCommand } from '../../../sim/script/commands.ts';
import { questionOf } from '../acting.ts';
import { partitionGroups, whatRuns } from '../key-actions.ts';
import { PAGES, PLACES } from '../panel-keys.ts';
import { suggestions } from '../prompts.ts';
import { isTask } from '../level-tools.ts';
import type { Mode, State } from '../state.ts';
import { nodeIn } from './format.ts';

/** The prompt or question; undefined without one. */
export function typedParts(state: State, cells: number): Line | undefined {
  const { mode } = state;
  switch (mode.kind) {
    case 'prompt':
      return editorParts(mode, state.ascii, cells);
    case 'partition':
      return [[' partition ', 'bold'], groupsText(partitionGroups(state, mode.apart))];
    case 'confirm': {
      const { change } = mode;
      const question = change === undefined ? `quit while ${whatRuns(state)}?` : questionOf(change);
      return [' ', [` ${question} `, 'inverse'], '  y/n'];
    }
    case 'normal':
    case 'menu':
    case 'help':
      return undefined;
    default:
      return unreachable(mode);
  }
}

function editorParts(mode: Extract<Mode, { readonly kind: 'prompt' }>, ascii: boolean, cells: number): Line {
  const target = mode.via === 0 ? 'the leader' : `n${mode.via}`;
  const label =
    mode.for === 'command' ? ' : ' : ` ${mode.for} ${mode.for === 'write' ? 'to' : 'from'} ${target} › `;
  const before = display(mode.text.slice(0, mode.cursor).join(''), ascii);
  const [under, ...after] = Array.from(display(mode.text.slice(mode.cursor).join(''), ascii));
  // A long text is cut at the left, so that the cursor stays visible.
  const kept = backwards(clip(backwards(before), cells - width(label) - 1));
  const cursor: Part = under === undefined ? ['▏', 'bold'] : [under, 'inverse'];
  return [[label, 'bold'], kept, cursor, after.join('')];
}

function backwards(text: string): string {
  return Array.from(text).toReversed().join('');
}

/** Hints for the keys that work now, the most important first. */
export function hintsFor(state: State): readonly string[] {
  const { mode } = state;
  const time = timeHints(state);
  switch (mode.kind) {
    case 'prompt': {
      if (mode.for === 'command') return ['Tab complete', ...suggestions(mode)];
      const common = ['Enter send', 'Esc cancel', 'Tab another node'];
      return mode.for === 'write'
        ? [...common, 'such as color red', 'or delete color', 'or cas color red blue', 'Up previous']
        : [...common, 'Up previous'];
    }
    case 'menu':
      return ['Esc back', ...menuHints(mode.key)];
    case 'partition': {
      const apart = [...mode.apart].map((id) => ` n${id}`).join('');
      return ['digits choose nodes', `Enter ${apart === '' ? 'apply' : `cut off${apart}`}`, 'Esc cancel'];
    }
    case 'confirm':
      return ['y yes', 'n no', 'Esc cancel'];
    case 'help':
      return ['Esc back', 'Ctrl-C quit'];
    case 'normal':
      if (state.lesson?.lesson.isGuided === true) return guidedHints(state, state.lesson.index);
      if (state.page === 'messages')
        return [
          'Esc back',
          'Enter read',
          ...commandHints(({ messageKey }) => messageKey),
          ...time.run,
          ...time.steps,
        ];
      if (state.page === 'levels') return ['Esc back', 'a-x start a level'];
      if (state.page === 'links')
        return [
          'Esc back',
          'arrows select',
          ...commandHints(({ linkKeys }) => (linkKeys?.length === 1 ? linkKeys : undefined)),
          'h heal all',
          ...time.run,
          ...time.steps,
        ];
      if (isTask(state) && state.page === undefined) return LEVEL_HINTS;
      return [
        ...mainHints(state),
        ...(state.detail === 'all' ? [] : [`v ${state.detail === 'few' ? 'all panels' : 'smaller'}`]),
        '1-9 node',
        'h heal',
        ...time.steps,
        'p partition',
        'e read',
        `W load ${state.workload.isOn ? 'off' : 'on'}`,
        'm members',
        ...time.hardware,
        ': command',
        ...(state.page === undefined
          ? [state.detail === 'all' ? 'Tab panel' : 'Tab next node', 'Enter details']
          : []),
        'g go to',
        ...time.tour,
        'b bring all back',
        'f event level',
      ];
    default:
      return unreachable(mode);
  }
}

/** The most frequent keys. In a task those that solve it come first: a small screen has room for few. */
function mainHints(state: State): readonly string[] {
  const acts = ['w write', ...nodeHints(state)];
  const { run } = timeHints(state);
  if (state.page !== undefined) return ['Esc back', 'Tab next node', ...run, ...acts];
  if (state.lesson === undefined) return ['q quit', ...run, ...acts];
  return ['Esc free play', ...run.slice(0, 1), ...acts, 'i hint', 'R again', ...run.slice(1), 'q quit'];
}

/** Without the level's own commands, which are listed below its text. */
const LEVEL_HINTS: readonly string[] = [
  '1-9 another node',
  'R again',
  'u undo',
  'L all levels',
  'Esc free play',
  '> event',
  '< back',
  '. turn',
  '[ ] speed',
  ': command',
  'v all panels',
  'g go to',
  'q quit',
  'T tour',
];

function guidedHints({ page, ascii, detail }: State, index: number): readonly string[] {
  if (page !== undefined) return ['Esc back'];
  const back = index === 0 ? [] : [ascii ? 'Left back' : '← back'];
  return ['q quit', 'Esc free play', ...back, `v ${detail === 'large' ? 'smaller' : 'larger'}`];
}

/** The second keys of a menu. */
function menuHints(first: string): readonly string[] {
  if (first === 'g') return [...PAGES, ...PLACES].map(([key, place]) => `${key} ${place}`);
  return COMMANDS.flatMap(({ key, form }) =>
    key?.length === 2 && key.startsWith(first) ? [`${key.slice(1)} ${form.replace(/ n1\b/, '')}`] : [],
  );
}

/** The names of the commands for which `letterOf` finds a letter. */
function commandHints(letterOf: (command: StageCommand) => string | undefined): readonly string[] {
  return COMMANDS.flatMap((command) => {
    const letter = letterOf(command);
    return letter === undefined ? [] : [`${letter} ${command.form.replace(/ .*$/, '')}`];
  });
}

/** Hints for keys that need virtual time; none in real time. */
function timeHints({
  view,
}: State): Readonly<Record<'run' | 'steps' | 'hardware' | 'tour', readonly string[]>> {
  const time = view?.time;
  if (time === undefined) return { run: [], steps: [], hardware: [], tour: [] };
  return {
    run: [`Space ${time.isRunning ? 'stop' : 'run'}`, '> event'],
    steps: ['u undo', '< back', '. turn', '[ ] speed', ...(time.messageGroups.length > 0 ? ['l drop'] : [])],
    hardware: ['d disk', 'k clock'],
    tour: ['T tour'],
  };
}

/** Hints for the selected node in its present state. */
function nodeHints({ view, selected }: State): readonly string[] {
  const life = view && nodeIn(view, selected)?.state;
  switch (life) {
    case 'crashed':
    case 'stopped':
      return [`r restart n${selected}`];
    case 'frozen':
      return [`z thaw n${selected}`, 'c crash', 'x cut off'];
    case 'running':
    case 'starting':
    case undefined:
      return [`c crash n${selected}`, 'x cut off', 'z freeze'];
    default:
      return unreachable(life);
  }
}
