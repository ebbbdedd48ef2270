/** Tests that a run in virtual time can be replayed from its seed and its actions. */
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { NODES, createHost, startRun, runScenario } from './sample-run.ts';

describe('VirtualRun', () => {
  test('replay() reproduces the run', async () => {
    const run = startRun();
    const positions = runScenario(run);
    const finalPosition = run.position;
    await run.replay(createHost(), finalPosition);
    expect(run.position).toEqual(finalPosition);
    await run.replay(createHost(), finalPosition);
    expect(run.position).toEqual(finalPosition);
    // This position lies between the isolation in step 10 and the healing in step 14.
    const partitionedPosition = at(positions, 12);
    await run.replay(createHost(), partitionedPosition);
    expect(run.position).toEqual(partitionedPosition);
    expect(NODES.filter((id) => run.network.isIsolated(id))).toHaveLength(1);
  });

  test('replay() yields to the event loop regularly, however close together the actions are', async () => {
    const run = startRun();
    for (let i = 1; i <= 200; i++) {
      run.perform({ kind: 'command', text: `${i}` });
      run.scheduler.run(i * 2);
    }
    let nowMs = 0;
    // The mocked clock advances by one millisecond on each call.
    vi.spyOn(performance, 'now').mockImplementation(() => nowMs++);
    const setImmediateSpy = vi.spyOn(timers, 'setImmediate');
    syncBuiltinESMExports();
    onTestFinished(() => {
      vi.restoreAllMocks();
      syncBuiltinESMExports();
    });
    await run.replay(createHost(), run.position);
    expect(setImmediateSpy.mock.calls.length).toBeGreaterThan(run.scheduler.stepCount / 20);
  });

  test('replay() rejects a position beyond the end of the recording, and reports when the replay diverges from the original run', async () => {
    const run = startRun();
    runScenario(run);
    const position = run.position;
    const host = createHost();
    await expect(run.replay(host, { ...position, actionCount: 1000 })).rejects.toThrow('the recording is full');
    expect(run.position).toEqual(position);
    await expect(run.replay(host, { ...position, hash: '0' })).rejects.toThrow('The run has diverged before 1.200 s');
  });
});
