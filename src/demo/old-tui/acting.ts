/** Turns an act of the user into an effect and an event, or into the reason why it is impossible now. Pure. */
import type { NodeView } from '../../cluster/view.ts';
import type { TimeAct } from '../../sim/time-travel/api.ts';
import { unreachable } from '../../lib/assert.ts';
import { COMMANDS, type Selection, type StageCommand } from '../../sim/script/commands.ts';
import { LESSONS } from '../lessons/lessons.ts';
import {
  actText,
  atNode,
  changeText,
  isReadOnly,
  type Act,
  type Change,
  type NodeAct,
} from '../../sim/script/action.ts';
import { type Selector, selectorOf } from '../../sim/engine/selectors.ts';
import { withUserEvent } from './events.ts';
import type { ScreenView } from './model.ts';
import { linkOf } from './panels/links-page.ts';
import { selectedMessage } from './panels/messages-page.ts';
import { toPosition } from './positions.ts';
import { VIRTUAL_ONLY } from './real-time.ts';
import { done, withToast, type Next, type State } from './state.ts';
import { isLearner } from '../../net/protocol.ts';

/** The smallest screen has lines for these and for one replacement. */
const NODES_SHOWN_MAX = 9;

const REPEATS = 'The run is being replayed up to here: wait a moment';

/** Starts `act`, or says why it is impossible. */
export function act(state: State, typed: Act, nowMs: number): Next {
  const leader = state.view?.leader ?? 0;
  // Without a leader the cluster refuses it, with its own sentence.
  const wanted = leader === 0 ? typed : atNode(typed, leader);
  const why = whyNot(state, wanted);
  if (why !== undefined) return done(withToast(state, why, nowMs));
  if (wanted.kind === 'tour') return toPosition(state, LESSONS[0], state.leftAt);
  // The events that follow show the result: a line for each step would push them out.
  if (isReadOnly(wanted)) return done(afterLook(state, wanted), wanted);
  const next = wanted.kind === 'message' ? state : after(withUserEvent(state, actText(wanted)), wanted);
  return done(next, wanted, ...(goesOn(state) ? [{ kind: 'time', act: 'run' } as const] : []));
}

/** The commands bound to a key. Commands that undo each other share a key. */
export function commandsOf(key: string): readonly StageCommand[] {
  // After a crash, people look for the restart at the same key.
  const keys = key === 'c' ? ['c', 'r'] : [key];
  return COMMANDS.filter((command) => command.key !== undefined && keys.includes(command.key));
}

const NEXT_MESSAGE: Selector = { links: [], kinds: [], which: 'next' };

/** What is selected; without a selected message, the next one to arrive. */
export function selectionOf(state: State): Selection {
  const { selected: node, view, page } = state;
  const message = view !== undefined && page === 'messages' ? selectedMessage(state, view) : undefined;
  return {
    node,
    link: view === undefined ? { from: node, to: node } : linkOf(state, view),
    messages: (message && selectorOf(message.selector)) ?? NEXT_MESSAGE,
  };
}

/** What these commands do to the selection. */
export function actsOf(commands: readonly StageCommand[], state: State): readonly Act[] {
  const selection = selectionOf(state);
  return commands.flatMap(({ actOn }) => actOn?.(selection) ?? []);
}

/** Whether an act starts time, so that beginners see its effects. */
function goesOn({ lesson, isTimeHeld, view }: State): boolean {
  return lesson === undefined && !isTimeHeld && view?.time?.isRunning === false && !view.time.isPast;
}

function afterLook(state: State, wanted: Act): State {
  if (wanted.kind === 'runFor') return { ...state, isTimeHeld: true };
  const isPace = wanted.kind !== 'time' || wanted.act === 'faster' || wanted.act === 'slower';
  return isPace ? state : { ...state, isTimeHeld: wanted.act !== 'run' };
}

/** Asks for confirmation of `change`, which cannot be undone. */
export function questionOf(change: Change): string {
  return change.kind === 'replace'
    ? `${changeText(change)} by a new node permanently?`
    : `${changeText(change)} permanently? Its data stays on disk`;
}

/** The state with the effects of an act that the cluster does not show. */
function after(state: State, wanted: Act): State {
  if (wanted.kind === 'change') return { ...state, underWay: [...state.underWay, wanted.change] };
  return wanted.kind === 'request' ? { ...state, isAnswerNew: true } : state;
}

/** Why the cluster accepts no acts now; undefined if it accepts them. */
export function whyNothing({ isReady, view }: State): string | undefined {
  if (view?.time?.repeated !== undefined) return REPEATS;
  return isReady && view !== undefined ? undefined : 'The cluster is still starting';
}

/** Why an act is useless now, as far as the screen knows. The cluster itself refuses other impossible acts, and says why. */
export function whyNot(state: State, wanted: Act): string | undefined {
  const { view } = state;
  const why = whyNothing(state);
  if (why !== undefined || view === undefined) return why;
  const lacking = view.time === undefined ? VIRTUAL_ONLY[wanted.kind] : undefined;
  return lacking ?? obstacleOf(wanted, state, view);
}

type Obstacle<K extends Act['kind']> = (act: Act<K>, state: State, view: ScreenView) => string | undefined;

/** The checks of {@link whyNot}. */
const OBSTACLES: { readonly [K in Act['kind']]?: Obstacle<K> } = {
  crash: whyNotNode,
  restart: whyNotNode,
  freeze: whyNotNode,
  thaw: whyNotNode,
  isolate: whyNotNode,
  rejoin: whyNotNode,
  restartAll: (_, __, { nodes }) => (nodes.some(isDown) ? undefined : 'Every node is up: nothing to restart'),
  partition: ({ groups }, _, { nodes }) => whyNotPartition(groups, nodes),
  heal: (_, __, { links }) => (links.length === 0 ? 'Nothing to heal: every link is up' : undefined),
  disk: ({ node, disk }, _, view) => whyNotHardware(node, 'disk', disk, view),
  clock: ({ node, clock }, _, view) => whyNotHardware(node, 'clock', clock, view),
  link: (wanted, _, view) => whyNotLink(wanted, view),
  request({ via }, _, { nodes }) {
    const node = nodes.find(({ id }) => id === via);
    if (via === 0 || node?.state === 'running') return undefined;
    return node === undefined ? `There is no n${via}` : `n${node.id} is ${node.state}: choose another node`;
  },
  change: ({ change }, state, { nodes }) => whyNotChange(state, change, nodes),
  time: ({ act: wanted }, _, { time }) => whyNotTime(wanted, time),
  workload: ({ isOn }, { workload }) =>
    workload.isOn === isOn ? `The load is ${isOn ? 'on' : 'off'}` : undefined,
  message: ({ act: wanted, which }, _, { time }) =>
    wanted !== 'release' && which.which !== 'all' && time?.messages.length === 0
      ? 'No message is in flight: press . to step one turn'
      : undefined,
};

function obstacleOf<K extends Act['kind']>(
  wanted: Act<K>,
  state: State,
  view: ScreenView,
): string | undefined {
  return OBSTACLES[wanted.kind]?.(wanted, state, view);
}

function whyNotTime(wanted: TimeAct, time: ScreenView['time']): string | undefined {
  if (wanted === 'run' && time?.isRunning === true) return 'Time is already running';
  return wanted === 'stop' && time?.isRunning === false && !time.isPast
    ? 'Time is already stopped'
    : undefined;
}

function isDown({ state }: NodeView): boolean {
  return state === 'crashed' || state === 'stopped';
}

function whyNotPartition(
  groups: readonly (readonly number[])[],
  nodes: readonly NodeView[],
): string | undefined {
  if (nodes.length < 2) return 'A single node cannot be partitioned';
  if (groups.some((group) => group.length === 0))
    return 'Each group needs a node: digits move nodes, Esc cancels';
  const missing = groups.flat().find((id) => nodes.every((node) => node.id !== id));
  return missing === undefined ? undefined : `There is no n${missing}`;
}

function whyNotHardware(
  id: number,
  part: 'disk' | 'clock',
  wanted: string,
  { nodes }: ScreenView,
): string | undefined {
  const node = nodes.find((each) => each.id === id);
  if (node === undefined) return `There is no n${id}`;
  return node.hardware[part] === wanted ? `The ${part} of n${id} is ${wanted} already` : undefined;
}

function whyNotLink({ from, to, faults }: Act<'link'>, { nodes, links }: ScreenView): string | undefined {
  const [sender, receiver] = [from, to].map((id) => nodes.find((node) => node.id === id));
  if (sender === undefined || receiver === undefined)
    return `There is no n${sender === undefined ? from : to}`;
  if (from === to) return `n${from} has no link to itself`;
  const name = `n${from}>n${to}`;
  if (sender.cut || receiver.cut || sender.group !== receiver.group)
    return `n${from} and n${to} are partitioned: h heals every link`;
  const { blocked = false, loss = 0, delayMs = 0 } = faults;
  const now = links.find((link) => link.from === from && link.to === to);
  const isSame =
    (now?.blocked ?? false) === blocked && (now?.loss ?? 0) === loss && (now?.delayMs ?? 0) === delayMs;
  return isSame ? `${name} is already in that state` : undefined;
}

function whyNotNode(
  { kind, node: id }: NodeAct,
  { nodeCount }: State,
  { nodes, time }: ScreenView,
): string | undefined {
  const node = nodes.find((each) => each.id === id);
  if (node === undefined) return `There is no n${id}`;
  switch (kind) {
    case 'crash':
      return isDown(node) ? `n${id} is ${node.state} already: r restarts it` : undefined;
    case 'restart':
      if (node.state === 'starting') return `n${id} is starting already`;
      if (node.state === 'frozen') return `n${id} is frozen, not down: z thaws it`;
      // After a disk failure the thread still runs, but the node has stopped for good.
      return isDown(node) || node.status?.storage === 'failed' || time !== undefined
        ? undefined
        : `n${id} is running: c crashes it`;
    case 'freeze':
      return node.state === 'running'
        ? undefined
        : `n${id} is ${node.state}: only a running node can be frozen`;
    case 'thaw':
      return node.state === 'frozen' ? undefined : `n${id} is ${node.state}, not frozen`;
    case 'wipe':
      return undefined;
    case 'isolate':
      if (nodeCount < 2) return `n${id} is the only node: there is nothing to cut it off from`;
      return node.cut ? `n${id} is cut off already: x rejoins it` : undefined;
    case 'rejoin':
      return node.cut ? undefined : `n${id} is not cut off`;
    default:
      return unreachable(kind);
  }
}

/** Whether `next` has to wait for `first`: a cluster makes one change at a time, a node saves one snapshot at a time. */
function mustWait(first: Change, next: Change): boolean {
  if (first.kind === 'snapshot' && next.kind === 'snapshot') return first.node === next.node;
  return first.kind !== 'snapshot' && next.kind !== 'snapshot';
}

function whyNotChange(state: State, change: Change, nodes: readonly NodeView[]): string | undefined {
  const other = state.underWay.find((each) => mustWait(each, change));
  if (other !== undefined) return `One at a time: "${changeText(other)}" is under way`;
  if (!('node' in change)) {
    const isFull = nodes.length >= NODES_SHOWN_MAX;
    return isFull ? `The screen has room for ${nodes.length} nodes only` : undefined;
  }
  const node = nodes.find(({ id }) => id === change.node);
  if (node === undefined) return `There is no n${change.node}`;
  switch (change.kind) {
    case 'promote':
      return whyNotPromote(node);
    case 'remove':
      return whyNotRemove(node, nodes);
    case 'replace':
      return whyNotReplace(node);
    case 'transfer':
      return whyNotLead(state, node);
    case 'snapshot':
      return node.state === 'running'
        ? undefined
        : `n${node.id} is ${node.state}: only a running node saves a snapshot`;
    default:
      return unreachable(change);
  }
}

function whyNotPromote({ id, standing }: NodeView): string | undefined {
  if (standing === 'learner') return undefined;
  if (standing === 'promoting') return `n${id} is promoted automatically once it has caught up`;
  return standing === 'none' ? `n${id} is not a member of the cluster` : `n${id} votes already`;
}

function whyNotRemove(node: NodeView, nodes: readonly NodeView[]): string | undefined {
  const isLast = !nodes.some(({ id, standing }) => id !== node.id && standing === 'voter');
  return isLast && node.standing === 'voter'
    ? `n${node.id} is the only voter: without it there is no majority`
    : undefined;
}

function whyNotReplace({ id, standing }: NodeView): string | undefined {
  if (standing === 'voter') return undefined;
  if (standing === 'none') return `n${id} is not a member of the cluster: use remove to delete it`;
  return isLearner(standing)
    ? `n${id} is a learner: remove it and add another`
    : `n${id} is ${standing}: wait until the joint configuration ends`;
}

function whyNotLead(state: State, { id, state: life, standing }: NodeView): string | undefined {
  if (state.view?.leader === 0) return 'No node leads: there is no leadership to transfer';
  if (state.view?.leader === id) return `n${id} leads already`;
  if (life !== 'running') return `n${id} is ${life} and cannot lead`;
  if (isLearner(standing)) return `n${id} is a learner and cannot lead: promote it first`;
  return standing === 'none' ? `n${id} is not a member of the cluster and cannot lead` : undefined;
}
