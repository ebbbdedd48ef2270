/** Measures the history of the keys and the room for it, for the rules in compaction-rules.ts. */

import { OLD_VERSION_OVERHEAD_BYTES } from '../../kv/history-size.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import type { Raft } from '../../raft/raft.ts';
import type { NodeOptions } from '../env.ts';
import {
  HISTORY_BYTES_MAX,
  HISTORY_RATIO_MAX,
  HISTORY_REVISIONS,
  chooseCompactionRevision,
} from './compaction-rules.ts';
import type { DiskQuota } from './disk-quota.ts';
import { computeHistoryBytes } from './heap-shares.ts';
import type { MemoryQuota } from './memory-quota.ts';

/** The compaction of a large deletion waits this long for the watches that want the previous values. */
const DELETION_GRACE_MS = 10_000;
/** The history may take this fraction of the spare disk space. */
const SPARE_DISK_RATIO = 1 / 4;
const NEAR_LIMIT_RATIO = 3 / 4;
/** To keep compactions rare, the history grows by a quarter between them, as in `StateMachine.findDueCompaction`. */
export const HISTORY_GROWTH_FACTOR: number = 5 / 4;

interface Deletion {
  readonly revision: number;
  /** The time at which {@link DELETION_GRACE_MS} has passed. */
  readonly dueMs: number;
}

interface HistoryContext {
  readonly options: Pick<NodeOptions, 'historyRevisions' | 'historyBytesMax'>;
  readonly machine: Pick<StateMachine, 'store' | 'findDueCompaction'>;
  readonly raft: Pick<Raft, 'lacksWriteQuorum'>;
  readonly memoryQuota: Pick<MemoryQuota, 'spareBytes' | 'usage'>;
  readonly diskQuota: Pick<DiskQuota, 'writeBlockReason' | 'spareBytes' | 'usage'>;
}

export class HistoryCompaction {
  readonly #node: HistoryContext;
  /** The size of the keys in the last turn. */
  #dataBytes = 0;
  /** The part of the history that came from a decrease of that size. */
  #deletedBytes = 0;
  #lastDeletion: Deletion = { revision: 0, dueMs: 0 };
  /** The large deletion that waits for its compaction. Later deletions do not postpone it. */
  #largeDeletion: (Deletion & { readonly bytes: number }) | undefined;
  /** The compacted revision just after the last large deletion was compacted. */
  #tombstoneRevision: number | undefined;

  constructor(node: HistoryContext) {
    this.#node = node;
  }

  /** The time at which a compaction becomes due without any write. */
  get deadlineMs(): number {
    return this.#largeDeletion?.dueMs ?? Infinity;
  }

  /** The size limit of the history. It is 0 in a full store, where the history is the first thing to be dropped. */
  get bytesMax(): number {
    const { options, raft, diskQuota, memoryQuota } = this.#node;
    const heapBytesMax = computeHistoryBytes(memoryQuota.spareBytes);
    if (options.historyBytesMax !== undefined) return Math.min(options.historyBytesMax, heapBytesMax);

    const areDisksFull = raft.lacksWriteQuorum && (diskQuota.writeBlockReason ?? 'space') === 'space';
    const diskBytesMax = areDisksFull ? 0 : Math.max(0, diskQuota.spareBytes * SPARE_DISK_RATIO);
    return Math.min(this.#usualBytesMax, diskBytesMax, heapBytesMax);
  }

  /** The size limit while there is enough room. */
  get #usualBytesMax(): number {
    const bytesMax = HISTORY_BYTES_MAX + this.#computeOverheadAllowance(HISTORY_GROWTH_FACTOR);
    return Math.max(bytesMax, this.#node.machine.store.liveBytes * HISTORY_RATIO_MAX);
  }

  /**
   * The size to which a history above its limit is reduced. If room is short, that is half of the limit. Otherwise it
   * is enough for as many small changes as the store retains revisions.
   */
  get #retainedBytes(): number {
    const { bytesMax } = this;
    if (bytesMax !== this.#usualBytesMax) return bytesMax / 2;

    const smallChangesBytes = HISTORY_BYTES_MAX / HISTORY_GROWTH_FACTOR + this.#computeOverheadAllowance(1);
    return Math.max(smallChangesBytes, bytesMax / 2);
  }

  /**
   * The overhead of versions does not count against {@link HISTORY_BYTES_MAX}, up to the number of versions that single
   * writes would leave. It must not depend on the revisions in the history, or transactions would shorten the history.
   */
  #computeOverheadAllowance(growthFactor: number): number {
    const { machine, options } = this.#node;
    const versionsMax = Math.max(HISTORY_REVISIONS, options.historyRevisions ?? 0) * growthFactor;
    return Math.min(machine.store.historyVersionCount, versionsMax) * OLD_VERSION_OVERHEAD_BYTES;
  }

  /** The revision that the rules about size are soon going to compact to, as far as this node can tell, or 0. */
  get upcomingRevision(): number {
    const { store } = this.#node.machine;
    const isNearLimit = store.historyBytes > this.bytesMax * NEAR_LIMIT_RATIO;
    const middleRevision = isNearLimit ? store.findCompactionRevision(store.historyBytes / 2) : 0;
    return Math.max(this.#largeDeletion?.revision ?? 0, middleRevision);
  }

  /**
   * Notices large deletions. Call it in every turn, also on a follower, which may lead when their compaction is due.
   */
  trackDeletions(nowMs: number): void {
    const { store } = this.#node.machine;
    const { revision, compactedRevision, liveBytes, keyCount, historyBytes } = store;
    const dataBytes = liveBytes + keyCount * OLD_VERSION_OVERHEAD_BYTES;
    if (dataBytes < this.#dataBytes) this.#lastDeletion = { revision, dueMs: nowMs + DELETION_GRACE_MS };
    this.#deletedBytes = Math.max(0, this.#deletedBytes + this.#dataBytes - dataBytes);
    this.#dataBytes = dataBytes;

    const previous = this.#largeDeletion;
    if (previous !== undefined && previous.revision > compactedRevision) return;

    // Forget what has been compacted.
    if (previous === undefined) {
      this.#deletedBytes = Math.min(this.#deletedBytes, historyBytes);
    } else {
      this.#deletedBytes -= previous.bytes;
      this.#tombstoneRevision = compactedRevision;
    }
    if (this.#lastDeletion.revision <= compactedRevision) this.#deletedBytes = 0;

    const retainedBytes = this.#retainedBytes;
    const hasExceededLimit = historyBytes > (previous === undefined ? this.bytesMax : retainedBytes);
    if (!hasExceededLimit || this.#deletedBytes <= retainedBytes) {
      this.#largeDeletion = undefined;
      return;
    }

    // The newest part of a deletion in many transactions stays in the history, like any other changes.
    const { dueMs, revision: lastRevision } = this.#lastDeletion;
    const dueRevision = Math.min(lastRevision, store.findCompactionRevision(retainedBytes));
    this.#largeDeletion = { revision: dueRevision, dueMs, bytes: this.#deletedBytes };
  }

  /** Returns the revision up to which a leader should compact now, if any. Call {@link trackDeletions} first. */
  findDueRevision(nowMs: number): number | undefined {
    const { machine, options, raft, diskQuota, memoryQuota } = this.#node;
    const { revision, compactedRevision, historyBytes } = machine.store;
    const deletion = this.#largeDeletion;
    return chooseCompactionRevision({
      revision,
      compactedRevision,
      oldestRetainedRevision: machine.findDueCompaction(options.historyRevisions ?? HISTORY_REVISIONS),
      historyBytes,
      historyBytesMax: this.bytesMax,
      retainedBytes: this.#retainedBytes,
      dataBytes: this.#dataBytes,
      isStoreFull: raft.lacksWriteQuorum || memoryQuota.usage.level === 'full',
      lacksWriteQuorum: raft.lacksWriteQuorum,
      diskLevel: diskQuota.usage.level,
      largeDeletion: deletion && {
        revision: deletion.revision,
        bytes: this.#deletedBytes,
        isDue: nowMs >= deletion.dueMs,
      },
      hasManyTombstones: compactedRevision === this.#tombstoneRevision,
      findRevisionForSize: (bytes) => machine.store.findCompactionRevision(bytes),
    });
  }
}
