/** Clusters in virtual time without threads of their own: the same runs, and quicker where there are many. */
import type { WorkerOptions } from '../../src/sim/time-travel/worker-host.ts';
import { breaker } from '../../src/sim/mutants/index.ts';
import { InProcessHost } from '../../src/sim/engine/in-process-host.ts';

/** The `makeHost` of such a cluster. */
export function onOneThread(options: WorkerOptions): InProcessHost {
  return new InProcessHost({ ...options, breaker });
}
