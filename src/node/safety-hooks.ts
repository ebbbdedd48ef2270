/**
 * The safety hooks are small functions that a node needs for safety, in addition to the rules of Raft. Tests and
 * lessons break one hook at a time, to show its purpose. Production always uses {@link SAFETY_HOOKS}.
 */

import { StorageError } from '../lib/errors.ts';
import { contains } from '../lib/key-range.ts';
import type { LeaderRequest, BootId } from '../net/protocol.ts';
import type { LogIndex, NodeId } from '../raft/entry.ts';
import type { FileSystem } from '../storage/fs.ts';

export interface SafetyHooks {
  /**
   * Returns the serialized sessions and leases that a snapshot stores besides the keys. The sessions must be included,
   * so that a retried command is recognized (thesis §6.3).
   */
  selectSnapshotState(lines: Iterable<string>): Iterable<string>;

  /**
   * Returns the file system that the node uses. That file system must really sync files, and the directories that
   * contain them (Pillai et al., 2014).
   */
  wrapFileSystem(fs: FileSystem): FileSystem;

  /**
   * Returns whether the node stops permanently after this error. The node must stop after a failed write or sync,
   * because the contents of the disk are then unknown (Rebello et al., 2020).
   */
  shouldStopAfter(error: unknown): boolean;

  /**
   * Returns whether the node waits after this error and later continues by itself. That is correct when disk space,
   * file descriptors or memory have run out.
   */
  shouldWaitAfter(error: StorageError): boolean;

  /**
   * Returns the last index of the log after recovery has replayed a write that ended at `writtenIndex`. If that write
   * truncated the log, the truncated entries must not reappear (§5.3).
   */
  getLastIndexAfterReplay(writtenIndex: LogIndex, previousLastIndex: LogIndex): LogIndex;

  /**
   * Returns whether a member presents the directory id that was recorded for it. A member with a new directory has lost
   * its votes and acknowledgements (§5.2, §5.4).
   */
  isSameDirectory(recorded: string, presented: string): boolean;

  /**
   * Returns whether the boot history that a member reports includes the last boot that this node recorded for the
   * member, with a progress counter that is at least as high. If not, there are two possible causes. The member's
   * directory may be an old copy, which lacks votes and acknowledgements. Or two processes run on copies of one
   * directory, and may vote differently (§5.2, §5.4).
   *
   * @param bootIds the most recent boot ids of the directory, oldest first
   */
  containsBootId(bootIds: readonly BootId[], recorded: BootId): boolean;

  /**
   * Returns those of the other initial members that must record a node without data before it takes part. A majority is
   * not enough, because any one of the others may be the last that has the store's data.
   */
  listMembersToMeet(otherInitialMembers: readonly NodeId[]): readonly NodeId[];

  /**
   * Returns the time to compare with the expiry of the leader's lease. It must be a time after the value was read, not
   * the start of the turn. The thread may have paused in between, and another leader may have committed a write (thesis
   * §6.4.1).
   */
  getLeaseCheckMs(turnStartMs: number, nowMs: () => number): number;

  /**
   * Returns the request to submit. It must keep its session id and sequence number, which identify a retry (thesis
   * §6.3).
   */
  prepareRequest(request: LeaderRequest): LeaderRequest;

  /** Returns whether a new key lies in a range that is known to be empty. Scans must no longer jump over that key. */
  readonly containsNewKey: typeof contains;
}

/** The correct implementation of every hook. */
export const SAFETY_HOOKS: SafetyHooks = {
  selectSnapshotState: (lines) => lines,
  wrapFileSystem: (fs) => fs,
  shouldStopAfter: (error) => error instanceof StorageError,
  shouldWaitAfter: (error) => error.isResourceExhausted,
  getLastIndexAfterReplay: (writtenIndex) => writtenIndex,
  isSameDirectory: (recorded, presented) => recorded === presented,
  containsBootId: (bootIds, recorded) =>
    bootIds.some(
      ({ runId, progressCounter }) => runId === recorded.runId && progressCounter >= recorded.progressCounter,
    ) || (bootIds[0]?.bootCount ?? 0) > recorded.bootCount,
  listMembersToMeet: (otherInitialMembers) => otherInitialMembers,
  getLeaseCheckMs: (_turnStartMs, nowMs) => nowMs(),
  prepareRequest: (request) => request,
  containsNewKey: contains,
};
