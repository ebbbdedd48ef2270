/** Tests the per-key queues of transactions, with fake timers. */
import { expect, test } from 'vitest';
import { KeyQueues } from '../../src/client/key-queue.ts';
import { FAKE_CLOCK, Outcome, useFakeTimers, advanceTime } from './support.ts';

useFakeTimers();

/** Joins the queues of some keys. The result shows whether the wait is over, and lets the test leave the queues. */
function enqueue(queues: KeyQueues, ...keys: readonly string[]): { readonly hasBegun: () => boolean; end: () => void } {
  const turn = { hasBegun: () => outcome.value !== undefined, end: () => {} };
  const outcome = new Outcome(queues.acquire(keys, FAKE_CLOCK).then((end) => (turn.end = end)));
  return turn;
}

test('transactions on the same keys run in call order, and those on other keys do not wait', async () => {
  const queues = new KeyQueues();
  const [first, second, third, other] = [
    enqueue(queues, 'a', 'b'),
    enqueue(queues, 'b', 'c'),
    enqueue(queues, 'c', 'a'),
    enqueue(queues, 'd'),
  ];
  const listHasBegun = (): readonly boolean[] => [first, second, third, other].map((turn) => turn.hasBegun());
  await advanceTime();
  expect(listHasBegun()).toEqual([true, false, false, true]);
  first.end();
  await advanceTime();
  expect(listHasBegun()).toEqual([true, true, false, true]);
  second.end();
  await advanceTime();
  expect(listHasBegun()).toEqual([true, true, true, true]);
});

test('the queue stops waiting for a transaction that takes too long', async () => {
  const queues = new KeyQueues();
  const slow = enqueue(queues, 'a');
  await advanceTime();
  const next = enqueue(queues, 'a');
  await advanceTime(900);
  expect(next.hasBegun()).toBe(false);
  await advanceTime(200);
  expect(next.hasBegun()).toBe(true);
  slow.end();
  next.end();
  const last = enqueue(queues, 'a');
  await advanceTime();
  expect(last.hasBegun()).toBe(true);
});
