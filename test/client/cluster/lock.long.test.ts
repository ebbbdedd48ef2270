/** Tests locks across a long outage, and on a sharded store. */
import { expect, onTestFinished, test } from 'vitest';
import { sleepFor } from '../../../src/client/clock.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';
import { Cluster, type ClusterClient, type FencedClient, sharded } from '../../../src/index.ts';
import { describeLateWork, expectOrderOfArrival } from './lock-suite.ts';

test('applications that elect their leader with a lock elect a new one after a long outage of the cluster', async () => {
  const virtualCluster = await VirtualCluster.start({ nodes: 3, seed: 7 });
  onTestFinished(() => virtualCluster.stop());
  const { time } = virtualCluster;
  const electedNames: string[] = [];
  const failures: unknown[] = [];
  let leaderCount = 0;
  const serve = async (name: string): Promise<never> => {
    const client = virtualCluster.client({ timeoutMs: 1000 });
    const runAsLeader = async (signal: AbortSignal, _token: number, fencedClient: FencedClient): Promise<void> => {
      electedNames.push(name);
      leaderCount += 1;
      if (leaderCount > 1) failures.push(`${name} leads at the same time as another server`);
      try {
        while (!signal.aborted) {
          await fencedClient.set('seen', name);
          await sleepFor(time, 1000);
        }
      } catch (error) {
        expect(error).toMatchObject({ name: 'OxideError' });
      }
      leaderCount -= 1;
    };
    for (;;) await client.lock('leader', runAsLeader);
  };
  for (const name of ['anna', 'ben']) void serve(name).catch((error: unknown) => failures.push(error));
  expect(await time.runFor(60_000, () => electedNames.length === 1)).toBe(true);
  await Promise.all(virtualCluster.nodes.map((node) => node.crash()));
  await time.runFor(30_000, () => false);
  expect({ electionCount: electedNames.length, leading: leaderCount }).toEqual({
    electionCount: 1,
    leading: 0,
  });
  for (const node of virtualCluster.nodes) void node.restart();
  expect(await time.runFor(60_000, () => electedNames.length === 2)).toBe(true);
  expect(failures).toEqual([]);
});

test('a lock on shards serves its waiters in order of arrival', async () => {
  const clusters = await Promise.all([1, 2].map(() => Cluster.start({ nodes: 1 })));
  const openShards = (): ClusterClient[] => clusters.map((cluster) => cluster.client());
  const clients = [sharded(openShards()), sharded(openShards())];
  onTestFinished(async () => {
    await Promise.all(clients.map((client) => client.close()));
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  });
  await expectOrderOfArrival(clients, openShards());
});

describeLateWork([['shards', 2]]);
