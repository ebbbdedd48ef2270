/**
 * Checks that the cluster is available while only a minority has faults (I28), and that the number of messages is bounded (I26).
 * liveness.ts decides when the checks apply.
 */
import type { NodeId } from '../../raft/entry.ts';
import { fail } from './violation.ts';

/** Limit of the messages, as a multiple of the necessary ones. */
const TRAFFIC_FACTOR = 10;

/** Counts the messages of a run since {@link TrafficMeter.begin}. */
export class TrafficMeter {
  readonly #members: number;
  readonly #heartbeatMs: number;
  #sinceMs = 0;
  #messages = 0;
  #copies = 0;
  #reads = 0;
  /** Nodes that have just started: their next observation contains the whole log, not only new entries. */
  readonly #fresh: Set<NodeId> = new Set();

  constructor(options: { readonly members: number; readonly heartbeatMs: number }) {
    this.#members = options.members;
    this.#heartbeatMs = options.heartbeatMs;
  }

  /** A node starts. */
  started(node: NodeId): void {
    this.#fresh.add(node);
  }

  /** A node has sent messages and appended entries. */
  worked(node: NodeId, messages: number, copies: number): void {
    this.#messages += messages;
    if (!this.#fresh.delete(node)) this.#copies += copies;
  }

  /** A node received a read. */
  readReceived(): void {
    this.#reads += 1;
  }

  /** Counts from now on. */
  begin(nowMs: number): void {
    this.#sinceMs = nowMs;
    this.#messages = 0;
    this.#copies = 0;
    this.#reads = 0;
  }

  /**
   * Throws when the nodes sent more than {@link TRAFFIC_FACTOR} times the necessary messages (I26): an entry needs an append, an
   * acknowledgement and a commit index for each peer; a read needs a round of heartbeats.
   */
  check(nowMs: number): void {
    const durationMs = nowMs - this.#sinceMs;
    const heartbeats = Math.ceil(durationMs / this.#heartbeatMs) + 1;
    const needed = 4 * this.#copies + (this.#members - 1) * 2 * (this.#reads + heartbeats);
    if (this.#messages <= TRAFFIC_FACTOR * needed) return;
    fail(
      'bounded traffic',
      `${this.#messages} messages for ${this.#copies} entries in logs, ${this.#reads} reads and ` +
        `${Math.round(durationMs)} ms of ${this.#members} members, where ${needed} are needed`,
    );
  }
}

/** I28: while only a minority has faults, writes are acknowledged without a long gap. */
export class Availability {
  readonly #gapMsMax: number;
  #lastMs: number;

  /** Create it when clients write and a majority is healthy. @param gapMsMax longest time without an acknowledged write */
  constructor(gapMsMax: number, nowMs: number) {
    this.#gapMsMax = gapMsMax;
    this.#lastMs = nowMs;
  }

  /** A write was acknowledged. Throws when the gap before it was too long. */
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
