/** Tests that a run in virtual time can be replayed from its seed and its actions. */
import { createPut } from '../../../src/kv/operation.ts';
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Position } from '../../../src/sim/time-travel/recording.ts';
import { VirtualRun } from '../../../src/sim/time-travel/virtual-run.ts';
import { at } from '../../../src/lib/assert.ts';
import type { NodeHost } from '../../../src/sim/engine/host.ts';
import { InProcessHost } from '../../../src/sim/engine/in-process-host.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { LONG } from '../../support/long.ts';

const NODES = [1, 2, 3];
const SEED = 'again';

function createHost(): NodeHost {
  return new InProcessHost({ seed: SEED });
}

function startRun(): VirtualRun {
  const run = new VirtualRun({
    settings: {
      nodes: NODES,
      initialMembers: NODES,
      seed: 1,
      cluster: 'test',
      engine: 'memory',
      runNumber: 1,
      timeoutOrder: [],
      mutantName: undefined,
    },
    host: createHost(),
    observer: {
      onNodeStarted: () => undefined,
      onTurnFinished: () => undefined,
      onNodeDown: () => undefined,
      onRequestSubmitted: () => undefined,
      onReply: () => undefined,
      onRequestLost: () => undefined,
    },
    onResponse: () => undefined,
    logAction: () => undefined,
    beforeAction: () => undefined,
  });
  for (const node of NODES) run.perform({ kind: 'start', node, bootMs: 0 });
  return run;
}

function write(run: VirtualRun, id: number): void {
  const request = createWriteRequest(createPut('color', `${id}`));
  run.perform({ kind: 'request', node: run.scheduler.leader || 1, id, request, forward: true });
}

/**
 * Performs writes, a crash and a partition at fixed virtual times. Timers send the writes. A replay repeats the recorded writes without these timers.
 *
 * @param firstStep the step to begin with, which is not 0 if the run was replayed up to that step
 * @returns the position before each step, and the final position
 */
function runScenario(run: VirtualRun, firstStep = 0): readonly Position[] {
  const { scheduler } = run;
  const positions: Position[] = [run.position];
  for (let i = firstStep; i < 20; i++) {
    scheduler.setExternalTimer(33.3, () => write(run, i + 1));
    scheduler.run((i + 1) * 60 + 0.123);
    if (i === 8) run.perform({ kind: 'crash', node: scheduler.leader });
    if (i === 10) run.perform({ kind: 'isolate', node: scheduler.runningNodes[0]?.id ?? 0 });
    if (i === 14) run.perform({ kind: 'heal' });
    positions.push(run.position);
  }
  return positions;
}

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

  test('replay() ends in the same state after going back and forward a hundred times', LONG, async () => {
    const run = startRun();
    const positions = runScenario(run);
    for (let i = 0; i < 100; i++) {
      // Multiples of 7 visit all 20 steps, jumping both back and forward.
      const firstStep = (i * 7) % 20;
      await run.replay(createHost(), at(positions, firstStep));
      expect(runScenario(run, firstStep)).toEqual(positions.slice(firstStep));
    }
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
