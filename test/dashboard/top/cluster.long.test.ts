/** Attaches the source of `top` to a real cluster. */

import { expect, onTestFinished, test } from 'vitest';
import { RemoteSource } from '../../../src/dashboard/top/source.ts';
import { Cluster } from '../../../src/index.ts';
import { getStatus } from '../../cluster/support.ts';
import { until } from '../../support/until.ts';
import { PausedDemo } from '../paused-demo.ts';

const PATIENCE = { timeout: 30_000 };

test('it finds the members and their keys, changes no term, index or revision, and outlives its endpoint', async () => {
  const cluster = await Cluster.start({ nodes: 3, clientPorts: true });
  onTestFinished(() => cluster.stop());
  await cluster.client().set('color', 'green');
  const listPositions = (): readonly unknown[] =>
    cluster.view().nodes.map(({ status }) => [status?.raft.term, status?.raft.last.index, status?.revision]);
  await expect.poll(() => cluster.view().nodes.map(({ status }) => status?.revision), PATIENCE).toEqual([2, 2, 2]);
  // Opening a session appends an entry, so the last index would show it.
  const positionsBefore = listPositions();

  const { leader, nodes } = cluster.view();
  const source = new RemoteSource({ readCertificates: undefined });
  onTestFinished(() => source.close());
  source.addEndpoints(nodes.filter(({ id }) => id === leader).map(({ client }) => client));
  const readFrame = async (): Promise<unknown> => {
    await source.updateKeyspace({ filter: '', offset: 0, count: 5 });
    return source.read();
  };
  await expect.poll(readFrame, PATIENCE).toMatchObject({
    summary: { health: 'HEALTHY', leader, voterCounts: [{ upCount: 3 }] },
    keyspace: { rows: [{ key: 'color', value: 'green', differences: [], unknownNodeIds: [] }] },
  });
  await expect.poll(() => source.timeline.listThroughput(source.read().atMs), PATIENCE).toContain(0);
  expect(listPositions()).toEqual(positionsBefore);

  await cluster.node(leader).crash();
  await expect.poll(readFrame, PATIENCE).toMatchObject({
    summary: { health: 'DEGRADED', voterCounts: [{ upCount: 2 }] },
    keyspace: { rows: [{ key: 'color', unknownNodeIds: [leader] }] },
  });
});

test('it takes back no committed write when only a deposed leader is left', async () => {
  // Without check-quorum, a leader that is cut off keeps its role.
  const cluster = await Cluster.start({ nodes: 3, clientPorts: true }, 'paperDemo');
  onTestFinished(() => cluster.stop());
  const client = cluster.client();
  await client.set('x', '1');
  await until('all nodes have x', () => cluster.view().nodes.every(({ status }) => status?.keys === 1));

  const deposedId = cluster.view().leader;
  cluster.isolate(deposedId);
  const revision = await client.set('x', '2');
  await until('the majority has applied the write', () =>
    cluster.view().nodes.every(({ id, status }) => id === deposedId || status?.revision === revision),
  );
  await (await cluster.leader()).crash();
  await until('the third node is a candidate', () =>
    cluster.view().nodes.some(({ status }) => status?.raft.role === 'candidate'),
  );

  const source = new RemoteSource({ readCertificates: undefined });
  onTestFinished(() => source.close());
  source.addEndpoints(cluster.nodes.map((node) => node.client));
  const readFrame = async (): Promise<unknown> => {
    await source.updateKeyspace({ filter: '', offset: 0, count: 5 });
    return source.hasMembers && source.read();
  };
  await expect.poll(readFrame, PATIENCE).toMatchObject({
    summary: { leader: deposedId },
    keyspace: { rows: [{ key: 'x', value: '2', differences: [{ node: deposedId, value: '1' }] }] },
  });
});

test('it takes back no committed write while a pause keeps a returning follower from catching up', async () => {
  const demo = await PausedDemo.start({ nodes: 3, clientPorts: true });
  const { cluster } = demo;
  await demo.run('resume');
  const { leader } = cluster.view();
  const id = leader === 1 ? 2 : 1;
  for (const command of [`isolate n${id}`, 'set a 1']) await demo.run(command);

  const source = new RemoteSource({ readCertificates: undefined });
  onTestFinished(() => source.close());
  source.addEndpoints(cluster.nodes.map((node) => node.client));
  const readValue = async (): Promise<string | undefined> => {
    await source.updateKeyspace({ filter: '', offset: 0, count: 5 });
    return source.hasMembers ? source.read().keyspace.rows[0]?.value : undefined;
  };
  // The leader must have given up on the follower, so that its return takes several steps.
  const isReplicating = (): boolean =>
    getStatus(cluster, leader)?.raft.peers.some((peer) => peer.id === id && peer.mode === 'replicate') === true;
  await until('the follower is not keeping up', () => getStatus(cluster, leader)?.silentPeers.includes(id) === true);
  await expect.poll(readValue, PATIENCE).toBe('1');

  for (const command of ['pause', 'heal']) await demo.run(command);
  const shownValues = new Set<string | undefined>();
  await until('the follower has caught up', async () => {
    await demo.run('step');
    // The source asks the nodes a few times a second.
    for (let i = 0; i < 6; i++) {
      await demo.awaitViews(1);
      shownValues.add(await readValue());
    }
    return isReplicating() && getStatus(cluster, id)?.revision === getStatus(cluster, leader)?.revision;
  });
  expect([...shownValues]).toEqual(['1']);
});
