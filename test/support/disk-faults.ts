/** Faults for the simulated disk. */
import type { CallKind, Fault, CallInterceptor } from '../../src/sim/engine/disk.ts';

/** Injects `fault` into the call with this number. With `kind`, only calls of that kind are counted. */
export function failNthCall(number: number, fault: Fault, kind?: CallKind): CallInterceptor {
  return (call) => {
    if (kind === undefined) return call.number === number ? fault : undefined;
    return call.kind === kind && call.numberOfKind === number ? fault : undefined;
  };
}
