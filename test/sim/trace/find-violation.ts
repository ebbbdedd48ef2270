/** Checks a whole trace at once, whereas a traced run checks each frame as it is recorded. */

import { SafetyChecker } from '../../../src/sim/trace/safety.ts';
import type { Trace, Violation } from '../../../src/sim/trace/trace.ts';

/** Returns the first violation of a property of Figure 3, or undefined if all five hold in every frame. */
export function findViolation(trace: Trace): Violation | undefined {
  const checker = new SafetyChecker();
  for (const [frameIndex, frame] of trace.entries()) {
    const [violation] = checker.check(frame, frameIndex);
    if (violation !== undefined) return violation;
  }
  return undefined;
}
