/** Tests that `oxide-kv sim` repeats a trace exactly, and that Ctrl-C interrupts it. */
import { describe, expect, test } from 'vitest';
import { run } from '../../../src/cli/main.ts';
import { createFakeContext } from '../fake-context.ts';
import { runSim } from './sim-fixture.ts';

/** Removes the timings from the output. */
function stripTimings(text: string): string {
  return text.replace(/ in \S+ s \(\d+ ×\)/, '');
}

describe('sim', () => {
  test('reports the violation immediately on Ctrl-C, without shrinking the fault script', async () => {
    const controller = new AbortController();
    const stopped = new Promise<void>((resolve) => {
      controller.signal.addEventListener('abort', () => resolve());
    });
    const context = {
      ...createFakeContext({}),
      // Ctrl-C arrives just after the first violation has ended the run.
      watchSignals: () => ({ stopped, isStopped: false, release: () => controller.abort() }),
    };
    const argv = ['sim', '--broken', 'lowers-the-match-index', '--seeds', '1..2000', '--jobs', '1'];
    expect(await run(argv, context)).toBe(130);
    expect(context.outSink.text).toMatch(/^Seed \d+ violates [a-z]+[^]*^Script \(\d+ faults?\):$/m);
  });

  test('fails if no seed tested anything', async () => {
    // Without its faults, a run of this profile meets no adversity.
    const allFaults = Array.from({ length: 100 }, (_, i) => i).join(',');
    const { code, err } = await runSim('--profile', 'steady', '--seed', '1', '--omit', allFaults);
    expect([code, err]).toEqual([1, expect.stringContaining('No seed made enough progress to test anything')]);
  });

  test('prints the same trace for a seed every time', async () => {
    const first = await runSim('--seed', '17', '--trace');
    expect(first.code).toBe(0);
    expect(first.out.split('\n').length).toBeGreaterThan(100);
    expect(stripTimings((await runSim('--seed', '17', '--trace')).out)).toBe(stripTimings(first.out));
  });
});
