/** The disk of a simulated node. It survives crashes. */
import { defined, unreachable } from '../../lib/assert.ts';
import { Random } from '../../lib/random.ts';
import { cutLog, flipBit, flipRecentBit } from './damage.ts';
import {
  type CallKind,
  CrashFileSystem,
  type CrashMode,
  type Directory,
  type DiskImage,
  type DurableListener,
  type Fault,
} from './disk.ts';
import { type DiskState, HEALTHY_DISK, type HostCall } from './host.ts';

/** The data directory of a node on its disk. */
export const DATA_DIRECTORY = 'data';

/** Calls that need a file descriptor. */
const OPENING: ReadonlySet<CallKind> = new Set<CallKind>(['create', 'open', 'list', 'syncDirectory']);

/** A real directory that mirrors the durable contents of a simulated disk. */
export interface DiskHome extends DurableListener {
  /** The contents of the directory. */
  load(): DiskImage;
  /** Starts to mirror a disk that has the same contents. */
  adopt(root: Directory): void;
}

/** The calls that concern a disk. */
type DiskCall = Extract<
  HostCall,
  { readonly kind: 'cutPower' | 'wipe' | 'disk' | 'damage' | 'copy' | 'swap' }
>;

export class SimDisk {
  /** Replaced after a power cut, and by a swap with the copy. */
  fs: CrashFileSystem;
  /** Additional time that its calls took, in true time. The caller resets it to 0. */
  busyMs = 0;
  readonly #home: DiskHome | undefined;
  /** Decides what survives a power cut. */
  readonly #random: Random;
  /** An earlier copy. */
  #copy: CrashFileSystem | undefined;
  #state: DiskState = HEALTHY_DISK;
  #capacityBytes = Infinity;
  #calls = 0;

  /**
   * @param options.seed used for this disk only
   * @param options.home a real directory for it. Default: an empty disk in memory
   */
  constructor(options: { readonly seed: string; readonly home?: DiskHome | undefined }) {
    const { seed, home } = options;
    this.#random = new Random(seed);
    this.#home = home;
    const image = home?.load();
    this.fs = new CrashFileSystem(image === undefined ? {} : { image });
    home?.adopt(this.fs.image.root);
    this.#attach();
  }

  /** @returns a description of what was done */
  obey(call: DiskCall): string {
    switch (call.kind) {
      case 'cutPower':
        this.losePower(call.mode);
        return 'lost power';
      case 'wipe':
        this.#state = HEALTHY_DISK;
        this.#capacityBytes = Infinity;
        this.#replace(new CrashFileSystem());
        return 'was wiped';
      case 'disk':
        this.#state = call.state;
        this.#calls = 0;
        this.#capacityBytes = this.fs.usedBytes + call.state.freeBytes;
        this.#attach();
        return 'the disk is changed';
      case 'damage': {
        this.fs.intercept = undefined;
        const harm = { flip: flipBit, flipRecent: flipRecentBit, cut: cutLog }[call.how];
        const what = harm(this.fs, DATA_DIRECTORY, this.#random);
        this.#replace(this.fs);
        return what;
      }
      case 'copy':
        this.#copy = this.fs.copy();
        return 'a copy is set aside';
      case 'swap': {
        const copy = defined(this.#copy, 'a copy that was set aside');
        this.#copy = this.fs;
        this.#copy.listener = undefined;
        this.#replace(copy);
        return 'the copy is in the place of the disk';
      }
      default:
        return unreachable(call);
    }
  }

  losePower(mode: CrashMode): void {
    this.#replace(this.fs.crash(this.#random, mode));
  }

  /** Something else is on the disk now. */
  #replace(fs: CrashFileSystem): void {
    this.fs = fs;
    this.#home?.named(fs.image.root);
    this.#attach();
  }

  /** Applies capacity and faults to the present disk. */
  #attach(): void {
    const { faults, syncMs, lies, noDescriptors } = this.#state;
    this.fs.listener = this.#home;
    this.fs.capacityBytes = this.#capacityBytes;
    if (faults.length === 0 && syncMs === 0 && !lies && !noDescriptors) {
      this.fs.intercept = undefined;
      return;
    }
    // A file may be opened once another was closed.
    const filesMax = this.fs.openFiles;
    this.fs.intercept = ({ kind }): Fault | undefined => {
      this.#calls += 1;
      const needsDescriptor = noDescriptors && OPENING.has(kind);
      if (needsDescriptor && this.fs.openFiles >= filesMax) return { kind: 'error', errno: 'EMFILE' };
      const isSync = kind === 'sync' || kind === 'syncDirectory';
      if (isSync) this.busyMs += syncMs;
      if (isSync && lies) return { kind: 'lie' };
      const due = this.#state.faults.find((fault) =>
        fault.kind === undefined
          ? fault.atCall === this.#calls
          : fault.kind === kind && fault.atCall <= this.#calls,
      );
      if (due === undefined) return undefined;
      this.#state = { ...this.#state, faults: this.#state.faults.filter((fault) => fault !== due) };
      return due.fault;
    };
  }
}
