import { expect, test } from 'vitest';
import { FloodMeter, SENDS_MAX } from '../../../src/lab/live/flood-meter.ts';
import type { Task } from '../../../src/lab/live/mailbox.ts';

function createMessage(node: number, json: string, atMs: number): Task {
  return { node, event: { kind: 'message', from: 3 - node, json }, createdAtMs: atMs, dueMs: atMs + 5 };
}

/** Two nodes answer each message with another, on a machine that makes only 500 steps per second. */
function isFlood(chainCount: number, entryCount: number, createJson: (hop: number) => string, hopCount = 40): boolean {
  const meter = new FloodMeter();
  let messages = Array.from({ length: chainCount }, () => createMessage(1, '', 0));
  let atMs = 0;
  let excess = 0;
  for (let hop = 0; hop < hopCount; hop++) {
    messages = messages.map((task) => {
      atMs = Math.max(atMs + 2, task.dueMs);
      const answer = createMessage(3 - task.node, createJson(hop), atMs);
      excess = Math.max(excess, meter.addStep({ task, atMs }, [answer], entryCount));
      return answer;
    });
  }
  return excess > SENDS_MAX.burst;
}

test('messages that multiply are a flood on a slow machine too, even if they are numbered', () => {
  expect(isFlood(200, 1000, () => 'again')).toBe(true);
  expect(isFlood(200, 1, String)).toBe(true);
});

test('a leader that goes back through a long log is no flood, and neither is one request at a time', () => {
  expect(isFlood(200, 20, String)).toBe(false);
  expect(isFlood(4, 0, () => 'again', 5000)).toBe(false);
});

test.each([
  [1, true],
  [50, false],
])('a timer that broadcasts every %i ms, but fires 100 ms late, is a flood: %s', (delayMs, expected) => {
  const meter = new FloodMeter();
  const event = { kind: 'timer', name: 'heartbeat' } as const;
  let task: Task = { node: 1, event, createdAtMs: 0, dueMs: delayMs };
  let excess = 0;
  for (let i = 0; i < 200; i++) {
    const atMs = task.dueMs + 100;
    const timer = { ...task, createdAtMs: atMs, dueMs: atMs + delayMs };
    excess = meter.addStep({ task, atMs }, [timer, ...Array.from({ length: 4 }, () => createMessage(2, '', atMs))], 0);
    task = timer;
  }
  expect(excess > SENDS_MAX.burst).toBe(expected);
});
