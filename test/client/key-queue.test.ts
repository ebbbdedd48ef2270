/** Tests the per-key queues of transactions, with fake timers. */

import { expect, test } from 'vitest';
import { KeyQueues } from '../../src/client/key-queue.ts';
import { FAKE_CLOCK, Outcome, useFakeTimers, advanceTime } from './support.ts';

useFakeTimers();

/**
 * Joins the queue of each key. `hasAcquired()` returns whether all keys are acquired, and `release()` releases them.
 */
function enqueue(
  queues: KeyQueues,
  ...keys: readonly string[]
): { readonly hasAcquired: () => boolean; release: () => void } {
  const waiter = { hasAcquired: () => outcome.state !== undefined, release: () => {} };
  const outcome = new Outcome(queues.acquire(keys, FAKE_CLOCK).then((release) => (waiter.release = release)));
  return waiter;
}

test('transactions on the same keys run in call order, and those on other keys do not wait', async () => {
  const queues = new KeyQueues();
  const [first, second, third, other] = [
    enqueue(queues, 'a', 'b'),
    enqueue(queues, 'b', 'c'),
    enqueue(queues, 'c', 'a'),
    enqueue(queues, 'd'),
  ];
  const getAcquiredFlags = (): readonly boolean[] =>
    [first, second, third, other].map((waiter) => waiter.hasAcquired());
  await advanceTime();
  expect(getAcquiredFlags()).toEqual([true, false, false, true]);
  first.release();
  await advanceTime();
  expect(getAcquiredFlags()).toEqual([true, true, false, true]);
  second.release();
  await advanceTime();
  expect(getAcquiredFlags()).toEqual([true, true, true, true]);
});

test('a transaction stops waiting if the one ahead of it takes too long', async () => {
  const queues = new KeyQueues();
  const slow = enqueue(queues, 'a');
  await advanceTime();
  const next = enqueue(queues, 'a');
  await advanceTime(900);
  expect(next.hasAcquired()).toBe(false);
  await advanceTime(200);
  expect(next.hasAcquired()).toBe(true);
  slow.release();
  next.release();
  const last = enqueue(queues, 'a');
  await advanceTime();
  expect(last.hasAcquired()).toBe(true);
});
