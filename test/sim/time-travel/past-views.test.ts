// Tests `PastViews`, which keeps earlier views of the cluster so that the user can step back through them.
import { describe, expect, test } from 'vitest';
import { PastViews } from '../../../src/sim/time-travel/past-views.ts';
import { createView, createPosition, createPastViews } from './sample-views.ts';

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
    for (const atMs of [0, 1, 2]) {
      past.add(createView(atMs), { position: createPosition(atMs), hasImportantEvent: false });
    }
    past.stepBack('turn');
    const laterStatus = past.shownView?.nodes[0]?.status;
    past.stepBack('turn');
    const earlierStatus = past.shownView?.nodes[0]?.status;
    expect(laterStatus?.local.log.length).toBeGreaterThan(0);
    expect(laterStatus?.local.log).toBe(earlierStatus?.local.log);
    expect(laterStatus?.local.terms).toBe(earlierStatus?.local.terms);
  });
});
