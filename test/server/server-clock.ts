/** Lets tests wait on a server's own clock, which falls behind real time when the machine is busy. */

import { vi } from 'vitest';
import { MemoryBudget } from '../../src/server/memory-budget.ts';
import { until } from '../support/until.ts';

/**
 * Timeouts that outlast every test. A test shortens only the one that it is about, so that no other can expire on a
 * slow machine, or close a connection in its place.
 */
export const LONG_TIMEOUTS = { idleMs: 600_000, partialRequestMs: 600_000, writeStallMs: 600_000 } as const;

/**
 * Waits until the clock of the only running server has advanced by `ms`. The clock is observed through the times that
 * the server passes to its periodic memory budget check.
 */
export async function waitForServerClock(ms: number): Promise<void> {
  const checkSpy = vi.spyOn(MemoryBudget.prototype, 'check');
  const measureElapsedMs = (): number => (checkSpy.mock.lastCall?.[0] ?? 0) - (checkSpy.mock.calls[0]?.[0] ?? 0);
  try {
    await until(() => measureElapsedMs() >= ms);
  } finally {
    checkSpy.mockRestore();
  }
}
