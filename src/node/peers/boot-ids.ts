/**
 * The boot ids of a data directory, one for each start of its node. They are stored as the names of empty files:
 *
 * ```text
 * boot.17.3.2868904731     the 17th boot, with the progress counter at 3 and the random number 2868904731
 * ```
 *
 * Peers record the newest boot id of a node, and require it in every later handshake. This lets them detect an old copy
 * of the directory, which lacks the latest votes and acknowledgements. While the node writes, it periodically
 * increments the counter in its boot id, so that peers also detect a copy that was made since the last start.
 */

import { defined } from '../../lib/assert.ts';
import { StorageError } from '../../lib/errors.ts';
import type { BootId } from '../../net/protocol.ts';
import type { LogIndex } from '../../raft/entry.ts';
import type { FileSystem } from '../../storage/fs.ts';

/**
 * The number of boot ids that a directory keeps. If the boot id that a peer has recorded is older than all of these,
 * the peer cannot check the directory, and accepts it.
 */
const BOOT_IDS_MAX = 64;
/**
 * The interval at which the progress counter is incremented. A copy of the directory that was made since the last
 * increment is not detected.
 */
const COUNTER_INTERVAL_MS = 300_000;
const FILE_NAME_PATTERN = /^boot\.([1-9]\d{0,14})\.(\d{1,15})\.(\d{1,10})$/;

/** The boot ids of one directory, which the caller has locked. */
export class BootIds {
  readonly #fs: FileSystem;
  readonly #directory: string;
  /** The boot ids, oldest first. The last is the current one. */
  all: readonly BootId[];
  /** The time and the last log index when the current boot id was created, or when its counter was last incremented. */
  #lastIncrement: { readonly atMs: number; readonly lastIndex: LogIndex } | undefined;

  /**
   * Durably adds a new boot id. If the directory has its maximum number of boot ids, or no space for another file, the
   * file of the oldest boot id is reused.
   *
   * @throws StorageError
   */
  constructor(fs: FileSystem, directory: string, runId: number) {
    this.#fs = fs;
    this.#directory = directory;

    const previousBootIds = readBootIds(fs, directory);
    const bootId = { bootCount: (previousBootIds.at(-1)?.bootCount ?? 0) + 1, progressCounter: 0, runId };

    const [oldestBootId, ...newerBootIds] = previousBootIds;
    const isCreated = previousBootIds.length < BOOT_IDS_MAX && this.#tryCreateFile(bootId, oldestBootId === undefined);
    if (!isCreated && oldestBootId !== undefined) this.#rename(oldestBootId, bootId);
    this.all = isCreated ? [...previousBootIds, bootId] : [...newerBootIds, bootId];
    fs.syncDirectory(directory);
  }

  /**
   * Whether the directory still contains the current boot id. Throws StorageError if another process has started on the
   * directory, or if the directory cannot be read.
   */
  get isCurrentIdOnDisk(): boolean {
    const { runId } = defined(this.all.at(-1), 'current boot id');
    const bootIdsOnDisk = readBootIds(this.#fs, this.#directory);
    const isSuperseded =
      bootIdsOnDisk.some((bootId) => bootId.runId === runId) && bootIdsOnDisk.at(-1)?.runId !== runId;
    if (!isSuperseded) return bootIdsOnDisk.at(-1)?.runId === runId;
    const problem = `Another process has started on "${this.#directory}", whose lock was removed`;
    throw new StorageError(`${problem}. This process stops, because only one process may write to the directory`);
  }

  /** Returns whether {@link incrementCounter} should be called now. Call this method in every turn. */
  shouldIncrementCounter(nowMs: number, lastIndex: LogIndex): boolean {
    this.#lastIncrement ??= { atMs: nowMs, lastIndex };
    return nowMs - this.#lastIncrement.atMs >= COUNTER_INTERVAL_MS && lastIndex > this.#lastIncrement.lastIndex;
  }

  /**
   * Increments the progress counter of the current boot id. The counter may have changed even if the method throws
   * StorageError.
   */
  incrementCounter(nowMs: number, lastIndex: LogIndex): void {
    const currentBootId = defined(this.all.at(-1), 'current boot id');
    const updatedBootId = { ...currentBootId, progressCounter: currentBootId.progressCounter + 1 };
    this.#rename(currentBootId, updatedBootId);
    this.all = [...this.all.slice(0, -1), updatedBootId];
    this.#lastIncrement = { atMs: nowMs, lastIndex };
    this.#fs.syncDirectory(this.#directory);
  }

  /**
   * Creates the file of a boot id. If a resource is exhausted, the method returns false, or throws if `mustSucceed` is
   * set.
   */
  #tryCreateFile(bootId: BootId, mustSucceed: boolean): boolean {
    try {
      this.#fs.open(this.#getPath(bootId), 'create').close();
      return true;
    } catch (error) {
      if (mustSucceed || !(error instanceof StorageError && error.isResourceExhausted)) throw error;
      return false;
    }
  }

  #rename(from: BootId, to: BootId): void {
    this.#fs.rename(this.#getPath(from), this.#getPath(to));
  }

  #getPath({ bootCount, progressCounter, runId }: BootId): string {
    return `${this.#directory}/boot.${bootCount}.${progressCounter}.${runId}`;
  }
}

/** Reads the boot ids of the data directory at `path`, oldest first. */
export function readBootIds(fs: FileSystem, path: string): readonly BootId[] {
  const bootIds = fs.list(path).flatMap((name) => {
    const [, bootCount, progressCounter, runId] = FILE_NAME_PATTERN.exec(name) ?? [];
    return bootCount === undefined
      ? []
      : [{ bootCount: Number(bootCount), progressCounter: Number(progressCounter), runId: Number(runId) }];
  });
  return bootIds.toSorted((a, b) => a.bootCount - b.bootCount);
}
