/**
 * The rules by which a leader compacts the history of the keys without being asked. They are tried in order, and the
 * first one that has a verdict decides. history-compaction.ts measures the state that they look at.
 */

/** The number of revisions that a store retains by default. */
export const HISTORY_REVISIONS = 100_000;
/**
 * The old keys and values may grow to `HISTORY_BYTES_MAX`, or the history to `HISTORY_RATIO_MAX` times the size of the
 * data if that is more. The limit is low because the memory engine keeps the history in the heap. It is just enough for
 * {@link HISTORY_REVISIONS} small changes, and the quarter by which the history grows between two compactions.
 */
export const HISTORY_BYTES_MAX = 16 * 2 ** 20;
export const HISTORY_RATIO_MAX = 1 / 4;
/** A full store keeps a history of this fraction of its data. */
const FULL_HISTORY_RATIO = 1 / 32;

export interface HistoryState {
  readonly revision: number;
  readonly compactedRevision: number;
  /** The oldest revision to retain, once the history has too many revisions. */
  readonly oldestRetainedRevision: number | undefined;
  /**
   * The size of the replaced and deleted versions, and its limit. The limit shrinks with the free disk and heap, down
   * to 0.
   */
  readonly historyBytes: number;
  readonly historyBytesMax: number;
  /** The size to which a history above its limit is reduced. */
  readonly retainedBytes: number;
  /** The size of the keys that exist, measured in the same way as the history. */
  readonly dataBytes: number;
  /** Whether the cluster rejects writes that add data. */
  readonly isStoreFull: boolean;
  /** Whether so many disks are full that no majority can write. */
  readonly lacksWriteQuorum: boolean;
  /** How full this node's own disk is. */
  readonly diskLevel: 'ok' | 'nearlyFull' | 'full';
  /** A large deletion that is not compacted yet. It is due once the watches have had time to read it. */
  readonly largeDeletion: { readonly revision: number; readonly bytes: number; readonly isDue: boolean } | undefined;
  /** Whether the last compaction was that of a large deletion. */
  readonly hasManyTombstones: boolean;
  /** Returns the revision whose compaction leaves a history of about this size. */
  readonly findRevisionForSize: (historyBytes: number) => number;
}

/**
 * A rule names the revision to compact to, forbids a compaction with `keep`, or leaves the decision to the later rules.
 */
type Verdict = number | 'keep' | undefined;
export type CompactionRule = (state: HistoryState) => Verdict;

export const COMPACTION_RULES: readonly CompactionRule[] = [
  keepHistoryForSuccessor,
  limitRevisions,
  keepNewestRevision,
  keepShortHistoryOfFullStore,
  dropHistoryWithoutRoom,
  dropTombstonesOnLowDisk,
  dropLargeDeletion,
  limitBytes,
];

/** Returns the revision up to which the history should be compacted, or undefined if no compaction is due. */
export function chooseCompactionRevision(state: HistoryState, rules = COMPACTION_RULES): number | undefined {
  for (const rule of rules) {
    const verdict = rule(state);
    if (verdict === 'keep') return undefined;
    if (verdict !== undefined) return verdict;
  }
  return undefined;
}

/**
 * A leader whose disk is full steps down if the others are a majority that can write (raft/leader-exhaustion.ts). One
 * full disk is then no reason to take the history from the whole cluster.
 */
function keepHistoryForSuccessor({ diskLevel, lacksWriteQuorum }: HistoryState): Verdict {
  return diskLevel === 'full' && !lacksWriteQuorum ? 'keep' : undefined;
}

/** The limit on the number of revisions applies however much room there is. All later rules are about space. */
function limitRevisions({ oldestRetainedRevision }: HistoryState): Verdict {
  return oldestRetainedRevision;
}

/** If only the newest revision is left, every further compaction would be rejected, and would only fill the log. */
function keepNewestRevision({ revision, compactedRevision }: HistoryState): Verdict {
  return revision === compactedRevision ? 'keep' : undefined;
}

/** A short history would free little, and the export that saves a full store needs it while keys expire. */
function keepShortHistoryOfFullStore({ isStoreFull, historyBytes, dataBytes }: HistoryState): Verdict {
  const isShort = historyBytes < Math.min(dataBytes * FULL_HISTORY_RATIO, HISTORY_BYTES_MAX);
  return isStoreFull && isShort ? 'keep' : undefined;
}

/** Without any room for a history, all of it is compacted. */
function dropHistoryWithoutRoom({ revision, compactedRevision, historyBytes, historyBytesMax }: HistoryState): Verdict {
  // Even if `historyBytes` is 0, the engine may hold the tombstones of the compacted revision.
  const hasOldVersions = historyBytes > 0 || compactedRevision > 0;
  return historyBytesMax === 0 && hasOldVersions ? revision : undefined;
}

/**
 * A compaction keeps the tombstones of its own revision, because a watch may begin there. After a large deletion they
 * can fill the disk, so a nearly full disk compacts one revision more.
 */
function dropTombstonesOnLowDisk({ compactedRevision, hasManyTombstones, diskLevel }: HistoryState): Verdict {
  return hasManyTombstones && diskLevel !== 'ok' ? compactedRevision + 1 : undefined;
}

/** Deleting must make room without further writes. */
function dropLargeDeletion({ largeDeletion }: HistoryState): Verdict {
  return largeDeletion?.isDue === true ? largeDeletion.revision : undefined;
}

/**
 * A history above its limit loses its oldest part. A deletion takes no new memory, so until it is due it counts only in
 * a full store.
 */
function limitBytes(state: HistoryState): Verdict {
  const { historyBytes, historyBytesMax, retainedBytes, isStoreFull, largeDeletion } = state;
  const graceBytes = isStoreFull ? 0 : (largeDeletion?.bytes ?? 0);
  if (historyBytes <= historyBytesMax + graceBytes) return undefined;
  return state.findRevisionForSize(retainedBytes + graceBytes);
}
