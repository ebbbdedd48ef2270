/** Starts the simulated cluster on which tests play lessons. */
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

/** Starts a cluster for many runs, with its disks in memory. */
export async function startExecutor(): Promise<Executor> {
  return new Executor(await VirtualCluster.start({ nodes: 5, seed: 1, mutantRegistry }));
}
