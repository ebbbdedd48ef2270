/** Tests the clock that the demo's threads share. Two instances on one buffer stand for two threads. */

import { performance } from 'node:perf_hooks';
import { expect, onTestFinished, test, vi } from 'vitest';
import { SharedClock } from '../../src/cluster/shared-clock.ts';

function createClocks(): { supervisor: SharedClock; node: SharedClock; setRealMs: (ms: number) => void } {
  const now = vi.spyOn(performance, 'now').mockReturnValue(0);
  onTestFinished(() => now.mockRestore());
  const supervisor = new SharedClock();
  return { supervisor, node: new SharedClock(supervisor.buffer), setRealMs: (ms) => void now.mockReturnValue(ms) };
}

test('a pause of ten minutes is not counted, even by a thread that does not look at the clock meanwhile', () => {
  const { supervisor, node, setRealMs } = createClocks();
  const { originMs } = node;
  setRealMs(2000);
  supervisor.setState('paused');
  setRealMs(602_000);
  expect(supervisor.nowMs()).toBeCloseTo(2000, 2);
  expect(supervisor.originMs - originMs).toBeCloseTo(600_000, 2);

  supervisor.setState('running');
  setRealMs(602_500);
  expect(node.nowMs()).toBeCloseTo(2500, 2);
});

test('a thread can stop the clock of a step for all, but not that of a running cluster', () => {
  const { supervisor, node, setRealMs } = createClocks();
  node.stopAdvancing();
  expect(supervisor.state).toBe('running');

  supervisor.setState('advancing');
  setRealMs(700);
  node.stopAdvancing();
  setRealMs(900);
  expect(supervisor.state).toBe('paused');
  expect(supervisor.nowMs()).toBeCloseTo(700, 2);
});

test('the clock does not go back for a thread that was interrupted after it had read the real time', () => {
  const { supervisor, node, setRealMs } = createClocks();
  setRealMs(1000);
  const latestMs = supervisor.nowMs();
  setRealMs(990);
  expect(node.nowMs()).toBe(latestMs);
});
