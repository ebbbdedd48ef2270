/** Tests snapshots, membership changes and reopened directories in a cluster whose threads are connected by sockets. */
import { expect, test } from 'vitest';
import { defined } from '../../src/lib/assert.ts';
import {
  awaitConvergence,
  collectEvents,
  expectReplication,
  listFollowers,
  startCluster,
  temporaryDirectory,
  until,
  awaitVoters,
  runProgram,
} from './support.ts';

test.each(['memory', 'lsm'] as const)('lagging and new members get a snapshot of the %s engine', async (engine) => {
  const cluster = await startCluster({ transport: 'tcp', engine });
  const events = collectEvents(cluster);
  const expectSnapshot = async (id: number): Promise<void> => {
    await until(`n${id} is sent a snapshot`, () =>
      events.some(({ text }) => text.includes(`sends n${id} its snapshot`)),
    );
    expect(await cluster.client({ node: id }).getText('z')).toHaveLength(700_000);
  };
  const laggingNode = defined(listFollowers(cluster)[0], 'follower');
  await laggingNode.crash();
  for (const key of ['x', 'y', 'z']) await cluster.client().set(key, key.repeat(700_000));
  for (const node of cluster.nodes.filter((each) => each !== laggingNode)) {
    await node.compact();
  }
  await laggingNode.restart();
  await expectSnapshot(laggingNode.id);
  await expectSnapshot((await cluster.addNode()).id);
  await cluster.node(1).wipe();
  await expectSnapshot((await cluster.replaceNode(1)).id);
  await cluster.removeNode(2);
  await awaitVoters(cluster, [3, 4, 5]);
  await expectReplication(cluster, '1');
});

test('a cluster restarts from its data directory with different ports, and with a different transport', async () => {
  const dataDir = temporaryDirectory();
  let lastValue: string | undefined;
  for (const [run, kind] of (['tcp', 'tcp', 'channel', 'tcp'] as const).entries()) {
    const cluster = await startCluster({ transport: kind, dataDir, ...(run === 0 ? { nodes: 1 } : {}) });
    expect(await cluster.client().getText('a')).toBe(lastValue);
    if (run % 2 === 0) await cluster.addNode();
    lastValue = String(run);
    await expectReplication(cluster, lastValue);
    await awaitConvergence(cluster);
    await cluster.stop();
  }
});

test('a cluster without client ports does not keep the process alive', async () => {
  const result = await runProgram(`
    const cluster = await Cluster.start({ transport: 'tcp' });
    await cluster.node(1).restart();
    await cluster.client().set('a', '1');
    console.log('done');`);
  expect(result).toEqual({ code: 0, out: 'done\n' });
});
