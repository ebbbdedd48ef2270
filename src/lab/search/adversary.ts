/**
 * Chooses the steps of one run of the student's nodes. Random steps almost never reach a bug such as Figure 8 of the
 * paper, so the adversary pursues goals. For example, it lets a node win an election and then isolates it, or lets a
 * leader replicate until it commits. The adversary does not know the names of messages and timers, and uses only the
 * role, term, log and commitIndex of the nodes. The scripts are built from its public moves.
 */

import { at } from '../../lib/assert.ts';
import type { Random } from '../../lib/random.ts';
import { measureTimeouts } from './isolated-node.ts';
import type { PersistenceChecker } from './persistence.ts';
import { countCommonEntries, isSameEntry } from './safety.ts';
import type { FaultFreePlan, Message, Trigger, Step, LabSimulation, LabNode } from './simulation.ts';

/**
 * Each run picks its probabilities from these values, so that some kinds of step are frequent in that run and others
 * never occur. This technique is called swarm testing.
 */
const PROBABILITIES = [0, 0.1, 0.3, 0.6];
/**
 * An exchange ends after this many messages, and a few more for each entry, because a leader may send one entry at a
 * time.
 */
const MESSAGES_PER_EXCHANGE_MAX = 30;
const MESSAGES_PER_ENTRY = 4;
/** Some mistakes do no harm in a short log. In this share of each stage's runs, clients send bursts of commands. */
const LONG_RUN_PROBABILITIES = { 1: 0, 2: 0.1, 3: 0.2, 4: 0.05, 5: 0.05, 6: 0 } as const;
/**
 * Each such run picks the size of its largest burst from these values. Small bursts are frequent, because they cost
 * less.
 */
const BURST_SIZES = [8, 12, 12, 24, 24, 48, 48, 96];
const LOG_ENTRIES_MAX = 100;
/** A leader that checks its quorum is assumed to step down after at most this many heartbeats without a response. */
const UNANSWERED_HEARTBEATS_MAX = 24;
const OLD_MESSAGES_MAX = 30;

type Nodes = readonly LabNode[];

export function isLeader(node: LabNode): boolean {
  return node.state.role === 'leader';
}

/**
 * Returns a positive number if the log of `a` is more up-to-date than that of `b` (§5.4.1), and 0 if they are equally
 * up-to-date.
 */
function compareLogs({ state: a }: LabNode, { state: b }: LabNode): number {
  return (a.log.at(-1)?.term ?? 0) - (b.log.at(-1)?.term ?? 0) || a.log.length - b.log.length;
}

export class Adversary {
  readonly #simulation: LabSimulation;
  readonly #random: Random;
  /**
   * The probabilities of a restart, of redelivering old messages, and of losing the remaining messages of a replication
   * round.
   */
  readonly #probabilities: { readonly restart: number; readonly redelivery: number; readonly messageLoss: number };
  /**
   * Some steps send a message before the node has persisted its state. This maps each kind of such a step to the
   * probability that the node is crashed afterwards. The probabilities are separate, so that crashes after a harmless
   * kind of step cannot hide a harmful kind.
   */
  readonly #crashProbabilities = new Map<string, number>();
  #persistenceChecker: PersistenceChecker | undefined;
  /** The probability that a client repeats the previous command. */
  readonly #repeatProbability: number;
  /** The probability that a node is offered a snapshot after it has applied a command. */
  readonly #snapshotProbability: number;
  /**
   * In a punctual run, followers answer a request before the leader's next heartbeat. A strict check-quorum depends on
   * that.
   */
  readonly #isPunctual: boolean;
  /** The size of the largest burst of commands, which is 0 in a run with short logs. */
  readonly #burstSize: number;
  /**
   * How long a node is given to respond. This is well below its election timeout, so that waiting rarely starts an
   * election.
   */
  readonly #responseTimeMs: number;
  /**
   * Whether the nodes have a short timer from the start. Waiting for such nodes always brings their election timeout
   * closer.
   */
  readonly #isTicking: boolean;
  /** The nodes that may have put off work until a timer fires, such as emptying an outbox or persisting a batch. */
  readonly #busyNodes = new Set<LabNode>();
  #hasExploitedWithdrawnVote = false;
  #hasOfferedVote = false;
  /** In a run that aims at partial writes, this is the probability of a crash after one that is no regression. */
  #partialWriteCrashProbability: number | undefined;

  /**
   * @param persistenceChecker if it is given, the adversary crashes nodes that send a message before persisting their
   *   state
   */
  constructor(simulation: LabSimulation, random: Random, persistenceChecker?: PersistenceChecker) {
    this.#simulation = simulation;
    this.#random = random;
    this.#persistenceChecker = persistenceChecker;
    // A script has no persistence checker. It chooses its restarts and snapshots itself, so that no seed spoils it.
    this.#probabilities = {
      restart: persistenceChecker ? random.pick(PROBABILITIES) : 0,
      redelivery: random.pick([0, 0.3, 0.9]),
      messageLoss: random.pick(PROBABILITIES) / 3,
    };
    this.#repeatProbability = random.pick([0, 0, 0, 0.5]);
    this.#snapshotProbability = simulation.hasSnapshots && persistenceChecker ? random.pick([0.3, 0.6, 1]) : 0;
    this.#isPunctual = random.chance(0.4);
    this.#burstSize = random.chance(LONG_RUN_PROBABILITIES[simulation.stage]) ? random.pick(BURST_SIZES) : 0;
    this.#responseTimeMs = (measureTimeouts(simulation.program)?.shortestMs ?? 0) / 2;
    this.#isTicking = [...simulation.node(1).timers.values()].some((dueMs) => dueMs <= this.#responseTimeMs);
  }

  /**
   * Lets competing nodes take the leadership from each other. The first leaders receive commands but cannot replicate
   * them to a majority, so the logs diverge. After that come `periodCount` more periods, in each of which a leader may
   * reach a majority.
   */
  runLeadershipPeriods(periodCount: number): void {
    const random = this.#random;
    const { nodes, stage } = this.#simulation;
    const rivals = this.#chooseRandomly(nodes, random.pick([2, 2, 2, nodes.length]));
    const minorityPeriodCount = stage > 1 ? random.pick([0, 1, 2, 2, 2, 3]) : 0;
    const raceProbability = stage > 1 ? random.pick(PROBABILITIES) / 2 : 0.5;
    let leader = random.pick(rivals);

    for (let period = 0; period < minorityPeriodCount + periodCount; period++) {
      const lacksMajority = period < minorityPeriodCount;
      if (random.chance(raceProbability)) this.#raceTimeouts();
      if (random.chance(raceProbability / 2)) this.#startRivalCandidates();

      const mustChangeLeader = period <= minorityPeriodCount;
      if (mustChangeLeader || !isLeader(leader) || random.chance(0.6)) {
        const previousLeader = leader;
        leader = random.pick(rivals.filter((rival) => rival !== previousLeader));
        // Sometimes the election is skipped, so that a deposed leader that has not heard of its successor keeps acting
        // as leader.
        if (mustChangeLeader || !isLeader(leader) || random.chance(0.7)) {
          this.elect(leader, this.#chooseVoters(leader, lacksMajority));
        }
      }

      if (stage === 6) this.#readFromLeaders();
      this.#runLeadershipPeriod(leader, lacksMajority);
      if (stage === 6) this.#readFromLeaders();
      this.#electNodesMissingCommittedEntry();
      // In a cluster of three nodes, an acknowledged entry is on a majority and is hardly ever overwritten.
      if (nodes.length > 3 && random.chance(0.5)) this.#reelectLeaderWithOverwrittenLog();
    }

    if (this.#burstSize > 0 && isLeader(leader) && random.chance(0.5)) this.#repairAfterLongPrefix(leader);
    if (stage === 6 && isLeader(leader) && random.chance(0.5)) this.#readInMinority(leader);
  }

  /**
   * Plays a run that crashes nodes between two writes of one step. It prefers writes that take something back, because
   * crashes after harmless ones keep the cluster from committing anything that it could lose.
   */
  runCrashesBetweenWrites(): void {
    const random = this.#random;
    this.#partialWriteCrashProbability = random.pick([0, 0, 0.3]);
    if (random.chance(0.5)) this.#replicateWithOverlap(random.pick(this.#simulation.nodes));
    this.runLeadershipPeriods(random.int(1, 3));
    for (const node of this.#simulation.nodes) this.#deliverOldMessages(node, OLD_MESSAGES_MAX);
  }

  /**
   * Plans the fault-free phase that ends the run. Often the nodes with the most up-to-date logs stay down in that
   * phase.
   */
  planFaultFreePhase(): FaultFreePlan {
    const { nodes, majority } = this.#simulation;
    const shouldStopMostUpToDateNodes = this.#random.chance(0.5);
    const shuffled = this.#random.toShuffled(nodes);
    const ids = (shouldStopMostUpToDateNodes ? shuffled.toSorted((a, b) => compareLogs(b, a)) : shuffled).map(
      ({ id }) => id,
    );
    const downNodeIds =
      shouldStopMostUpToDateNodes || this.#random.chance(0.3) ? ids.slice(0, nodes.length - majority) : [];
    return { seed: this.#random.uint32(), downNodeIds, hasBurst: this.#random.chance(0.3) };
  }

  /**
   * Plans a fault-free phase in which only two nodes run: one has the higher last log term, and the other has the
   * longer log. Such a pair elects a leader only if the nodes compare logs as in §5.4.1. A random plan rarely selects
   * such a pair. Returns undefined if there is none.
   */
  planPhaseWithDivergedLogs(): FaultFreePlan | undefined {
    const { nodes, majority, stage } = this.#simulation;
    if (majority > 2 || stage !== 2) return undefined;
    for (const newerNode of nodes) {
      const longerNode = nodes.find(
        (node) => compareLogs(newerNode, node) > 0 && node.state.log.length > newerNode.state.log.length,
      );
      if (longerNode === undefined) continue;
      const downNodeIds = nodes.filter((node) => node !== newerNode && node !== longerNode).map(({ id }) => id);
      return { seed: this.#random.uint32(), downNodeIds };
    }
    return undefined;
  }

  #runLeadershipPeriod(leader: LabNode, lacksMajority: boolean): void {
    const random = this.#random;
    const { nodes, stage, majority } = this.#simulation;
    const commandCount = stage < 2 ? 0 : random.pick(lacksMajority ? [1, 1, 2, 3] : [0, 0, 1, 1, 2]);
    this.sendCommands(leader, commandCount + this.#chooseBurstSize(leader, 0.5));
    if (random.chance(this.#probabilities.redelivery)) this.#deliverOldMessages(leader);

    const peers = this.#listPeers(leader);
    if (lacksMajority) {
      const divergedPeers = peers.filter(
        ({ state }) => countCommonEntries(state.log, leader.state.log) < state.log.length,
      );
      const group = divergedPeers.length > 0 && random.chance(0.7) ? divergedPeers : peers;
      this.#replicate(leader, this.#chooseRandomly(group, random.chance(0.8) ? majority - 2 : 0));
    } else {
      const followerCount = random.pick([0, 1, majority - 1, majority - 1, nodes.length]);
      this.#replicate(leader, this.#chooseRandomly(peers, followerCount));
    }

    if (this.#burstSize > 0) {
      // Followers that are far behind now meet a high commitIndex. The next leader finds a conflict after a long common
      // prefix.
      if (!lacksMajority && random.chance(0.5)) this.#replicate(leader, peers);
      if (random.chance(0.5)) this.sendCommands(leader, 1);
    }

    if (random.chance(this.#probabilities.redelivery)) this.#deliverOldMessages(random.pick(nodes));
    if (random.chance(this.#probabilities.restart)) {
      this.#takeStep(random.chance(0.5) ? leader : random.pick(nodes), { kind: 'restart' });
    }
  }

  /**
   * In a run with long logs, returns the size of a burst of commands with the given probability. Otherwise returns 0.
   */
  #chooseBurstSize(leader: LabNode, probability: number): number {
    if (this.#burstSize === 0 || !this.#random.chance(probability)) return 0;
    const size = this.#random.int(this.#burstSize / 2, this.#burstSize);
    return Math.max(0, Math.min(size, LOG_ENTRIES_MAX - leader.state.log.length));
  }

  sendCommands(leader: LabNode, count: number): void {
    const expectedLength = leader.state.log.length + count;
    for (let sent = 0; sent < count && isLeader(leader); sent++) {
      this.#takeStep(leader, { kind: 'command', isRepeated: this.#random.chance(this.#repeatProbability) });
    }
    // A leader may collect commands, and append them when a timer fires. Sometimes it is deposed before that.
    if (leader.state.log.length < expectedLength && this.#random.chance(0.8)) this.awaitResponse(leader);
  }

  restart(node: LabNode): void {
    this.#takeStep(node, { kind: 'restart' });
  }

  /** Offers a node a snapshot of its state machine as it was `lag` commands ago, if it takes snapshots. */
  offerSnapshot(node: LabNode, lag: number): void {
    if (this.#simulation.hasSnapshots) this.#takeStep(node, { kind: 'snapshot', lag });
  }

  sendRead(leader: LabNode): void {
    this.#takeStep(leader, { kind: 'read' });
  }

  /** Delivers the latest messages to a leader, again or for the first time, except those that would depose it. */
  deliverMessagesUpToOwnTerm(leader: LabNode): void {
    const messages = this.#simulation.steps
      .filter(({ state }) => state.currentTerm <= leader.state.currentTerm)
      .flatMap(({ sent }) => sent.filter(({ to }) => to === leader.id));
    for (const message of messages.slice(-OLD_MESSAGES_MAX)) this.deliver(message);
    this.awaitResponse(leader);
  }

  /** Lets a bare majority commit under a new leader. The former leader then gets a read, and hears from all the rest. */
  #readInMinority(formerLeader: LabNode): void {
    const { majority, sentMessages } = this.#simulation;
    const peers = this.#listPeers(formerLeader).toSorted((a, b) => compareLogs(b, a));
    const successor = at(peers, 0);
    const followers = peers.slice(1, majority);
    this.elect(successor, followers);
    this.sendCommands(successor, 1);
    this.#replicate(successor, followers);

    const firstMessageId = sentMessages.length;
    this.sendRead(formerLeader);
    this.fireTimer(formerLeader);
    this.exchangeMessages([formerLeader, ...peers.slice(majority)], firstMessageId);
    this.deliverMessagesUpToOwnTerm(formerLeader);
  }

  /** Reads from the nodes that believe that they lead. Each hears only from peers that know of no later term. */
  #readFromLeaders(): void {
    const random = this.#random;
    const { nodes, sentMessages } = this.#simulation;
    for (const leader of nodes.filter(isLeader)) {
      if (random.chance(0.3)) continue;
      const firstMessageId = sentMessages.length;
      this.sendRead(leader);
      // A leader may leave a read to its next heartbeat.
      if (sentMessages.length === firstMessageId && random.chance(0.7)) this.fireTimer(leader);
      const peers = this.#listPeers(leader).filter(({ state }) => state.currentTerm <= leader.state.currentTerm);
      this.exchangeMessages([leader, ...this.#chooseRandomly(peers, random.int(0, 2))], firstMessageId);
      if (random.chance(0.4)) this.deliverMessagesUpToOwnTerm(leader);
    }
  }

  /**
   * Chooses the nodes that receive the candidate's vote requests. Usually it chooses just enough eligible voters for a
   * majority. If `mustWin` is false, it sometimes includes nodes that must reject the candidate, or chooses one node
   * too few.
   */
  #chooseVoters(candidate: LabNode, mustWin: boolean): Nodes {
    const { majority } = this.#simulation;
    const eligibleVoters = this.#listEligibleVoters(candidate);
    const canWin = (mustWin || this.#random.chance(0.7)) && eligibleVoters.length + 1 >= majority;
    const count = majority - (mustWin || this.#random.chance(0.9) ? 1 : 2);
    return this.#chooseRandomly(canWin ? eligibleVoters : this.#listPeers(candidate), count);
  }

  /**
   * Tries to elect `candidate` with the votes of `voters`. By default, it stops before any other node has learned the
   * result.
   */
  elect(
    candidate: LabNode,
    voters: Nodes,
    isDone = (): boolean =>
      isLeader(candidate) && voters.every(({ state }) => state.currentTerm <= candidate.state.currentTerm),
  ): void {
    for (let attempt = 0; attempt < 4 && !isDone(); attempt++) {
      // With pre-vote, a follower rejects candidates until its own election timeout elapses, and a leader rejects them
      // until it notices that it has lost its quorum. After two failed attempts, the adversary therefore fires the
      // voters' timers.
      for (const voter of attempt === 2 ? voters : []) this.#timeOut(voter);
      const firstMessageId = this.#simulation.sentMessages.length;
      this.fireTimer(candidate);
      this.exchangeMessages([candidate, ...voters], firstMessageId, isDone);
    }
  }

  /**
   * Elects each node that lacks a committed entry but could win under §5.4.1. If there is such a node, the commit was
   * wrong, and the election exposes that.
   */
  #electNodesMissingCommittedEntry(): void {
    const { nodes, majority, safety } = this.#simulation;
    const lastCommittedOffset = safety.committed.length - 1;
    for (const node of lastCommittedOffset < 0 ? [] : nodes) {
      if (isSameEntry(node.state.log[lastCommittedOffset], at(safety.committed, lastCommittedOffset).entry)) continue;
      // A leader is asked only if its vote is needed, because its next heartbeat would repair the node's log.
      const voters = this.#listEligibleVoters(node).toSorted((a, b) => Number(isLeader(a)) - Number(isLeader(b)));
      if (voters.length + 1 >= majority) this.elect(node, voters.slice(0, majority - 1));
    }
  }

  /**
   * Tries to make a leader count a stale acknowledgement. It re-elects a former leader whose entries were overwritten,
   * and redelivers the acknowledgements of those entries. It then replicates the leader's new entries to one node fewer
   * than a majority. A leader that counts a stale acknowledgement now commits too early.
   */
  #reelectLeaderWithOverwrittenLog(): void {
    const { nodes, steps, majority } = this.#simulation;
    const node = nodes.find(({ id, state }) => {
      const lastLeaderState = steps.findLast((step) => step.node === id && step.state.role === 'leader')?.state;
      return (
        lastLeaderState !== undefined && countCommonEntries(lastLeaderState.log, state.log) < lastLeaderState.log.length
      );
    });
    if (node === undefined) return;
    this.elect(node, this.#chooseVoters(node, true));
    if (!isLeader(node)) return;
    this.sendCommands(node, 1);
    this.#deliverOldMessages(node, OLD_MESSAGES_MAX);
    this.#replicate(node, this.#chooseRandomly(this.#listPeers(node), majority - 2));
  }

  /**
   * Leaves a leader with a wrong entry after many correct ones, while two successors commit. The second successor then
   * has to back up. If it backs up too far, its request ends before the wrong entry, although its commitIndex lies
   * beyond that entry.
   */
  #repairAfterLongPrefix(formerLeader: LabNode): void {
    const others = this.#random.toShuffled(this.#listPeers(formerLeader));
    this.sendCommands(formerLeader, this.#chooseBurstSize(formerLeader, 1));
    this.#replicate(formerLeader, others.slice(0, 1));
    this.sendCommands(formerLeader, 1);
    for (const successor of others.slice(0, 2)) {
      const followers = others.filter((node) => node !== successor);
      this.elect(successor, followers);
      this.sendCommands(successor, 1);
      this.#replicate(successor, followers);
    }
    this.#replicate(at(others, 1), [formerLeader]);
  }

  /**
   * Lets a leader replicate to these followers, one after the other. Usually the replication stops as soon as the
   * leader commits.
   */
  #replicate(leader: LabNode, followers: Nodes): void {
    const { sentMessages, nodes } = this.#simulation;
    const { commitIndex } = leader.state;
    const shouldStopAtCommit = this.#random.chance(0.7);
    const roundCount = this.#random.pick([1, 3, 3]);
    const isDone = (): boolean => !isLeader(leader) || (shouldStopAtCommit && leader.state.commitIndex > commitIndex);

    // In a punctual run, all followers answer before the next round begins.
    const turns = this.#isPunctual ? Array.from({ length: roundCount }, () => followers).flat() : followers;
    for (const follower of turns) {
      for (let round = 0; round < (this.#isPunctual ? 1 : roundCount) && !isDone(); round++) {
        const request = sentMessages.findLast(({ from, to }) => from === leader.id && to === follower.id);
        const firstMessageId = this.#isPunctual && request?.deliveryCount === 0 ? request.id : sentMessages.length;
        // A leader may have a separate timer for each peer, so timers are fired until it sends a message to this
        // follower.
        const hasSentToFollower = (): boolean =>
          sentMessages.slice(firstMessageId).some(({ to }) => to === follower.id);
        for (let remaining = nodes.length; remaining > 0 && !hasSentToFollower(); remaining--) {
          this.#takeStep(leader, { kind: 'timer' });
        }

        // After a burst at this point, the follower acknowledges a log that is much shorter than the leader's.
        this.sendCommands(leader, this.#chooseBurstSize(leader, 0.15));
        const lossProbability = this.#probabilities.messageLoss / (1 + this.#burstSize / 4);
        this.exchangeMessages(
          [leader, follower],
          firstMessageId,
          () => isDone() || this.#random.chance(lossProbability),
        );

        // A leader may read its responses, or advance its commitIndex, only when a timer fires.
        if (!isDone() && leader.state.commitIndex < leader.state.log.length) this.awaitResponse(leader);
        if (compareLogs(follower, leader) === 0 && this.#random.chance(0.7)) break;
      }
    }
  }

  /**
   * Elects a leader, and lets it send several requests before the first is answered. A bare majority then receives
   * entries again that have been committed meanwhile: first together with new ones, and then in repeated requests.
   */
  #replicateWithOverlap(leader: LabNode): void {
    const { sentMessages } = this.#simulation;
    const followers = this.#chooseVoters(leader, true);
    this.elect(leader, followers);
    this.#replicate(leader, followers);

    const firstRequestId = sentMessages.length;
    for (let remaining = this.#random.int(2, 3); remaining > 0; remaining--) {
      const messageCount = sentMessages.length;
      this.sendCommands(leader, 1);
      if (sentMessages.length === messageCount) this.fireTimer(leader);
    }

    for (const request of sentMessages.slice(firstRequestId)) {
      const follower = followers.find(({ id }) => id === request.to);
      if (follower === undefined) continue;
      const { commitIndex } = leader.state;
      const firstResponseId = sentMessages.length;
      this.deliver(request);
      this.exchangeMessages([leader, follower], firstResponseId, () => leader.state.commitIndex > commitIndex);
    }
    for (const follower of followers) this.#deliverOldMessages(follower, OLD_MESSAGES_MAX);
  }

  /** Delivers old messages to a node, whether they have reached it before or not. */
  #deliverOldMessages(node: LabNode, count = this.#random.pick([2, OLD_MESSAGES_MAX])): void {
    const firstMessageId = this.#simulation.sentMessages.length;
    const oldMessages = this.#simulation.sentMessages.filter(({ to }) => to === node.id);
    for (const message of this.#chooseRandomly(oldMessages, count)) this.deliver(message);
    this.awaitResponse(node);
    if (this.#random.chance(0.3)) {
      this.exchangeMessages([node, this.#random.pick(this.#listPeers(node))], firstMessageId);
    }
  }

  /**
   * Simulates one of two cases. Either one node times out and its messages are not delivered, or two nodes time out at
   * once and their messages are delivered in random order.
   */
  #raceTimeouts(): void {
    const random = this.#random;
    const { sentMessages, nodes } = this.#simulation;
    const firstMessageId = sentMessages.length;
    const candidates = this.#chooseRandomly(nodes, random.pick([1, 2]));
    const timeoutProbability = random.pick(PROBABILITIES) / 2;
    for (const node of candidates) this.fireTimer(node);
    for (
      let remaining = candidates.length === 2 ? 8 * nodes.length : 0;
      remaining > 0 && sentMessages.length > firstMessageId;
      remaining--
    ) {
      if (random.chance(timeoutProbability)) this.fireTimer(random.pick(candidates));
      const message = random.pick(sentMessages.slice(firstMessageId));
      const receiver = this.#simulation.node(message.to);
      this.deliver(message, this.#probabilities.restart / 2);
      if (!isLeader(receiver)) this.awaitResponse(receiver);
    }
  }

  /**
   * Makes two nodes candidates in the same term, and lets them compete for the same voters. If a candidate does not
   * win, old messages to it are delivered again.
   */
  #startRivalCandidates(): void {
    const { sentMessages, nodes, majority } = this.#simulation;
    // A leader that steps down can be a rival too, often with an entry that its voters lack.
    if (this.#random.chance(0.3)) for (const leader of nodes.filter(isLeader)) this.#timeOut(leader);

    const firstMessageId = sentMessages.length;
    const rivals = this.#chooseRandomly(
      nodes.filter((node) => !isLeader(node)),
      2,
    ).toSorted((a, b) => compareLogs(b, a));
    const others = nodes.filter((node) => !rivals.includes(node));
    const term = 1 + Math.max(...rivals.map(({ state }) => state.currentTerm));

    for (const rival of rivals) {
      // With pre-vote, a node needs the consent of a majority to raise its term. Without it, no message is delivered
      // here.
      for (let remaining = 3; remaining > 0 && rival.state.currentTerm < term; remaining--) {
        const { currentTerm } = rival.state;
        this.elect(rival, others, () => rival.state.currentTerm > currentTerm);
      }
      this.awaitResponse(rival);
    }
    if (this.#random.chance(0.3)) return this.exchangeMessages(nodes, firstMessageId);

    for (const rival of rivals) {
      const freeVoters = this.#listPeers(rival).filter(
        ({ state }) => state.currentTerm < term || state.votedFor === null,
      );
      const voters = this.#chooseRandomly(freeVoters.length + 1 >= majority ? freeVoters : others, majority - 1);
      // Only the rival's own messages are delivered at first, so that it does not hear that the other one has won.
      const firstResponseId = sentMessages.length;
      for (const message of sentMessages.slice(firstMessageId)) {
        if (message.from === rival.id && voters.some(({ id }) => id === message.to)) this.deliver(message);
      }
      this.exchangeMessages([rival, ...voters], firstResponseId, () => isLeader(rival));

      if (!isLeader(rival)) this.#deliverOldMessages(rival);
      else if (rival === rivals[0]) this.#provokeVoteWithdrawal(rival, voters);
    }
  }

  /** Causes one of the events at which a node might take back the vote that it has given to a leader, or to itself. */
  #provokeVoteWithdrawal(leader: LabNode, voters: Nodes): void {
    const random = this.#random;
    if (random.chance(0.4)) this.#replicate(leader, voters);
    if (random.chance(0.3)) this.#deliverOldMessages(random.pick([leader, ...voters]));
    if (random.chance(0.5)) this.#timeOut(random.pick([leader, random.pick(voters)]));
  }

  /**
   * Delivers, in order, the messages between the nodes of a group, starting with `firstMessageId`. All other messages
   * stay in flight. Whenever no message is left, the nodes get time to respond from a timer.
   */
  exchangeMessages(group: Nodes, firstMessageId: number, isDone = (): boolean => false): void {
    const { sentMessages, longestLogLength } = this.#simulation;
    const ids = group.map(({ id }) => id);
    // A leader always has a heartbeat to send, so the exchange waits for it only while another log differs from its
    // own.
    const isAwaited = (node: LabNode): boolean =>
      this.#busyNodes.has(node) && (!isLeader(node) || group.some((other) => compareLogs(other, node) !== 0));

    let remaining = MESSAGES_PER_EXCHANGE_MAX + MESSAGES_PER_ENTRY * longestLogLength;
    for (let id = firstMessageId; remaining > 0 && !isDone();) {
      const message = sentMessages[id];
      if (message === undefined) {
        const node = group.findLast(isAwaited);
        if (node === undefined) return;
        if (this.awaitResponse(node)) remaining -= 0.5;
        continue;
      }

      id += 1;
      if (!ids.includes(message.from) || !ids.includes(message.to)) continue;
      remaining -= 1;
      this.deliver(message, this.#probabilities.restart / 6);
    }
  }

  /**
   * Fires the short timers of a node that may have put off work, until it sends a message. Returns whether a timer
   * fired.
   */
  awaitResponse(node: LabNode): boolean {
    const { steps } = this.#simulation;
    const stepCount = steps.length;
    if (this.#busyNodes.delete(node)) this.#takeStep(node, { kind: 'timer', withinMs: this.#responseTimeMs });
    return steps.length > stepCount;
  }

  /**
   * Fires a node's election or heartbeat timer. Work that the node has put off comes first, because its timer is due
   * earlier.
   */
  fireTimer(node: LabNode): void {
    if (!isLeader(node)) this.awaitResponse(node);
    this.#takeStep(node, { kind: 'timer' });
    if (!isLeader(node)) this.awaitResponse(node);
  }

  /** Lets a node hear nothing until its election timeout elapses. A leader steps down then if it checks its quorum. */
  #timeOut(node: LabNode): void {
    for (let count = 0; count < UNANSWERED_HEARTBEATS_MAX && (count === 0 || isLeader(node)); count++) {
      this.fireTimer(node);
    }
  }

  deliver(message: Message, restartProbability = 0): void {
    const receiver = this.#simulation.node(message.to);
    this.#takeStep(receiver, { kind: 'message', message });
    if (this.#random.chance(restartProbability)) this.#takeStep(receiver, { kind: 'restart' });
  }

  #takeStep(node: LabNode, trigger: Trigger): void {
    const simulation = this.#simulation;
    const step = simulation.execute({
      id: simulation.steps.length,
      node: node.id,
      trigger,
      randomValue: this.#random.fraction(),
    });
    if (step === undefined) return;

    const { previousState, state, sent } = step;
    const hasWaitedInVain = trigger.kind === 'timer' && sent.length === 0 && state.role === previousState.role;
    if (hasWaitedInVain || (this.#isTicking && sent.length > 0)) this.#busyNodes.delete(node);
    else this.#busyNodes.add(node);

    if (this.#partialWriteCrashProbability === undefined) this.#crashIfUnpersisted(node, step);
    else this.#crashBetweenWrites(node, step, this.#partialWriteCrashProbability);

    if (this.#snapshotProbability > 0 && step.applied.length > 0 && this.#random.chance(this.#snapshotProbability)) {
      this.offerSnapshot(node, this.#random.pick([0, 0, 0, 1, 2]));
      // A second offer may lie behind the snapshot that the node has by now.
      if (this.#random.chance(0.1)) this.offerSnapshot(node, this.#random.int(0, 2));
    }

    // Taking back a vote is harmless if the vote can no longer count, so only a second leader in the term proves a
    // mistake.
    const hasWithdrawnVote =
      state.currentTerm === previousState.currentTerm && previousState.votedFor !== null && state.votedFor === null;
    if (hasWithdrawnVote) this.#offerVote(node);

    if (!hasWithdrawnVote || this.#hasExploitedWithdrawnVote || this.#random.chance(0.5)) return;
    this.#hasExploitedWithdrawnVote = true;
    this.#exploitStateLoss(node, step);
  }

  /** Once per run, delivers the latest request of a candidate in the voter's own term, and the response. */
  #offerVote(voter: LabNode): void {
    const candidate = this.#listPeers(voter).find(
      ({ state }) => state.role === 'candidate' && state.currentTerm === voter.state.currentTerm,
    );
    const request = this.#simulation.sentMessages.findLast(({ from, to }) => from === candidate?.id && to === voter.id);
    if (candidate === undefined || request === undefined || this.#hasOfferedVote) return;
    this.#hasOfferedVote = true;
    this.exchangeMessages([candidate, voter], request.id, () => isLeader(candidate));
  }

  /**
   * Sometimes crashes a node that has just sent a message without having persisted its state, or has written only a
   * part of it.
   */
  #crashIfUnpersisted(node: LabNode, step: Step): void {
    const stateLoss = this.#persistenceChecker?.findStateLoss(this.#simulation, step);
    if (stateLoss === undefined) return;
    const stepKind = `${step.previousState.role} ${step.state.role} ${step.input.kind} ${stateLoss.fields.join()}`;
    const crashProbability = this.#crashProbabilities.get(stepKind) ?? this.#random.pick([0, 0, 0.3, 1]);
    this.#crashProbabilities.set(stepKind, crashProbability);
    if (this.#random.chance(crashProbability)) this.#crashWithinStep(node, step, stateLoss.callCount);
  }

  /** Usually crashes a node after a write that is a regression, and with `probability` after another partial write. */
  #crashBetweenWrites(node: LabNode, step: Step, probability: number): void {
    const random = this.#random;
    const writes = this.#persistenceChecker?.listPartialWrites(this.#simulation, step) ?? [];
    const regressions = writes.filter(({ isRegression }) => isRegression);
    if (regressions.length > 0 && random.chance(0.7)) {
      this.#crashWithinStep(node, step, random.pick(regressions).callCount);
    } else if (writes.length > 0 && random.chance(probability)) {
      this.#crashWithinStep(node, step, random.pick(writes).callCount);
    }
  }

  /** Crashes a node after `callCount` sends and writes of its last step, and looks for the consequences. */
  #crashWithinStep(node: LabNode, step: Step, callCount: number): void {
    const persistenceChecker = this.#persistenceChecker;
    // No further crashes are injected for now, because they could hide the consequences of this crash.
    this.#persistenceChecker = undefined;
    this.#takeStep(node, { kind: 'restart', callCount });
    this.#exploitStateLoss(node, step);
    if (this.#random.chance(0.5)) this.#persistenceChecker = persistenceChecker;
  }

  /**
   * Tries to make a node contradict itself after it has lost state, in a crash or by taking back its vote. The messages
   * of its last step are delivered first, so that the other nodes rely on them.
   */
  #exploitStateLoss(forgetfulNode: LabNode, { sent, state: { currentTerm: term } }: Step): void {
    const { nodes } = this.#simulation;
    // Nodes that are in earlier terms must not learn of that node's term, because they are needed as rivals.
    for (const message of sent) if (this.#simulation.node(message.to).state.currentTerm >= term) this.deliver(message);

    const earlierTermNodes = nodes.filter(({ state }) => state.currentTerm < term);
    const remembersVote = forgetfulNode.state.currentTerm >= term && forgetfulNode.state.votedFor !== null;
    if (earlierTermNodes.length === 0 || remembersVote) return;

    // The rival is either a deposed leader that the node would follow again, or a candidate in the term whose vote the
    // node has forgotten.
    const rival = this.#random.pick(earlierTermNodes);
    for (let remaining = 12; remaining > 0 && !isLeader(rival) && rival.state.currentTerm < term - 1; remaining--) {
      this.fireTimer(rival);
    }

    const followers = this.#listPeers(rival).filter(
      (node) => rival === forgetfulNode || node === forgetfulNode || earlierTermNodes.includes(node),
    );
    if (!isLeader(rival)) this.elect(rival, followers);
    if (this.#simulation.stage > 1) this.sendCommands(rival, 1);
    this.#replicate(rival, followers);
  }

  #chooseRandomly<T>(list: readonly T[], count: number): readonly T[] {
    return this.#random.toShuffled(list).slice(0, count);
  }

  #listPeers(node: LabNode): Nodes {
    return this.#simulation.nodes.filter((other) => other !== node);
  }

  /** Returns the peers whose logs allow them to vote for a node. */
  #listEligibleVoters(node: LabNode): Nodes {
    return this.#listPeers(node).filter((other) => compareLogs(other, node) <= 0);
  }
}
