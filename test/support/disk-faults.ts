/** Faults for the simulated disk. */
import { Random } from '../../src/lib/random.ts';
import type { CallKind, Fault, CallInterceptor, CrashFileSystem } from '../../src/sim/engine/disk.ts';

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
