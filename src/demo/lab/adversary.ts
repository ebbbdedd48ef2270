/**
 * Plays one run against the student's nodes. Random steps almost never reach a bug such as Figure 8 of the paper, so the
 * adversary pursues goals. For example, it lets a node win an election and then isolates it, or lets a leader replicate until it
 * commits. The adversary knows no message and no timer by name, and acts only on the role, term, log and commitIndex of the
 * nodes.
 */
import { at } from '../../lib/assert.ts';
import type { Random } from '../../lib/random.ts';
import type { PersistenceChecker } from './persistence.ts';
import { countCommonEntries, isSameEntry } from './safety.ts';
import type { FaultFreePlan, Message, Move, Step, World, WorldNode } from './world.ts';

/**
 * Each run picks its probabilities from these values, so that some moves are frequent in that run and others absent (swarm
 * testing).
 */
const FREQUENCIES = [0, 0.1, 0.3, 0.6];
const EXCHANGE_MESSAGES_MAX = 40;
const OLD_MESSAGES_MAX = 30;

type Nodes = readonly WorldNode[];

function isLeader(node: WorldNode): boolean {
  return node.state.role === 'leader';
}

/** Returns a positive number if the log of `a` is more up-to-date than that of `b` (§5.4.1), and 0 if they are alike. */
function compareLogs({ state: a }: WorldNode, { state: b }: WorldNode): number {
  return (a.log.at(-1)?.term ?? 0) - (b.log.at(-1)?.term ?? 0) || a.log.length - b.log.length;
}

export class Adversary {
  readonly #world: World;
  readonly #random: Random;
  /** The probabilities of a restart, of the delivery of old messages, and of a loss during replication. */
  readonly #odds: { readonly restart: number; readonly redelivery: number; readonly loss: number };
  /**
   * The probability of a crash after each kind of send with unpersisted state. The kinds are separate so that a harmless one
   * cannot hide a harmful one.
   */
  readonly #crashOdds = new Map<string, number>();
  #persistence: PersistenceChecker | undefined;

  /** @param persistence if it is given, nodes are crashed when they send a message without having persisted their state */
  constructor(world: World, random: Random, persistence?: PersistenceChecker) {
    this.#world = world;
    this.#random = random;
    this.#persistence = persistence;
    this.#odds = {
      restart: world.stage === 4 ? random.pick(FREQUENCIES) : 0,
      redelivery: random.pick([0, 0.3, 0.9]),
      loss: random.pick(FREQUENCIES) / 3,
    };
  }

  /**
   * Lets competing nodes take the leadership from each other. The first leaders get commands but reach no majority, so that the
   * logs diverge. Then `periodCount` ordinary periods of leadership follow.
   */
  attack(periodCount: number): void {
    const random = this.#random;
    const { nodes, stage } = this.#world;
    const rivals = this.#chooseRandomly(nodes, random.pick([2, 2, 2, nodes.length]));
    const minorityPeriodCount = stage > 1 ? random.pick([0, 1, 2, 2, 2, 3]) : 0;
    const raceOdds = stage > 1 ? random.pick(FREQUENCIES) / 2 : 0.5;
    let leader = random.pick(rivals);
    for (let period = 0; period < minorityPeriodCount + periodCount; period++) {
      const lacksMajority = period < minorityPeriodCount;
      if (random.chance(raceOdds)) this.#raceTimeouts();
      if (random.chance(raceOdds / 2)) this.#contestTerm();
      const mustChange = period <= minorityPeriodCount;
      if (mustChange || !isLeader(leader) || random.chance(0.6)) {
        const previous = leader;
        leader = random.pick(rivals.filter((rival) => rival !== previous));
        // Sometimes the election is skipped, so that a deposed leader that has not heard of its successor keeps acting as leader.
        if (mustChange || !isLeader(leader) || random.chance(0.7))
          this.#elect(leader, this.#chooseVoters(leader, lacksMajority));
      }
      this.#actAsLeader(leader, lacksMajority);
      this.#electNodesThatLackCommit();
      // In a cluster of three nodes, an acknowledged entry is on a majority and is hardly ever overwritten.
      if (nodes.length > 3 && random.chance(0.5)) this.#reinstateOverwrittenLeader();
    }
  }

  /** Plans the fault-free phase that ends the run. Often the nodes with the most up-to-date logs stay down in that phase. */
  planFaultFreePhase(): FaultFreePlan {
    const { nodes, majority } = this.#world;
    const stopsBestNodes = this.#random.chance(0.5);
    const shuffled = this.#random.toShuffled(nodes);
    const ids = (stopsBestNodes ? shuffled.toSorted((a, b) => compareLogs(b, a)) : shuffled).map(
      ({ id }) => id,
    );
    const down = stopsBestNodes || this.#random.chance(0.3) ? ids.slice(0, nodes.length - majority) : [];
    return { seed: this.#random.uint32(), down };
  }

  /**
   * Plans a fault-free phase in which only two nodes run, one with the later last term and the other with the longer log. Such a
   * pair elects a leader only if it compares logs as in §5.4.1, and a random plan rarely selects it. Returns undefined if there
   * is no such pair.
   */
  planPhaseWithDivergedLogs(): FaultFreePlan | undefined {
    const { nodes, majority, stage } = this.#world;
    if (majority > 2 || stage !== 2) return undefined;
    for (const newerNode of nodes) {
      const longerNode = nodes.find(
        (node) => compareLogs(newerNode, node) > 0 && node.state.log.length > newerNode.state.log.length,
      );
      if (longerNode === undefined) continue;
      const down = nodes.filter((node) => node !== newerNode && node !== longerNode).map(({ id }) => id);
      return { seed: this.#random.uint32(), down };
    }
    return undefined;
  }

  #actAsLeader(leader: WorldNode, lacksMajority: boolean): void {
    const random = this.#random;
    const { nodes, stage, majority } = this.#world;
    const commandCount = stage < 2 ? 0 : random.pick(lacksMajority ? [1, 1, 2, 3] : [0, 0, 1, 1, 2]);
    for (let count = 0; count < commandCount && isLeader(leader); count++)
      this.#takeStep(leader, { kind: 'command' });
    if (random.chance(this.#odds.redelivery)) this.#deliverOldMessages(leader);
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
    if (random.chance(this.#odds.redelivery)) this.#deliverOldMessages(random.pick(nodes));
    if (random.chance(this.#odds.restart))
      this.#takeStep(random.chance(0.5) ? leader : random.pick(nodes), { kind: 'restart' });
  }

  /**
   * Usually chooses just enough voters that may vote for the candidate. Sometimes it chooses voters that must reject the
   * candidate, or one voter too few.
   */
  #chooseVoters(candidate: WorldNode, mustWin: boolean): Nodes {
    const { majority } = this.#world;
    const eligibleVoters = this.#listEligibleVoters(candidate);
    const canWin = (mustWin || this.#random.chance(0.7)) && eligibleVoters.length + 1 >= majority;
    const count = majority - (mustWin || this.#random.chance(0.9) ? 1 : 2);
    return this.#chooseRandomly(canWin ? eligibleVoters : this.#listPeers(candidate), count);
  }

  /** Lets a node win an election with these voters if it can, and stops before any other node has heard of the result. */
  #elect(candidate: WorldNode, voters: Nodes): void {
    const hasWon = (): boolean =>
      isLeader(candidate) && voters.every(({ state }) => state.currentTerm <= candidate.state.currentTerm);
    for (let round = 0; round < 4 && !hasWon(); round++) {
      // With pre-vote, a follower rejects candidates until its own election timeout elapses, and a leader does so until it loses
      // its quorum.
      for (const voter of round === 2 ? voters : []) {
        for (let count = 0; count < 12 && (count === 0 || isLeader(voter)); count++)
          this.#takeStep(voter, { kind: 'timer' });
      }
      const firstId = this.#world.sent.length;
      this.#takeStep(candidate, { kind: 'timer' });
      this.#exchangeMessages([candidate, ...voters], firstId, hasWon);
    }
  }

  /**
   * Elects each node that lacks a committed entry but could win under §5.4.1. If there is such a node, the commit was wrong, and
   * the election exposes that.
   */
  #electNodesThatLackCommit(): void {
    const { nodes, majority, safety } = this.#world;
    const position = safety.committed.length - 1;
    for (const node of position < 0 ? [] : nodes) {
      if (isSameEntry(node.state.log[position], at(safety.committed, position).entry)) continue;
      const eligibleVoters = this.#listEligibleVoters(node);
      if (eligibleVoters.length + 1 >= majority) this.#elect(node, eligibleVoters);
    }
  }

  /**
   * Elects a former leader whose entries were overwritten. The acknowledgements from its earlier term refer to entries that it no
   * longer has. They are delivered again, while its new entries reach one follower too few for a majority.
   */
  #reinstateOverwrittenLeader(): void {
    const { nodes, steps, majority } = this.#world;
    const node = nodes.find(({ id, state }) => {
      const lastLeaderState = steps.findLast(
        (step) => step.node === id && step.state.role === 'leader',
      )?.state;
      return (
        lastLeaderState !== undefined &&
        countCommonEntries(lastLeaderState.log, state.log) < lastLeaderState.log.length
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
  #replicate(leader: WorldNode, followers: Nodes): void {
    const { sent, nodes } = this.#world;
    const { commitIndex } = leader.state;
    const stopsAtCommit = this.#random.chance(0.7);
    const roundCount = this.#random.pick([1, 3, 3]);
    const isOver = (): boolean =>
      !isLeader(leader) || (stopsAtCommit && leader.state.commitIndex > commitIndex);
    for (const follower of followers) {
      for (let round = 0; round < roundCount && !isOver(); round++) {
        const firstId = sent.length;
        // A leader may have a timer for each peer.
        for (
          let left = nodes.length;
          left > 0 && !sent.slice(firstId).some(({ to }) => to === follower.id);
          left--
        ) {
          this.#takeStep(leader, { kind: 'timer' });
        }
        this.#exchangeMessages(
          [leader, follower],
          firstId,
          () => isOver() || this.#random.chance(this.#odds.loss),
        );
        if (compareLogs(follower, leader) === 0 && this.#random.chance(0.7)) break;
      }
    }
  }

  /** Delivers old messages to a node, whether they have reached it before or not. */
  #deliverOldMessages(node: WorldNode, count = this.#random.pick([2, OLD_MESSAGES_MAX])): void {
    const firstId = this.#world.sent.length;
    const oldMessages = this.#world.sent.filter(({ to }) => to === node.id);
    for (const message of this.#chooseRandomly(oldMessages, count)) this.#deliver(message);
    if (this.#random.chance(0.3))
      this.#exchangeMessages([node, this.#random.pick(this.#listPeers(node))], firstId);
  }

  /**
   * Lets one node time out without delivering its messages, or lets two nodes time out at once and delivers their messages in
   * random order.
   */
  #raceTimeouts(): void {
    const random = this.#random;
    const { sent, nodes } = this.#world;
    const firstId = sent.length;
    const candidates = this.#chooseRandomly(nodes, random.pick([1, 2]));
    const timeoutOdds = random.pick(FREQUENCIES) / 2;
    for (const node of candidates) this.#takeStep(node, { kind: 'timer' });
    for (
      let left = candidates.length === 2 ? 8 * nodes.length : 0;
      left > 0 && sent.length > firstId;
      left--
    ) {
      if (random.chance(timeoutOdds)) this.#takeStep(random.pick(candidates), { kind: 'timer' });
      this.#deliver(random.pick(sent.slice(firstId)), this.#odds.restart / 2);
    }
  }

  /**
   * Makes two nodes candidates in the same term. Both ask the same voters, and a candidate that does not win gets its old
   * messages again.
   */
  #contestTerm(): void {
    const { sent, nodes, majority } = this.#world;
    const firstId = sent.length;
    const rivals = this.#chooseRandomly(
      nodes.filter((node) => !isLeader(node)),
      2,
    );
    const term = 1 + Math.max(...rivals.map(({ state }) => state.currentTerm));
    for (const rival of rivals) {
      for (let left = 3; left > 0 && rival.state.currentTerm < term; left--)
        this.#takeStep(rival, { kind: 'timer' });
    }
    const others = nodes.filter((node) => !rivals.includes(node));
    if (this.#random.chance(0.3)) return this.#exchangeMessages(nodes, firstId);
    for (const rival of rivals) {
      this.#exchangeMessages([rival, ...this.#chooseRandomly(others, majority - 1)], firstId, () =>
        isLeader(rival),
      );
      if (!isLeader(rival)) this.#deliverOldMessages(rival);
    }
  }

  /**
   * Delivers, in order, the messages between the nodes of a group, starting with the id `firstId`. All other messages stay in
   * flight.
   */
  #exchangeMessages(group: Nodes, firstId: number, isOver = (): boolean => false): void {
    const { sent } = this.#world;
    const ids = group.map(({ id }) => id);
    for (let id = firstId, left = EXCHANGE_MESSAGES_MAX; id < sent.length && left > 0 && !isOver(); id++) {
      const message = at(sent, id);
      if (!ids.includes(message.from) || !ids.includes(message.to)) continue;
      left -= 1;
      this.#deliver(message, this.#odds.restart / 6);
    }
  }

  #deliver(message: Message, restartOdds = 0): void {
    const receiver = this.#world.node(message.to);
    this.#takeStep(receiver, { kind: 'message', message });
    if (this.#random.chance(restartOdds)) this.#takeStep(receiver, { kind: 'restart' });
  }

  #takeStep(node: WorldNode, move: Move): void {
    const world = this.#world;
    const step = world.take({
      id: world.steps.length,
      node: node.id,
      move,
      randomValue: this.#random.ratio(),
    });
    const persistence = this.#persistence;
    const loss = step === undefined ? undefined : persistence?.findLoss(world, step);
    if (step === undefined || loss === undefined) return;
    const kind = `${step.before.role} ${step.state.role} ${move.kind} ${loss.fields.join()}`;
    const odds = this.#crashOdds.get(kind) ?? this.#random.pick([0, 0, 0.3, 1]);
    this.#crashOdds.set(kind, odds);
    if (!this.#random.chance(odds)) return;
    // Further crashes would disturb the search for the consequences of this one.
    this.#persistence = undefined;
    this.#takeStep(node, { kind: 'restart', sendCount: loss.message.position + 1 });
    this.#exploitLoss(node, step);
    if (this.#random.chance(0.5)) this.#persistence = persistence;
  }

  /**
   * Delivers what a crashed node sent in its last step, so that the other nodes rely on it. Then it tries to make the crashed
   * node contradict those messages.
   */
  #exploitLoss(victim: WorldNode, { sent, state: { currentTerm: term } }: Step): void {
    const { nodes } = this.#world;
    // Nodes that are in earlier terms must not learn of the crashed node's term, because they are needed as rivals.
    for (const message of sent)
      if (this.#world.node(message.to).state.currentTerm >= term) this.#deliver(message);
    const earlierTermNodes = nodes.filter(({ state }) => state.currentTerm < term);
    if (earlierTermNodes.length === 0 || (victim.state.currentTerm >= term && victim.state.votedFor !== null))
      return;
    // The rival is either a deposed leader that the victim would follow again, or a candidate in the term that the victim has
    // forgotten.
    const rival = this.#random.pick(earlierTermNodes);
    for (let left = 12; left > 0 && !isLeader(rival) && rival.state.currentTerm < term - 1; left--) {
      this.#takeStep(rival, { kind: 'timer' });
    }
    const followers = this.#listPeers(rival).filter(
      (node) => rival === victim || node === victim || earlierTermNodes.includes(node),
    );
    if (!isLeader(rival)) this.#elect(rival, followers);
    if (isLeader(rival)) this.#takeStep(rival, { kind: 'command' });
    this.#replicate(rival, followers);
  }

  #chooseRandomly<T>(list: readonly T[], count: number): readonly T[] {
    return this.#random.toShuffled(list).slice(0, count);
  }

  #listPeers(node: WorldNode): Nodes {
    return this.#world.nodes.filter((other) => other !== node);
  }

  /** Returns the peers whose logs allow them to vote for a node. */
  #listEligibleVoters(node: WorldNode): Nodes {
    return this.#listPeers(node).filter((other) => compareLogs(other, node) <= 0);
  }
}
