/**
 * The safety hooks are small functions that a node needs for safety, in addition to the rules of Raft. Tests and lessons break
 * one hook at a time, to show its purpose. Production always uses {@link SAFETY_HOOKS}.
 */
import { StorageError } from '../lib/errors.ts';
import type { LeaderRequest, BootId } from '../net/protocol.ts';
import type { LogIndex } from '../raft/entry.ts';
import type { FileSystem } from '../storage/fs.ts';

export interface SafetyHooks {
  /** A snapshot holds the sessions as well as the keys, so that a retried command is recognized (thesis §6.3). */
  snapshotState(lines: readonly string[]): readonly string[];

  /** Files are synced, and so are the directories that name them (Pillai and others, 2014). */
  fileSystem(fs: FileSystem): FileSystem;

  /**
   * After a failed write or sync, the contents of the disk are unknown, so the node stops permanently (Rebello and others, 2020).
   */
  stopsAfter(error: unknown): boolean;

  /** When space, file descriptors or memory run out, the node waits, and later continues by itself. */
  waitsAfter(error: StorageError): boolean;

  /** Returns the end of the log after replaying a write that ended at `written`. Later entries must stay truncated (§5.3). */
  endAfterReplay(written: LogIndex, before: LogIndex): LogIndex;

  /** A member must keep its data directory, because with a new one it has lost its votes and acknowledgements (§5.2, §5.4). */
  isSameDirectory(known: string, presented: string): boolean;

  /**
   * A member's directory must contain the last boot id that its peers have seen. Otherwise it is an old copy, which lacks votes
   * and acknowledgements, or two processes run on copies of one directory and may vote differently (§5.2, §5.4).
   *
   * @param bootIds the most recent boot ids of the directory, oldest first
   */
  remembers(bootIds: readonly BootId[], known: BootId): boolean;

  /**
   * Returns the time at which a lease is checked. That must be after the value was read, not at the start of the turn. The thread
   * may have paused in between, and another leader may have written (thesis §6.4.1).
   */
  leaseClock(turnMs: number, nowMs: () => number): number;

  /** A request keeps its session id and sequence number, which identify a retry (thesis §6.3). */
  request(request: LeaderRequest): LeaderRequest;
}

/** The correct implementation of every hook. */
export const SAFETY_HOOKS: SafetyHooks = {
  snapshotState: (lines) => lines,
  fileSystem: (fs) => fs,
  stopsAfter: (error) => error instanceof StorageError,
  waitsAfter: (error) => error.isResourceExhausted,
  endAfterReplay: (written) => written,
  isSameDirectory: (known, presented) => known === presented,
  remembers: (bootIds, known) =>
    bootIds.some(({ run, age }) => run === known.run && age >= known.age) ||
    (bootIds[0]?.generation ?? 0) > known.generation,
  leaseClock: (_turnMs, nowMs) => nowMs(),
  request: (request) => request,
};
