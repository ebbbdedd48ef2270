/**
 * The replication progress of one follower, and its flow control (after etcd's tracker).
 *
 * ```text
 * probe      looks for the last common entry: one append, then a pause until a reply or the next heartbeat
 * replicate  streams appends: `next` runs ahead of `match`, bounded by a window of messages and bytes in flight
 * snapshot   the entry at `next` is compacted, so the follower is sent a snapshot, and appends are paused
 * ```
 */

import { assert, defined } from '../lib/assert.ts';
import type { LogIndex, NodeId } from './entry.ts';
import type { PeerProgress, ProgressMode, Round } from './messages.ts';
import type { RaftSettings } from './settings.ts';

type InflightLimits = Pick<RaftSettings, 'inflightMessagesMax' | 'inflightBytesMax'>;

interface InflightAppend {
  readonly lastIndex: LogIndex;
  readonly bytes: number;
}

export class Progress {
  readonly id: NodeId;
  readonly #limits: InflightLimits;
  mode: ProgressMode = 'probe';
  /** The last index that the follower has acknowledged (`matchIndex` in the paper). */
  match: LogIndex = 0;
  /**
   * The leader's heartbeat round at the time `match` was acknowledged. A round is one numbered broadcast of heartbeats.
   * This field detects data loss: if the follower rejects the entry at `match` in a later round, its disk has lost that
   * entry.
   */
  matchRound: Round = 0;
  /** The next index to send (`nextIndex` in the paper). It is always above `match`. */
  next: LogIndex;
  /** The highest heartbeat round that the follower has acknowledged. */
  ackedRound: Round = 0;
  /**
   * Whether the leader has told the follower that its disk has lost acknowledged entries (`lossNotice`), and still
   * awaits the follower's confirmation.
   */
  hasUnconfirmedLoss = false;
  /** In probe mode, whether the leader waits for the reply to an append. */
  isPaused = false;
  /** In probe mode, the number of appends that got no reply. Only the first of them carries entries. */
  pendingProbeCount = 0;
  /** When the follower last acknowledged a new entry, or when the leader began to stream appends to it. */
  lastProgressMs: number;
  lastReplyMs: number = -Infinity;
  /** The last commit index that was sent to the follower. */
  sentCommit: LogIndex = 0;
  /**
   * Whether a client request on the follower is waiting for entries to commit. If so, the leader does not leave the
   * commit index to the next heartbeat (see `Leader.#sendCommit`).
   */
  hasWaitingRequest = false;
  /**
   * Whether the follower last reported that it cannot write because it has run out of disk space, file descriptors or
   * memory.
   */
  isOutOfResources = false;
  #inflight: InflightAppend[] = [];
  #inflightBytes = 0;

  constructor(id: NodeId, next: LogIndex, nowMs: number, limits: InflightLimits) {
    this.id = id;
    this.next = next;
    this.lastProgressMs = nowMs;
    this.#limits = limits;
  }

  get view(): PeerProgress {
    return { id: this.id, mode: this.mode, match: this.match, next: this.next };
  }

  get hasInflight(): boolean {
    return this.#inflight.length > 0;
  }

  get isFull(): boolean {
    return (
      this.#inflight.length >= this.#limits.inflightMessagesMax || this.#inflightBytes >= this.#limits.inflightBytesMax
    );
  }

  /** Whether the follower has replied within the last `windowMs` milliseconds. */
  isRecentlyActive(nowMs: number, windowMs: number): boolean {
    return nowMs - this.lastReplyMs < windowMs;
  }

  /** Records an append in flight that ends at `lastIndex`. */
  recordSent(lastIndex: LogIndex, bytes: number, nowMs: number): void {
    assert(this.mode === 'replicate', 'Expected a follower in replicate mode');
    if (this.#inflight.length === 0) this.lastProgressMs = nowMs;
    this.#inflight.push({ lastIndex, bytes });
    this.#inflightBytes += bytes;
    this.next = lastIndex + 1;
  }

  /**
   * Records an acknowledgement up to `match`, which never decreases.
   *
   * @param leader the last compacted index of the leader's log, and the leader's latest heartbeat round
   * @returns whether `match` has grown
   */
  recordAck(
    match: LogIndex,
    leader: { readonly compactedIndex: LogIndex; readonly round: Round },
    nowMs: number,
  ): boolean {
    const hasAdvanced = match > this.match;
    if (hasAdvanced) this.matchRound = leader.round;
    this.match = match;
    this.next = Math.max(this.next, match + 1);

    let ackedCount = 0;
    for (const { lastIndex, bytes } of this.#inflight) {
      if (lastIndex > match) break;
      this.#inflightBytes -= bytes;
      ackedCount += 1;
    }
    if (ackedCount > 0) this.#inflight.splice(0, ackedCount);
    if (hasAdvanced) this.lastProgressMs = nowMs;

    // Leave snapshot mode once `match` reaches the leader's last compacted index, whichever snapshot the follower
    // installed (etcd-io/raft #84, #110).
    if (this.mode === 'probe' || (this.mode === 'snapshot' && match >= leader.compactedIndex)) {
      // The last common entry is known now. Until now `next` may have been a guess, for example after a snapshot.
      this.next = match + 1;
      this.#enterMode('replicate', nowMs);
    }
    return hasAdvanced;
  }

  /**
   * Lowers the match index after the follower has confirmed that it lost acknowledged entries. Entries that were
   * committed with the follower's acknowledgement stay committed, because the follower helps to elect no leader that
   * may lack them (see `Rules.mustAbstain` and `Rules.canVoteAfterLoss`).
   */
  lowerMatch(match: LogIndex): void {
    this.hasUnconfirmedLoss = false;
    this.match = match;
  }

  /** Looks for the last common entry again, beginning with `next`. */
  probeFrom(next: LogIndex, nowMs: number): void {
    this.next = Math.max(next, this.match + 1);
    this.#enterMode('probe', nowMs);
  }

  awaitSnapshot(nowMs: number): void {
    this.#enterMode('snapshot', nowMs);
  }

  #enterMode(mode: ProgressMode, nowMs: number): void {
    this.mode = mode;
    this.isPaused = false;
    this.pendingProbeCount = 0;
    this.lastProgressMs = nowMs;
    this.#inflight = [];
    this.#inflightBytes = 0;
  }
}

/** Returns the progress of a member other than the leader. */
export function getProgress(progress: ReadonlyMap<NodeId, Progress>, id: NodeId): Progress {
  return defined(progress.get(id), 'progress of a member');
}
