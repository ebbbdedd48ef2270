/** Lets tests wait on the clock of a server, which runs slower than real time on a busy machine. */
import { vi } from 'vitest';
import { MemoryBudget } from '../../src/server/memory-budget.ts';

/** Waits until the only running server has checked its timeouts for this long. */
export async function waitForServerClock(ms: number): Promise<void> {
  const check = vi.spyOn(MemoryBudget.prototype, 'check');
  const measureMs = (): number => (check.mock.lastCall?.[0] ?? 0) - (check.mock.calls[0]?.[0] ?? 0);
  try {
    await vi.waitUntil(() => measureMs() >= ms, { interval: 10, timeout: 20_000 });
  } finally {
    check.mockRestore();
  }
}
