/**
 * The network between replicas. Each link has its own faults, which are reference-counted so that they can overlap. The
 * most recent messages of each kind are kept, so that faults can replay them.
 */

import { at } from '../../../lib/assert.ts';
import { Random } from '../../../lib/random.ts';
import type { NodeId } from '../../../raft/entry.ts';
import type { Message } from '../../../raft/messages.ts';
import type { CorePlan } from './plan.ts';
import type { Replica } from './replica.ts';
import type { Timeline } from './timeline.ts';

/** The maximum number of messages of each kind that are kept for replays. */
const RECENT_MAX = 96;
/** The shortest interval between two messages on an ordered link. */
const MESSAGE_GAP_MS = 0.001;

export type MessageKind = Message['kind'];

/**
 * One directed link. A fault adds an amount to one of the link's fields when it begins, and subtracts that amount when
 * it ends.
 */
export class CoreLink {
  readonly from: NodeId;
  readonly to: NodeId;
  /** The number of active faults that cut this link. While it is above 0, all messages are lost. */
  cutCount = 0;
  /** The number of active faults that hold back messages on this link. The messages are sent when it returns to 0. */
  holdCount = 0;
  readonly heldSends: (() => void)[] = [];
  /** The probabilities that a message is lost and that it is duplicated. */
  lossChance = 0;
  duplicationChance = 0;
  /** The latency of a message is between `latencyMsMin` and `latencyMsMin + jitterMs`. */
  latencyMsMin = 0;
  jitterMs = 0;
  /** Maps each kind of message to the number of active faults that drop it. */
  readonly droppedKinds: Map<MessageKind, number> = new Map();
  /** The arrival time of the last message. On an ordered link, no later message arrives before it. */
  lastArrivalMs = 0;
  readonly random: Random;

  constructor(from: NodeId, to: NodeId, random: Random) {
    this.from = from;
    this.to = to;
    this.random = random;
  }

  /** Returns a random latency in milliseconds, which is usually short and sometimes long. */
  pickLatencyMs(): number {
    const r = this.random.fraction();
    return this.latencyMsMin + this.jitterMs * r * r * r;
  }

  /**
   * Cuts the link if `delta` is 1, and undoes one cut if it is -1. `hold` and `dropKind` use `delta` in the same way.
   */
  cut(delta: 1 | -1): void {
    this.cutCount += delta;
  }

  hold(delta: 1 | -1): void {
    this.holdCount += delta;
    if (this.holdCount === 0) this.#releaseHeld();
  }

  dropKind(kind: MessageKind, delta: 1 | -1): void {
    this.droppedKinds.set(kind, (this.droppedKinds.get(kind) ?? 0) + delta);
  }

  isDropping(kind: MessageKind): boolean {
    return this.droppedKinds.size > 0 && (this.droppedKinds.get(kind) ?? 0) > 0;
  }

  /** Ends all faults, and sends held messages. */
  heal(latencyMsMin: number, jitterMs: number): void {
    this.cutCount = 0;
    this.holdCount = 0;
    this.lossChance = 0;
    this.duplicationChance = 0;
    this.latencyMsMin = latencyMsMin;
    this.jitterMs = jitterMs;
    this.droppedKinds.clear();
    this.#releaseHeld();
  }

  /** Sends held messages, in order. */
  #releaseHeld(): void {
    for (const send of this.heldSends.splice(0)) send();
  }
}

export class CoreNetwork {
  /** Every link from one node to another. */
  readonly links: readonly CoreLink[];
  /** The links, indexed by sender and receiver. */
  readonly #linkMatrix: readonly CoreLink[];
  /**
   * The probability that the conflict hint of an append rejection is lowered. The hint is the position from which the
   * leader retries, so a lower hint is safe but makes the leader resend more entries.
   */
  lowerHintChance = 0;
  readonly #nodes: readonly Replica[];
  readonly #time: Timeline;
  readonly #isOrdered: boolean;
  readonly #onArrival: (message: Message) => void;
  readonly #recentMessages: Map<MessageKind, Message[]> = new Map();

  /** @param onArrival delivers a message to its receiver, whether or not the receiver is running */
  constructor(plan: CorePlan, nodes: readonly Replica[], time: Timeline, onArrival: (message: Message) => void) {
    this.#onArrival = onArrival;
    this.#nodes = nodes;
    this.#time = time;
    this.#isOrdered = plan.hasOrderedLinks;
    const ids = nodes.map(({ id }) => id);
    this.#linkMatrix = ids.flatMap((from) =>
      ids.map((to) => new CoreLink(from, to, new Random(`${plan.seedPrefix}/link${from}-${to}`))),
    );
    this.links = this.#linkMatrix.filter(({ from, to }) => from !== to);
    for (const link of this.links) {
      link.latencyMsMin = plan.linkLatencyMsMin;
      link.jitterMs = plan.linkJitterMs;
    }
  }

  link(from: NodeId, to: NodeId): CoreLink {
    return at(this.#linkMatrix, (from - 1) * this.#nodes.length + to - 1);
  }

  /** Returns the most recent messages of a kind, whether or not they were delivered, oldest first. */
  listRecent(kind: MessageKind): readonly Message[] {
    return this.#recentMessages.get(kind) ?? [];
  }

  /**
   * Delivers a message after a delay, even if the receiver has restarted. The message is dropped if the sender or the
   * receiver has been replaced by a node with a new disk.
   *
   * @param connectionId the connection on which the message was sent
   */
  deliverAfter(message: Message, delayMs: number, connectionId: number = this.#getConnectionId(message)): void {
    this.#time.schedule(delayMs, () => {
      if (connectionId === this.#getConnectionId(message)) this.#onArrival(message);
    });
  }

  /** Returns a number that identifies a connection. The number grows when either end gets a new disk. */
  #getConnectionId({ from, to }: Message): number {
    return at(this.#nodes, from - 1).disk.createdAtIndex + at(this.#nodes, to - 1).disk.createdAtIndex;
  }

  /** Discards the recent messages, so that none is replayed. */
  clearRecent(): void {
    this.#recentMessages.clear();
  }

  /** Sends a message over its link, with the link's faults. */
  send(message: Message): void {
    const { from, to, term, kind } = message;
    this.#time.hash.addNumber(((term * 16 + from) * 16 + to) * 16 + kind.length);
    this.#rememberForReplay(message);

    const link = this.link(from, to);
    if (link.cutCount > 0 || link.isDropping(kind)) return;
    const outgoingMessage =
      kind === 'appendReject' && this.lowerHintChance > 0 ? this.#withLowerHint(message, link) : message;
    if (link.lossChance > 0 && link.random.chance(link.lossChance)) return;

    if (link.holdCount > 0) {
      const connectionId = this.#getConnectionId(message);
      link.heldSends.push(() => this.deliverAfter(outgoingMessage, link.pickLatencyMs(), connectionId));
      return;
    }

    const { nowMs } = this.#time;
    const latencyMs = link.pickLatencyMs();
    const arrivalMs = this.#isOrdered
      ? Math.max(link.lastArrivalMs + MESSAGE_GAP_MS, nowMs + latencyMs)
      : nowMs + latencyMs;
    link.lastArrivalMs = Math.max(link.lastArrivalMs, arrivalMs);
    this.deliverAfter(outgoingMessage, arrivalMs - nowMs);

    if (link.duplicationChance > 0 && link.random.chance(link.duplicationChance)) {
      this.deliverAfter(outgoingMessage, latencyMs * (1 + 10 * link.random.fraction()));
    }
  }

  #rememberForReplay(message: Message): void {
    const recentMessages = this.#recentMessages.getOrInsert(message.kind, []);
    if (recentMessages.push(message) > RECENT_MAX) recentMessages.shift();
  }

  /**
   * Sometimes lowers the conflict hint of an append rejection. If the follower has lost entries, its hint tells the
   * leader how much of its log is left, so that hint must stay exact.
   */
  #withLowerHint(message: Message, { random }: CoreLink): Message {
    if (message.kind !== 'appendReject' || message.hasLostEntries === true) return message;
    if (!random.chance(this.lowerHintChance)) return message;
    const memoryLog = this.#nodes[message.from - 1]?.memoryLog;
    if (memoryLog === undefined) return message;
    const index = random.int(memoryLog.baseIndex, Math.max(memoryLog.baseIndex, message.hint.index));
    const term = memoryLog.termAt(index);
    if (term === undefined || index >= message.hint.index) return message;
    return { ...message, hint: { index, term } };
  }
}
