/** Tests that `simulate()` ends before a test runner times out. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Simulation } from '../../src/simulate.ts';
import { captureFailure, captureWarnings, simulatePlannedFaults, simulateWithManualTimeout } from './failure.ts';

test('without the seeds option, 20 random runs follow the planned faults, however slow the machine is', async () => {
  let nowMs = performance.now();
  const clockSpy = vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  onTestFinished(() => clockSpy.mockRestore());
  const createBody =
    (runMs: number) =>
    ({ spawn }: Simulation): Promise<void> => {
      nowMs += runMs;
      return spawn('anna', () => sleep(1)).done;
    };

  const planned = await simulatePlannedFaults({}, createBody(0));
  const fast = await simulateWithManualTimeout({}, createBody(0));
  const slow = await simulateWithManualTimeout({}, createBody(400));
  expect(fast.runs).toBe(planned.runs + 20);
  expect(slow).toEqual(fast);
});

test('a simulation whose time runs out among the random runs passes with a warning', async () => {
  let runCount = 0;
  const warnings = await captureWarnings(() =>
    simulateWithManualTimeout({}, (_, endTime) => {
      runCount += 1;
      if (runCount === 9) endTime();
    }),
  );
  expect(warnings).toMatch(/^The simulation passed, but .* 15 of its runs with random faults .*timeoutMs: \d+_000/);
});

test('a test that waits for a process that never ends fails with a hint, before the test runner times out', async () => {
  const error = await captureFailure({ hangTimeoutMs: 86_400_000 }, async ({ spawn }) => {
    await spawn('anna', async () => {
      for (;;) await sleep(1);
    }).done;
  });
  expect(error.message).toMatch(/^A run did not finish in time/);
});
