/** Tests how client calls handle an `AbortSignal`. One signal may be long-lived, and may cancel many calls at once. */

import { getEventListeners } from 'node:events';
import { expect, test } from 'vitest';
import { runAbortable } from '../../src/client/abort.ts';
import { Outcome, useFakeTimers, advanceTime, startClient } from './support.ts';

useFakeTimers();

const hangForever = (): Promise<never> => new Promise(() => {});

test('all calls with the same signal share one listener, which is removed when the last call ends', async () => {
  const { signal } = new AbortController();
  const resolvers: (() => void)[] = [];
  const work = (): Promise<void> => new Promise((resolve) => void resolvers.push(resolve));
  const calls = Array.from({ length: 20 }, () => runAbortable(signal, work));
  expect(getEventListeners(signal, 'abort')).toHaveLength(1);
  for (const resolve of resolvers) resolve();
  await Promise.all(calls);
  expect(getEventListeners(signal, 'abort')).toEqual([]);
});

test('a signal aborts every call that it was passed to', async () => {
  const controller = new AbortController();
  const results = Promise.allSettled([1, 2, 3].map(() => runAbortable(controller.signal, hangForever)));
  controller.abort('enough');
  expect(await results).toEqual(Array.from({ length: 3 }, () => ({ status: 'rejected', reason: 'enough' })));
  await expect(runAbortable(controller.signal, hangForever)).rejects.toBe('enough');
});

test('a signal aborts a watch that is waiting for an unreachable store', async () => {
  const { client } = startClient();
  const controller = new AbortController();
  const next = new Outcome(client.watch('k', { signal: controller.signal })[Symbol.asyncIterator]().next());
  await advanceTime();
  controller.abort('enough');
  await advanceTime();
  expect(next.state).toBe('enough');
});
