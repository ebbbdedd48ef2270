/** Tests that `simulate()` ends before a test runner times out. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { captureFailure, simulateWithManualTimeout } from './failure.ts';

test('a simulation without the seeds option ends before the default timeout of test runners', async () => {
  // Each run appears to take 400 ms of real time.
  let nowMs = performance.now();
  const clockSpy = vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  onTestFinished(() => clockSpy.mockRestore());
  const { runs } = await simulateWithManualTimeout({}, () => void (nowMs += 400));
  expect(runs).toBeGreaterThan(1);
  expect(runs).toBeLessThan(10);
});

test('a test that waits for a process that never ends fails with a hint, before the test runner times out', async () => {
  const error = await captureFailure({ hangTimeoutMs: 86_400_000 }, async ({ spawn }) => {
    await spawn('anna', async () => {
      for (;;) await sleep(1);
    }).done;
  });
  expect(error.message).toMatch(/^A run did not finish in time/);
});
