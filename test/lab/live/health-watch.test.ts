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
