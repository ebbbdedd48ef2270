/**
 * Chooses the steps of one run of the student's nodes. Random steps almost never reach a bug such as Figure 8 of the paper, so the
 * adversary pursues goals. For example, it lets a node win an election and then isolates it, or lets a leader replicate until it
 * commits. The adversary does not know the names of messages and timers, and uses only the role, term, log and commitIndex of the
 * nodes.
 */
import { at } from '../../lib/assert.ts';
import type { Random } from '../../lib/random.ts';
import type { PersistenceChecker } from './persistence.ts';
import { countCommonEntries, isSameEntry } from './safety.ts';
import type { FaultFreePlan, Message, Trigger, Step, LabSimulation, LabNode } from './simulation.ts';

/**
 * Each run picks its probabilities from these values, so that some kinds of step are frequent in that run and others never occur.
 * This technique is called swarm testing.
 */
const PROBABILITIES = [0, 0.1, 0.3, 0.6];
const MESSAGES_PER_EXCHANGE_MAX = 40;
const OLD_MESSAGES_MAX = 30;

type Nodes = readonly LabNode[];

function isLeader(node: LabNode): boolean {
  return node.state.role === 'leader';
}

/**
 * Returns a positive number if the log of `a` is more up-to-date than that of `b` (§5.4.1), and 0 if they are equally up-to-date.
 */
function compareLogs({ state: a }: LabNode, { state: b }: LabNode): number {
  return (a.log.at(-1)?.term ?? 0) - (b.log.at(-1)?.term ?? 0) || a.log.length - b.log.length;
}

export class Adversary {
  readonly #simulation: LabSimulation;
  readonly #random: Random;
  /**
   * The probabilities of a restart, of redelivering old messages, and of losing the remaining messages of a replication round.
   */
  readonly #probabilities: { readonly restart: number; readonly redelivery: number; readonly messageLoss: number };
  /**
   * Some steps send a message before the node has persisted its state. This maps each kind of such a step to the probability that
   * the node is crashed afterwards. The probabilities are separate, so that crashes after a harmless kind of step cannot hide a
   * harmful kind.
   */
  readonly #crashProbabilities = new Map<string, number>();
  #persistenceChecker: PersistenceChecker | undefined;

  /** @param persistenceChecker if it is given, the adversary crashes nodes that send a message before persisting their state */
  constructor(simulation: LabSimulation, random: Random, persistenceChecker?: PersistenceChecker) {
    this.#simulation = simulation;
    this.#random = random;
    this.#persistenceChecker = persistenceChecker;
    this.#probabilities = {
      restart: simulation.stage === 4 ? random.pick(PROBABILITIES) : 0,
      redelivery: random.pick([0, 0.3, 0.9]),
      messageLoss: random.pick(PROBABILITIES) / 3,
    };
  }

  /**
   * Lets competing nodes take the leadership from each other. The first leaders receive commands but cannot replicate them to a
   * majority, so the logs diverge. After that come `periodCount` more periods, in each of which a leader may reach a majority.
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
        // Sometimes the election is skipped, so that a deposed leader that has not heard of its successor keeps acting as leader.
        if (mustChangeLeader || !isLeader(leader) || random.chance(0.7))
          this.#elect(leader, this.#chooseVoters(leader, lacksMajority));
      }
      this.#runLeadershipPeriod(leader, lacksMajority);
      this.#electNodesMissingCommittedEntry();
      // In a cluster of three nodes, an acknowledged entry is on a majority and is hardly ever overwritten.
      if (nodes.length > 3 && random.chance(0.5)) this.#reelectLeaderWithOverwrittenLog();
    }
  }

  /** Plans the fault-free phase that ends the run. Often the nodes with the most up-to-date logs stay down in that phase. */
  planFaultFreePhase(): FaultFreePlan {
    const { nodes, majority } = this.#simulation;
    const shouldStopMostUpToDateNodes = this.#random.chance(0.5);
    const shuffled = this.#random.toShuffled(nodes);
    const ids = (shouldStopMostUpToDateNodes ? shuffled.toSorted((a, b) => compareLogs(b, a)) : shuffled).map(
      ({ id }) => id,
    );
    const downNodeIds =
      shouldStopMostUpToDateNodes || this.#random.chance(0.3) ? ids.slice(0, nodes.length - majority) : [];
    return { seed: this.#random.uint32(), downNodeIds };
  }

  /**
   * Plans a fault-free phase in which only two nodes run: one has the higher last log term, and the other has the longer log.
   * Such a pair elects a leader only if the nodes compare logs as in §5.4.1. A random plan rarely selects such a pair. Returns
   * undefined if there is none.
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
    for (let count = 0; count < commandCount && isLeader(leader); count++) this.#takeStep(leader, { kind: 'command' });
    if (random.chance(this.#probabilities.redelivery)) this.#deliverOldMessages(leader);
    const peers = this.#listPeers(leader);
    if (lacksMajority) {
      const divergedPeers = peers.filter(
        ({ state }) => countCommonEntries(state.log, leader.state.log) < state.log.length,
      );
      const group = divergedPeers.length > 0 && random.chance(0.7) ? divergedPeers : peers;
      this.#replicate(leader, this.#chooseRandomly(group, random.chance(0.8) ? majority - 2 : 0));
    } else {
      this.#replicate(
        leader,
        this.#chooseRandomly(peers, random.pick([0, 1, majority - 1, majority - 1, nodes.length])),
      );
    }
    if (random.chance(this.#probabilities.redelivery)) this.#deliverOldMessages(random.pick(nodes));
    if (random.chance(this.#probabilities.restart))
      this.#takeStep(random.chance(0.5) ? leader : random.pick(nodes), { kind: 'restart' });
  }

  /**
   * Chooses the nodes that receive the candidate's vote requests. Usually it chooses just enough eligible voters for a majority.
   * If `mustWin` is false, it sometimes includes nodes that must reject the candidate, or chooses one node too few.
   */
  #chooseVoters(candidate: LabNode, mustWin: boolean): Nodes {
    const { majority } = this.#simulation;
    const eligibleVoters = this.#listEligibleVoters(candidate);
    const canWin = (mustWin || this.#random.chance(0.7)) && eligibleVoters.length + 1 >= majority;
    const count = majority - (mustWin || this.#random.chance(0.9) ? 1 : 2);
    return this.#chooseRandomly(canWin ? eligibleVoters : this.#listPeers(candidate), count);
  }

  /** Tries to elect `candidate` with the votes of `voters`. It stops before any other node has learned the result. */
  #elect(candidate: LabNode, voters: Nodes): void {
    const hasWon = (): boolean =>
      isLeader(candidate) && voters.every(({ state }) => state.currentTerm <= candidate.state.currentTerm);
    for (let attempt = 0; attempt < 4 && !hasWon(); attempt++) {
      // With pre-vote, a follower rejects candidates until its own election timeout elapses, and a leader rejects them until it
      // notices that it has lost its quorum. After two failed attempts, the adversary therefore fires the voters' timers.
      for (const voter of attempt === 2 ? voters : []) {
        for (let count = 0; count < 12 && (count === 0 || isLeader(voter)); count++)
          this.#takeStep(voter, { kind: 'timer' });
      }
      const firstMessageId = this.#simulation.sentMessages.length;
      this.#takeStep(candidate, { kind: 'timer' });
      this.#exchangeMessages([candidate, ...voters], firstMessageId, hasWon);
    }
  }

  /**
   * Elects each node that lacks a committed entry but could win under §5.4.1. If there is such a node, the commit was wrong, and
   * the election exposes that.
   */
  #electNodesMissingCommittedEntry(): void {
    const { nodes, majority, safety } = this.#simulation;
    const lastCommittedOffset = safety.committed.length - 1;
    for (const node of lastCommittedOffset < 0 ? [] : nodes) {
      if (isSameEntry(node.state.log[lastCommittedOffset], at(safety.committed, lastCommittedOffset).entry)) continue;
      const eligibleVoters = this.#listEligibleVoters(node);
      if (eligibleVoters.length + 1 >= majority) this.#elect(node, eligibleVoters);
    }
  }

  /**
   * Tries to make a leader count a stale acknowledgement. It re-elects a former leader whose entries were overwritten, and
   * redelivers the acknowledgements of those entries. It then replicates the leader's new entries to one node fewer than a
   * majority. A leader that counts a stale acknowledgement now commits too early.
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
    this.#elect(node, this.#chooseVoters(node, true));
    if (!isLeader(node)) return;
    this.#takeStep(node, { kind: 'command' });
    this.#deliverOldMessages(node, OLD_MESSAGES_MAX);
    this.#replicate(node, this.#chooseRandomly(this.#listPeers(node), majority - 2));
  }

  /**
   * Lets a leader replicate to these followers, one after the other. Usually the replication stops as soon as the leader commits.
   */
  #replicate(leader: LabNode, followers: Nodes): void {
    const { sentMessages, nodes } = this.#simulation;
    const { commitIndex } = leader.state;
    const shouldStopAtCommit = this.#random.chance(0.7);
    const roundCount = this.#random.pick([1, 3, 3]);
    const isDone = (): boolean => !isLeader(leader) || (shouldStopAtCommit && leader.state.commitIndex > commitIndex);
    for (const follower of followers) {
      for (let round = 0; round < roundCount && !isDone(); round++) {
        const firstMessageId = sentMessages.length;
        // A leader may have a separate timer for each peer, so timers are fired until it sends a message to this follower.
        for (
          let remaining = nodes.length;
          remaining > 0 && !sentMessages.slice(firstMessageId).some(({ to }) => to === follower.id);
          remaining--
        ) {
          this.#takeStep(leader, { kind: 'timer' });
        }
        this.#exchangeMessages(
          [leader, follower],
          firstMessageId,
          () => isDone() || this.#random.chance(this.#probabilities.messageLoss),
        );
        if (compareLogs(follower, leader) === 0 && this.#random.chance(0.7)) break;
      }
    }
  }

  /** Delivers old messages to a node, whether they have reached it before or not. */
  #deliverOldMessages(node: LabNode, count = this.#random.pick([2, OLD_MESSAGES_MAX])): void {
    const firstMessageId = this.#simulation.sentMessages.length;
    const oldMessages = this.#simulation.sentMessages.filter(({ to }) => to === node.id);
    for (const message of this.#chooseRandomly(oldMessages, count)) this.#deliver(message);
    if (this.#random.chance(0.3))
      this.#exchangeMessages([node, this.#random.pick(this.#listPeers(node))], firstMessageId);
  }

  /**
   * Simulates one of two cases. Either one node times out and its messages are not delivered, or two nodes time out at once and
   * their messages are delivered in random order.
   */
  #raceTimeouts(): void {
    const random = this.#random;
    const { sentMessages, nodes } = this.#simulation;
    const firstMessageId = sentMessages.length;
    const candidates = this.#chooseRandomly(nodes, random.pick([1, 2]));
    const timeoutProbability = random.pick(PROBABILITIES) / 2;
    for (const node of candidates) this.#takeStep(node, { kind: 'timer' });
    for (
      let remaining = candidates.length === 2 ? 8 * nodes.length : 0;
      remaining > 0 && sentMessages.length > firstMessageId;
      remaining--
    ) {
      if (random.chance(timeoutProbability)) this.#takeStep(random.pick(candidates), { kind: 'timer' });
      this.#deliver(random.pick(sentMessages.slice(firstMessageId)), this.#probabilities.restart / 2);
    }
  }

  /**
   * Makes two nodes candidates in the same term, and lets them compete for the same voters. If a candidate does not win, old
   * messages to it are delivered again.
   */
  #startRivalCandidates(): void {
    const { sentMessages, nodes, majority } = this.#simulation;
    const firstMessageId = sentMessages.length;
    const rivals = this.#chooseRandomly(
      nodes.filter((node) => !isLeader(node)),
      2,
    );
    const term = 1 + Math.max(...rivals.map(({ state }) => state.currentTerm));
    for (const rival of rivals) {
      for (let remaining = 3; remaining > 0 && rival.state.currentTerm < term; remaining--)
        this.#takeStep(rival, { kind: 'timer' });
    }
    const others = nodes.filter((node) => !rivals.includes(node));
    if (this.#random.chance(0.3)) return this.#exchangeMessages(nodes, firstMessageId);
    for (const rival of rivals) {
      this.#exchangeMessages([rival, ...this.#chooseRandomly(others, majority - 1)], firstMessageId, () =>
        isLeader(rival),
      );
      if (!isLeader(rival)) this.#deliverOldMessages(rival);
    }
  }

  /**
   * Delivers, in order, the messages between the nodes of a group, starting with `firstMessageId`. All other messages stay in
   * flight.
   */
  #exchangeMessages(group: Nodes, firstMessageId: number, isDone = (): boolean => false): void {
    const { sentMessages } = this.#simulation;
    const ids = group.map(({ id }) => id);
    for (
      let id = firstMessageId, remaining = MESSAGES_PER_EXCHANGE_MAX;
      id < sentMessages.length && remaining > 0 && !isDone();
      id++
    ) {
      const message = at(sentMessages, id);
      if (!ids.includes(message.from) || !ids.includes(message.to)) continue;
      remaining -= 1;
      this.#deliver(message, this.#probabilities.restart / 6);
    }
  }

  #deliver(message: Message, restartProbability = 0): void {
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
    const persistenceChecker = this.#persistenceChecker;
    const stateLoss = step === undefined ? undefined : persistenceChecker?.findStateLoss(simulation, step);
    if (step === undefined || stateLoss === undefined) return;
    const stepKind = `${step.previousState.role} ${step.state.role} ${trigger.kind} ${stateLoss.fields.join()}`;
    const crashProbability = this.#crashProbabilities.get(stepKind) ?? this.#random.pick([0, 0, 0.3, 1]);
    this.#crashProbabilities.set(stepKind, crashProbability);
    if (!this.#random.chance(crashProbability)) return;
    // No further crashes are injected for now, because they could hide the consequences of this crash.
    this.#persistenceChecker = undefined;
    this.#takeStep(node, { kind: 'restart', sendCount: stateLoss.message.position + 1 });
    this.#exploitStateLoss(node, step);
    if (this.#random.chance(0.5)) this.#persistenceChecker = persistenceChecker;
  }

  /**
   * Delivers the messages that a crashed node sent in its last step, so that the other nodes rely on them. Then tries to make the
   * crashed node contradict those messages.
   */
  #exploitStateLoss(crashedNode: LabNode, { sent, state: { currentTerm: term } }: Step): void {
    const { nodes } = this.#simulation;
    // Nodes that are in earlier terms must not learn of the crashed node's term, because they are needed as rivals.
    for (const message of sent) if (this.#simulation.node(message.to).state.currentTerm >= term) this.#deliver(message);
    const earlierTermNodes = nodes.filter(({ state }) => state.currentTerm < term);
    if (earlierTermNodes.length === 0 || (crashedNode.state.currentTerm >= term && crashedNode.state.votedFor !== null))
      return;
    // The rival is either a deposed leader that the crashed node would follow again, or a candidate in the term that the crashed
    // node has forgotten.
    const rival = this.#random.pick(earlierTermNodes);
    for (let remaining = 12; remaining > 0 && !isLeader(rival) && rival.state.currentTerm < term - 1; remaining--) {
      this.#takeStep(rival, { kind: 'timer' });
    }
    const followers = this.#listPeers(rival).filter(
      (node) => rival === crashedNode || node === crashedNode || earlierTermNodes.includes(node),
    );
    if (!isLeader(rival)) this.#elect(rival, followers);
    if (isLeader(rival)) this.#takeStep(rival, { kind: 'command' });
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
