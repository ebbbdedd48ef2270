/** A run in virtual time with writes, a crash and a partition, which tests replay. */
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { NodeHost } from '../../../src/sim/engine/host.ts';
import { InProcessHost } from '../../../src/sim/engine/in-process-host.ts';
import type { Position } from '../../../src/sim/time-travel/recording.ts';
import { VirtualRun } from '../../../src/sim/time-travel/virtual-run.ts';

export const NODES = [1, 2, 3];
const SEED = 'again';

export function createHost(): NodeHost {
  return new InProcessHost({ seed: SEED });
}

export function startRun(): VirtualRun {
  const run = new VirtualRun({
    settings: {
      nodes: NODES,
      initialMembers: NODES,
      seed: 1,
      cluster: 'test',
      engine: 'memory',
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
 * Performs writes, a crash and a partition at fixed virtual times. Timers send the writes. A replay repeats the
 * recorded writes without these timers.
 *
 * @param firstStep the step to begin with, which is not 0 if the run was replayed up to that step
 * @returns the position before each step, and the final position
 */
export function runScenario(run: VirtualRun, firstStep = 0): readonly Position[] {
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
