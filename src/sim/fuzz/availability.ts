/**
 * Checks that the cluster is available while only a minority has faults, and that the number of messages is bounded.
 * liveness.ts decides when the checks apply.
 */

import type { NodeId } from '../../raft/entry.ts';
import { fail } from './violation.ts';

/** The nodes may send at most this many times the necessary number of messages. */
const TRAFFIC_FACTOR = 10;

/** Counts the messages of a run since {@link TrafficMeter.reset}. */
export class TrafficMeter {
  readonly #memberCount: number;
  readonly #heartbeatMs: number;
  #startMs = 0;
  #messageCount = 0;
  #appendedEntries = 0;
  #readCount = 0;
  /** The nodes that have just started. Their next observation contains the whole log, not only new entries. */
  readonly #justStartedNodes: Set<NodeId> = new Set();

  constructor(options: { readonly memberCount: number; readonly heartbeatMs: number }) {
    this.#memberCount = options.memberCount;
    this.#heartbeatMs = options.heartbeatMs;
  }

  recordStart(node: NodeId): void {
    this.#justStartedNodes.add(node);
  }

  /** Counts the messages that a node has sent and the entries that it has appended in a turn. */
  recordTurn(node: NodeId, messageCount: number, appendedEntries: number): void {
    this.#messageCount += messageCount;
    if (!this.#justStartedNodes.delete(node)) this.#appendedEntries += appendedEntries;
  }

  recordRead(): void {
    this.#readCount += 1;
  }

  reset(nowMs: number): void {
    this.#startMs = nowMs;
    this.#messageCount = 0;
    this.#appendedEntries = 0;
    this.#readCount = 0;
  }

  /**
   * Throws if the nodes sent more than {@link TRAFFIC_FACTOR} times the necessary messages. For each peer, an entry
   * needs an append, an acknowledgement and an update of the commit index. A read needs a round of heartbeats.
   */
  check(nowMs: number): void {
    const durationMs = nowMs - this.#startMs;
    const heartbeats = Math.ceil(durationMs / this.#heartbeatMs) + 1;
    const neededMessages = 4 * this.#appendedEntries + (this.#memberCount - 1) * 2 * (this.#readCount + heartbeats);
    if (this.#messageCount <= TRAFFIC_FACTOR * neededMessages) return;
    fail(
      'bounded traffic',
      `${this.#messageCount} messages were sent for ${this.#appendedEntries} appended entries, ${this.#readCount} reads and ` +
        `${Math.round(durationMs)} ms of heartbeats among ${this.#memberCount} members, but only ${neededMessages} are needed`,
    );
  }
}

/** Checks that writes are acknowledged without a long gap while only a minority has faults. */
export class AvailabilityChecker {
  readonly #gapMsMax: number;
  #lastAckMs: number;

  /**
   * Starts the check. Clients must be writing, and a majority must be healthy.
   *
   * @param gapMsMax the longest allowed time without an acknowledged write
   */
  constructor(gapMsMax: number, nowMs: number) {
    this.#gapMsMax = gapMsMax;
    this.#lastAckMs = nowMs;
  }

  /** Records an acknowledged write. Throws if the gap before it was too long. */
  recordAck(nowMs: number): void {
    this.check(nowMs);
    this.#lastAckMs = nowMs;
  }

  /** Throws if too much time has passed since the last acknowledged write. */
  check(nowMs: number): void {
    if (nowMs - this.#lastAckMs <= this.#gapMsMax) return;
    fail(
      'availability',
      `no write was acknowledged for ${Math.round(nowMs - this.#lastAckMs)} ms with a healthy majority`,
    );
  }
}
