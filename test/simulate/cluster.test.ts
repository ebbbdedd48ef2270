/**
 * Tests `SimulatedCluster`. Unless a test calls `advance()`, its clock moves only while a request waits for its
 * response.
 */
import { expect, onTestFinished, test } from 'vitest';
import { SimulatedCluster } from '../../src/simulate.ts';
import { LONG } from '../support/tags.ts';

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

const MINUTE_MS = 60_000;

async function startCluster(): Promise<SimulatedCluster> {
  const cluster = await SimulatedCluster.start();
  onTestFinished(() => cluster.stop());
  return cluster;
}

test('advance() lets a TTL of half an hour expire at once', LONG, async () => {
  const cluster = await startCluster();
  const client = cluster.client();
  await client.set('session', 'ann', { ttlMs: 30 * MINUTE_MS });
  await cluster.advance(29 * MINUTE_MS);
  expect(await client.getText('session')).toBe('ann');
  await cluster.advance(2 * MINUTE_MS);
  expect(await client.getText('session')).toBeUndefined();
});

test('virtual time does not advance while a test waits for something other than a response', LONG, async () => {
  const cluster = await startCluster();
  const [ann, ben] = [cluster.client(), cluster.client()];
  const order: string[] = [];
  const annLock = ann.lock('job', () => new Promise<void>((resolve) => setTimeout(resolve, 50)));
  await ann.set('a', '1');
  const atMs = cluster.view().atMs;
  const benLock = ben.lock('job', () => void order.push('ben'));
  await annLock;
  expect(cluster.view().atMs - atMs).toBeLessThan(100);
  await cluster.advance(1000);
  await benLock;
  expect(order).toEqual(['ben']);
});

test(
  'a write finds a new leader if the old one fails while the cluster is idle and sends no heartbeats',
  LONG,
  async () => {
    const cluster = await startCluster();
    const client = cluster.client();
    await client.set('a', '1');
    await cluster.advance(MINUTE_MS);
    const leader = await cluster.leader();
    cluster.isolate(leader.id);
    await client.set('a', '2');
    cluster.rejoin(leader.id);
    await cluster.advance(MINUTE_MS);
    await (await cluster.leader()).crash();
    await client.set('a', '3');
    expect(await client.getText('a')).toBe('3');
  },
);

test('a simulated cluster rejects an unknown option of a membership change, and changes nothing', LONG, async () => {
  const cluster = await startCluster();
  const options = JSON.parse('{"lerner":true}');
  await expect(cluster.addNode(options)).rejects.toMatchObject({ code: 'bad_request' });
  await expect(cluster.removeNode(1, options)).rejects.toMatchObject({ code: 'bad_request' });
  expect(cluster.nodes.map(({ id }) => id)).toEqual([1, 2, 3]);
});
