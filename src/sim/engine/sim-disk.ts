/** The disk of a simulated node. It survives crashes. */

import { defined, unreachable } from '../../lib/assert.ts';
import { Random } from '../../lib/random.ts';
import { truncateLog, flipBit, flipRecentBit, removeSegments } from './damage.ts';
import { type CallKind, CrashFileSystem, type CrashMode, type Fault } from './disk.ts';
import { type DiskFaultSettings, HEALTHY_DISK, type HostCall } from './host.ts';

export const DATA_DIRECTORY = 'data';

/** Calls that need a file descriptor. */
const DESCRIPTOR_CALLS: ReadonlySet<CallKind> = new Set<CallKind>(['create', 'open', 'list', 'syncDirectory']);

type DiskCall = Extract<HostCall, { readonly kind: 'cutPower' | 'wipe' | 'disk' | 'damage' | 'copy' | 'swap' }>;

export class SimDisk {
  /** The file system is replaced after a power cut, and when it is swapped with the copy. */
  fs: CrashFileSystem = new CrashFileSystem();
  /** The time that slow syncs have taken, on the scheduler's clock. The caller resets it to 0. */
  busyMs = 0;
  /** Decides what survives a power cut. */
  readonly #random: Random;
  /** The copy that a `copy` call has saved for a later `swap`. */
  #copy: CrashFileSystem | undefined;
  #faultSettings: DiskFaultSettings = HEALTHY_DISK;
  #capacityBytes = Infinity;
  #callCount = 0;

  /** @param options.seed a seed that is used for this disk only */
  constructor(options: { readonly seed: string }) {
    this.#random = new Random(options.seed);
  }

  /** Executes a call and returns a description of what was done. */
  execute(call: DiskCall): string {
    switch (call.kind) {
      case 'cutPower':
        this.losePower(call.mode);
        return 'lost power';
      case 'wipe':
        this.#faultSettings = HEALTHY_DISK;
        this.#capacityBytes = Infinity;
        this.#replaceFileSystem(new CrashFileSystem());
        return 'was wiped';
      case 'disk':
        this.#faultSettings = call.state;
        this.#callCount = 0;
        this.#capacityBytes = this.fs.usedBytes + call.state.freeBytes;
        this.#configureFileSystem();
        return 'set the disk faults';
      case 'damage': {
        this.fs.intercept = undefined;
        const damage = { flip: flipBit, flipRecent: flipRecentBit, cut: truncateLog, remove: removeSegments }[
          call.method
        ];
        const description = damage(this.fs, DATA_DIRECTORY, this.#random);
        this.#configureFileSystem();
        return description;
      }
      case 'copy':
        this.#copy = this.fs.copy();
        return 'saved a copy of the disk';
      case 'swap': {
        const copy = defined(this.#copy, 'saved copy of the disk');
        this.#copy = this.fs;
        this.#replaceFileSystem(copy);
        return 'swapped the disk with its saved copy';
      }
      default:
        return unreachable(call);
    }
  }

  losePower(mode: CrashMode): void {
    this.#replaceFileSystem(this.fs.crash(this.#random, mode));
  }

  /** Switches to another file system, which gets the capacity and the faults of this disk. */
  #replaceFileSystem(fs: CrashFileSystem): void {
    this.fs = fs;
    this.#configureFileSystem();
  }

  /** Applies the capacity and the faults to the current file system. */
  #configureFileSystem(): void {
    const { faults, syncMs, ignoresSyncs, isOutOfDescriptors } = this.#faultSettings;
    this.fs.capacityBytes = this.#capacityBytes;
    if (faults.length === 0 && syncMs === 0 && !ignoresSyncs && !isOutOfDescriptors) {
      this.fs.intercept = undefined;
      return;
    }

    // While the process is out of file descriptors, a file can be opened only after another file has been closed.
    const filesMax = this.fs.openFileCount;
    this.fs.intercept = ({ kind }): Fault | undefined => {
      this.#callCount += 1;
      const needsDescriptor = isOutOfDescriptors && DESCRIPTOR_CALLS.has(kind);
      if (needsDescriptor && this.fs.openFileCount >= filesMax) return { kind: 'error', errno: 'EMFILE' };

      const isSync = kind === 'sync' || kind === 'syncDirectory';
      if (isSync) this.busyMs += syncMs;
      if (isSync && ignoresSyncs) return { kind: 'ignoreSync' };

      const dueFault = this.#faultSettings.faults.find((fault) =>
        fault.kind === undefined
          ? fault.atCall === this.#callCount
          : fault.kind === kind && fault.atCall <= this.#callCount,
      );
      if (dueFault === undefined) return undefined;
      this.#faultSettings = {
        ...this.#faultSettings,
        faults: this.#faultSettings.faults.filter((fault) => fault !== dueFault),
      };
      return dueFault.fault;
    };
  }
}
