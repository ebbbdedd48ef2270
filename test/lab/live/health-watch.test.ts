import { expect, test } from 'vitest';
import { CATCH_UP_MS_MAX, HealthWatch } from '../../../src/lab/live/health-watch.ts';
import { LiveNode } from '../../../src/lab/live/live-node.ts';

function createLog(length: number, term = 2) {
  return Array.from({ length }, () => ({ term, command: null }));
}

test('while the cluster runs, a node is behind only if it lacks what was committed two seconds ago', () => {
  const [leader, late, stale] = [new LiveNode(1, []), new LiveNode(2, []), new LiveNode(3, [])];
  const watch = new HealthWatch([leader, late, stale]);
  const task = { node: 1, event: { kind: 'command', command: '' }, createdAtMs: 0, dueMs: 0 } as const;
  stale.state = { ...stale.state, log: createLog(99, 1) };

  for (let index = 1; index <= 50; index++) {
    const { state: before, memory } = leader;
    const atMs = 100 * index;
    leader.state = { ...before, log: createLog(index), commitIndex: index };
    late.state = { ...late.state, log: createLog(index - 1) };
    watch.observe(
      { task, atMs, before, after: leader.state, memoryBefore: memory, memoryAfter: memory, effects: [] },
      false,
    );
    expect(watch.read(atMs, false).behindIds).toEqual(atMs > CATCH_UP_MS_MAX ? [3] : []);
    expect(watch.read(atMs, true).behindIds).toEqual([2, 3]);
  }
  expect(watch.read(5000 + CATCH_UP_MS_MAX, false).behindIds).toEqual([2, 3]);
});

test.each([
  [60, []],
  [1000, [2]],
  [Infinity, [2]],
])('under a load that waits for an overloaded leader, a commit every %d ms leaves behind %j', (commitMs, ids) => {
  const [leader, follower] = [new LiveNode(1, []), new LiveNode(2, [])];
  const watch = new HealthWatch([leader, follower]);
  const task = { node: 1, event: { kind: 'command', command: '' }, createdAtMs: 0, dueMs: 0 } as const;
  leader.hasStarted = true;
  leader.mailbox.status = 'running';

  const endMs = 20_000;
  for (let atMs = 10; atMs <= endMs; atMs += 10) {
    const { state: before, memory } = leader;
    const length = before.log.length + Number(atMs % 50 === 0 && !watch.isOverloaded(1, atMs));
    const commitIndex = Math.min(length, Math.floor(atMs / commitMs));
    leader.state = { ...before, role: 'leader', log: createLog(length), commitIndex };
    follower.state = { ...follower.state, log: createLog(commitIndex) };
    watch.observe(
      { task, atMs, before, after: leader.state, memoryBefore: memory, memoryAfter: memory, effects: [] },
      false,
    );
  }
  expect(watch.read(endMs, false).unreplicatedIds).toEqual(ids);
  expect(leader.state.log.length).toBeGreaterThan(0.7 * (endMs / 50));
});
