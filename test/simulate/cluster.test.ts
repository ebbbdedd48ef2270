/** Tests that `SimulatedCluster` starts and works, as users import it. */
import { expect, onTestFinished, test } from 'vitest';
import { SimulatedCluster } from '../../src/simulate.ts';

test('supports the same methods as `Cluster`, which runs its nodes on threads', async () => {
  const cluster = await SimulatedCluster.start();
  onTestFinished(() => cluster.stop());
  const client = cluster.client();
  const leader = await cluster.leader();
  await client.set('a', '1');
  await leader.crash();
  expect(await client.getText('a')).toBe('1');
  expect((await cluster.leader()).id).not.toBe(leader.id);
  await cluster.reset();
  expect(leader.state).toBe('running');
  expect(await client.getText('a')).toBeUndefined();
  expect((await cluster.addNode()).id).toBe(4);
  await cluster.removeNode(leader.id);
  expect(cluster.nodes).toHaveLength(3);
});

test('refuses a data directory', async () => {
  const options = JSON.parse('{"dataDir":"data"}');
  await expect(SimulatedCluster.start(options)).rejects.toThrow('dataDir');
});
