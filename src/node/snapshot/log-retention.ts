/**
 * Chooses how much of the log a leader keeps after it has saved a snapshot. A follower that installs an earlier
 * snapshot needs the entries after that snapshot. If those entries were compacted in the meantime, the follower would
 * need another snapshot, and this could repeat forever. So compaction waits for such followers, within limits.
 */

import { at } from '../../lib/assert.ts';
import type { LogIndex, NodeId } from '../../raft/entry.ts';
import type { PeerProgress } from '../../raft/messages.ts';

/** Compaction does not wait for a follower that has made no progress for this long. */
const CATCH_UP_TIMEOUT_MS = 60_000;
/**
 * The retained log spans at most this many snapshot intervals. The leader may save several snapshots while it is
 * sending one.
 */
const SNAPSHOTS_MAX = 4;
/**
 * The retained log is also held in memory, so its size is limited, both in bytes and as a multiple of the size of the
 * store.
 */
const RETAINED_BYTES_MAX = 2 ** 31;
const RETAINED_RATIO_MAX = 4;
/** The size limit of the retained log is never lower than this, however small the store is. */
const RETAINED_BYTES_MIN = 2 ** 28;

interface CatchUpProgress {
  match: LogIndex;
  lastProgressMs: number;
}

/** A snapshot that was just saved. */
export interface SavedSnapshot {
  readonly nowMs: number;
  readonly snapshotIndex: LogIndex;
  /** The number of entries before the snapshot's index that are always kept. */
  readonly trailingEntries: number;
  /** The minimum number of entries between two snapshots. */
  readonly snapshotEntries: number;
}

export interface RetentionInputs extends SavedSnapshot {
  readonly walBytes: number;
  readonly dataBytes: number;
  /** The disk space that is left for the log. */
  readonly spareBytes: number;
  /** The progress of the followers. The list is empty unless this node leads. */
  readonly peers: readonly PeerProgress[];
  /** For each follower that is being sent a snapshot, the last index of that snapshot. */
  readonly indexesBeingSent: ReadonlyMap<NodeId, LogIndex>;
}

export class LogRetention {
  /** The log index of each of the most recent snapshots that were saved since the node started, oldest first. */
  readonly #snapshotIndexes: LogIndex[] = [];
  readonly #catchingUpPeers: Map<NodeId, CatchUpProgress> = new Map();

  /** Records that a follower has installed a snapshot that ends at `index`. */
  recordSnapshotInstalled(peer: NodeId, index: LogIndex, nowMs: number): void {
    this.#catchingUpPeers.set(peer, { match: index, lastProgressMs: nowMs });
  }

  /** Returns the index up to which the log may be compacted after a snapshot was saved. */
  computeLogCompactionIndex(inputs: RetentionInputs): LogIndex {
    const { snapshotIndex, trailingEntries, snapshotEntries, indexesBeingSent, dataBytes, spareBytes } = inputs;
    const defaultIndex = Math.max(0, snapshotIndex - trailingEntries);

    this.#updateCatchingUp(inputs);
    const neededIndexes = [
      ...indexesBeingSent.values(),
      ...[...this.#catchingUpPeers.values()].map(({ match }) => match),
    ];

    const earliestIndex = Math.min(
      this.#recordSnapshot(snapshotIndex),
      snapshotIndex - SNAPSHOTS_MAX * Math.max(trailingEntries, snapshotEntries),
    );
    const retainedBytesMax = Math.min(RETAINED_BYTES_MAX, Math.max(RETAINED_BYTES_MIN, dataBytes * RETAINED_RATIO_MAX));
    const isWithinSizeLimit = inputs.walBytes <= Math.min(retainedBytesMax, spareBytes);
    return Math.min(defaultIndex, ...neededIndexes.filter((index) => isWithinSizeLimit && index >= earliestIndex));
  }

  /**
   * Records a snapshot. Returns the index of the snapshot that was saved {@link SNAPSHOTS_MAX} snapshots earlier, or 0
   * if there are not that many yet. The indexes must be recorded because the distance between snapshots grows with the
   * store.
   */
  #recordSnapshot(snapshotIndex: LogIndex): LogIndex {
    this.#snapshotIndexes.push(snapshotIndex);
    if (this.#snapshotIndexes.length <= SNAPSHOTS_MAX) return 0;
    if (this.#snapshotIndexes.length > SNAPSHOTS_MAX + 1) this.#snapshotIndexes.shift();
    return at(this.#snapshotIndexes, 0);
  }

  /** Stops tracking followers that were removed, have caught up, or make no progress. */
  #updateCatchingUp(inputs: RetentionInputs): void {
    const defaultIndex = Math.max(0, inputs.snapshotIndex - inputs.trailingEntries);
    for (const [id, state] of this.#catchingUpPeers) {
      const match = inputs.peers.find((peer) => peer.id === id)?.match;
      if (match !== undefined && match > state.match) Object.assign(state, { match, lastProgressMs: inputs.nowMs });
      const isStuck = inputs.nowMs - state.lastProgressMs > CATCH_UP_TIMEOUT_MS;
      if (match === undefined || state.match >= defaultIndex || isStuck) this.#catchingUpPeers.delete(id);
    }
  }
}
