/** The commands that a level offers, as keys and buttons for the selected node. Pure. */
import { type Act, actText } from '../../sim/script/action.ts';
import { isUseOf, type StageCommand } from '../../sim/script/commands.ts';
import { actIn } from '../lessons/lesson.ts';
import { isLevel, type Level, parOf } from '../lessons/level.ts';
import { actsOf, commandsOf, whyNot } from './acting.ts';
import { positionOf, shownLesson } from './positions.ts';
import type { State } from './state.ts';

/** One key or button. */
export interface Tool {
  readonly key: string;
  readonly says: string;
  /** Undefined: the key keeps its usual meaning, such as opening a prompt. */
  readonly act: Act | undefined;
  /** It advances the lesson. */
  readonly isNext: boolean;
}

/** As many as people take in at a glance. The rest is behind "more". */
const TOOLS_MAX = 5;
/** Opens the page of messages, to choose one. */
export const MESSAGES_KEY = 'm';
/** Opens the list of all levels. */
export const LEVELS_KEY = 'L';

/** The level that the learner is in, unless it is solved. */
function openLevel({ lesson }: Pick<State, 'lesson'>): Level | undefined {
  const position = lesson?.phase === 'open' ? positionOf(lesson) : undefined;
  return position !== undefined && isLevel(position) ? position : undefined;
}

/** Whether the learner is in a level that can be solved, or has solved it. */
export function isTask({ lesson }: Pick<State, 'lesson'>): boolean {
  const position = lesson && positionOf(lesson);
  return position !== undefined && isLevel(position) && parOf(position) > 0;
}

/** Whether all commands are offered: outside of levels, and in levels without a known solution. */
export function isOpenToAll(state: Pick<State, 'lesson'>): boolean {
  const level = openLevel(state);
  return level === undefined || parOf(level) === 0;
}

/** Whether a command is offered here. */
export function isOffered(command: StageCommand, state: Pick<State, 'lesson'>): boolean {
  return isOpenToAll(state) || openLevel(state)?.tools.includes(command) === true;
}

/** The commands of the learner's level. Empty outside of levels, and once the level is solved. */
export function toolsOf(state: State): readonly Tool[] {
  const level = openLevel(state);
  const tools = new Map<string, Tool>();
  for (const command of level?.tools ?? []) {
    const tool = level && toolOf(command, level, state);
    if (tool !== undefined && !tools.has(tool.key)) tools.set(tool.key, tool);
  }
  return [...tools.values()].slice(0, TOOLS_MAX);
}

/** The keys that advance the lesson. In an unsolved level: its tools, the key for time, and the hint. */
export function keysInLesson(state: State): readonly Tool[] {
  const shown = shownLesson(state);
  const keys = [...(shown?.keys ?? [])].map(([key, says]): Tool => ({
    key,
    says,
    act: undefined,
    isNext: key !== 'i',
  }));
  if (openLevel(state) === undefined || state.coming !== undefined) return keys;
  const time = timeOf(state);
  return [...toolsOf(state), ...time, ...keys.filter(({ key }) => time.every((each) => each.key !== key))];
}

/** An act has no effect until time runs. */
function timeOf({ view, lesson }: State): readonly Tool[] {
  if (view?.time === undefined) return [];
  const { isRunning } = view.time;
  if (lesson?.isStuck === true && lesson.acts.length > 0)
    return [{ key: 'R', says: 'begin again', act: undefined, isNext: true }];
  const isNext = !isRunning && lesson?.acts.at(-1)?.atMs === view.atMs;
  return [{ key: 'Space', says: isRunning ? 'stop time' : 'let time run', act: undefined, isNext }];
}

function toolOf(command: StageCommand, level: Level, state: State): Tool | undefined {
  const { form, messageKey, linkKeys, section } = command;
  const [name = ''] = form.split(' ');
  if (messageKey !== undefined) return { key: MESSAGES_KEY, says: 'messages', act: undefined, isNext: false };
  if (linkKeys !== undefined) return undefined;
  // A dangerous command has no key elsewhere, and one in a menu has two: here it gets its first letter.
  const isOne = command.key?.length === 1;
  const key = isOne ? (command.key ?? '') : name.slice(0, 1).toUpperCase();
  if (name === 'partition') return { key, says: name, act: undefined, isNext: false };
  if (section === 'clients') return requestOf(command, key, level, state);
  // The command that undoes it shares its key, unless the level offers that one with a key of its own.
  const own = (isOne ? commandsOf(key) : [command]).filter(
    (each) => each.key === command.key || !level.tools.includes(each),
  );
  const acts = actsOf(own, state);
  const act = acts.find((each) => whyNot(state, each) === undefined) ?? acts[0];
  return act && { key, says: actText(act), act, isNext: false };
}

/** The level's own write or read, at the selected node; at the leader if that node is down. */
function requestOf(command: StageCommand, key: string, level: Level, { view, selected }: State): Tool {
  const lines = [...level.solution, ...level.tries.flatMap(({ acts }) => acts)];
  const line = lines.find((each) => isUseOf(command, each));
  const isRunning = view?.nodes.some(({ id, state }) => id === selected && state === 'running') === true;
  const found = line === undefined ? undefined : actIn(line);
  const act = found?.kind === 'request' ? { ...found, via: isRunning ? selected : 0 } : undefined;
  const [name = ''] = command.form.split(' ');
  return { key, says: act === undefined ? name : actText(act), act, isNext: false };
}
