/** What the steps of the tour share: questions about a view, and prompts that lead the user back to a healthy cluster. */
import type { LogCell, NodeView } from '../../cluster/view.ts';
import type { ShownView } from '../../sim/time-travel/view.ts';

export interface TourInput {
  readonly view: ShownView;
  /** The rate of the background load; 0 while it is off. */
  readonly writesPerSecond: number;
  /** The nodes that have lost their data directory. */
  readonly wiped: readonly number[];
}

/** What a step remembers while it waits. */
export interface Memory {
  /** The last view before the user's action. */
  readonly before: ShownView;
  /** The entry of the user's write, once the leader has reported it. */
  readonly entry?: LogCell;
}

/** A request to the user or, without a command, a note on what the tour waits for. */
export interface Prompt {
  readonly text: string;
  readonly command?: string;
  /** The hotkeys that do the same as the command, if there are any. */
  readonly keys?: string;
}

/** Returns undefined for a node that was removed, and for the id 0. */
export function findNode(view: ShownView, id: number): NodeView | undefined {
  return view.nodes.find((node) => node.id === id);
}

/** The voters of the newest configuration, running or not. */
export function listVoters(view: ShownView): readonly NodeView[] {
  return view.nodes.filter(({ standing }) => standing === 'voter' || standing === 'joining');
}

/** The voters that are neither down, nor starting, nor frozen. */
export function listRunningVoters(view: ShownView): readonly NodeView[] {
  return listVoters(view).filter(({ state }) => state === 'running');
}

/** The running voters on the same side of a partition as `node`, including itself. */
export function listSide(view: ShownView, node: NodeView): readonly NodeView[] {
  return listRunningVoters(view).filter((other) => isSameSide(node, other));
}

function isSameSide(a: NodeView | undefined, b: NodeView | undefined): boolean {
  return a === b || (a?.cut === false && b?.cut === false && a.group === b.group);
}

/** The status of the leader, once it has committed an entry of its own term (§5.4.2) and no voter knows a later term. */
export function findLeader(view: ShownView): NodeView['status'] {
  const status = findNode(view, view.leader)?.status;
  if (
    status === undefined ||
    listVoters(view).some((node) => (node.status?.raft.term ?? 0) > status.raft.term)
  )
    return undefined;
  const { term, commit, last } = status.raft;
  // The last entry may be in a snapshot only.
  return (commit === last.index ? last.term : findTerm(status, commit)) === term ? status : undefined;
}

/** Whether a running node follows the present leader, or is that leader. */
export function isFollowing(view: ShownView, { state, status }: NodeView): boolean {
  const leader = findLeader(view)?.raft;
  if (leader === undefined || state !== 'running') return false;
  return status?.raft.leader === leader.id && status.raft.term === leader.term;
}

/** The term of an entry in a node's log; undefined if the log does not contain that index. */
export function findTerm(status: NodeView['status'], index: number): number | undefined {
  if (status === undefined || index > status.raft.last.index) return undefined;
  return status.local.terms.findLast((start) => start.index <= index)?.term;
}

/** `n1, n2 and n3`. */
export function formatNodes(nodes: readonly NodeView[]): string {
  const names = nodes.map(({ id }) => `n${id}`);
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;
}

/** A prompt for a hotkey that acts on the selected node. Only the nodes 1 to 9 have a digit that selects them. */
export function askOnNode(text: string, command: string, id: number, key: string): Prompt {
  return id > 9 ? { text, command } : { text, command, keys: `${id} to select n${id}, then ${key}` };
}

/** A prompt to crash a node, with `text` as the reason. */
export function askToCrash(text: string, id: number): Prompt {
  return askOnNode(text, `crash n${id}`, id, 'c');
}

/** A prompt to restart a node, with `text` as the reason. */
export function askToRestart(text: string, id: number): Prompt {
  return askOnNode(text, `restart n${id}`, id, 'r');
}

/** A prompt to heal all links, with `text` as the reason. */
export function askToHeal(text: string): Prompt {
  return { text, command: 'heal', keys: 'h' };
}

/** Asks for more voters if the cluster cannot survive a crash. */
export function checkSize(input: TourInput): Prompt | undefined {
  const { view } = input;
  const { length } = listVoters(view);
  if (length >= 3) return undefined;
  const fault = checkFaults(input);
  if (fault !== undefined) return fault;
  const text = `The tour needs at least 3 voting nodes, and this cluster has ${length}: after one crash no majority would be left.`;
  if (view.isJoint || view.nodes.some(({ standing }) => standing === 'none' || standing === 'promoting'))
    return { text: `${text} Waiting for a change of members to end.` };
  return { text: `${text} Start the demo again with --nodes 5, or add a node now.`, command: 'add' };
}

/** The faults that belong to a step, and need no repair. */
export interface Expected {
  readonly crashed?: (id: number) => boolean;
  readonly partition?: boolean;
}

/** Asks the user to repair the first fault that the step does not expect; undefined if there is none. */
export function checkFaults({ view, wiped }: TourInput, expected: Expected = {}): Prompt | undefined {
  const isPartitionOnly = view.links.every(
    ({ from, to }) => !isSameSide(findNode(view, from), findNode(view, to)),
  );
  if (view.links.length > 0 && !(expected.partition === true && isPartitionOnly))
    return askToHeal('Some links are cut, slow or lossy. Heal the network to go on.');
  const voters = listVoters(view);
  for (const { id, state, hardware } of voters.filter((node) => !wiped.includes(node.id))) {
    if (hardware.disk !== 'healthy')
      return {
        text: `The disk of n${id} is ${hardware.disk}. Repair it to go on.`,
        command: `disk n${id} healthy`,
      };
    if (hardware.clock !== 'right')
      return { text: `The clock of n${id} is wrong. Set it right to go on.`, command: `clock n${id} right` };
    if (state === 'frozen') return askOnNode(`n${id} is frozen. Thaw it to go on.`, `thaw n${id}`, id, 'z');
    if ((state === 'crashed' || state === 'stopped') && expected.crashed?.(id) !== true)
      return askToRestart(`n${id} is down. Restart it to go on.`, id);
  }
  const lost = voters.find(({ id }) => wiped.includes(id));
  if (lost === undefined) return undefined;
  if (voters.filter(({ id }) => !wiped.includes(id)).length < view.quorum)
    return {
      text: 'Too many nodes have lost their data: no majority is left. Quit, and start a new cluster.',
    };
  const text = `n${lost.id} has lost its data, so the others refuse it. Replace it by a new node to go on.`;
  const down = voters.find(({ id, state }) => state === 'crashed' && !wiped.includes(id));
  if (down !== undefined) return askToRestart(`n${down.id} is down. Restart it to go on.`, down.id);
  return { text, command: `replace n${lost.id}` };
}

/** Like {@link checkFaults}, and then waits until all running voters follow one leader. */
export function checkHealth(input: TourInput, expected: Expected = {}): Prompt | undefined {
  const { view } = input;
  const fault = checkFaults(input, expected);
  if (fault !== undefined) return fault;
  if (findLeader(view) === undefined) return { text: 'Waiting for the nodes to elect a leader.' };
  if (view.isJoint) return { text: 'Waiting for a change of members to end.' };
  const late = listVoters(view).filter((node) => node.state !== 'crashed' && !isFollowing(view, node));
  return late.length === 0
    ? undefined
    : { text: `Waiting for ${formatNodes(late)} to hear from the leader.` };
}
