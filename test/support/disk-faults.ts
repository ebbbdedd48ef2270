/** A simulated disk, and its faults. */

import { Random } from '../../src/lib/random.ts';
import { type CallKind, type Fault, type CallInterceptor, CrashFileSystem } from '../../src/sim/engine/disk.ts';

/** Returns a disk with one empty directory, which survives a power cut. */
export function createDisk(directory: string): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory(directory);
  fs.syncDirectory('.');
  return fs;
}

/**
 * Injects `fault` into the nth disk call, counted from the creation of the disk. With `kind`, only calls of that kind
 * count.
 */
export function failNthCall(callNumber: number, fault: Fault, kind?: CallKind): CallInterceptor {
  return (call) => {
    if (kind === undefined) return call.number === callNumber ? fault : undefined;
    return call.kind === kind && call.numberOfKind === callNumber ? fault : undefined;
  };
}

/** Returns the disk after a power cut that loses everything unsynced. */
export function crashWorstCase(fs: CrashFileSystem): CrashFileSystem {
  return fs.crash(new Random(0), 'loseAll');
}
