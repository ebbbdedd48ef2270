import { expect, test } from 'vitest';
import { FloodMeter, SENDS_MAX } from '../../../src/lab/live/flood-meter.ts';
import type { Task } from '../../../src/lab/live/mailbox.ts';

function createMessage(node: number, json: string, atMs: number): Task {
  return { node, event: { kind: 'message', from: 3 - node, json }, createdAtMs: atMs, dueMs: atMs + 5 };
}

/** Two nodes answer each message with another. */
function isFlood(chainCount: number, entryCount: number, createJson: (hop: number) => string, hopCount = 40): boolean {
  const meter = new FloodMeter();
  let messages = Array.from({ length: chainCount }, () => createMessage(1, '', 0));
  let excess = 0;
  for (let hop = 0; hop < hopCount; hop++) {
    messages = messages.map((task) => {
      const answer = createMessage(3 - task.node, createJson(hop), task.dueMs);
      excess = Math.max(excess, meter.addStep({ task, atMs: task.dueMs }, [answer], entryCount));
      return answer;
    });
  }
  return excess > SENDS_MAX.burst;
}

test('messages that go round in a circle are soon a flood, even if they are numbered', () => {
  expect(isFlood(300, 1000, () => 'again')).toBe(true);
  expect(isFlood(300, 1, String)).toBe(true);
});

test('a leader that goes back through a long log is no flood, and neither is one request at a time', () => {
  expect(isFlood(300, 20, String)).toBe(false);
  expect(isFlood(4, 0, () => 'again', 5000)).toBe(false);
});

test.each([
  [1, true],
  [3, false],
])('a timer that broadcasts every %i ms is a flood: %s', (delayMs, expected) => {
  const meter = new FloodMeter();
  const event = { kind: 'timer', name: 'heartbeat' } as const;
  let excess = 0;
  for (let atMs = 0; atMs < 6000; atMs += delayMs) {
    const task: Task = { node: 1, event, createdAtMs: atMs - delayMs, dueMs: atMs };
    excess = meter.addStep(
      { task, atMs },
      Array.from({ length: 4 }, () => createMessage(2, '', atMs)),
      0,
    );
  }
  expect(excess > SENDS_MAX.burst).toBe(expected);
});
