/** Runs the steps of a test in virtual time, where durations do not depend on the machine. */

import { onTestFinished } from 'vitest';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';

const WORK_MS_MAX = 60_000;

/** Starts a simulated cluster, and advances its time until `work` has ended. */
export async function runInVirtualTime(nodes: number, work: (cluster: VirtualCluster) => Promise<void>): Promise<void> {
  const cluster = await VirtualCluster.start({ nodes, seed: 7 });
  onTestFinished(() => cluster.stop());
  await awaitInVirtualTime([cluster], work(cluster));
}

/**
 * Advances the time of the clusters until a promise has settled, and returns its result. Several clusters share no
 * clock, so they take short steps in turn.
 */
export async function awaitInVirtualTime<T>(clusters: readonly VirtualCluster[], promise: Promise<T>): Promise<T> {
  let hasSettled = false;
  promise.finally(() => (hasSettled = true)).catch(() => undefined);

  const stepMs = clusters.length === 1 ? WORK_MS_MAX : 5;
  for (let elapsedMs = 0; elapsedMs < WORK_MS_MAX; elapsedMs += stepMs) {
    for (const { time } of clusters) if (await time.runFor(stepMs, () => hasSettled)) return await promise;
  }
  throw new Error(`The work has not ended after ${WORK_MS_MAX} ms of virtual time`);
}
