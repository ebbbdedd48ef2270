/** Tests the per-key queues of transactions, with fake timers. */
import { expect, test } from 'vitest';
import { KeyQueues } from '../../src/client/key-queue.ts';
import { FAKE_CLOCK, Outcome, fakeTimers, advanceTime } from './support.ts';

fakeTimers();

/** Joins the queues of some keys. The result shows whether the wait is over, and lets the test leave the queues. */
function take(
  turns: KeyQueues,
  ...keys: readonly string[]
): { readonly hasBegun: () => boolean; end: () => void } {
  const turn = { hasBegun: () => outcome.value !== undefined, end: () => {} };
  const outcome = new Outcome(turns.acquire(keys, FAKE_CLOCK).then((end) => (turn.end = end)));
  return turn;
}

test('transactions on the same keys run in call order, and those on other keys do not wait', async () => {
  const turns = new KeyQueues();
  const [first, second, third, other] = [
    take(turns, 'a', 'b'),
    take(turns, 'b', 'c'),
    take(turns, 'c', 'a'),
    take(turns, 'd'),
  ];
  const begun = (): readonly boolean[] => [first, second, third, other].map((turn) => turn.hasBegun());
  await advanceTime();
  expect(begun()).toEqual([true, false, false, true]);
  first.end();
  await advanceTime();
  expect(begun()).toEqual([true, true, false, true]);
  second.end();
  await advanceTime();
  expect(begun()).toEqual([true, true, true, true]);
});

test('the queue stops waiting for a transaction that takes too long', async () => {
  const turns = new KeyQueues();
  const slow = take(turns, 'a');
  await advanceTime();
  const next = take(turns, 'a');
  await advanceTime(900);
  expect(next.hasBegun()).toBe(false);
  await advanceTime(200);
  expect(next.hasBegun()).toBe(true);
  slow.end();
  next.end();
  const last = take(turns, 'a');
  await advanceTime();
  expect(last.hasBegun()).toBe(true);
});
