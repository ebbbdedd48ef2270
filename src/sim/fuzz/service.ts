/**
 * Checks that the cluster is available while only a minority has faults, and that the number of messages is bounded. liveness.ts
 * decides when the checks apply.
 */
import type { NodeId } from '../../raft/entry.ts';
import { fail } from './violation.ts';

/** The nodes may send at most this many times the necessary number of messages. */
const TRAFFIC_FACTOR = 10;

/** Counts the messages of a run since {@link TrafficMeter.begin}. */
export class TrafficMeter {
  readonly #members: number;
  readonly #heartbeatMs: number;
  #sinceMs = 0;
  #messages = 0;
  #appendedEntries = 0;
  #reads = 0;
  /** The nodes that have just started. Their next observation contains the whole log, not only new entries. */
  readonly #justStartedNodes: Set<NodeId> = new Set();

  constructor(options: { readonly members: number; readonly heartbeatMs: number }) {
    this.#members = options.members;
    this.#heartbeatMs = options.heartbeatMs;
  }

  started(node: NodeId): void {
    this.#justStartedNodes.add(node);
  }

  /** Counts the messages that a node has sent and the entries that it has appended in a turn. */
  recordTurn(node: NodeId, messages: number, appendedEntries: number): void {
    this.#messages += messages;
    if (!this.#justStartedNodes.delete(node)) this.#appendedEntries += appendedEntries;
  }

  readReceived(): void {
    this.#reads += 1;
  }

  /** Resets the counters. */
  begin(nowMs: number): void {
    this.#sinceMs = nowMs;
    this.#messages = 0;
    this.#appendedEntries = 0;
    this.#reads = 0;
  }

  /**
   * Throws if the nodes sent more than {@link TRAFFIC_FACTOR} times the necessary messages. An entry needs an append, an
   * acknowledgement and a commit index for each peer. A read needs a round of heartbeats.
   */
  check(nowMs: number): void {
    const durationMs = nowMs - this.#sinceMs;
    const heartbeats = Math.ceil(durationMs / this.#heartbeatMs) + 1;
    const neededMessages = 4 * this.#appendedEntries + (this.#members - 1) * 2 * (this.#reads + heartbeats);
    if (this.#messages <= TRAFFIC_FACTOR * neededMessages) return;
    fail(
      'bounded traffic',
      `${this.#messages} messages for ${this.#appendedEntries} entries in logs, ${this.#reads} reads and ` +
        `${Math.round(durationMs)} ms of ${this.#members} members, where ${neededMessages} are needed`,
    );
  }
}

/** Checks that writes are acknowledged without a long gap while only a minority has faults. */
export class AvailabilityChecker {
  readonly #gapMsMax: number;
  #lastMs: number;

  /**
   * Starts the check. Clients must be writing, and a majority must be healthy.
   *
   * @param gapMsMax the longest allowed time without an acknowledged write
   */
  constructor(gapMsMax: number, nowMs: number) {
    this.#gapMsMax = gapMsMax;
    this.#lastMs = nowMs;
  }

  /** Records an acknowledged write. Throws if the gap before it was too long. */
  acknowledged(nowMs: number): void {
    this.check(nowMs);
    this.#lastMs = nowMs;
  }

  /** Throws when the last acknowledgement is too long ago. */
  check(nowMs: number): void {
    if (nowMs - this.#lastMs <= this.#gapMsMax) return;
    fail(
      'availability',
      `no write was acknowledged for ${Math.round(nowMs - this.#lastMs)} ms with a healthy majority`,
    );
  }
}
