/**
 * The port for storage engines: an ordered map from keys to their versions. Keys are latin-1 strings, one character a byte
 * (lib/bytes.ts), so that string order is byte order. Synchronous, with one owner and no locks.
 *
 * Versions never change, and a revision is a consistent view: a read at revision r returns the newest version of each key at or
 * below r, whatever is written later. This holds once all changes of revision r are put, and until history is compacted above
 * r.
 */
import type { KeyRange } from '../lib/key-range.ts';

/** A change of a key. */
export interface Version {
  readonly key: string;
  /** The revision of the change, from 1 to 2^53 - 1. A revision changes a key at most once. */
  readonly revision: number;
  /** Its position among the changes of that revision, from 0. */
  readonly sub: number;
  /** Revision of the put that created the key; 0 for a tombstone. */
  readonly created: number;
  /** Number of puts since the key was created, from 1; 0 for a tombstone, which marks a deletion. */
  readonly version: number;
  /** The lease it is attached to, any signed 64-bit integer; 0n for none. */
  readonly lease: bigint;
  /** One character a byte, as in keys. Empty for a tombstone. */
  readonly value: string;
}

/** An immutable view. It holds memory or disk space until it is closed. */
export interface History {
  /** Number of keys that exist at its last revision. */
  readonly keys: number;
  /** All versions, in the order of revisions. The iterator must be read to its end or ended with `return()` before the next call. */
  versions(): IterableIterator<Version>;
  close(): void;
}

/** Whether a version marks the deletion of its key. */
export function isTombstone(version: Version): boolean {
  return version.version === 0;
}

/** The order of versions in tables and checkpoints: by key, and for each key the newest first. Negative when `a` comes first. */
export function compareVersions(a: Version, b: Version): number {
  if (a.key !== b.key) return a.key < b.key ? -1 : 1;
  return b.revision - a.revision;
}

/** Size of a level of the tree, for display. */
export interface LevelStats {
  readonly tables: number;
  readonly bytes: number;
}

/** Statistics of an engine, for display. */
export type EngineStats =
  | { readonly kind: 'memory'; readonly versions: number; readonly bytes: number }
  | {
      readonly kind: 'lsm';
      readonly memtableBytes: number;
      /** A memtable of this size is flushed. */
      readonly memtableBytesMax: number;
      /** Size of the memtables that are being flushed. */
      readonly flushingBytes: number;
      readonly levels: readonly LevelStats[];
      /** Describes the running compaction ("L0 4 + L1 6 → L1"); undefined without one. */
      readonly compacting: string | undefined;
      readonly compactionsDone: number;
      readonly flushesDone: number;
      readonly pressurePercent: number;
    };

/** The engines: in memory with readable snapshots, or a log-structured merge tree. */
export type EngineKind = EngineStats['kind'];

/**
 * All reads throw {@link CorruptionError}, naming file and offset, for damaged bytes, and {@link StorageError} for a failure of
 * the disk. An iterator must be read to its end or ended with `return()` (`for…of` does either): until then it keeps versions
 * and files. Writes, flushes and compactions do not affect it. Closing the engine or replacing its content ends it.
 */
export interface VersionEngine {
  /**
   * The newest version of `key` at or below `revision`, which may be a tombstone; undefined without any. Readers must treat
   * both alike: replicas remove compacted tombstones at different times.
   */
  get(key: string, revision: number): Version | undefined;
  /**
   * Adds a version, with a higher (revision, sub) than all before. In memory only until the next checkpoint.
   */
  put(version: Version): void;
  /**
   * The newest version of each key that exists at `revision`, in key order.
   *
   * @param onSkip called for the versions that the scan passes over. They depend on the engine and on its compactions
   */
  scan(range: KeyRange, revision: number, onSkip?: (version: Version) => void): IterableIterator<Version>;
  /**
   * All versions with `after < revision <= upTo`, including tombstones, in the order of {@link compareVersions}. `after` must
   * not be below the revision given to {@link compact}.
   */
  changes(range: KeyRange, after: number, upTo: number): IterableIterator<Version>;
  /**
   * Compacts history. Each key keeps all versions above `revision`, and its newest version at or below `revision` unless that is
   * a tombstone. The others are removed gradually, in {@link work}. A lower revision than before has no effect.
   */
  compact(revision: number): void;
  /**
   * The versions that a compaction to `horizon` would keep now, in the order of revisions. `horizon` must not be below that of {@link
   * compact}. Each step takes about a millisecond, and the first must run at once. If the engine is closed or replaced before the last
   * step, {@link History.keys} is too low.
   */
  history(horizon: number): Generator<undefined, History>;
  /**
   * The lowest revision whose compaction leaves at most `historyBytesMax` of history. Only engines that keep the history in
   * memory have this method.
   */
  revisionFor?(historyBytesMax: number): number;
  /**
   * Does a slice of background work, of a few milliseconds.
   *
   * @returns whether {@link work} has more to do; false while only another thread works
   */
  work(): boolean;
  /**
   * Back-pressure: how far writes should be slowed down, from 0 to 100; at 100 they should be rejected. Committed entries must be put all
   * the same: then {@link put} blocks for as long as the engine needs.
   */
  readonly pressurePercent: number;
  readonly stats: EngineStats;
}
