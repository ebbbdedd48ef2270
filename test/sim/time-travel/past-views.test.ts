// Tests `PastViews`, which keeps earlier views of the cluster so that the user can step back through them.
import { beforeAll, describe, expect, test } from 'vitest';
import { PastViews } from '../../../src/sim/time-travel/past-views.ts';
import type { Position } from '../../../src/sim/time-travel/recording.ts';
import type { ClusterViewWithTime } from '../../../src/sim/time-travel/view.ts';
import { runCommands, withExecutor } from './traced-executor.ts';
import { LONG } from '../../support/long.ts';

const TIME = { isRunning: true, isPast: false, speed: 1 };

let clusterView: ClusterViewWithTime;

beforeAll(async () => {
  clusterView = await withExecutor({ isTraced: false }, async (executor, cluster) => {
    await runCommands(executor, 'run 1s');
    return cluster.view();
  });
});

/** Returns a separate copy of the view, as if it came from another thread. */
function createView(atMs: number): ClusterViewWithTime {
  return { ...structuredClone(clusterView), atMs, time: TIME };
}

function createPosition(atMs: number): Position {
  return { step: atMs, atMs, actionCount: Math.floor(atMs / 2), hash: '' };
}

/** Creates views at 0, 1, … ms, with an event at each of `eventTimesMs`. */
function createPastViews(count: number, eventTimesMs: readonly number[]): PastViews {
  const past = new PastViews();
  for (let atMs = 0; atMs < count; atMs++)
    past.add(createView(atMs), {
      position: createPosition(atMs),
      hasImportantEvent: eventTimesMs.includes(atMs),
    });
  return past;
}

describe('PastViews', () => {
  test('steps back and forward by one view or to the nearest event, and returns to the present after the last event', () => {
    const past = createPastViews(10, [2, 5]);
    const backwardTimes = (['turn', 'event', 'event', 'event', 'turn'] as const).map((stepUnit) => {
      past.stepBack(stepUnit);
      return past.shownView?.atMs;
    });
    expect(backwardTimes).toEqual([8, 5, 2, 0, 0]);
    expect(past.shownView?.time).toMatchObject({ isPast: true, isRunning: false });
    const forwardTimes = (['turn', 'event', 'event', 'event'] as const).map((stepUnit) => {
      past.stepForward(stepUnit);
      return past.shownView?.atMs;
    });
    expect(forwardTimes).toEqual([1, 2, 5, undefined]);
  });

  test('can continue from a past position, and then forgets all later views', () => {
    const past = createPastViews(10, [2, 5]);
    past.showPosition(createPosition(6));
    expect(past.position).toEqual(createPosition(6));
    past.dropLaterViews();
    expect(past.shownView).toBeUndefined();
    past.stepBack('turn');
    expect(past.shownView?.atMs).toBe(5);
  });

  test('shows the earlier view for a position between two views', () => {
    const past = createPastViews(10, []);
    const position = { step: 9, atMs: 6.5, actionCount: 3, hash: '' };
    past.showPosition(position);
    expect([past.position, past.shownView?.atMs]).toEqual([position, 6.5]);
    past.stepBack('turn');
    expect(past.shownView?.atMs).toBe(5);
  });

  test('shares unchanged objects between consecutive views', () => {
    const past = new PastViews();
    for (const atMs of [0, 1, 2])
      past.add(createView(atMs), { position: createPosition(atMs), hasImportantEvent: false });
    past.stepBack('turn');
    const laterStatus = past.shownView?.nodes[0]?.status;
    past.stepBack('turn');
    const earlierStatus = past.shownView?.nodes[0]?.status;
    expect(laterStatus?.local.log.length).toBeGreaterThan(0);
    expect(laterStatus?.local.log).toBe(earlierStatus?.local.log);
    expect(laterStatus?.local.terms).toBe(earlierStatus?.local.terms);
  });

  test('discards the oldest views when it is full', LONG, () => {
    const past = createPastViews(5000, []);
    // There are no events, so this goes back to the oldest view. `PastViews` keeps between 1,800 and 2,000 views.
    past.stepBack('event');
    expect(past.shownView?.atMs).toBeGreaterThan(2900);
    expect(past.shownView?.atMs).toBeLessThan(3300);
  });
});
