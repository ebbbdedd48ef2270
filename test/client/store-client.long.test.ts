/** Tests the limit on the pending requests of a StoreClient. */
import { describe, expect, test } from 'vitest';
import { useFakeTimers, TIMEOUT_MS, Outcome, startClient, advanceTime } from './support.ts';

useFakeTimers();

describe('StoreClient limits', () => {
  test('rejects further requests with `overloaded` when too many are pending', async () => {
    const { client, port } = startClient();
    const outcomes = Array.from({ length: 65_540 }, () => new Outcome(client.get('k')));
    await advanceTime();
    expect(outcomes.filter(({ state }) => state === 'overloaded')).toHaveLength(4);
    expect(port.frames.flat()).toHaveLength(4096);
    await advanceTime(TIMEOUT_MS + 20);
    expect(outcomes.filter(({ state }) => state === 'unavailable')).toHaveLength(65_536);
    const read = new Outcome(client.get('k'));
    await advanceTime();
    expect(read.state).toBeUndefined();
  });
});
