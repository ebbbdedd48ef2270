/** Runs the steps of a test in virtual time, where durations do not depend on the machine. */
import { expect, onTestFinished } from 'vitest';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';

/** Starts a simulated cluster, and advances its time until `work` has ended. */
export async function runInVirtualTime(nodes: number, work: (cluster: VirtualCluster) => Promise<void>): Promise<void> {
  const cluster = await VirtualCluster.start({ nodes, seed: 7 });
  onTestFinished(() => cluster.stop());

  let hasEnded = false;
  const working = work(cluster).finally(() => (hasEnded = true));
  working.catch(() => undefined);
  expect(await cluster.time.runFor(60_000, () => hasEnded), 'the work has ended').toBe(true);
  await working;
}
