/**
 * Defines what the hotkeys and the menu do. Each action is expressed as the commands that a user could type at the
 * prompt.
 */

import { at } from '../../lib/assert.ts';
import { REAL_COMMAND_NAMES } from '../../script/commands.ts';
import { isVoter } from '../queries.ts';
import {
  type Controls,
  type NodeFault,
  type NodeSummary,
  type DashboardState,
  mustBeReplaced,
} from '../state/dashboard-state.ts';

/** The input of an action: the data that the screen currently shows, and the selected node. */
export type ActionContext = DashboardState & { readonly node: NodeSummary };

export interface KeyAction {
  readonly key: string;
  readonly label: string;
  readonly help: string;
  readonly toCommands: (context: ActionContext) => readonly string[];
  /** What the user is told if there are no commands. Without it, the reason is that a single node has no links. */
  readonly refusal?: string;
}

/**
 * The rates of the write load, in writes per second. The load starts at the first rate, and the `w` key cycles through
 * the rates.
 */
export const LOAD_RATES = [2, 20, 0] as const;

/** A disk that has failed comes last, because its repair only answers that the node needs a restart. */
const DISK_FAULTS: readonly NodeFault[] = ['disk slow', 'disk full', 'disk failing', 'disk exhausted', 'disk failed'];
const CLOCK_FAULTS: readonly NodeFault[] = ['clock fast', 'clock slow', 'clock gaining', 'clock losing'];

/**
 * The actions whose keys are always listed on the screen. In the help texts of all actions, "it" is the selected node.
 */
export const HOTKEYS: readonly KeyAction[] = [
  defineAction('c', 'crash', 'crash it; its disk survives', ({ node, uiState }) => [
    uiState.chosenNodeId === undefined ? 'crash leader' : `crash n${node.id}`,
  ]),
  {
    ...defineAction('r', 'restart', 'restart a crashed node', restartDownNodes),
    refusal: 'No node is down, so there is nothing to restart. Press c to crash one.',
  },
  defineAction('z', 'freeze', 'freeze it, or thaw it', createRepair(['frozen'], 'thaw $node', 'freeze $node')),
  defineAction('x', 'isolate', 'isolate it, or rejoin it', createRepair(['isolated'], 'rejoin $node', 'isolate $node')),
  defineAction('p', 'partition', 'partition it into a minority', splitOffMinority),
  defineAction('h', 'heal', 'heal all links', 'heal'),
  defineAction('w', 'load', 'load of 2, 20 or 0 writes/s', ({ summary: { loadRate } }) => {
    const nextRate = LOAD_RATES[LOAD_RATES.findIndex((rate) => rate === loadRate) + 1] ?? LOAD_RATES[0];
    return [nextRate === 0 ? 'load off' : `load ${nextRate}`];
  }),
];

export const MENU: readonly KeyAction[] = [
  defineAction('s', 'Slow links', 'its messages take 200 ms', createLinkFault('slow', '200ms')),
  defineAction('l', 'Lossy links', 'half of its messages are lost', createLinkFault('lossy', '50%')),
  defineAction('f', 'Full disk', 'it cannot append to its log', 'disk $node full'),
  defineAction('x', 'Failing disk', 'its next write fails, and it stops', 'disk $node failing'),
  defineAction('d', 'Repair the disk', 'writes succeed again', createRepair(DISK_FAULTS, 'disk $node healthy')),
  defineAction('+', 'Fast clock', 'its timeouts fire ten times too soon', 'clock $node fast'),
  defineAction('-', 'Slow clock', 'its timeouts fire ten times too late', 'clock $node slow'),
  defineAction('=', 'Repair the clock', 'its rate is right again', createRepair(CLOCK_FAULTS, 'clock $node normal')),
  defineAction('t', 'Transfer leadership', 'it becomes the leader', 'transfer $node'),
  defineAction('n', 'Snapshot', 'it compacts its log', 'snapshot $node'),
  defineAction('a', 'Add a member', 'a new node catches up, then votes', 'add'),
  defineAction('v', 'Remove the member', 'it leaves for good; Enter confirms', 'remove $node'),
  defineAction('k', 'Crash all nodes', 'their disks survive; r restarts them all', 'crash all'),
];

/** The faults that keep a voter out of a majority, with the commands that repair them. */
const REPAIRS: readonly (readonly [faults: readonly NodeFault[], repair: string])[] = [
  [['crashed', 'stopped', 'disk failed'], 'restart $node'],
  [['frozen'], 'thaw $node'],
  [['disk full'], 'disk $node healthy'],
  [['isolated', 'minority', 'lacks C-old', 'lacks C-new', 'link cut', 'lossy link'], 'heal'],
];

export const STORE_CONTROLS: Controls = {
  unavailableKeys: [],
  commandHint: 'set KEY VALUE · get KEY · del KEY · crash n1',
  commandNames: REAL_COMMAND_NAMES,
  commandHelp: [
    ['set x 1', 'write a key'],
    ['get x, del x', 'read, delete key'],
    ['get x via n2', 'ask one node'],
    ['get x on n2', 'unconfirmed read'],
    ['cas x 1 2', 'compare and set'],
    ['session set x 1', 'retry in a pause'],
    ['run until leader', 'step, then pause'],
    ['timeout n2', 'fire its timer now'],
    ['crash all', 'r restarts them'],
    ['partition n1 | n2', 'split the nodes'],
    ['cut n1>n2', 'cut one link'],
    ['slow n1>n2 40ms', 'delay one link'],
    ['lossy n1>n2 50%', 'drop messages'],
    ['wipe n1', 'erase its disk'],
    ['replace n1', 'swap in new node'],
    ['reset', 'clear keys, faults'],
  ],
};

/** The tour waits for the effects of pre-vote and check-quorum, so it would hang under `--paper`. */
export const TOUR_REFUSAL =
  'The tour explains the extensions that --paper switches off. To take it, quit and run "oxide-kv demo".';

export const PAPER_CONTROLS: Controls = {
  ...STORE_CONTROLS,
  unavailableKeys: ['t'],
  tourRefusal: TOUR_REFUSAL,
  commandNames: REAL_COMMAND_NAMES.filter((name) => name !== 'tour'),
};

/** @param commands a function, or one command in which `$node` stands for the selected node */
function defineAction(key: string, label: string, help: string, commands: string | KeyAction['toCommands']): KeyAction {
  if (typeof commands !== 'string') return { key, label, help, toCommands: commands };
  return { key, label, help, toCommands: ({ node }) => [commands.replace('$node', `n${node.id}`)] };
}

/**
 * Returns a `toCommands` function that repairs a fault, or runs `otherwise` if there is none. A selection that follows
 * the leader moves away from a faulty node, so all nodes are searched unless the user has chosen one. Of several
 * faults, the one that comes first in `faults` is repaired.
 */
function createRepair(faults: readonly NodeFault[], repair: string, otherwise = repair): KeyAction['toCommands'] {
  return ({ node, nodes, uiState }) => {
    const candidates = uiState.chosenNodeId === node.id ? [node] : [node, ...nodes];
    const faultyNode = faults.flatMap((fault) => candidates.filter((each) => each.faults.includes(fault))).at(0);
    return [(faultyNode === undefined ? otherwise : repair).replace('$node', `n${(faultyNode ?? node).id}`)];
  };
}

/** Restarts one node that is down, or the whole cluster if all of it is down. */
function restartDownNodes({ node, nodes, uiState }: ActionContext): readonly string[] {
  if (isClusterDown(nodes)) return ['restart all'];

  // After the node that the user has chosen, a voter that still has its data does the most for a majority.
  const candidates = [...(uiState.chosenNodeId === node.id ? [node] : []), ...listUsefulVoters(nodes), ...nodes];
  const downNode = candidates.find(({ role, faults }) => role === 'down' || faults.includes('disk failed'));
  return downNode === undefined ? [] : [`restart n${downNode.id}`];
}

function isClusterDown(nodes: readonly NodeSummary[]): boolean {
  return nodes.every(({ role }) => role === 'down');
}

function hasAnyFault(node: NodeSummary, faults: readonly NodeFault[]): boolean {
  return node.faults.some((fault) => faults.includes(fault));
}

export function createContext(dashboard: DashboardState): ActionContext {
  const { nodes, selectedNodeId } = dashboard;
  return { ...dashboard, node: nodes.find(({ id }) => id === selectedNodeId) ?? at(nodes, 0) };
}

/** Returns what a key does now, such as `thaw n2`. The label names a node only if that is not the selected one. */
export function describeAction(action: KeyAction, context: ActionContext): string {
  const [, verb, target] = /^(?!crash)(\w+) (n\d+|all)(?: [a-z]+)?$/.exec(action.toCommands(context).join()) ?? [];
  const suffix = target === undefined || target === `n${context.node.id}` ? '' : ` ${target}`;
  return MENU.includes(action) ? action.label + (suffix && ` of${suffix}`) : (verb ?? action.label) + suffix;
}

/**
 * Says how to repair the present faults that leave the cluster without a leader, or its leader without a majority. It
 * is empty if there is no such fault.
 */
export function adviseRepairs(context: ActionContext): string {
  if (isClusterDown(context.nodes)) return ' (No leader: press r to restart all.)';

  const { leader, health } = context.summary;
  const voters = leader === 0 || health === 'NO MAJORITY' ? listUsefulVoters(context.nodes) : [];
  const steps = REPAIRS.flatMap(([faults, repair]) => {
    const faultyVoters = voters.filter((voter) => hasAnyFault(voter, faults));
    const commands = faultyVoters.map(({ id }) => repair.replace('$node', `n${id}`));
    const hotkey = HOTKEYS.find(({ toCommands }) => commands.includes(toCommands(context).join()));
    if (hotkey !== undefined) return `press ${hotkey.key} to ${hotkey.toCommands(context).join()}`;
    return commands.length === 0 ? [] : `type ":${commands[0]}"`;
  });
  return steps.length === 0 ? '' : ` (No ${leader === 0 ? 'leader' : 'majority'}: ${steps.join(', ')}.)`;
}

/**
 * Leaves out the voters that must be replaced, and those that have lost their data. Their peers refuse them, unless no
 * voter has data.
 */
function listUsefulVoters(nodes: readonly NodeSummary[]): readonly NodeSummary[] {
  const hasData = nodes.some(({ term }) => term > 0);
  return nodes.filter((node) => isVoter(node) && !mustBeReplaced(node) && (node.term > 0 || !hasData));
}

/** Returns a `toCommands` function that applies a fault to all links from the selected node. */
function createLinkFault(fault: string, amount: string): KeyAction['toCommands'] {
  return ({ node, nodes }) =>
    nodes.filter(({ id }) => id !== node.id).map(({ id }) => `${fault} n${node.id}>n${id} ${amount}`);
}

/**
 * Returns the command that partitions the cluster into a majority and the largest possible minority. The selected node
 * is in the minority.
 */
function splitOffMinority({ node, nodes }: ActionContext): readonly string[] {
  const others = nodes.filter(({ id }) => id !== node.id);
  if (others.length === 0) return [];

  const voterCount = nodes.filter(isVoter).length;
  // The leader stays with the majority, unless it is the selected node.
  const minorityPeers = others
    .filter((other) => isVoter(other) && other.role !== 'leader')
    .slice(0, Math.max(0, Math.ceil(voterCount / 2) - 2));
  const majority = others.filter((other) => !minorityPeers.includes(other));
  const minority = nodes.filter((each) => !majority.includes(each));

  const sides = [minority, majority].map((side) => side.map(({ id }) => `n${id}`).join(' '));
  return [`partition ${sides.join(' | ')}`];
}
