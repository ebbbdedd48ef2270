/**
 * The actions that a user can perform on a cluster. One table holds the command text and the code of each action, and is shared
 * by key bindings, the prompt and scripts.
 */
import type { MessageAct, TimeAct, ShownCluster, TimeControl } from '../time-travel/api.ts';
import type { Hardware, LinkFaults } from '../../cluster/view.ts';
import { OxideError } from '../../lib/errors.ts';
import { type Groups, LEADER, type Selector, formatSelector } from '../engine/selectors.ts';
import type { Condition } from './conditions.ts';
import { type ClientRequest, requestText } from './client-request.ts';
import type { WatchFault } from '../../net/watch-faults.ts';
import type { RequestFault, RequestFaults } from './request-faults.ts';
import type { DemoLoad } from './workload.ts';

/** A membership change, a leadership transfer or a snapshot. `node` is its target. */
export type Change =
  | { readonly kind: 'add' | 'addLearner' }
  | { readonly kind: 'promote' | 'remove' | 'replace' | 'transfer' | 'snapshot'; readonly node: number };

/** The timeout of a `run until` without `within`. */
export const RUN_MS_MAX = 10_000;

/** The error message with which a real cluster rejects actions that control time, timers, single messages or power. */
export const NEEDS_SIMULATION = 'This needs a simulated cluster: run "oxide-kv demo --simulated"';

/** `node` may be {@link LEADER}, which stands for the current leader. */
interface OnNode {
  readonly node: number;
}

/** The fields of each kind of action. */
interface ActFields {
  readonly crash: OnNode;
  readonly restart: OnNode;
  readonly freeze: OnNode;
  readonly thaw: OnNode;
  /** Crashes the node and deletes its data directory. */
  readonly wipe: OnNode;
  /** All nodes crash, and their disks lose unsynced writes. */
  readonly cutPower: object;
  /** The election timer of the node fires now. */
  readonly timeout: OnNode;
  readonly isolate: OnNode;
  readonly rejoin: OnNode;
  /** Injects a fault into the disk or the clock of a node, or ends it. */
  readonly disk: OnNode & Pick<Hardware, 'disk'>;
  readonly clock: OnNode & Pick<Hardware, 'clock'>;
  readonly restartAll: object;
  readonly partition: { readonly groups: Groups };
  readonly heal: object;
  /** Replaces the faults of one direction between two nodes. */
  readonly link: { readonly from: number; readonly to: number; readonly faults: LinkFaults };
  /** `via` is the node that receives the request, or 0 for the current leader. */
  readonly request: { readonly request: ClientRequest; readonly via: number };
  readonly change: { readonly change: Change };
  /** `rate` is in writes per second. Without it, the workload of the lessons is used. */
  readonly workload: { readonly isOn: boolean; readonly rate?: number };
  readonly time: { readonly act: TimeAct };
  /** Runs time at full speed for `ms`, or until the condition holds. */
  readonly runFor: { readonly ms: number; readonly until?: Condition };
  /** Ends a lease at once. `word` is the id of the lease, or one of its keys. */
  readonly expire: { readonly word: string };
  /** Heals all faults and deletes all keys. Members and revisions stay. */
  readonly reset: object;
  readonly expect: { readonly condition: Condition };
  readonly message: { readonly act: MessageAct; readonly which: Selector };
  readonly watchFault: { readonly fault: WatchFault };
  readonly requestFault: { readonly fault: RequestFault };
  /** Compacts the history of the keys; by default up to the current revision. */
  readonly compact: { readonly revision?: number };
  /** Lists the commands of the test server. */
  readonly help: object;
  /** Rewinds the run to just before the last action. */
  readonly undo: object;
  /** Opens the tour of the dashboard. */
  readonly tour: object;
  /** Encodes the run as a text, with which others can replay it. */
  readonly share: object;
}

type ActKind = keyof ActFields;

/** An action of the user. `K` narrows the union to certain kinds. */
export type Act<K extends ActKind = ActKind> = { [P in K]: { readonly kind: P } & ActFields[P] }[K];

/** An action on a node as a whole. */
export type NodeAct = Act<
  'crash' | 'restart' | 'freeze' | 'thaw' | 'wipe' | 'timeout' | 'isolate' | 'rejoin'
>;

/** The result of an action in a few words, which may be empty. It may contain client data, so sanitize it before showing it. */
export interface StageAnswer {
  readonly text: string;
}

/** The operations that only the test server supports (test-executor.ts). */
export interface TestServerContext {
  readonly requestFaults: Pick<RequestFaults, 'add'>;
  injectWatchFault(fault: WatchFault): void;
  /** Resolves with the oldest revision that is still readable. */
  compact(revision: number | undefined): Promise<number>;
  listCommands(): string;
  reset(): Promise<void>;
}

/** What actions need from the executor that runs them (executor.ts). */
export interface ActContext {
  readonly cluster: ShownCluster;
  /** @throws OxideError if time is real */
  readonly time: TimeControl;
  readonly testServer: TestServerContext;
  readonly workload: Pick<DemoLoad, 'start' | 'setRate'>;
  request(request: ClientRequest, via: number): Promise<StageAnswer>;
  change(change: Change): Promise<StageAnswer>;
  holds(condition: Condition): boolean;
  expect(condition: Condition): StageAnswer;
  expire(word: string): Promise<StageAnswer>;
  undo(): Promise<StageAnswer>;
  reset(): Promise<void>;
}

interface ActRow<K extends ActKind> {
  /** Formats the action as a command that can be typed. */
  readonly text: (act: Act<K>) => string;
  /** Starts the action at once. Throws or rejects with the reason if the action is impossible. */
  readonly perform: (act: Act<K>, stage: ActContext) => Promise<StageAnswer | void> | StageAnswer | void;
  /** Set for an action that does not change the run, so that there is nothing to undo. */
  readonly isReadOnly?: true;
}

const onThread: ActRow<'crash' | 'restart' | 'freeze' | 'thaw' | 'wipe'> = {
  text: ({ kind, node }) => `${kind} ${nodeText(node)}`,
  perform: ({ kind, node }, { cluster }) => cluster.node(node)[kind](),
};

const ACTS: { readonly [K in ActKind]: ActRow<K> } = {
  crash: onThread,
  restart: onThread,
  freeze: onThread,
  thaw: onThread,
  wipe: onThread,
  cutPower: {
    text: () => 'power cut',
    perform(_, { cluster, time }) {
      for (const { id } of cluster.nodes) time.act({ kind: 'cutPower', node: id });
    },
  },
  timeout: {
    text: ({ node }) => `timeout ${nodeText(node)}`,
    perform({ node }, { cluster, time }) {
      const { state } = cluster.node(node);
      if (state !== 'running')
        throw new OxideError('bad_request', `n${node} is ${state}, so its election timer is not running`);
      if (cluster.view().nodes.find(({ id }) => id === node)?.status?.raft.role === 'leader')
        throw new OxideError('bad_request', `n${node} is a leader, and a leader has no election timer`);
      time.act({ kind: 'timeout', node });
    },
  },
  isolate: {
    text: ({ node }) => `isolate ${nodeText(node)}`,
    perform: ({ node }, { cluster }) => cluster.isolate(node),
  },
  rejoin: {
    text: ({ node }) => `rejoin ${nodeText(node)}`,
    perform: ({ node }, { cluster }) => cluster.rejoin(node),
  },
  disk: {
    text: ({ node, disk }) => `disk ${nodeText(node)} ${disk}`,
    perform: ({ node, disk }, { cluster }) => cluster.node(node).setDisk(disk),
  },
  clock: {
    text: ({ node, clock }) => `clock ${nodeText(node)} ${clock}`,
    perform: ({ node, clock }, { cluster }) => cluster.node(node).setClock(clock),
  },
  restartAll: {
    text: () => 'restart all',
    async perform(_, { cluster }) {
      const down = cluster.nodes.filter(({ state }) => state === 'crashed' || state === 'stopped');
      await Promise.all(down.map((node) => node.restart()));
    },
  },
  partition: {
    text: ({ groups }) => `partition ${groupsText(groups)}`,
    perform: ({ groups }, { cluster }) => cluster.partition(groups),
  },
  heal: { text: () => 'heal', perform: (_, { cluster }) => cluster.heal() },
  link: {
    text: linkText,
    perform: ({ from, to, faults }, { cluster }) => cluster.link(from, to, faults),
  },
  request: {
    text: ({ request, via }) => `${requestText(request)}${via === 0 ? '' : ` via n${via}`}`,
    perform: ({ request, via }, stage) => stage.request(request, via),
  },
  change: {
    text: ({ change }) => changeText(change),
    perform: ({ change }, stage) => stage.change(change),
  },
  workload: {
    text: ({ isOn, rate }) => `load ${isOn ? (rate ?? 'on') : 'off'}`,
    perform: (act, { workload }) => applyLoad(act, workload),
  },
  time: {
    text: ({ act }) => TIME_WORDS[act],
    perform({ act }, { time }) {
      time.steer(act);
      return time.arrived();
    },
    isReadOnly: true,
  },
  runFor: {
    text({ ms, until }) {
      const time = formatDuration(ms);
      if (until === undefined) return `run ${time}`;
      return `run until ${until.text}${ms === RUN_MS_MAX ? '' : ` within ${time}`}`;
    },
    async perform({ ms, until }, stage) {
      await stage.time.runFor(ms, () => until !== undefined && stage.holds(until));
      return until && stage.expect(until);
    },
    isReadOnly: true,
  },
  expire: { text: ({ word }) => `expire ${word}`, perform: ({ word }, stage) => stage.expire(word) },
  reset: { text: () => 'reset', perform: (_, stage) => stage.reset() },
  expect: {
    text: ({ condition }) => `expect ${condition.text}`,
    perform: ({ condition }, stage) => stage.expect(condition),
    isReadOnly: true,
  },
  message: {
    text: ({ act, which }) => `${act} ${formatSelector(which)}`.trim(),
    perform({ act, which }, { cluster }) {
      if (cluster.handle === undefined) throw new OxideError('bad_request', NEEDS_SIMULATION);
      cluster.handle(act, which);
      return act === 'duplicate' ? { text: 'One copy arrives now, the other at its usual time' } : undefined;
    },
  },
  watchFault: {
    text: ({ fault }) => `${fault} watches`,
    perform: ({ fault }, { testServer }) => testServer.injectWatchFault(fault),
  },
  requestFault: {
    text: ({ fault }) => `${formatRequestFault(fault)} ${fault.prefix}`.trim(),
    perform: ({ fault }, { testServer }) => testServer.requestFaults.add(fault),
  },
  compact: {
    text: ({ revision }) => `compact ${revision ?? ''}`.trim(),
    perform: async ({ revision }, { testServer }) => ({
      text: `compacted to revision ${await testServer.compact(revision)}`,
    }),
  },
  help: {
    text: () => 'help',
    perform: (_, { testServer }) => ({ text: testServer.listCommands() }),
    isReadOnly: true,
  },
  undo: { text: () => 'undo', perform: (_, stage) => stage.undo(), isReadOnly: true },
  tour: {
    text: () => 'tour',
    perform() {
      throw new OxideError('bad_request', 'the tour needs the screen of the demo');
    },
    isReadOnly: true,
  },
  share: {
    text: () => 'share',
    perform: async (_, { time }) => ({ text: await time.share() }),
    isReadOnly: true,
  },
};

/** Starts, changes or stops the load. */
export function applyLoad({ isOn, rate }: Act<'workload'>, workload: ActContext['workload']): void {
  if (!isOn) workload.setRate(0);
  else if (rate === undefined) workload.start();
  else workload.setRate(rate);
}

/** Returns whether an action leaves the run unchanged. All other actions can be undone. */
export function isReadOnly({ kind }: Act): boolean {
  return ACTS[kind].isReadOnly === true;
}

/** Formats an action as a command that can be typed. */
export function actText<K extends ActKind>(act: Act<K>): string {
  return ACTS[act.kind].text(act);
}

/** Returns the node that an action targets, or undefined if it concerns links, messages or the whole cluster. */
export function nodeIn(act: Act): number | undefined {
  if (act.kind === 'change') return 'node' in act.change ? act.change.node : undefined;
  return 'node' in act ? act.node : undefined;
}

/**
 * Replaces {@link LEADER} in an action with the current leader.
 *
 * @throws OxideError `unavailable` if the action needs a leader and there is none
 */
export function atNode(act: Act, leader: number): Act {
  const found = (): number => {
    if (leader === 0) throw new OxideError('unavailable', 'no node leads now');
    return leader;
  };
  if ('node' in act && act.node === LEADER) return { ...act, node: found() };
  if (act.kind === 'change' && 'node' in act.change && act.change.node === LEADER)
    return { ...act, change: { ...act.change, node: found() } };
  return act;
}

function nodeText(node: number): string {
  return node === LEADER ? 'leader' : `n${node}`;
}

/** Executes an action. See `Stage.perform`. */
export async function performAct<K extends ActKind>(act: Act<K>, stage: ActContext): Promise<StageAnswer> {
  return (await ACTS[act.kind].perform(act, stage)) ?? { text: '' };
}

function formatDuration(ms: number): string {
  return ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`;
}

function formatRequestFault(fault: RequestFault): string {
  if (fault.effect === 'delay') return `delay ${fault.count} ${formatDuration(fault.delayMs)}`;
  return fault.effect === 'fail' ? `fail ${fault.count}` : 'lose response';
}

/** Formats a link action, such as `slow n1>n2 40ms`. */
function linkText({ from, to, faults }: Act<'link'>): string {
  const { blocked = false, loss = 0, delayMs = 0 } = faults;
  const link = `n${from}>n${to}`;
  if (blocked) return `cut ${link}`;
  if (loss > 0) return `lossy ${link} ${Math.round(100 * loss)}%`;
  return delayMs > 0 ? `slow ${link} ${delayMs}ms` : `heal ${link}`;
}

/** Formats groups as `n1 n2 | n3 n4 n5`. */
function groupsText(groups: Groups): string {
  return groups.map((group) => group.map((id) => `n${id}`).join(' ')).join(' | ');
}

function changeText(change: Change): string {
  if ('node' in change) return `${change.kind} ${nodeText(change.node)}`;
  return change.kind === 'add' ? 'add' : 'add learner';
}

/** The command that stands for each time control. */
export const TIME_WORDS: Readonly<Record<TimeAct, string>> = {
  run: 'run',
  stop: 'stop',
  turn: 'step',
  event: 'next',
  turnBack: 'step back',
  eventBack: 'back',
  slower: 'slower',
  faster: 'faster',
};
