/** Measures the history of the keys and the room for it, for the rules in compaction-rules.ts. */
import type { StateMachine } from '../kv/state-machine.ts';
import { OLD_VERSION_OVERHEAD_BYTES } from '../kv/store.ts';
import type { Raft } from '../raft/raft.ts';
import {
  HISTORY_BYTES_MAX,
  HISTORY_RATIO_MAX,
  HISTORY_REVISIONS,
  chooseCompactionRevision,
  findMiddleRevision,
} from './compaction-rules.ts';
import type { DiskQuota } from './disk-quota.ts';
import type { NodeOptions } from './env.ts';
import { computeHistoryBytes } from './heap-shares.ts';
import type { MemoryQuota } from './memory-quota.ts';
import type { Checkpoints } from './snapshot/checkpoints.ts';

/** The compaction of a large deletion waits this long for the watches that want the previous values. */
const DELETION_GRACE_MS = 10_000;
/** The history may take this fraction of the spare disk space. */
const SPARE_DISK_RATIO = 1 / 4;
const NEAR_LIMIT_RATIO = 3 / 4;

interface Deletion {
  readonly revision: number;
  /** The time at which {@link DELETION_GRACE_MS} has passed. */
  readonly dueMs: number;
}

interface HistoryContext {
  readonly options: Pick<NodeOptions, 'historyRevisions' | 'historyBytesMax'>;
  readonly checkpoints: Pick<Checkpoints, 'engine'>;
  readonly machine: Pick<StateMachine, 'store' | 'findDueCompaction'>;
  readonly raft: Pick<Raft, 'lacksWriteQuorum'>;
  readonly memoryQuota: Pick<MemoryQuota, 'spareBytes' | 'usage'>;
  readonly quota: Pick<DiskQuota, 'writeBlockReason' | 'spareBytes' | 'usage'>;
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
    const { machine, options, raft, quota, memoryQuota } = this.#node;
    const heapBytesMax = computeHistoryBytes(memoryQuota.spareBytes);
    if (options.historyBytesMax !== undefined) return Math.min(options.historyBytesMax, heapBytesMax);

    const areDisksFull = raft.lacksWriteQuorum && (quota.writeBlockReason ?? 'space') === 'space';
    const diskBytesMax = areDisksFull ? 0 : Math.max(0, quota.spareBytes * SPARE_DISK_RATIO);

    const { revision, compactedRevision, liveBytes } = machine.store;
    const overheadBytes = (revision - compactedRevision) * OLD_VERSION_OVERHEAD_BYTES;
    const usualBytesMax = Math.max(HISTORY_BYTES_MAX + overheadBytes, liveBytes * HISTORY_RATIO_MAX);
    return Math.min(usualBytesMax, diskBytesMax, heapBytesMax);
  }

  /** The revision that the rules about size are soon going to compact to, as far as this node can tell, or 0. */
  get upcomingRevision(): number {
    const { store } = this.#node.machine;
    const isNearLimit = store.historyBytes > this.bytesMax * NEAR_LIMIT_RATIO;
    return Math.max(this.#largeDeletion?.revision ?? 0, isNearLimit ? findMiddleRevision(store) : 0);
  }

  /**
   * Notices large deletions. Call it in every turn, also on a follower, which may lead when their compaction is due.
   */
  trackDeletions(nowMs: number): void {
    const { revision, compactedRevision, liveBytes, keyCount, historyBytes } = this.#node.machine.store;
    const dataBytes = liveBytes + keyCount * OLD_VERSION_OVERHEAD_BYTES;
    if (dataBytes < this.#dataBytes) this.#lastDeletion = { revision, dueMs: nowMs + DELETION_GRACE_MS };
    this.#deletedBytes = Math.max(0, this.#deletedBytes + this.#dataBytes - dataBytes);
    this.#dataBytes = dataBytes;

    const previous = this.#largeDeletion;
    if (previous !== undefined && previous.revision > compactedRevision) return;

    // Forget what has been compacted. Right after a partial compaction, `historyBytes` is too rough to tell how much
    // the later deletions have left.
    if (previous === undefined) {
      this.#deletedBytes = Math.min(this.#deletedBytes, historyBytes);
    } else {
      this.#deletedBytes -= previous.bytes;
      this.#tombstoneRevision = compactedRevision;
    }
    if (this.#lastDeletion.revision <= compactedRevision) this.#deletedBytes = 0;

    const { bytesMax } = this;
    const hasExceededLimit = previous !== undefined || historyBytes > bytesMax;
    const isLarge = hasExceededLimit && this.#deletedBytes > bytesMax / 2;
    this.#largeDeletion = isLarge ? { ...this.#lastDeletion, bytes: this.#deletedBytes } : undefined;
  }

  /** Returns the revision up to which a leader should compact now, if any. Call {@link trackDeletions} first. */
  findDueRevision(nowMs: number): number | undefined {
    const { machine, options, checkpoints, raft, quota, memoryQuota } = this.#node;
    const { revision, compactedRevision, historyBytes } = machine.store;
    const deletion = this.#largeDeletion;
    return chooseCompactionRevision({
      revision,
      compactedRevision,
      oldestRetainedRevision: machine.findDueCompaction(options.historyRevisions ?? HISTORY_REVISIONS),
      historyBytes,
      historyBytesMax: this.bytesMax,
      dataBytes: this.#dataBytes,
      isStoreFull: raft.lacksWriteQuorum || memoryQuota.usage.level === 'full',
      lacksWriteQuorum: raft.lacksWriteQuorum,
      diskLevel: quota.usage.level,
      largeDeletion: deletion && {
        revision: deletion.revision,
        bytes: this.#deletedBytes,
        isDue: nowMs >= deletion.dueMs,
      },
      hasManyTombstones: compactedRevision === this.#tombstoneRevision,
      findRevisionForSize: (bytes) => checkpoints.engine.findCompactionRevision?.(bytes) ?? 0,
    });
  }
}
