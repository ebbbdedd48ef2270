/**
 * The interface through which the parts that write files learn whether they can write, and report that they could not.
 * node/space/disk-quota.ts implements it. That file measures the files of these parts, so they cannot import it.
 */

import type { ExhaustedResource, StorageError } from '../../lib/errors.ts';

/** The reason why a node cannot write for now. `directory` means that its data directory was deleted or replaced. */
export type WriteBlockReason = ExhaustedResource | 'directory';

export const BLOCK_REASON_TEXTS: Readonly<
  Record<WriteBlockReason, { readonly description: string; readonly remedy: string }>
> = {
  space: { description: 'the disk is full', remedy: 'make room' },
  descriptors: {
    description: 'no file descriptor is free',
    remedy: 'raise the limit (ulimit -n) or close connections',
  },
  memory: { description: 'the operating system is out of memory', remedy: 'stop other programs' },
  directory: {
    description: 'its data directory was deleted or replaced while it ran',
    remedy: 'save the keys with "oxide-kv export" before you stop it',
  },
};

export interface DiskGuard {
  /**
   * The free space that the log and the key history may still use. The rest is reserved for the next checkpoint and for
   * the cluster's own writes. The size limits of the log and the history shrink with this value, which postpones a full
   * disk.
   */
  readonly spareBytes: number;
  /** Whether the data directory was deleted or replaced. */
  readonly isDirectoryMissing: boolean;
  /** The reason why the waiting writes cannot be written. */
  readonly waitReason: WriteBlockReason;
  /** Whether the disk could take the data of a peer beside the node's own. */
  readonly hasRoomForCopy: boolean;
  /** Whether writes of the core are waiting, or would have to wait because the directory is gone. */
  readonly isWriteBlocked: boolean;
  /** The reason why client writes are rejected, or undefined if they are accepted. */
  readonly writeBlockReason: WriteBlockReason | undefined;
  /** Whether background work must wait, because it was aborted recently or the directory is gone. */
  readonly isBackgroundWorkPaused: boolean;
  /** Periodically checks that the directory still exists. Throws StorageError if another process writes to it. */
  checkDirectory(nowMs: number): void;
  /** Periodically measures the free space. */
  checkSpace(nowMs: number): void;
  /** Returns whether an error is caused by an exhausted resource or by the deletion of the directory. */
  isRetryableError(error: unknown): error is StorageError;
  /** Records why a write of the log has to wait. The error must be one that {@link isRetryableError} accepts. */
  recordBlockedWrite(error: StorageError): void;
  /** Runs work that will be retried anyway, and ignores a failure that is caused by an exhausted resource. */
  ignoreExhaustion(work: () => void): void;
  /** Runs background work. Returns false if a resource is exhausted, so that the caller aborts the work. */
  tryInBackground(workName: string, work: () => void): boolean;
  /** Records that background work has succeeded again. */
  recordBackgroundSuccess(): void;
}
