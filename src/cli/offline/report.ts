/** Defines the report on a data directory. It is plain data, which is printed as text or as JSON. */

import type { NodeIdentity } from '../../storage/data-directory.ts';
import type { EngineKind } from '../../storage/version-engine.ts';

/** A problem that prevents a node from starting, or that would cause data loss. */
export interface Finding {
  /** The file or directory, relative to the data directory. */
  readonly file: string;
  /**
   * `damaged` means that the contents are corrupt. `unreadable` means a newer format, an unexpected file, or a system
   * error.
   */
  readonly kind: 'damaged' | 'unreadable';
  readonly message: string;
}

/** The index and term of the first and the last entry of a list. All fields are 0 if the list is empty. */
export interface EntryRange {
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly firstTerm: number;
  readonly lastTerm: number;
}

/** One file of the write-ahead log. Its entries include those that a later leader has replaced. */
export interface SegmentReport extends EntryRange {
  readonly name: string;
  readonly bytes: number;
  readonly records: number;
  readonly entries: number;
  /** The size of the torn write at the end of the segment. The node truncates it when it next starts. */
  readonly tornBytes: number;
}

/** The log as a node would read it, without the entries that were replaced. */
export interface LogReport extends EntryRange {
  readonly segments: readonly SegmentReport[];
  /** The term, vote and commit index in the last record, or undefined if there is no record. */
  readonly hardState: { readonly term: number; readonly vote: number; readonly commit: number } | undefined;
}

/** One snapshot file, or the checkpoint of an LSM tree. */
export interface SnapshotReport {
  readonly name: string;
  readonly bytes: number;
  readonly format: number;
  readonly index: number;
  readonly term: number;
  /** The number of key versions, or undefined if the file has a newer format. */
  readonly versions: number | undefined;
  /** Whether the whole file was read and checked against its checksum. */
  readonly verified: boolean;
}

export interface LevelReport {
  readonly level: number;
  readonly tables: number;
  readonly bytes: number;
  readonly versions: number;
  /** Both keys are latin-1 strings, with one character for each byte. */
  readonly firstKey: string;
  readonly lastKey: string;
  readonly revisionMin: number;
  readonly revisionMax: number;
}

export interface TreeReport {
  readonly manifest: string;
  /** The compact revision (as in etcd): the history before this revision may have been discarded. */
  readonly compactedRevision: number;
  readonly checkpoint: SnapshotReport | undefined;
  /** The levels that have tables. */
  readonly levels: readonly LevelReport[];
}

/** The newest cluster configuration in the data directory. */
export interface MembersReport {
  /** The index of the configuration in the log, or the index of the checkpoint that contains it. */
  readonly index: number;
  readonly text: string;
}

export interface NodeReport {
  readonly path: string;
  /** The format of `node.json`, or undefined if that file cannot be read. */
  readonly format: number | undefined;
  readonly identity: NodeIdentity | undefined;
  /** The engine is undefined if `node.json` cannot be read. */
  readonly engine: EngineKind | undefined;
  readonly initialMembers: readonly number[] | undefined;
  readonly members: MembersReport | undefined;
  readonly log: LogReport | undefined;
  readonly snapshots: readonly SnapshotReport[];
  readonly tree: TreeReport | undefined;
  /** The incomplete or unreferenced files, which the node removes when it next starts. */
  readonly leftovers: readonly string[];
  readonly files: number;
  readonly bytes: number;
  /** Whether every byte was read and compared with its checksum. */
  readonly verified: boolean;
  readonly findings: readonly Finding[];
}

/**
 * A progress report. `file` is the file that is being read, and `bytes` is the number of bytes read since the last
 * report.
 */
export interface ReadProgress {
  readonly file: string;
  readonly bytes: number;
}
