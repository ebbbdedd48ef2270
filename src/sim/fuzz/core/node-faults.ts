/** Faults of replicas, their disks and clocks, and disruptive requests of clients and operators. */

import { type MemberChange } from '../../../raft/membership.ts';
import type { Event, Message } from '../../../raft/messages.ts';
import { generateClockRate } from '../../engine/clock.ts';
import { formatNodes } from '../elections.ts';
import { formatChanges, generateChanges } from '../member-changes.ts';
import type { InjectFault, FaultContext } from './fault-context.ts';
import type { OutputObserver } from './observers.ts';
import type { Replica } from './replica.ts';

/** A node that restarts within this time usually finds the term unchanged. */
const FAST_RESTART_MS = 20;

type Trigger = (node: Replica, output: Message | Event) => boolean;

/** Messages and events that trigger the crash of a node. */
const TRIGGERS: readonly { readonly description: string; readonly matches: Trigger }[] = [
  {
    description: 'requests a vote',
    matches: (_, output) => output.kind === 'vote' && 'isPreVote' in output && 'last' in output && !output.isPreVote,
  },
  {
    description: 'grants a vote',
    matches: (_, output) => output.kind === 'voteReply' && output.granted && !output.isPreVote,
  },
  { description: 'acknowledges entries', matches: (_, output) => output.kind === 'appendReply' },
  {
    description: 'sends entries',
    matches: (_, output) => output.kind === 'append' && output.entries.length > 0,
  },
  {
    description: 'sends a message with a write pending',
    matches: (node, output) => 'round' in output && node.disk.pendingCount > 0,
  },
  { description: 'wins an election', matches: (_, output) => output.kind === 'role' && output.to === 'leader' },
  {
    description: 'stands for election',
    matches: (_, output) => output.kind === 'role' && output.to === 'candidate',
  },
  { description: 'commits', matches: (_, output) => output.kind === 'commit' },
  { description: 'truncates its log', matches: (_, output) => output.kind === 'truncate' },
  {
    description: 'installs a snapshot',
    matches: (node, output) => output.kind === 'snapshot' && output.peer !== node.id,
  },
];

type DiskFaultKind = 'slow disks' | 'late sync reports' | 'slow disk' | 'stuck disk' | 'failing disk' | 'compact';
type ClockFaultKind = 'uneven clocks' | 'late timers' | 'pause' | 'clock';
type OperatorFaultKind = 'campaign' | 'unreachable' | 'burst' | 'members' | 'member churn' | 'transfer';

export const NODE_FAULTS: Readonly<
  Record<'crash' | 'crash all' | 'crash on trigger' | DiskFaultKind | ClockFaultKind | OperatorFaultKind, InjectFault>
> = {
  crash: (fault) => {
    const node = fault.pickVictim();
    return `crash n${node.id} for ${Math.round(crash(fault, node))} ms`;
  },
  'crash all': (fault) => {
    const nodes = fault.random.chance(0.5) ? fault.cluster.nodes : fault.pickNodes(0.6);
    for (const node of nodes) crash(fault, node);
    return `crash ${formatNodes(nodes)}`;
  },
  'crash on trigger': crashOnTrigger,
  // Slows some disks for the whole run. `slow disk` is the temporary version.
  'slow disks': (fault) => {
    const syncSpeed = { latencyMsMin: fault.pickDurationMs(0.1), jitterMs: fault.pickDurationMs(0.6) };
    for (const node of fault.pickNodes(0.5)) node.syncSpeed = syncSpeed;
    return `some disks take up to ${Math.round(syncSpeed.latencyMsMin + syncSpeed.jitterMs)} ms`;
  },
  'late sync reports': ({ cluster, random }) => {
    cluster.syncs.delayedSyncReportChance = random.fraction() * 0.8;
    return `${Math.round(cluster.syncs.delayedSyncReportChance * 100)} % of completed syncs are reported only with the next sync`;
  },
  'slow disk': (fault) => {
    const nodes = fault.pickNodes(0.4);
    const jitterMs = fault.pickDurationMs(2);
    const durationMs = fault.pickDurationMs(10);
    for (const node of nodes) {
      node.syncSpeed = { latencyMsMin: jitterMs / 4, jitterMs };
      fault.after(durationMs, () => {
        node.syncSpeed = fault.cluster.plan.syncSpeed;
      });
    }
    return `slow disks of ${formatNodes(nodes)}: up to ${Math.round(jitterMs)} ms for ${Math.round(durationMs)} ms`;
  },
  'stuck disk': (fault) => {
    const node = fault.pickVictim();
    const durationMs = fault.pickDurationMs(6);
    node.isDiskStalled = true;
    fault.after(durationMs, () => fault.cluster.syncs.unblockDisk(node));
    return `stall the disk of n${node.id} for ${Math.round(durationMs)} ms`;
  },
  /** Makes the next disk sync of a node fail. The node is restarted later with a working disk. */
  'failing disk': (fault) => {
    const node = fault.pickVictim();
    node.shouldFailNextSync = node.raft !== undefined;
    fault.after(fault.pickDurationMs(10), () => {
      node.shouldFailNextSync = false;
      if (node.hasDiskFailed) crash(fault, node);
    });
    return `fail the next sync of n${node.id}`;
  },
  compact: (fault) => {
    const nodes = fault.pickNodes(0.5);
    const trailingEntries = fault.random.pick([0, 0, 1, 5]);
    for (const node of nodes) fault.cluster.compact(node, trailingEntries);
    return `compact ${formatNodes(nodes)}`;
  },
  'uneven clocks': ({ cluster, random }) => {
    for (const node of cluster.nodes) cluster.setClockRate(node, generateClockRate(random, cluster.plan.clockDriftMax));
    return 'every clock runs at its own rate';
  },
  'late timers': (fault) => {
    fault.cluster.timerDelayMsMax = fault.pickDurationMs(0.3);
    return `timers fire up to ${Math.round(fault.cluster.timerDelayMsMax)} ms late`;
  },
  /** Pauses a node. Sometimes the node has a pending read when the pause ends. */
  pause: (fault) => {
    const { random, cluster } = fault;
    const node = fault.pickVictim();
    const durationMs = fault.pickDurationMs(8);
    const runsTimersFirst = random.chance(0.5);
    const hasRead = random.chance(0.5);
    cluster.pause(node);
    fault.after(durationMs * (1 - random.fraction() ** 4), () => {
      if (hasRead && node.isPaused) cluster.sendRequests(node, 'read', 1, 0);
    });
    fault.after(durationMs, () => cluster.resume(node, runsTimersFirst));
    return `pause n${node.id} for ${Math.round(durationMs)} ms`;
  },
  // Changes the rate of one node's clock.
  clock: (fault) => {
    const node = fault.pickVictim();
    const rate = generateClockRate(fault.random, fault.cluster.plan.clockDriftMax);
    fault.cluster.setClockRate(node, rate);
    return `the clock of n${node.id} runs at ${rate.toFixed(3)} times real time`;
  },
  campaign: (fault) => {
    const nodes = fault.random.chance(0.6) ? [fault.pickVictim()] : fault.pickNodes(0.5);
    for (const node of nodes) fault.cluster.enqueueInput(node, { kind: 'campaign' });
    return `let ${formatNodes(nodes)} campaign`;
  },
  /** Reports to a node that its connection to a peer broke. */
  unreachable: (fault) => {
    const { cluster, random } = fault;
    const node = fault.pickVictim();
    const peers = cluster.nodes.filter((other) => other !== node);
    if (peers.length === 0) return undefined;
    const peer = random.pick(peers);
    for (let i = random.int(1, 5); i > 0; i--) {
      fault.after(fault.pickDurationMs(2), () => cluster.enqueueInput(node, { kind: 'unreachable', peer: peer.id }));
    }
    return `report to n${node.id} that n${peer.id} is unreachable`;
  },
  /** Sends many requests at once, to all leaders and some other nodes. */
  burst: ({ random, cluster }) => {
    const count = random.int(3, 20);
    for (const node of cluster.nodes) {
      if (node.role !== 'leader' && !random.chance(0.2)) continue;
      cluster.sendRequests(node, 'propose', count, random.int(4, cluster.plan.payloadBytesMax));
      if (random.chance(0.5)) cluster.sendRequests(node, 'read', random.int(1, 4), 0);
    }
    return `a burst of ${count} requests`;
  },
  members: changeMembers,
  'member churn': churnMembers,
  transfer: (fault) => {
    const { cluster, random } = fault;
    const node = pickRequestTarget(fault);
    const to = random.chance(0.3) ? 0 : random.pick(cluster.nodes).id;
    cluster.transferLeadership(node, to);
    return `transfer leadership from n${node.id} to ${to === 0 ? 'any voter' : `n${to}`}`;
  },
};

/**
 * Crashes a node and restarts it later. A random number of its pending writes survive. Returns the downtime in
 * milliseconds.
 */
function crash(fault: FaultContext, node: Replica): number {
  const { random, cluster } = fault;
  cluster.crash(node, random.chance(0.6) ? 0 : random.int(0, node.disk.pendingCount));
  return restartLater(fault, node);
}

function restartLater(fault: FaultContext, node: Replica): number {
  const { random, cluster } = fault;
  const downMs = random.chance(0.6) ? random.fraction() * 2 * FAST_RESTART_MS : fault.pickDurationMs(8);
  const { bootId } = node;
  fault.after(downMs, () => {
    if (node.raft === undefined && node.bootId === bootId) cluster.start(node);
  });
  return downMs;
}

/**
 * Crashes a node right after it outputs a randomly chosen kind of message or event, while its writes are still pending.
 * The fault may trigger several times.
 */
function crashOnTrigger(fault: FaultContext): string {
  const { random, cluster } = fault;
  const target = random.chance(0.5) ? undefined : fault.pickVictim();
  const { description, matches } = random.pick(TRIGGERS);
  let remainingCount = random.pick([1, 1, 2, 5]);
  const chance = random.pick([1, 1, 0.3]);
  const trigger = (node: Replica, output: Message | Event): boolean => {
    if (remainingCount <= 0 || (target !== undefined && node !== target) || !matches(node, output)) return false;
    if (!random.chance(chance)) return false;
    remainingCount -= 1;
    if (remainingCount === 0) cluster.watchers.delete(watcher);
    fault.after(0, () => restartLater(fault, node));
    return true;
  };
  const watcher: OutputObserver = { onMessageSent: trigger, onEvent: trigger };
  cluster.watchers.add(watcher);
  fault.after(fault.pickDurationMs(30), () => cluster.watchers.delete(watcher));
  return `crash ${target === undefined ? 'the first node that' : `n${target.id} when it`} ${description}`;
}

/**
 * Changes the membership while writes and leadership transfers are pending. Removed nodes may be added again with an
 * empty disk.
 */
function churnMembers(fault: FaultContext): string | undefined {
  const { cluster, random } = fault;
  const maybeRequest = (chance: number, request: (leader: Replica) => void): void => {
    if (cluster.leader !== undefined && random.chance(chance)) request(cluster.leader);
  };
  const write = (leader: Replica): void => cluster.sendRequests(leader, 'propose', 1, 4);
  const transferLeadership = (leader: Replica): void => cluster.transferLeadership(leader, 0);

  const wipedNode = random.chance(0.5)
    ? random.toShuffled(cluster.nodes).find((node) => cluster.wipe(node))
    : undefined;
  maybeRequest(0.5, write);
  maybeRequest(0.1, transferLeadership);

  const requestedChanges =
    wipedNode === undefined ? undefined : [{ kind: 'add', node: wipedNode.id, address: '' } as const];
  const text = changeMembers(fault, requestedChanges);

  maybeRequest(0.5, write);
  fault.after(fault.pickDurationMs(0.2), () => maybeRequest(0.1, transferLeadership));
  if (wipedNode !== undefined && random.chance(0.5)) isolateAtOldConfig(fault, wipedNode);
  return text;
}

/**
 * Isolates a node that is catching up, as soon as it reaches its first, second or third configuration entry. This
 * leaves the node with an outdated configuration.
 */
function isolateAtOldConfig(fault: FaultContext, node: Replica): void {
  const { network, watchers } = fault.cluster;
  const links = network.links.filter(({ from, to }) => from === node.id || to === node.id);
  let remainingCount = fault.random.int(1, 3);
  const watcher: OutputObserver = {
    onEvent: ({ id }, { kind }) => {
      if (id !== node.id || kind !== 'config' || --remainingCount > 0) return false;
      watchers.delete(watcher);
      fault.changeLinks(links, fault.pickDurationMs(20), (link, delta) => link.cut(delta));
      return false;
    },
  };
  watchers.add(watcher);
}

/** Requests the given membership changes, or random ones by default. */
function changeMembers(fault: FaultContext, requestedChanges?: readonly MemberChange[]): string | undefined {
  const { cluster, random } = fault;
  const node = pickRequestTarget(fault);
  const { config } = node.memoryLog;
  if (config.voters.length === 0) return undefined;
  const ids = cluster.nodes.map(({ id }) => id);
  const changes = requestedChanges ?? generateChanges(config, ids, random);
  cluster.changeMembers(node, changes);
  return `request at n${node.id}: ${formatChanges(changes)}`;
}

/** Picks the node for a request, mostly the leader. */
function pickRequestTarget(fault: FaultContext): Replica {
  const { leader } = fault.cluster;
  return leader === undefined || fault.random.chance(0.1) ? fault.pickVictim() : leader;
}
