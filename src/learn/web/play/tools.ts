/**
 * Turns the commands that a scene allows into buttons: for the selected server, the selected message and the whole
 * cluster.
 */

import { at, defined } from '../../../lib/assert.ts';
import { formatAction } from '../../../script/action.ts';
import { matchesCommand } from '../../../script/commands.ts';
import type { Frame, ServerState, Trace } from '../../../sim/trace/trace.ts';
import { parseAction } from '../../lessons/lesson.ts';
import { isLevel } from '../../lessons/level.ts';
import type { ToolAction } from '../common/tool-action.ts';
import type { Scene } from './scene.ts';

/** Whether a scene allows a command. A level allows only the commands in its `tools`. */
export function isAllowed({ lesson }: Scene, command: string): boolean {
  return !isLevel(lesson) || lesson.allowedCommands.some((tool) => matchesCommand(tool, command));
}

/**
 * Whether the button of a command waits behind "More". A level offers only a few commands, and shows them all. A
 * command that ends a fault, such as `thaw`, is in view for as long as it has something to end.
 */
export function isBehindMore({ kind }: Scene, { pending }: Frame, command: string): boolean {
  if (kind === 'level') return false;
  if (command === 'release') return !pending.some(({ status }) => status === 'held');
  return /^(?:freeze|snapshot|remove|wipe|add|power cut|hold|duplicate)\b/.test(command);
}

/** Whether a command would heal links that have no fault. The page does not offer such a move. */
export function healsNothing(command: string, { links }: Frame): boolean {
  const usefulCommands = links.flatMap(({ from, to }) => ['heal', `heal n${from}>n${to}`]);
  return command.startsWith('heal') && !usefulCommands.includes(command);
}

/**
 * Returns the commands of a level's solution and wrong attempts, sorted so that their order does not give the solution
 * away.
 */
function listLevelCommands({ lesson }: Scene): readonly string[] {
  if (!isLevel(lesson)) return [];
  const lines = [...lesson.solution, ...lesson.wrongAttempts.flatMap(({ actions }) => actions)];
  return [...new Set(lines.map((line) => formatAction(parseAction(line))))].toSorted();
}

/** Returns the keys that a level uses, and `x`, which the default requests use. Free play has its command line instead. */
function listLevelKeys(scene: Scene): readonly string[] {
  if (scene.kind !== 'level') return [];
  const actions = [...scene.lesson.prelude, ...listLevelCommands(scene)].map(parseAction);
  return [...new Set(['x', ...actions.flatMap((action) => (action.kind === 'request' ? action.request.key : []))])];
}

/** Returns the requests of a level that name no server. Their client finds the leader automatically, and retries. */
function listRetriedRequests(scene: Scene): readonly string[] {
  return listLevelCommands(scene).filter((text) => parseAction(text).kind === 'request' && !/ via n\d$/.test(text));
}

/**
 * Returns the client requests to offer: the writes and reads that the level uses, plus default requests. The default
 * write has a new value each time, so that entries can be told apart.
 */
function listRequests(scene: Scene, commandCount: number): readonly ToolAction[] {
  const levelRequests = listLevelCommands(scene).filter((command) => parseAction(command).kind === 'request');
  const defaults = [`set x ${commandCount + 1}`, 'get x', ...(isLevel(scene.lesson) ? ['del x'] : [])];
  const missingDefaults = defaults.filter(
    (command) => !levelRequests.some((each) => each.startsWith(command.slice(0, 4))),
  );
  const commands = [
    ...new Set([...levelRequests.map((command) => command.replace(/ via n\d$/, '')), ...missingDefaults]),
  ];
  const [write, read] = ['set', 'get'].map((name) => commands.find((each) => each.startsWith(name)));
  const getKey = (command: string): string | undefined => {
    if (command === write) return 'w';
    return command === read ? 'g' : undefined;
  };
  return commands.map((command) => ({ label: command, command, key: getKey(command) }));
}

/**
 * Returns the actions that are possible on a server in its current state. The result is not yet filtered by
 * {@link isAllowed}.
 */
export function listServerActions(
  scene: Scene,
  frame: Frame,
  server: ServerState,
  commandCount: number,
): readonly ToolAction[] {
  const { id, status, role, membership, exclusion } = server;
  const cuts = frame.links.filter(({ from, to, fault }) => fault === 'cut' && (from === id || to === id));
  const isIsolated = cuts.length > 0 && cuts.length === 2 * (frame.servers.length - 1);
  const isUp = status !== 'crashed';
  const isRunning = status === 'running';

  const candidates: readonly (readonly [isPossible: boolean, label: string, key?: string])[] = [
    [isUp, 'Crash', 'c'],
    [!isUp || scene.kind === 'level', 'Restart', 'r'],
    [!isIsolated, 'Isolate', 'x'],
    [isIsolated, 'Rejoin', 'x'],
    [isRunning, 'Freeze', 'z'],
    [status === 'frozen', 'Thaw', 'z'],
    [isRunning && role !== 'leader' && exclusion === undefined, 'Timeout', 't'],
    [isRunning, 'Snapshot'],
    [membership === 'learner', 'Promote'],
    [membership !== 'none', 'Remove'],
    [scene.kind === 'level' || isUp || server.isWiped !== true, 'Wipe'],
    [scene.kind === 'level' || exclusion !== undefined, 'Replace'],
    [scene.kind === 'level' && role !== 'leader', 'Transfer'],
  ];

  const hardwareFaults = (isLevel(scene.lesson) ? scene.lesson.allowedCommands : [])
    .filter(({ syntax }) => /^(?:disk|clock) /.test(syntax))
    .map(({ syntax }) => ({ label: syntax.replace(' n1', ''), command: syntax.replace('n1', `n${id}`) }));
  // A request that has a button in the toolbox gets no second one here, unless the level also sends it to this server.
  const requests = listRequests(scene, commandCount).flatMap(({ label, key }) => {
    const command = `${label} via n${id}`;
    if (!listRetriedRequests(scene).includes(label)) return [{ label, command, key }];
    return listLevelCommands(scene).includes(command) ? [{ label: command, command, key }] : [];
  });
  const localReads = listLevelKeys(scene).map((key) => `get ${key} on n${id}`);

  return [
    ...candidates.flatMap(([isPossible, label, key]) =>
      isPossible ? [{ label, command: `${label.toLowerCase()} n${id}`, key }] : [],
    ),
    ...(isUp ? requests : []),
    ...(isRunning ? localReads.map((command) => ({ label: command, command })) : []),
    ...hardwareFaults,
  ];
}

/**
 * Removes the ordinal (`next`, `2nd`) from a message selector, so that it selects all messages of that type on that
 * link.
 */
function dropOrdinal(text = ''): string {
  return text.replace(/^(?:next|\d+\w\w) /, '');
}

/** Returns the actions for a pending message. Some of them apply to all messages of the same type on the same link. */
export function listMessageActions({ pending }: Frame, id: number): readonly ToolAction[] {
  const { selector, status } = pending.find(({ message }) => message.id === id) ?? {};
  if (selector === undefined) return [];
  const selectorForAll = dropOrdinal(selector);
  const hasOthers = pending.filter((each) => dropOrdinal(each.selector) === selectorForAll).length > 1;
  const selectorForOne = hasOthers ? selector.replace(/^1st/, 'next') : selectorForAll;
  return [
    { label: 'Deliver', command: `deliver ${selectorForOne}`, key: 'e' },
    { label: 'Drop', command: `drop ${selectorForOne}`, key: 'd' },
    ...(status === 'held' ? [] : [{ label: 'Hold', command: `hold ${selector}`, key: 'l' }]),
    { label: 'Duplicate', command: `duplicate ${selectorForOne}`, key: 'p' },
    ...(hasOthers ? ['Deliver', 'Drop'] : []).map((label) => ({
      label: `${label} all`,
      command: `${label.toLowerCase()} ${selectorForAll}`,
    })),
  ];
}

/** Returns the actions that need no selection. */
export function listClusterActions(scene: Scene): readonly ToolAction[] {
  // The inspector offers buttons only for the selected message. A command therefore needs its own button here if it
  // applies to future messages, or to several types of message at once.
  const multiMessageCommands = listLevelCommands(scene).filter((command) => {
    const action = parseAction(command);
    if (action.kind !== 'message' || action.action === 'release') return false;
    return action.action === 'hold' || !/^\w+ (?:\w+ )?\w+[^s] n\d>n\d$/.test(command);
  });
  return [
    ...[...listRetriedRequests(scene), ...multiMessageCommands].map((command) => ({ label: command, command })),
    { label: 'Heal links', command: 'heal' },
    { label: 'Release held messages', command: 'release' },
    { label: 'Restart all', command: 'restart all' },
    { label: 'Power cut', command: 'power cut' },
    { label: 'Add server', command: 'add' },
    { label: 'Add learner', command: 'add learner' },
  ];
}

/** Returns the actions that inject or heal a fault on the one-way link between two servers. */
export function listLinkActions(from: number, to: number): readonly ToolAction[] {
  const link = `n${from}>n${to}`;
  return [
    { label: 'Cut', command: `cut ${link}` },
    { label: 'Slow', command: `slow ${link} 80ms` },
    { label: 'Lossy', command: `lossy ${link} 50%` },
    { label: 'Heal', command: `heal ${link}` },
  ];
}

/**
 * Returns the command that separates the chosen servers from the rest. If one of the level's commands is the same
 * partition, the two groups are listed in the order of that command.
 */
export function createPartitionCommand(scene: Scene, ids: readonly number[], chosenIds: readonly number[]): string {
  const groups = [ids.filter((id) => chosenIds.includes(id)), ids.filter((id) => !chosenIds.includes(id))];
  const commands = [groups, groups.toReversed()].map((each) => formatAction({ kind: 'partition', groups: each }));
  return listLevelCommands(scene).find((command) => commands.includes(command)) ?? at(commands, 0);
}

/** Returns the commands of all buttons that the page offers at the end of a trace, for every possible selection. */
export function listOfferedCommands(view: {
  scene: Scene | undefined;
  trace: Trace;
  moveCount: number;
}): readonly string[] {
  const scene = defined(view.scene, 'scene');
  const frame = at(view.trace, view.trace.length - 1);
  const ids = frame.servers.map(({ id }) => id);
  // Each bit mask selects one side of a partition. The last server is always on the other side.
  const sides = Array.from({ length: 2 ** (ids.length - 1) - 1 }, (_, bits) =>
    ids.filter((_id, i) => ((bits + 1) >> i) % 2 === 1),
  );

  const commands = [
    ...listClusterActions(scene),
    ...frame.servers.flatMap((server) => listServerActions(scene, frame, server, view.moveCount)),
    ...frame.pending.flatMap(({ message }) => listMessageActions(frame, message.id)),
    ...ids.flatMap((from) => ids.flatMap((to) => (from === to ? [] : listLinkActions(from, to)))),
    ...sides.map((side) => ({ command: createPartitionCommand(scene, ids, side) })),
  ].map(({ command }) => command);
  return [...new Set(commands)].filter((command) => isAllowed(scene, command) && !healsNothing(command, frame));
}
