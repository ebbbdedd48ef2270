/** Creates views of a cluster for the tests of `PastViews`. */
import { PastViews } from '../../../src/sim/time-travel/past-views.ts';
import type { Position } from '../../../src/sim/time-travel/recording.ts';
import type { ClusterViewWithTime } from '../../../src/sim/time-travel/view.ts';
import { runCommands, withExecutor } from './traced-executor.ts';

const TIME = { isRunning: true, isPast: false, speed: 1 };

const clusterView = await withExecutor({ isTraced: false }, async (executor, cluster) => {
  await runCommands(executor, 'run 1s');
  return cluster.view();
});

/** Returns a separate copy of the view, as if it came from another thread. */
export function createView(atMs: number): ClusterViewWithTime {
  return { ...structuredClone(clusterView), atMs, time: TIME };
}

export function createPosition(atMs: number): Position {
  return { step: atMs, atMs, actionCount: Math.floor(atMs / 2), hash: '' };
}

/** Creates views at 0, 1, … ms, with an event at each of `eventTimesMs`. */
export function createPastViews(count: number, eventTimesMs: readonly number[]): PastViews {
  const past = new PastViews();
  for (let atMs = 0; atMs < count; atMs++) {
    past.add(createView(atMs), {
      position: createPosition(atMs),
      hasImportantEvent: eventTimesMs.includes(atMs),
    });
  }
  return past;
}
