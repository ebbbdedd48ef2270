/** Compares the logs on the page with the logs inside the nodes, at every step of the solution of every level. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { playLevel } from '../../../src/learn/lessons/level-play.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import type { Node } from '../../../src/node/node.ts';
import { InProcessHost } from '../../../src/sim/engine/in-process-host.ts';
import { describeEntry } from '../../../src/sim/trace/trace-messages.ts';
import type { Frame } from '../../../src/sim/trace/trace.ts';
import { sampleRows } from '../../support/tags.ts';
import { startExecutor } from '../lessons/start-executor.ts';
import { type DrawnLog, drawLogs } from './drawn-logs.ts';

function readRealLog(node: Node | undefined): Pick<DrawnLog, 'entries' | 'commitMarkerIndex'> {
  const commitMarkerIndex = node?.inspector.getInvariantState().raft.commit ?? 0;
  const entries = (node?.inspector.getLogTail(100_000) ?? []).map((entry) => ({
    index: entry.index,
    term: entry.term,
    command: describeEntry(entry).command,
    isCommitted: entry.index <= commitMarkerIndex,
  }));
  return { entries, commitMarkerIndex };
}

test.each(sampleRows(LEVELS, 3).map((level) => [level.name, level] as const))(
  'the logs on the page match the logs of the nodes in the level %s',
  async (_, level) => {
    const hostCallSpy = vi.spyOn(InProcessHost.prototype, 'call');
    const executor = await startExecutor();
    onTestFinished(async () => {
      vi.restoreAllMocks();
      await executor.close();
      await executor.cluster.stop();
    });
    let drawnLogs:
      | { servers: Frame['servers']; full: ReturnType<typeof drawLogs>; folded: ReturnType<typeof drawLogs> }
      | undefined;
    const comparedStates = new Set<string>();
    const compareLogs = (): void => {
      const host = hostCallSpy.mock.contexts.at(-1);
      const trace = executor.time.trace();
      const frame = trace.at(-1);
      if (frame === undefined || !(host instanceof InProcessHost)) return;
      const { servers, atMs } = frame;
      if (drawnLogs?.servers !== servers) {
        drawnLogs = {
          servers,
          full: drawLogs(trace, trace.length - 1, true),
          folded: drawLogs(trace, trace.length - 1),
        };
      }
      for (const { id } of servers) {
        // For a crashed node, the expected log is the one that a restart would recover from its disk.
        const { node } = host.node(id);
        const realLog = readRealLog(node ?? host.node(id).recoverCopy());
        const [full, folded] = [drawnLogs.full.get(id), drawnLogs.folded.get(id)];
        const key = JSON.stringify([realLog, full, folded, node === undefined]);
        if (comparedStates.has(key)) continue;
        comparedStates.add(key);
        const label = `n${id} at ${atMs} ms`;
        expect(full?.entries ?? [], label).toEqual(
          node === undefined
            ? realLog.entries.map((entry) => ({ ...entry, isCommitted: expect.any(Boolean) }))
            : realLog.entries,
        );
        if (node !== undefined) {
          expect([full?.commitMarkerIndex, folded?.commitMarkerIndex], label).toEqual([
            realLog.commitMarkerIndex,
            realLog.commitMarkerIndex,
          ]);
        }
        const visibleEntries = full?.entries.filter(
          ({ index }) => !folded?.foldedRanges.some(([first, last]) => index >= first && index <= last),
        );
        expect(folded?.entries, label).toEqual(visibleEntries);
        expect(folded?.entries.at(-1), label).toEqual(full?.entries.at(-1));
      }
    };
    // The virtual clock calls `isDone` after every step, so wrapping `isDone` compares the logs after every step.
    const runFor = executor.time.runFor.bind(executor.time);
    vi.spyOn(executor.time, 'runFor').mockImplementation((ms, isDone) =>
      runFor(ms, () => {
        compareLogs();
        return isDone();
      }),
    );
    await playLevel(level, level.solution, executor);
    compareLogs();
    expect([...(drawnLogs?.full.keys() ?? [])]).toEqual(executor.cluster.view().nodes.map(({ id }) => id));
    expect(comparedStates.size).toBeGreaterThan(1);
  },
);
