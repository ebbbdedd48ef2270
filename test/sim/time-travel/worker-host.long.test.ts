/** Nodes on real threads do what they do on one thread. Clusters in virtual time have a short form of it. */
import { describe, expect, test } from 'vitest';
import { WorkerHost } from '../../../src/sim/time-travel/worker-host.ts';
import { breaker } from '../../../src/sim/mutants/index.ts';
import type { RunResult } from '../../../src/sim/fuzz/report.ts';
import { type HostMaker, runNodes } from '../../../src/sim/fuzz/simulation.ts';

function traced(
  seed: number,
  makeHost?: HostMaker,
): { readonly result: RunResult; readonly lines: readonly string[] } {
  const lines: string[] = [];
  const result = runNodes('full', makeHost)({ seed, trace: (line) => void lines.push(line) }, breaker);
  return { result, lines };
}

describe('a run with a thread for each node', () => {
  test('is the run that it is on one thread, event for event', { timeout: 120_000 }, async () => {
    const seed = 21;
    let didTheSame = Promise.resolve();
    const threads = traced(seed, (options) => {
      const host = new WorkerHost(options);
      return {
        call: (node, call) => host.call(node, call),
        isAhead: false,
        close: async () => {
          didTheSame = host.catchUp();
          await didTheSame;
          await host.close();
        },
      };
    });
    await didTheSame;
    const objects = traced(seed);
    expect(threads.result).toEqual(objects.result);
    expect(threads.lines).toEqual(objects.lines);
    expect(threads.lines.length).toBeGreaterThan(500);
  });
});
