/** The writes that connections postpone until the end of a turn. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { flushPendingWrites, writeSoon } from '../../src/net/pending-writes.ts';

test('writes run once and in order, including those that a write adds', async () => {
  const written: string[] = [];
  writeSoon(() => {
    written.push('first');
    writeSoon(() => written.push('third'));
  });
  writeSoon(() => written.push('second'));

  await Promise.resolve();
  expect(written).toEqual(['first', 'second', 'third']);
  flushPendingWrites();
  expect(written).toHaveLength(3);
});

// A process may survive an uncaught error, as a test runner does, and all its connections share the queue.
test('a write that throws does not hold up the writes of other connections', () => {
  const microtasks: (() => void)[] = [];
  const spy = vi.spyOn(globalThis, 'queueMicrotask').mockImplementation((task) => void microtasks.push(task));
  onTestFinished(() => spy.mockRestore());
  const otherWrite = vi.fn<() => void>();
  writeSoon(() => {
    throw new Error('broken');
  });
  writeSoon(otherWrite);

  expect(microtasks.shift()).toThrow('broken');
  for (const task of microtasks) task();
  expect(otherWrite).toHaveBeenCalledOnce();
});
