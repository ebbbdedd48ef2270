/** Tests that the memory of a trace is bounded, and that a trace matches its run under random faults. */

import { expect, test, describe } from 'vitest';
import { at, defined } from '../../../src/lib/assert.ts';
import { FRAMES_MAX } from '../../../src/sim/trace/trace-recorder.ts';
import { runCommands, withExecutor, readLastFrame, runRandomCommands } from './traced-executor.ts';

test('a long trace drops frames, but keeps the frame in which a violation occurred', () =>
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
      expect(time.trace().some(({ gap }) => gap === 'idle')).toBe(true);
      expect(time.violation()?.text).toBe(violation.text);
      expect(time.trace()[time.violation()?.frameIndex ?? -1]).toBe(frame);
    },
  ));

describe('a trace', () => {
  test.each([1, 2])(
    'matches the status of the nodes and accounts for every message, under random faults with seed %i',
    (seed) =>
      withExecutor({ nodes: 5, seed, extensions: [] }, async (executor) => {
        await runRandomCommands(executor, seed, 25, () => {
          const { servers } = readLastFrame(executor);
          for (const { id, state, status } of executor.cluster.view().nodes) {
            if (state !== 'running' || status === undefined) continue;
            const { log, currentTerm, commitIndex } = defined(
              servers.find((server) => server.id === id),
              'server',
            );
            const { term, commit, first, last } = status.raft;
            expect([currentTerm, commitIndex, log.length]).toEqual([term, commit, last.index - first + 1]);
            // The status of a node contains only the last 16 entries of its log.
            expect(log.slice(-16)).toMatchObject(
              status.local.log.map((entry) => ({ index: entry.index, term: entry.term })),
            );
          }
        });
        const inFlightIds = new Set<number>();
        for (const { sent, received, pending } of executor.time.trace()) {
          for (const { id } of sent) inFlightIds.add(id);
          expect(received.filter(({ id }) => !inFlightIds.delete(id))).toEqual([]);
          for (const { message, status } of pending) if (status === 'lost') inFlightIds.delete(message.id);
          expect(new Set(pending.filter(({ status }) => status !== 'lost').map(({ message }) => message.id))).toEqual(
            inFlightIds,
          );
        }
      }),
  );
});
