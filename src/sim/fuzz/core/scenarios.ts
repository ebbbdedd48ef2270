/**
 * Plays the scenarios of scenario-list.ts with random mutations. Purely random faults would take a long time to produce
 * these sequences of events.
 */

import { at, defined } from '../../../lib/assert.ts';
import type { Random } from '../../../lib/random.ts';
import type { FaultContext } from './fault-context.ts';
import type { CoreLink, MessageKind } from './links.ts';
import type { Replica } from './replica.ts';
import { type ScenarioStep, SCENARIOS, type NodeRef, getSteps } from './scenario-list.ts';

/**
 * The number of attempts to make a node win an election, and their interval in election timeouts. The interval is
 * short, so that no other node campaigns first.
 */
const ELECTION_ATTEMPTS = 12;
const ELECTION_RETRY_INTERVAL = 0.13;
/** A `replay` step picks the messages to deliver again from this many of the most recent messages. */
const REPLAY_CANDIDATES_MAX = 12;

/** Plays a random scenario with random mutations, and returns a description for the trace. */
export function playScenario(context: FaultContext): string {
  const { random, cluster } = context;
  const requiresLeaseReads = cluster.plan.raft.leaseReads === true && random.chance(0.5);
  const candidates = SCENARIOS.filter((each) => (each.requiresLeaseReads === true) === requiresLeaseReads);
  const scenario = random.pick(candidates);
  // The voters come first, because the letters in a scenario refer to voters.
  const { config } = (cluster.leader ?? random.pick(cluster.nodes)).memoryLog;
  const shuffledNodes = random.toShuffled(cluster.nodes);
  const voters = shuffledNodes.filter(({ id }) => config.voters.includes(id));
  // Most scenarios begin by electing the first node. The current leader is usually put first, because no other node
  // could win an election while that leader is alive.
  if (random.chance(0.8)) voters.sort((a, b) => Number(b === cluster.leader) - Number(a === cluster.leader));
  const nonVoters = shuffledNodes.filter(({ id }) => !config.voters.includes(id));
  const voterCount = Math.max(1, voters.length);
  const steps = mutateSteps(random, getSteps(scenario, voterCount), voterCount);
  new ScenarioPlayer(context, [...voters, ...nonVoters]).play(steps, 0);
  return `play ${scenario.name} in ${steps.length} steps`;
}

/** A fault that a step has applied to a node, with the function that undoes it. */
interface ActiveFault {
  readonly node: Replica;
  readonly kind: 'cut' | 'hold' | 'drop' | 'other';
  readonly undo: () => void;
}

/** Plays one scenario, and undoes its faults at the end. */
class ScenarioPlayer {
  readonly #context: FaultContext;
  readonly #nodes: readonly Replica[];
  readonly #stepHandlers: Readonly<Record<string, (node: Replica, step: ScenarioStep) => void>> = {
    heal: () => this.#heal(),
    replay: (_, { messageKind }) => this.#replay(messageKind),
    propose: (node, { amount }) => this.#sendRequests(node, 'propose', amount),
    read: (node, { amount }) => this.#sendRequests(node, 'read', amount),
    elect: (node) => this.#elect(node, ELECTION_ATTEMPTS),
    transfer: (node, { otherNodes }) =>
      this.#context.cluster.transferLeadership(node, this.#resolveNode(at(otherNodes, 0)).id),
    isolate: (node) => this.#cutLinksExcept(node, []),
    only: (node, { otherNodes }) => this.#cutLinksExcept(node, otherNodes),
    join: (node) => this.#heal(node, 'cut'),
    hold: (node) => this.#changeLinks(node, 'hold', isTo(node), (link, delta) => link.hold(delta)),
    release: (node) => this.#heal(node, 'hold'),
    dropTo: (node, { messageKind }) =>
      this.#changeLinks(node, 'drop', isTo(node), (link, delta) => link.dropKind(messageKind, delta)),
    dropFrom: (node, { messageKind }) =>
      this.#changeLinks(node, 'drop', isFrom(node), (link, delta) => link.dropKind(messageKind, delta)),
    stopDropping: (node) => this.#heal(node, 'drop'),
    crash: (node) => this.#context.cluster.crash(node, this.#context.random.int(0, node.disk.pendingCount)),
    start: (node) => {
      if (node.raft === undefined) this.#context.cluster.start(node);
    },
    pause: (node) => {
      const { cluster, random } = this.#context;
      cluster.pause(node);
      this.#activeFaults.push({ node, kind: 'other', undo: () => cluster.resume(node, random.chance(0.3)) });
    },
    resume: (node) => this.#context.cluster.resume(node, false),
    compact: (node) => this.#context.cluster.compact(node, 0),
    stallDisk: (node) => {
      node.isDiskStalled = true;
      this.#activeFaults.push({ node, kind: 'other', undo: () => this.#context.cluster.syncs.unblockDisk(node) });
    },
    resumeDisk: (node) => this.#context.cluster.syncs.unblockDisk(node),
    slowClock: (node) => this.#setClockDrift(node, -1),
    fastClock: (node) => this.#setClockDrift(node, 1),
  };
  #activeFaults: ActiveFault[] = [];

  constructor(context: FaultContext, nodes: readonly Replica[]) {
    this.#context = context;
    this.#nodes = nodes;
  }

  /**
   * Plays the steps from `startIndex` up to the next `wait`, and schedules the remaining steps to be played after the
   * wait.
   */
  play(steps: readonly ScenarioStep[], startIndex: number): void {
    for (let i = startIndex; i < steps.length; i++) {
      const step = at(steps, i);
      if (step.verb === 'wait') {
        const ms = step.amount * this.#context.electionMs * (0.5 + this.#context.random.fraction());
        return this.#context.after(ms, () => this.play(steps, i + 1));
      }
      defined(this.#stepHandlers[step.verb], `step ${step.verb}`)(this.#resolveNode(step.target ?? 0), step);
    }
    this.#heal();
    for (const node of this.#nodes) if (node.raft === undefined) this.#context.cluster.start(node);
  }

  #replay(messageKind: MessageKind): void {
    const { cluster, random } = this.#context;
    const oldMessages = cluster.network.listRecent(messageKind).slice(-REPLAY_CANDIDATES_MAX);
    for (let i = 0; i < Math.min(6, oldMessages.length); i++) {
      cluster.network.deliverAfter(random.pick(oldMessages), this.#context.pickDurationMs(0.5));
    }
  }

  #sendRequests(node: Replica, kind: 'propose' | 'read', count: number): void {
    const { cluster, random } = this.#context;
    cluster.sendRequests(node, kind, count, random.int(4, cluster.plan.payloadBytesMax));
  }

  /** Cuts all links of a node, except those to `peers`. */
  #cutLinksExcept(node: Replica, peers: readonly NodeRef[]): void {
    const connectedIds = new Set([node, ...peers.map((other) => this.#resolveNode(other))].map(({ id }) => id));
    const isCut = ({ from, to }: CoreLink): boolean =>
      (from === node.id || to === node.id) && !(connectedIds.has(from) && connectedIds.has(to));
    this.#changeLinks(node, 'cut', isCut, (link, delta) => link.cut(delta));
  }

  #setClockDrift(node: Replica, direction: 1 | -1): void {
    const { cluster } = this.#context;
    cluster.setClockRate(node, 1 + cluster.plan.clockDriftMax * direction);
  }

  /** Makes a node campaign repeatedly, until it wins or no attempts are left. */
  #elect(node: Replica, attemptsLeft: number): void {
    if (attemptsLeft === 0 || node.role === 'leader') return;
    if (node.raft !== undefined && node.role !== 'candidate') {
      this.#context.cluster.enqueueInput(node, { kind: 'campaign' });
    }
    this.#context.after(this.#context.electionMs * ELECTION_RETRY_INTERVAL, () => this.#elect(node, attemptsLeft - 1));
  }

  /**
   * Changes the selected links until `#heal` undoes the change for this node. `change` is called with 1 to apply the
   * change, and with -1 to undo it.
   */
  #changeLinks(
    node: Replica,
    kind: ActiveFault['kind'],
    isSelected: (link: CoreLink) => boolean,
    change: (link: CoreLink, delta: 1 | -1) => void,
  ): void {
    const links = this.#context.cluster.network.links.filter(isSelected);
    for (const link of links) change(link, 1);
    const undo = (): void => {
      for (const link of links) change(link, -1);
    };
    this.#activeFaults.push({ node, kind, undo });
  }

  /** Undoes the faults of one kind on one node. Without arguments, it undoes all faults. */
  #heal(node?: Replica, kind?: ActiveFault['kind']): void {
    const isSelected = (fault: ActiveFault): boolean =>
      node === undefined || (fault.node === node && fault.kind === kind);
    const selectedFaults = this.#activeFaults.filter(isSelected);
    this.#activeFaults = this.#activeFaults.filter((fault) => !isSelected(fault));
    for (const { undo } of selectedFaults) undo();
  }

  #resolveNode(nodeRef: NodeRef): Replica {
    const { leader } = this.#context.cluster;
    if (nodeRef === 'leader') return leader ?? at(this.#nodes, 0);
    return at(this.#nodes, nodeRef % this.#nodes.length);
  }
}

const isTo =
  (node: Replica) =>
  (link: CoreLink): boolean =>
    link.to === node.id;
const isFrom =
  (node: Replica) =>
  (link: CoreLink): boolean =>
    link.from === node.id;

/** Randomly drops some steps, redirects some to another node, and swaps some with their neighbors. */
function mutateSteps(random: Random, steps: readonly ScenarioStep[], voterCount: number): readonly ScenarioStep[] {
  const mutationRate = random.pick([0, 0.05, 0.2]);
  const mutatedSteps: ScenarioStep[] = [];
  for (const step of steps) {
    if (random.chance(mutationRate)) continue;
    mutatedSteps.push(
      step.target !== undefined && random.chance(mutationRate)
        ? { ...step, target: random.int(0, voterCount - 1) }
        : step,
    );
  }
  for (let i = 1; i < mutatedSteps.length; i++) {
    if (!random.chance(mutationRate / 2)) continue;
    const previousStep = at(mutatedSteps, i - 1);
    mutatedSteps[i - 1] = at(mutatedSteps, i);
    mutatedSteps[i] = previousStep;
  }
  return mutatedSteps;
}
