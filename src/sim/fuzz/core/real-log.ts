/**
 * Runs the production log store (node/log/log-store.ts) of a replica on a simulated disk. The disk may be full, and its
 * power may be cut during any file system call. Checkpoints are simplified: a checkpoint is only a log position, and
 * becomes durable immediately.
 */

import { assert } from '../../../lib/assert.ts';
import { StorageError } from '../../../lib/errors.ts';
import type { Random } from '../../../lib/random.ts';
import { LogStore, type RecoveredLog } from '../../../node/log/log-store.ts';
import type { SafetyHooks } from '../../../node/safety-hooks.ts';
import type { LogIndex } from '../../../raft/entry.ts';
import type { LogPosition, Write } from '../../../raft/messages.ts';
import { CrashFileSystem, PowerCut } from '../../engine/disk.ts';

const DIRECTORY = 'data';
/** The approximate maximum number of file system calls for a write, and for opening the log. */
const CALLS_PER_WRITE = 5;
const CALLS_TO_OPEN = 12;
/** The probability that the power fails again while the log is being opened. */
const REPEATED_POWER_CUT_CHANCE = 0.2;
/** The probability that a write is followed by a call to `recoverFromDiskCopy()`. */
const RECOVERY_CHECK_CHANCE = 0.1;

interface RealLogOptions {
  readonly segmentBytesMax: number;
  readonly safetyHooks: SafetyHooks;
  /** A random number generator that only this log uses. */
  readonly random: Random;
}

export class RealLog {
  readonly #options: RealLogOptions;
  readonly #checkpoint: { position: LogPosition } = { position: { index: 0, term: 0 } };
  #fs: CrashFileSystem;
  #store: LogStore;
  /** The state that was recovered when the log was last opened. */
  recoveredState: RecoveredLog;

  constructor(options: RealLogOptions) {
    this.#options = options;
    this.#fs = new CrashFileSystem({ sectorBytes: options.random.pick([16, 64, 512]) });
    this.#fs.makeDirectory(`${DIRECTORY}/wal`);
    for (const directory of [DIRECTORY, '']) this.#fs.syncDirectory(directory);
    ({ store: this.#store, recovered: this.recoveredState } = this.#open(this.#fs));
  }

  get checkpointPosition(): LogPosition {
    return this.#checkpoint.position;
  }

  /** Randomly decides whether to call `recoverFromDiskCopy()` now. Calling it after every write would take too long. */
  get shouldCheckRecovery(): boolean {
    return this.#options.random.chance(RECOVERY_CHECK_CHANCE);
  }

  /** Sets the free space on the disk. Infinity removes the limit. */
  setFreeSpace(bytes: number): void {
    this.#fs.capacityBytes = this.#fs.usedBytes + bytes;
  }

  /**
   * Makes the writes durable. Returns false if the disk is full, in which case the caller must retry all of the writes.
   */
  write(writes: readonly Write[]): boolean {
    try {
      this.#writeAndSync(writes);
      return true;
    } catch (error) {
      if (!this.#isRecoverableDiskFull(error)) throw error;
      return false;
    }
  }

  /**
   * Performs the writes, and makes their sync fail with an I/O error. The log must not be used again before the next
   * restart.
   */
  failSync(writes: readonly Write[]): void {
    const kind = this.#options.random.pick(['error', 'dropPages'] as const);
    this.#fs.intercept = (call) => (call.kind === 'sync' ? { kind, errno: 'EIO' } : undefined);
    try {
      this.#writeAndSync(writes);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
    }
    this.#fs.intercept = undefined;
  }

  /** Records a durable checkpoint, and compacts the log up to `upToIndex`. Some segments may only be removed later. */
  compact(position: LogPosition, upToIndex: LogIndex): void {
    this.#checkpoint.position = position;
    try {
      this.#store.compact(upToIndex);
      this.#removeSomeSegments();
    } catch (error) {
      if (!this.#isRecoverableDiskFull(error)) throw error;
    }
  }

  /** Cuts the power during a random file system call while `writes` are in progress, and opens the log again. */
  cutPower(writes: readonly Write[]): void {
    this.#runUntilPowerCut(CALLS_PER_WRITE * (writes.length + 1), () => {
      if (this.#store.hasFailed) return;
      this.#removeSomeSegments();
      this.#writeAndSync(writes);
    });
    this.#restart();
    while (this.#options.random.chance(REPEATED_POWER_CUT_CHANCE)) {
      this.#runUntilPowerCut(CALLS_TO_OPEN, () => void this.#open(this.#fs));
      this.#restart();
    }
  }

  /**
   * Opens the log on a copy of the disk, and returns the state that a restart would recover. The running log is not
   * affected.
   */
  recoverFromDiskCopy(): RecoveredLog {
    const { store, recovered } = this.#open(this.#fs.copy());
    store.close();
    return recovered;
  }

  /** Performs the writes in the same way as a node does (node/log/log-writer.ts). */
  #writeAndSync(writes: readonly Write[]): void {
    for (const write of writes) {
      const position = write.snapshot?.position;
      if (position !== undefined && position.index > this.checkpointPosition.index) {
        this.#checkpoint.position = position;
      }
      this.#store.write(write);
    }
    this.#store.sync();
  }

  #removeSomeSegments(): void {
    while (this.#store.hasSegmentsToRemove && this.#options.random.chance(0.5)) this.#store.removeNextSegment();
  }

  #isRecoverableDiskFull(error: unknown): boolean {
    return error instanceof StorageError && error.isResourceExhausted && !this.#store.hasFailed;
  }

  /**
   * Runs a function, and cuts the power in one of the next `callsMax` file system calls, if the function makes that
   * many.
   */
  #runUntilPowerCut(callsMax: number, run: () => void): void {
    const powerCutCall = this.#fs.callCount + this.#options.random.int(1, callsMax);
    this.#fs.intercept = ({ number }) => (number === powerCutCall ? { kind: 'powerCut' } : undefined);
    try {
      run();
    } catch (error) {
      if (!(error instanceof PowerCut) && !this.#isRecoverableDiskFull(error)) throw error;
    }
  }

  #restart(): void {
    const { random } = this.#options;
    const { capacityBytes } = this.#fs;
    this.#fs = this.#fs.crash(random, random.pick(['random', 'random', 'loseAll', 'keepAll']));
    this.#fs.capacityBytes = capacityBytes;
    try {
      ({ store: this.#store, recovered: this.recoveredState } = this.#open(this.#fs));
    } catch (error) {
      if (!(error instanceof StorageError) || !error.isResourceExhausted) throw error;
      // The disk is too full to open the log. Free some space, as an operator would, and try again.
      this.setFreeSpace(Infinity);
      ({ store: this.#store, recovered: this.recoveredState } = this.#open(this.#fs));
    }
  }

  #open(fs: CrashFileSystem): { readonly store: LogStore; readonly recovered: RecoveredLog } {
    const { safetyHooks, segmentBytesMax } = this.#options;
    const result = LogStore.open({
      fs: safetyHooks.wrapFileSystem(fs),
      directory: DIRECTORY,
      dataDirectoryId: 'simulated',
      checkpoints: this.#checkpoint,
      safetyHooks,
      // A power cut never damages durable data.
      canRestoreFromPeers: () => false,
      segmentBytesMax,
    });
    assert(result.recovered.damageReason === undefined, 'A power cut has damaged the log');
    return result;
  }
}
