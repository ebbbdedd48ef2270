/** Starts a cluster in virtual time whose nodes accept real clients. */
import { onTestFinished } from 'vitest';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

export async function startCluster(): Promise<VirtualCluster> {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 3, clientPorts: true });
  onTestFinished(() => cluster.stop());
  for (let i = 0; i < 3; i++) cluster.time.control('faster');
  return cluster;
}
