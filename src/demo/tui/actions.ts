/** Defines what the hotkeys and the menu do. Each action is expressed as the commands that a user could type at the prompt. */
import type { Controls, NodeSummary, DashboardState } from './dashboard-state.ts';
import { isVoter } from './queries.ts';

/** The input of an action: the data that the screen currently shows, and the selected node. */
export type ActionContext = DashboardState & { readonly node: NodeSummary };

export interface KeyAction {
  readonly key: string;
  readonly label: string;
  readonly help: string;
  readonly toCommands: (context: ActionContext) => readonly string[];
}

/**
 * The rates of the write load, in writes per second. The load starts at the first rate, and the `w` key cycles through the rates.
 */
export const LOAD_RATES = [2, 20, 0] as const;

/** The actions whose keys are always listed on the screen. In the help texts of all actions, "it" is the selected node. */
export const HOTKEYS: readonly KeyAction[] = [
  defineAction('c', 'crash', 'crash it; its disk survives', ({ node, uiState }) => [
    // Naming the node would keep it selected. This way the selection moves on, and the next `c` crashes the next leader.
    uiState.chosenNodeId === undefined ? 'crash leader' : `crash n${node.id}`,
  ]),
  defineAction('r', 'restart', 'restart it from its disk', ({ node, nodes }) => {
    const downNode = [node, ...nodes].find(({ role, faults }) => role === 'down' || faults.includes('disk failed'));
    return [`restart n${(downNode ?? node).id}`];
  }),
  defineAction('z', 'freeze', 'freeze it, or thaw it', ({ node }) => [
    `${node.state === 'frozen' ? 'thaw' : 'freeze'} n${node.id}`,
  ]),
  defineAction('x', 'isolate', 'isolate it, or rejoin it', ({ node }) => [
    `${node.faults.includes('isolated') ? 'rejoin' : 'isolate'} n${node.id}`,
  ]),
  defineAction('p', 'partition', 'partition it into a minority', splitOffMinority),
  defineAction('h', 'heal', 'heal all links', 'heal'),
  defineAction('w', 'load', 'load of 2, 20 or 0 writes/s', ({ summary: { loadRate } }) => {
    const nextRate = LOAD_RATES[LOAD_RATES.findIndex((rate) => rate === loadRate) + 1] ?? LOAD_RATES[0];
    return [nextRate === 0 ? 'load off' : `load ${nextRate}`];
  }),
];

/** These keys are available only on a simulated cluster. */
export const TIME_KEYS: readonly KeyAction[] = [
  defineAction(' ', 'pause', 'stop or start time', 'run'),
  defineAction('.', 'step', 'go to the next event', 'next'),
  defineAction(',', 'rewind', 'go back one event', 'back'),
  defineAction('[', 'slower', 'slow time down', 'slower'),
  defineAction(']', 'faster', 'speed time up', 'faster'),
  defineAction('u', 'undo', 'undo the last action', 'undo'),
  defineAction('y', 'share', 'save this run for a replay', 'share'),
];

export const MENU: readonly KeyAction[] = [
  defineAction('s', 'Slow links', 'its messages take 200 ms', createLinkFault('slow', '200ms')),
  defineAction('l', 'Lossy links', 'half of its messages are lost', createLinkFault('lossy', '50%')),
  defineAction('f', 'Full disk', 'it cannot append to its log', 'disk $node full'),
  defineAction('x', 'Failing disk', 'its next write fails, and it stops', 'disk $node failing'),
  defineAction('d', 'Repair the disk', 'writes succeed again', 'disk $node healthy'),
  defineAction('+', 'Fast clock', 'its timeouts fire ten times too soon', 'clock $node fast'),
  defineAction('-', 'Slow clock', 'its timeouts fire ten times too late', 'clock $node slow'),
  defineAction('=', 'Repair the clock', 'it runs at the right rate again', 'clock $node normal'),
  defineAction('t', 'Transfer leadership', 'it becomes the leader', 'transfer $node'),
  defineAction('n', 'Snapshot', 'it compacts its log', 'snapshot $node'),
  defineAction('a', 'Add a member', 'a new node catches up, then votes', 'add'),
  defineAction('r', 'Remove the member', 'it leaves the cluster', 'remove $node'),
];

export const STORE_CONTROLS: Controls = {
  unavailableKeys: [],
  commandHint: 'set KEY VALUE · get KEY · del KEY · crash n1',
  commandHelp: [
    ['set x 1', 'write a key'],
    ['get x, del x', 'read, delete key'],
    ['get x via n2', 'ask one node'],
    ['cas x 1 2', 'compare and set'],
    ['partition n1 | n2', 'split the nodes'],
    ['cut n1>n2', 'cut one link'],
    ['slow n1>n2 40ms', 'delay one link'],
    ['lossy n1>n2 50%', 'drop messages'],
    ['disk n1 slow', 'slow/full/failing'],
    ['add learner', 'add a non-voter'],
    ['promote n6', 'let it vote'],
    ['wipe n1', 'erase its disk'],
    ['replace n1', 'swap in new node'],
    ['reset', 'clear keys, faults'],
  ],
};

/** @param commands a function, or one command in which `$node` stands for the selected node */
function defineAction(key: string, label: string, help: string, commands: string | KeyAction['toCommands']): KeyAction {
  if (typeof commands !== 'string') return { key, label, help, toCommands: commands };
  return { key, label, help, toCommands: ({ node }) => [commands.replace('$node', `n${node.id}`)] };
}

/** Returns a `toCommands` function that applies a fault to all links from the selected node. */
function createLinkFault(fault: string, amount: string): KeyAction['toCommands'] {
  return ({ node, nodes }) =>
    nodes.filter(({ id }) => id !== node.id).map(({ id }) => `${fault} n${node.id}>n${id} ${amount}`);
}

/**
 * Returns the command that partitions the cluster into a majority and the largest possible minority. The selected node is in the
 * minority.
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
