/** Tests the request tracking of a node with a very large number of proposals. */
import { describe, expect, test } from 'vitest';
import { PENDING_MAX } from '../../../src/node/requests/requests.ts';
import { RequestFixture } from './request-fixture.ts';
import { PUT, SELF } from './request-fixture.ts';

describe('RequestTracker on a leader', () => {
  test('handles more than PENDING_MAX committed but unapplied proposals, as during a long replay', () => {
    const fixture = new RequestFixture();
    for (const nowMs of [0, 1000]) {
      const ids = Array.from({ length: PENDING_MAX }, () => fixture.submit(PUT));
      fixture.dispatch(nowMs, SELF, true);
      for (const id of ids) fixture.reportOutcome({ id, ok: true, kind: 'committed', index: id }, nowMs);
      fixture.tracker.expire(nowMs + 1000);
    }
    expect(fixture.replies.flat()).toHaveLength(2 * PENDING_MAX);
  });
});
