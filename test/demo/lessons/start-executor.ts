/** Starts the simulated cluster on which tests play lessons. */
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

/** Starts a cluster with in-memory disks. The returned executor can be reused for many lessons. */
export async function startExecutor(): Promise<Executor> {
  return new Executor(await VirtualCluster.start({ nodes: 5, seed: 1, mutantRegistry }));
}
