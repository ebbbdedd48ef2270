/**
 * The duties of a node besides the rules of Raft, each a small function. Tests and lessons break one at a time, to show its purpose.
 * Production always passes {@link DUTIES}.
 */
import { StorageError } from '../lib/errors.ts';
import type { LeaderRequest, Life } from '../net/protocol.ts';
import type { LogIndex } from '../raft/entry.ts';
import type { FileSystem } from '../storage/fs.ts';

export interface Duties {
  /** A snapshot holds the sessions as well as the keys, so that a retried command is recognized (thesis §6.3). */
  snapshotState(lines: readonly string[]): readonly string[];

  /** Files are synced, and so are the directories that name them (Pillai and others, 2014). */
  fileSystem(fs: FileSystem): FileSystem;

  /** After a failed write or sync the contents of the disk are unknown: the node stops for good (Rebello and others, 2020). */
  stopsAfter(error: unknown): boolean;

  /** After a shortage of space, file descriptors or memory the node waits, and continues by itself. */
  waitsAfter(error: StorageError): boolean;

  /** The end of the log after replaying a write that ended at `written`: later entries stay truncated (§5.3). */
  endAfterReplay(written: LogIndex, before: LogIndex): LogIndex;

  /** A member must keep its data directory: with a new directory it has lost its votes and acknowledgements (§5.2, §5.4). */
  isSameDirectory(known: string, shown: string): boolean;

  /**
   * A member's directory must contain the last life that its peers have seen. Otherwise it is an old copy, which lacks votes and
   * acknowledgements, or two processes run on copies of one directory and may vote differently (§5.2, §5.4).
   *
   * @param lives oldest first; only the last ones are kept
   */
  remembers(lives: readonly Life[], known: Life): boolean;

  /**
   * The time at which a lease is checked: after the value was read, not at the start of the turn. The thread may have paused in
   * between, and another leader may have written (thesis §6.4.1). Times in milliseconds.
   */
  leaseClock(turnMs: number, nowMs: () => number): number;

  /** A request keeps its session id and sequence number, which identify a retry (thesis §6.3). */
  request(request: LeaderRequest): LeaderRequest;
}

/** All duties, unbroken. */
export const DUTIES: Duties = {
  snapshotState: (lines) => lines,
  fileSystem: (fs) => fs,
  stopsAfter: (error) => error instanceof StorageError,
  waitsAfter: (error) => error.isShortage,
  endAfterReplay: (written) => written,
  isSameDirectory: (known, shown) => known === shown,
  remembers: (lives, known) =>
    lives.some(({ run, age }) => run === known.run && age >= known.age) ||
    (lives[0]?.generation ?? 0) > known.generation,
  leaseClock: (_turnMs, nowMs) => nowMs(),
  request: (request) => request,
};
