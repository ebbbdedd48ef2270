/** Tests that the memory of a trace is bounded, and that a trace matches its run with a second seed. */
import { expect, test, describe } from 'vitest';
import { at, defined } from '../../../src/lib/assert.ts';
import { FRAMES_MAX } from '../../../src/sim/time-travel/trace-recorder.ts';
import { runCommands, withExecutor, expectTraceMatchesNodes } from './traced-executor.ts';

test('a long trace drops its oldest frames, but keeps the frame in which a violation occurred', () =>
  withExecutor(
    { nodes: 5, timeoutOrder: [1, 3], extensions: [], mutantName: 'commits-without-majority' },
    async (executor) => {
      const { time } = executor;
      await runCommands(
        executor,
        `run until leader n1; run 5s; partition n1 n2 | n3 n4 n5; set x 1 via n1; run until violated`,
      );
      const violation = defined(time.violation(), 'violation');
      const frame = at(time.trace(), violation.frameIndex);
      await runCommands(executor, 'run 90s');
      expect(time.trace().length).toBeLessThan(1.1 * FRAMES_MAX);
      expect(at(time.trace(), 0).atMs).toBeGreaterThan(0);
      expect(time.violation()?.text).toBe(violation.text);
      expect(time.trace()[time.violation()?.frameIndex ?? -1]).toBe(frame);
    },
  ));

describe('a trace', () => {
  test('matches the status of the nodes and accounts for every message, under random faults with seed 2', () =>
    expectTraceMatchesNodes(2));
});
