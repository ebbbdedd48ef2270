/** Tests the cluster's clock, and the forced timeout that reserves a node. */

import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { forceTimeout } from '../../../src/lab/live/forced-timeout.ts';
import { LiveNode } from '../../../src/lab/live/live-node.ts';
import type { Task } from '../../../src/lab/live/mailbox.ts';
import { Scheduler } from '../../../src/lab/live/scheduler.ts';
import { StepRecorder } from '../../../src/lab/live/step-recorder.ts';
import type { NodeEvent } from '../../../src/lab/protocol.ts';
import { defined } from '../../../src/lib/assert.ts';

const TICK: NodeEvent = { kind: 'timer', name: 'tick' };
const MESSAGE: NodeEvent = { kind: 'message', from: 2, json: '{}' };

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function createScheduler(isPaused: boolean) {
  const node = new LiveNode(1, [1, 2]);
  node.mailbox.status = 'running';
  const delivered: Task[] = [];
  const scheduler = new Scheduler([node.mailbox], (task) => delivered.push(task) > 0, isPaused);
  const add = (event: NodeEvent, dueMs: number): void => node.mailbox.add({ node: 1, event, createdAtMs: 0, dueMs });
  /** Ends the node's step, as the monitor does when its thread has reported. */
  const finish = async (currentTerm = 0): Promise<void> => {
    const { state: before, memory, mailbox } = node;
    const task = defined(mailbox.current, 'a step');
    const after = { ...before, currentTerm };
    mailbox.finish({ task, atMs: 0, before, after, memoryBefore: memory, memoryAfter: memory, effects: [] });
    scheduler.pump();
    await vi.advanceTimersByTimeAsync(0);
  };
  return { node, scheduler, add, finish, listKinds: () => delivered.map(({ event }) => event.kind) };
}

test('a running clock hands out one event at a time when it is due, and an overdue timer first', async () => {
  const { scheduler, add, finish, listKinds } = createScheduler(false);
  add(MESSAGE, 5);
  add(MESSAGE, 6);
  add(TICK, 8);
  scheduler.pump();
  vi.advanceTimersByTime(4);
  expect(listKinds()).toEqual([]);
  vi.advanceTimersByTime(10);
  expect(listKinds()).toEqual(['message']);
  await finish();
  expect(listKinds()).toEqual(['message', 'timer']);
});

test('a paused clock jumps to the next event or to its limit, and later resumes from there', async () => {
  const { scheduler, add, finish } = createScheduler(true);
  add(TICK, 100);
  vi.advanceTimersByTime(1000);
  expect(await scheduler.handleNext(40)).toBe(false);
  expect(scheduler.nowMs).toBe(40);
  const isHandled = scheduler.handleNext(500);
  await finish();
  expect([await isHandled, scheduler.nowMs]).toEqual([true, 100]);
  scheduler.resume();
  vi.advanceTimersByTime(7);
  expect(scheduler.nowMs).toBe(107);
});

test('at full speed, no message gets between the ticks of a forced timeout', async () => {
  const { node, scheduler, add, finish, listKinds } = createScheduler(false);
  const recorder = new StepRecorder([node], scheduler, undefined, { fields: new Set(), counters: new Set() });
  add(TICK, 10);
  const response = forceTimeout(node, scheduler, recorder);
  await vi.advanceTimersByTimeAsync(0);
  add(MESSAGE, 0);
  add(TICK, 20);
  await finish();
  await finish(1);
  expect(listKinds()).toEqual(['timer', 'timer', 'message']);
  expect(await response).toMatch(/^forced timer "tick" 2 times/);
});
