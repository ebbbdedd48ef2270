/** Tests that the memory of `PastViews` is bounded. */
import { describe, expect, test } from 'vitest';
import { createPastViews } from './sample-views.ts';

describe('PastViews', () => {
  test('discards the oldest views when it is full', () => {
    const past = createPastViews(5000, []);
    // There are no events, so this goes back to the oldest view. `PastViews` keeps between 1,800 and 2,000 views.
    past.stepBack('event');
    expect(past.shownView?.atMs).toBeGreaterThan(2900);
    expect(past.shownView?.atMs).toBeLessThan(3300);
  });
});
