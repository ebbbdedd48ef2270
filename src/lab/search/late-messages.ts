/**
 * Scripts in which a message of stage 5 or 6 arrives late. Each combines an exchange between a leader and a follower
 * with one event, which happens while the request or its response is in flight. The nodes of the cluster are always
 * that leader, that follower, and a helper with which either has a majority.
 */

import {
  type Cluster,
  type Script,
  appendUnacknowledged,
  completeRequest,
  deliverRequest,
  deliverRequests,
  findLastMessage,
  lead,
  replicateUntil,
  startElection,
} from './receiver-steps.ts';
import type { LabNode, Message } from './simulation.ts';
import { isUpToDate, seemsSnapshot } from './trace.ts';

/** A counter of rounds that begins again after a crash stays below this number until the end of a script. */
const EARLIER_ROUND_COUNT = 10;

interface Exchange {
  readonly stage: 5 | 6;
  /** Returns the leader's requests to the follower, which are still in flight. */
  readonly begin: (cluster: Cluster) => readonly Message[];
}

type Event = (cluster: Cluster, nodes: Cluster['nodes']) => void;

/** What may have happened since a message was sent. */
const EVENTS: Readonly<Record<string, Event>> = {
  nothing: () => undefined,
  'the follower applies more': applyOnFollower,
  'the leader applies more': (cluster, [leader, , helper]) => lead(cluster, leader, [helper], 1),
  'the follower takes a newer snapshot': compactOnFollower,
  'the follower restarts with a newer snapshot': (cluster, [, follower]) => {
    compactOnFollower(cluster);
    cluster.adversary.restart(follower);
  },
  'the leader takes a newer snapshot': (cluster, [leader, , helper]) => {
    lead(cluster, leader, [helper], 1);
    cluster.adversary.offerSnapshot(leader, 0);
    cluster.adversary.fireTimer(leader);
  },
  'the follower starts an election': (cluster, [, follower, helper]) => startElection(cluster, follower, helper),
  'the follower commits in a later term': replaceLeader,
  'the leader steps down': (cluster, [leader, , helper]) => {
    replaceLeader(cluster);
    completeRequest(cluster, findLastMessage(cluster, leader, helper));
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
  { stage: 5, begin: (cluster) => sendSnapshot(cluster, false) },
  { stage: 5, begin: (cluster) => sendSnapshot(cluster, true) },
  { stage: 6, begin: sendFirstRound },
  { stage: 6, begin: (cluster) => sendSnapshot(cluster, false) },
  { stage: 6, begin: (cluster) => sendRound(cluster, 0, 0) },
  { stage: 6, begin: (cluster) => sendRound(cluster, 0, 1) },
  { stage: 6, begin: (cluster) => sendRound(cluster, EARLIER_ROUND_COUNT, 2) },
];

function hasAppliedLog({ state, appliedCount }: LabNode): boolean {
  return appliedCount === state.log.filter(({ command }) => command !== null).length;
}

function applyOnFollower(cluster: Cluster): void {
  const [leader, follower] = cluster.nodes;
  lead(cluster, leader, [follower], 1);
  replicateUntil(cluster, leader, [follower], () => hasAppliedLog(follower));
}

function compactOnFollower(cluster: Cluster): void {
  applyOnFollower(cluster);
  cluster.adversary.offerSnapshot(cluster.nodes[1], 0);
}

/** The other two nodes commit a command in a later term, of which the leader knows nothing. */
function replaceLeader(cluster: Cluster): { successor: LabNode; voter: LabNode } {
  const [, follower, helper] = cluster.nodes;
  const [successor, voter] = isUpToDate(follower.state, helper.state) ? [follower, helper] : [helper, follower];
  lead(cluster, successor, [voter], 1);
  replicateUntil(cluster, successor, [voter], () => hasAppliedLog(successor));
  return { successor, voter };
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

/**
 * The leader gets two commands, commits the first with the helper, and sends the follower a snapshot of it. If the
 * entries of both overtake that snapshot, the commit of the second depends on the follower's log.
 */
function sendSnapshot(cluster: Cluster, isOvertaken: boolean): readonly Message[] {
  const { simulation, adversary } = cluster;
  const [leader, follower, helper] = cluster.nodes;
  lead(cluster, leader, [follower, helper], 1);
  const firstMessageId = simulation.sentMessages.length;
  const helperResponses = appendUnacknowledged(cluster, leader, helper);
  adversary.sendCommands(leader, 1);
  const appendRequests = collectRequests(cluster, firstMessageId);
  deliverResponses(cluster, helperResponses);
  replicateUntil(cluster, leader, [helper], () => leader.appliedCount > 1);

  // A leader that advances `nextIndex` when it sends needs a rejection before it sends its snapshot.
  const isSnapshot = (message: Message): boolean => message.to === follower.id && seemsSnapshot(message);
  adversary.offerSnapshot(leader, 0);
  adversary.fireTimer(leader);
  replicateUntil(cluster, leader, [follower], () => simulation.sentMessages.some(isSnapshot));

  if (isOvertaken) for (const request of appendRequests) completeRequest(cluster, request);
  return simulation.sentMessages.filter(isSnapshot);
}

/** The responses to these requests commit the no-op of a new leader, but do not confirm a read that arrives later. */
function sendFirstRound(cluster: Cluster): readonly Message[] {
  const [leader, follower] = cluster.nodes;
  cluster.adversary.elect(leader, [follower]);
  return collectRequests(cluster, cluster.simulation.sentMessages.length);
}

/** Lets the leader answer some reads one by one, and then start a round of messages for further ones. */
function sendRound(cluster: Cluster, answeredCount: number, pendingCount: number): readonly Message[] {
  const { simulation, adversary } = cluster;
  const [leader, follower, helper] = cluster.nodes;
  lead(cluster, leader, [follower, helper], 1);
  for (let round = 0; round < answeredCount; round++) {
    adversary.sendRead(leader);
    adversary.fireTimer(leader);
    for (const peer of [follower, helper]) {
      for (const response of deliverRequests(cluster, leader, peer)) adversary.deliver(response);
    }
  }

  const firstMessageId = simulation.sentMessages.length;
  for (let count = 0; count < pendingCount; count++) adversary.sendRead(leader);
  return collectRequests(cluster, firstMessageId);
}

/** A leader that credits the follower with its whole log now commits an entry that only it has. */
function respondAfterCommand(cluster: Cluster, responses: readonly Message[]): void {
  const [leader, follower] = cluster.nodes;
  cluster.adversary.sendCommands(leader, 1);
  deliverResponses(cluster, responses);
  deliverRequest(cluster, findLastMessage(cluster, leader, follower));
}

/** A leader that takes the responses for a confirmation now answers a read without the command of its successor. */
function respondAfterStaleRead(cluster: Cluster, responses: readonly Message[]): void {
  const { simulation, adversary } = cluster;
  const [leader] = cluster.nodes;
  const { successor, voter } = replaceLeader(cluster);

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

function playExchange(cluster: Cluster, { stage, begin }: Exchange, event: Event, isRequestLate: boolean): void {
  const requests = begin(cluster);
  if (isRequestLate) event(cluster, cluster.nodes);
  const responses = requests.flatMap((request) => deliverRequest(cluster, request) ?? []);
  if (!isRequestLate) event(cluster, cluster.nodes);
  if (stage === 5) respondAfterCommand(cluster, responses);
  else respondAfterStaleRead(cluster, responses);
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
