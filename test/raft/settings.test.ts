/** Tests the intervals that are derived from the election timeout. */

import { expect, test } from 'vitest';
import { computeResendMs } from '../../src/raft/settings.ts';

test.each([
  [50, 500],
  [1000, 2000],
  [5000, 5000],
  [60_000, 5000],
])(
  'with an election timeout of %i ms, a resend comes after %i ms, before the request expires',
  (electionMs, resendMs) => {
    expect(computeResendMs({ electionMs })).toBe(resendMs);
  },
);
