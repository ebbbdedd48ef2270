/**
 * Plays sequences of events that are known to break incorrect implementations, with random changes. Purely random faults would
 * take long to produce them.
 */
import { at, defined } from '../../../lib/assert.ts';
import type { Random } from '../../../lib/random.ts';
import type { CoreLink, MessageKind } from './links.ts';
import type { Replica } from './replica.ts';
import { type Move, SCENARIOS, type NodeRef, getMoves } from './scenario-list.ts';
import type { FaultContext } from './fault-context.ts';

/**
 * The number of attempts to make a node win an election, and their interval in election timeouts. The interval is short, so that
 * no other node campaigns first.
 */
const ELECT_TRIES = 12;
const ELECT_INTERVAL = 0.13;
/** A replay chooses from this many of the newest messages. */
const REPLAYED_MAX = 12;

/** Plays a random scenario, with random changes. */
export function playScenario(fault: FaultContext): string {
  const { random, cluster } = fault;
  const isForLeases = cluster.plan.raft.leaseReads === true && random.chance(0.5);
  const suitable = SCENARIOS.filter((one) => (one.isForLeases === true) === isForLeases);
  const scenario = random.pick(suitable);
  // The voters come first, because the moves refer to them.
  const { config } = (cluster.leader ?? random.pick(cluster.nodes)).memory;
  const order = random.toShuffled(cluster.nodes);
  const voters = order.filter(({ id }) => config.voters.includes(id));
  // Most scenarios begin by electing the first node. That is usually the current leader, because other nodes would not be
  // elected.
  if (random.chance(0.8)) voters.sort((a, b) => Number(b === cluster.leader) - Number(a === cluster.leader));
  const others = order.filter(({ id }) => !config.voters.includes(id));
  const n = Math.max(1, voters.length);
  const moves = mutateMoves(random, getMoves(scenario, n), n);
  new ScenarioPlayer(fault, [...voters, ...others]).play(moves, 0);
  return `play ${scenario.name} in ${moves.length} moves`;
}

/** An effect on a node, to be undone later. */
interface Undo {
  readonly node: Replica;
  readonly what: 'cut' | 'hold' | 'mute' | 'rest';
  readonly undo: () => void;
}

/** Plays one scenario, and undoes its effects at the end. */
class ScenarioPlayer {
  readonly #fault: FaultContext;
  readonly #order: readonly Replica[];
  readonly #moves: Readonly<Record<string, (node: Replica, move: Move) => void>> = {
    heal: () => this.#heal(),
    replay: (_, { what }) => this.#replay(what),
    propose: (node, { amount }) => this.#request(node, 'propose', amount),
    read: (node, { amount }) => this.#request(node, 'read', amount),
    elect: (node) => this.#elect(node, ELECT_TRIES),
    transfer: (node, { others }) => this.#fault.cluster.transfer(node, this.#node(at(others, 0)).id),
    isolate: (node) => this.#cutLinksExcept(node, []),
    only: (node, { others }) => this.#cutLinksExcept(node, others),
    join: (node) => this.#heal(node, 'cut'),
    hold: (node) => this.#changeLinks(node, 'hold', isTo(node), (link, by) => link.hold(by)),
    release: (node) => this.#heal(node, 'hold'),
    mute: (node, { what }) => this.#changeLinks(node, 'mute', isTo(node), (link, by) => link.mute(what, by)),
    gag: (node, { what }) => this.#changeLinks(node, 'mute', isFrom(node), (link, by) => link.mute(what, by)),
    unmute: (node) => this.#heal(node, 'mute'),
    crash: (node) => this.#fault.cluster.crash(node, this.#fault.random.int(0, node.disk.pendingCount)),
    start: (node) => {
      if (node.raft === undefined) this.#fault.cluster.start(node);
    },
    pause: (node) => {
      const { cluster, random } = this.#fault;
      cluster.pause(node);
      this.#pendingUndos.push({ node, what: 'rest', undo: () => cluster.resume(node, random.chance(0.3)) });
    },
    resume: (node) => this.#fault.cluster.resume(node, false),
    compact: (node) => this.#fault.cluster.compact(node, 0),
    stick: (node) => {
      node.isStuck = true;
      this.#pendingUndos.push({ node, what: 'rest', undo: () => this.#fault.cluster.unstick(node) });
    },
    unstick: (node) => this.#fault.cluster.unstick(node),
    slow: (node) => this.#setClock(node, -1),
    hurry: (node) => this.#setClock(node, 1),
  };
  #pendingUndos: Undo[] = [];

  constructor(fault: FaultContext, order: readonly Replica[]) {
    this.#fault = fault;
    this.#order = order;
  }

  /** Plays the moves from `from` on, up to the next wait, and continues after it. */
  play(moves: readonly Move[], from: number): void {
    for (let i = from; i < moves.length; i++) {
      const move = at(moves, i);
      if (move.verb === 'wait') {
        const ms = move.amount * this.#fault.unitMs * (0.5 + this.#fault.random.ratio());
        return this.#fault.later(ms, () => this.play(moves, i + 1));
      }
      defined(this.#moves[move.verb], `move ${move.verb}`)(this.#node(move.who ?? 0), move);
    }
    this.#heal();
    for (const node of this.#order) if (node.raft === undefined) this.#fault.cluster.start(node);
  }

  #replay(what: MessageKind): void {
    const { cluster, random } = this.#fault;
    const oldMessages = cluster.network.recent(what).slice(-REPLAYED_MAX);
    for (let i = 0; i < Math.min(6, oldMessages.length); i++)
      cluster.network.deliverAfter(random.pick(oldMessages), this.#fault.pickDurationMs(0.5));
  }

  #request(node: Replica, kind: 'propose' | 'read', count: number): void {
    const { cluster, random } = this.#fault;
    cluster.request(node, kind, count, random.int(4, cluster.plan.payloadBytesMax));
  }

  /** Cuts all links of a node, except those to `others`. */
  #cutLinksExcept(node: Replica, others: readonly NodeRef[]): void {
    const kept = new Set([node, ...others.map((other) => this.#node(other))].map(({ id }) => id));
    const isCut = ({ from, to }: CoreLink): boolean =>
      (from === node.id || to === node.id) && !(kept.has(from) && kept.has(to));
    this.#changeLinks(node, 'cut', isCut, (link, by) => link.cut(by));
  }

  #setClock(node: Replica, share: 1 | -1): void {
    const { cluster } = this.#fault;
    node.clock.setRate(1 + cluster.plan.clockSpread * share, cluster.time.nowMs);
  }

  /** Lets a node stand for election, repeatedly until it wins. */
  #elect(node: Replica, times: number): void {
    if (times === 0 || node.role === 'leader') return;
    if (node.raft !== undefined && node.role !== 'candidate')
      this.#fault.cluster.enqueueInput(node, { kind: 'campaign' });
    this.#fault.later(this.#fault.unitMs * ELECT_INTERVAL, () => this.#elect(node, times - 1));
  }

  /** Changes the matching links until `#heal` undoes the change for this node. */
  #changeLinks(
    node: Replica,
    what: Undo['what'],
    isSelected: (link: CoreLink) => boolean,
    change: (link: CoreLink, by: 1 | -1) => void,
  ): void {
    const links = this.#fault.cluster.network.links.filter(isSelected);
    for (const link of links) change(link, 1);
    const undo = (): void => {
      for (const link of links) change(link, -1);
    };
    this.#pendingUndos.push({ node, what, undo });
  }

  /** Undoes all effects, or one kind for one node. */
  #heal(node?: Replica, what?: Undo['what']): void {
    const isSelected = (effect: Undo): boolean =>
      node === undefined || (effect.node === node && effect.what === what);
    const selected = this.#pendingUndos.filter(isSelected);
    this.#pendingUndos = this.#pendingUndos.filter((effect) => !isSelected(effect));
    for (const { undo } of selected) undo();
  }

  #node(who: NodeRef): Replica {
    const { leader } = this.#fault.cluster;
    if (who === 'leader') return leader ?? at(this.#order, 0);
    return at(this.#order, who % this.#order.length);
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

/** Randomly leaves out some moves, and changes the node or the order of others. */
function mutateMoves(random: Random, moves: readonly Move[], n: number): readonly Move[] {
  const p = random.pick([0, 0.05, 0.2]);
  const changed: Move[] = [];
  for (const move of moves) {
    if (random.chance(p)) continue;
    changed.push(move.who !== undefined && random.chance(p) ? { ...move, who: random.int(0, n - 1) } : move);
  }
  for (let i = 1; i < changed.length; i++) {
    if (!random.chance(p / 2)) continue;
    const before = at(changed, i - 1);
    changed[i - 1] = at(changed, i);
    changed[i] = before;
  }
  return changed;
}
