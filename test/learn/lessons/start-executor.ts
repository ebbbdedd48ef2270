/** Starts the simulated cluster on which tests play lessons. */

import { onTestFinished } from 'vitest';
import { Executor } from '../../../src/script/executor.ts';
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';

/** Starts a cluster with in-memory disks. The returned executor can be reused for many lessons. */
export async function startExecutor(): Promise<Executor> {
  return new Executor(await VirtualCluster.start({ nodes: 5, seed: 1, mutantRegistry }));
}

/** Starts a cluster that stops when the current test ends. */
export async function openExecutor(): Promise<Executor> {
  const executor = await startExecutor();
  onTestFinished(async () => {
    await executor.close();
    await executor.cluster.stop();
  });
  return executor;
}
