/** Lessons for screen readers: their texts as sentences, and typed lines as the keys of the screen. Pure. */
import { isLevel } from '../lessons/level.ts';
import type { Key } from './keys.ts';
import { keysInLesson } from './level-tools.ts';
import { positionOf, shownLesson } from './positions.ts';
import type { State } from './state.ts';

const ENTER: Key = { kind: 'named', name: 'enter' };
/** Words for the keys that leave a page. */
const WAYS: ReadonlyMap<string, Key> = new Map<string, Key>([
  ['free', { kind: 'named', name: 'escape' }],
  ['back', { kind: 'named', name: 'left' }],
]);

/** Read out before the first page. */
export const WELCOME =
  'This is a tour of ten minutes. Type "back" for the previous page, "free" for free play, "status" to hear the present state.';

/** The sentences of a lesson; none while time runs to its goals. */
export function lessonSentences(state: State): readonly string[] {
  const { lesson } = state;
  const shown = shownLesson(state);
  const keys = keysOf(state);
  if (lesson === undefined || shown === undefined || keys.size === 0) return [];
  const { verdict, text, question, note } = shown;
  // Before an answer, the text was read out.
  const isAnswered = verdict !== undefined && lesson.phase === 'open' && lesson.lesson.isGuided;
  const rule = isLevel(positionOf(lesson)) && lesson.phase === 'solved' ? `${note}.` : '';
  return [verdict?.text ?? '', isAnswered ? '' : text, question, rule, invitation(keys)].filter(
    (sentence) => sentence !== '',
  );
}

function keysOf(state: State): ReadonlyMap<string, string> {
  return new Map(keysInLesson(state).map(({ key, says }) => [key, says]));
}

/** The key that a typed line names in a lesson; undefined: it is a command, or no answer. */
export function keyOfLine(line: string, state: State): Key | undefined {
  if (state.lesson === undefined) return undefined;
  const way = WAYS.get(line);
  if (way !== undefined) return way;
  const keys = keysOf(state);
  if (line === '') return keys.has('Enter') ? ENTER : undefined;
  const key = [...keys].find((pair) => pair.includes(line))?.[0];
  if (key === undefined) return undefined;
  return key === 'Enter' ? ENTER : { kind: 'char', char: key === 'Space' ? ' ' : key };
}

function invitation(keys: ReadonlyMap<string, string>): string {
  const all = [...keys];
  if (all.length === 1 && keys.has('Enter')) return 'Press Enter to go on.';
  const [first] = all;
  if (all.length === 1 && first !== undefined) return `Type: ${first[1]}.`;
  return `Type ${all.map(([key, word]) => (key === word ? key : `${key} for ${word}`)).join(', ')}.`;
}
