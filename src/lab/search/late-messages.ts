/**
 * Scripts in which a message of stage 5 or 6 arrives late. Each combines an exchange between a leader and a follower
 * with one event, which happens while the request or its response is in flight. The nodes of the cluster are always
 * that leader, that follower, and a helper with which either has a majority.
 */
import type { Stage } from '../protocol.ts';
import {
  type Cluster,
  type Script,
  appendUnacknowledged,
  completeRequest,
  deliverRequest,
  deliverRequests,
  lead,
  replicateUntil,
  startElection,
} from './receiver-steps.ts';
import { SNAPSHOT_DATA_PREFIX } from './safety.ts';
import type { LabNode, Message } from './simulation.ts';

/** A counter of rounds that begins again after a crash stays below this number until the end of a script. */
const EARLIER_ROUND_COUNT = 10;

interface Exchange {
  readonly stage: Stage;
  /** Returns the leader's requests to the follower, which are still in flight. */
  readonly begin: (cluster: Cluster) => readonly Message[];
  /** Delivers the responses at a moment at which it does harm to misread them. */
  readonly end: (cluster: Cluster, responses: readonly Message[]) => void;
}

type Event = (cluster: Cluster, nodes: Cluster['nodes']) => void;

/** What may have happened since a message was sent. */
const EVENTS: Readonly<Record<string, Event>> = {
  nothing: () => undefined,
  'the follower applies more': applyOnFollower,
  'the leader applies more': (cluster, [leader, , helper]) => lead(cluster, leader, [helper], 1),
  'the follower takes a newer snapshot': (cluster, [, follower]) => {
    applyOnFollower(cluster);
    cluster.adversary.offerSnapshot(follower, 0);
  },
  'the leader takes a newer snapshot': (cluster, [leader, , helper]) => {
    lead(cluster, leader, [helper], 1);
    cluster.adversary.offerSnapshot(leader, 0);
    cluster.adversary.fireTimer(leader);
  },
  'the follower starts an election': (cluster, [, follower, helper]) => startElection(cluster, follower, helper),
  'the follower leads a later term': (cluster, [leader, follower, helper]) => {
    lead(cluster, leader, [follower], 0);
    lead(cluster, follower, [helper], 1);
  },
  'the leader is deposed': (cluster, [leader, , helper]) => {
    lead(cluster, leader, [helper], 0);
    lead(cluster, helper, [leader], 1);
  },
  'the leader leads a later term': (cluster, [leader, follower, helper]) => {
    startElection(cluster, helper, follower);
    deliverRequests(cluster, helper, leader);
    reelectLeader(cluster);
  },
  'the follower restarts': ({ adversary }, [, follower]) => adversary.restart(follower),
  'the leader restarts': ({ adversary }, [leader]) => adversary.restart(leader),
  'the leader restarts and leads again': (cluster, [leader]) => {
    cluster.adversary.restart(leader);
    reelectLeader(cluster);
  },
};

const EXCHANGES: readonly Exchange[] = [
  { stage: 5, begin: sendSnapshotOfMissingEntries, end: respondAfterCommand },
  { stage: 5, begin: sendSnapshotOfKnownEntries, end: respondAfterCommand },
  { stage: 6, begin: sendSnapshotOfMissingEntries, end: respondAfterStaleRead },
  { stage: 6, begin: (cluster) => sendRound(cluster, 0, 0), end: respondAfterStaleRead },
  { stage: 6, begin: (cluster) => sendRound(cluster, 0, 1), end: respondAfterStaleRead },
  { stage: 6, begin: (cluster) => sendRound(cluster, EARLIER_ROUND_COUNT, 2), end: respondAfterStaleRead },
];

function hasAppliedLog({ state, appliedCount }: LabNode): boolean {
  return appliedCount === state.log.filter(({ command }) => command !== null).length;
}

function applyOnFollower(cluster: Cluster): void {
  const [leader, follower] = cluster.nodes;
  lead(cluster, leader, [follower], 1);
  replicateUntil(cluster, leader, [follower], () => hasAppliedLog(follower));
}

/** The follower only votes. So it still lacks what a late request brings, and rejects it in the leader's new term. */
function reelectLeader(cluster: Cluster): void {
  const [leader, follower, helper] = cluster.nodes;
  cluster.adversary.elect(leader, [follower]);
  lead(cluster, leader, [helper], 1);
}

/** Fires the leader's heartbeat timer, and returns all that it has sent to the follower from `firstMessageId` on. */
function collectRequests({ simulation, adversary, nodes }: Cluster, firstMessageId: number): readonly Message[] {
  const [leader, follower] = nodes;
  adversary.fireTimer(leader);
  return simulation.sentMessages.slice(firstMessageId).filter(({ to }) => to === follower.id);
}

function deliverResponses({ adversary, nodes: [leader] }: Cluster, responses: readonly Message[]): void {
  for (const response of responses) adversary.deliver(response);
  adversary.awaitResponse(leader);
}

/** A leader that advances `nextIndex` when it sends needs a rejection first, so the exchange runs up to the snapshot. */
function sendSnapshotOfMissingEntries(cluster: Cluster): readonly Message[] {
  const { simulation, adversary } = cluster;
  const [leader, follower, helper] = cluster.nodes;
  lead(cluster, leader, [follower, helper], 1);
  lead(cluster, leader, [helper], 1);
  replicateUntil(cluster, leader, [helper], () => hasAppliedLog(leader));
  adversary.offerSnapshot(leader, 0);

  // The latest request still has the missing entries, so a new one takes its place.
  adversary.fireTimer(leader);
  const listSnapshots = (): readonly Message[] =>
    simulation.sentMessages.filter(({ to, json }) => to === follower.id && json.includes(SNAPSHOT_DATA_PREFIX));
  replicateUntil(cluster, leader, [follower], () => listSnapshots().length > 0);
  return listSnapshots();
}

/** The follower's responses are late, so it is sent a snapshot of entries that it has. A commit depends on the next. */
function sendSnapshotOfKnownEntries(cluster: Cluster): readonly Message[] {
  const [leader, follower, helper] = cluster.nodes;
  lead(cluster, leader, [follower, helper], 1);
  const helperResponses = appendUnacknowledged(cluster, leader, helper);
  const lateResponses = appendUnacknowledged(cluster, leader, follower);

  deliverResponses(cluster, helperResponses);
  cluster.adversary.offerSnapshot(leader, 0);
  const requests = collectRequests(cluster, cluster.simulation.sentMessages.length);
  deliverResponses(cluster, lateResponses);
  return requests;
}

/** Lets the leader answer some reads one by one, and then start a round of messages for further ones. */
function sendRound(cluster: Cluster, answeredCount: number, pendingCount: number): readonly Message[] {
  const { simulation, adversary } = cluster;
  const [leader, follower, helper] = cluster.nodes;
  const sendReads = (count: number): readonly Message[] => {
    const firstMessageId = simulation.sentMessages.length;
    for (let sent = 0; sent < count; sent++) adversary.sendRead(leader);
    return collectRequests(cluster, firstMessageId);
  };

  lead(cluster, leader, [follower, helper], 1);
  for (let round = 0; round < answeredCount; round++) {
    for (const request of sendReads(1)) completeRequest(cluster, request);
  }
  return sendReads(pendingCount);
}

/** A leader that credits the follower with its whole log now commits an entry that only it has. */
function respondAfterCommand(cluster: Cluster, responses: readonly Message[]): void {
  cluster.adversary.sendCommands(cluster.nodes[0], 1);
  deliverResponses(cluster, responses);
}

/** The other two nodes commit a command in a later term. The leader knows nothing of that, and gets a read. */
function respondAfterStaleRead(cluster: Cluster, responses: readonly Message[]): void {
  const { simulation, adversary } = cluster;
  const [leader, follower, helper] = cluster.nodes;
  const isFollowerAhead = follower.state.log.length > helper.state.log.length;
  const [successor, voter] = isFollowerAhead ? [follower, helper] : [helper, follower];
  lead(cluster, successor, [voter], 1);
  replicateUntil(cluster, successor, [voter], () => hasAppliedLog(successor));

  const firstMessageId = simulation.sentMessages.length;
  adversary.sendRead(leader);
  deliverResponses(cluster, responses);
  const requests = collectRequests(cluster, firstMessageId);
  adversary.deliverMessagesUpToOwnTerm(leader);

  // The node may still have the read when it is rejected, and when it leads again without knowing of that commit.
  for (const request of requests) completeRequest(cluster, request);
  deliverRequests(cluster, successor, leader);
  lead(cluster, leader, [voter], 1);
}

function playExchange(cluster: Cluster, { begin, end }: Exchange, event: Event, isRequestLate: boolean): void {
  const requests = begin(cluster);
  if (isRequestLate) event(cluster, cluster.nodes);
  const responses = requests.flatMap((request) => deliverRequest(cluster, request) ?? []);
  if (!isRequestLate) event(cluster, cluster.nodes);
  end(cluster, responses);
}

export const LATE_MESSAGE_SCRIPTS: readonly Script[] = EXCHANGES.flatMap((exchange) =>
  Object.values(EVENTS).flatMap((event) =>
    [true, false].map((isRequestLate): Script => ({
      stages: [exchange.stage],
      play: (cluster) => playExchange(cluster, exchange, event, isRequestLate),
      checksLiveness: exchange.stage === 5,
    })),
  ),
);
