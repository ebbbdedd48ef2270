/** A cluster behaves the same whether its threads are connected by MessageChannel or by sockets. */

import { once } from 'node:events';
import { type Server, type Socket, connect, createServer } from 'node:net';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Cluster } from '../../src/cluster/cluster.ts';
import { SupervisedNode } from '../../src/cluster/supervised-node.ts';
import { defined } from '../../src/lib/assert.ts';
import type { Address } from '../../src/net/address.ts';
import { listenOn } from '../../src/net/listen.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { until } from '../support/until.ts';
import {
  awaitConvergence,
  awaitVoters,
  catchErrorCode,
  collectEvents,
  expectReplication,
  listFollowers,
  runProgram,
  sharedCluster,
  startCluster,
} from './support.ts';

function getPeerAddress(cluster: Cluster, id: number): Address {
  const node = cluster.node(id);
  return defined(node instanceof SupervisedNode ? node.peerAddress : undefined, 'peer address');
}

async function awaitOtherLeader(cluster: Cluster, oldLeaderId: number): Promise<void> {
  await until('another node leads', () => ![0, oldLeaderId].includes(cluster.view().leader));
}

describe.each(['channel', 'tcp'] as const)('over %s', (transport) => {
  const getCluster = sharedCluster({ transport });

  test('view() reports which transport is in use', async () => {
    expect((await getCluster()).view().transport).toBe(transport);
  });

  test.each<readonly [string, (cluster: Cluster, id: number, other: number) => void]>([
    ['a partition', (cluster, id) => cluster.partition([[id]])],
    ['isolation', (cluster, id) => cluster.isolate(id)],
    ['blocked outgoing links', (cluster, id, other) => cluster.link(id, other, { blocked: true })],
    ['blocked incoming links', (cluster, id, other) => cluster.link(other, id, { blocked: true })],
    ['100 % message loss', (cluster, id, other) => cluster.link(id, other, { loss: 1 })],
    ['a long delay', (cluster, id, other) => cluster.link(id, other, { delayMs: 60_000 })],
  ])('the leader is deposed by %s, and catches up after heal()', async (name, inject) => {
    const cluster = await getCluster();
    const { id } = await cluster.leader();
    for (const other of cluster.nodes) if (other.id !== id) inject(cluster, id, other.id);
    await awaitOtherLeader(cluster, id);
    await cluster.client().set('b', name);
    cluster.heal();
    expect(await cluster.client({ node: id }).getText('b')).toBe(name);
  });
});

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
    const cluster = await Cluster.start({ transport: 'tcp', seed: 1 });
    await cluster.node(1).restart();
    await cluster.client().set('a', '1');
    console.log('done');`);
  expect(result).toEqual({ code: 0, out: 'done\n' });
});

const HOST = '127.0.0.1';

/** Listens until the test ends. Port 0 is any free port. */
async function listen(server: Server, port: number): Promise<number> {
  onTestFinished(() => void server.close());
  return await listenOn(server, { host: HOST, port });
}

describe.each(['channel', 'tcp'] as const)('over %s', (transport) => {
  const getCluster = sharedCluster({ transport });

  test('a large value is replicated over slow and lossy links, even to a node that has just restarted', async () => {
    const cluster = await getCluster();
    for (const from of [1, 2, 3]) {
      for (const to of [1, 2, 3]) if (from !== to) cluster.link(from, to, { delayMs: 5, loss: 0.1 });
    }
    await cluster.node(1).restart();
    await expectReplication(cluster, 'x'.repeat(1_000_000));
  });

  test('a restarted node connects to a frozen peer once that peer thaws', async () => {
    const cluster = await getCluster();
    cluster.node(1).freeze();
    await cluster.node(2).crash();
    await cluster.node(2).restart();
    await cluster.node(3).crash();
    cluster.node(1).thaw();
    await cluster.client().set('a', '1');
    expect(await cluster.client({ node: 1 }).getText('a')).toBe('1');
  });
});

describe('over tcp', () => {
  const transport = 'tcp';

  test('the peer port rejects a connection that does not use the cluster’s shared secret', async () => {
    const cluster = await startCluster({ transport, nodes: 1 });
    const events = collectEvents(cluster);
    const socket = connect(getPeerAddress(cluster, 1)).on('error', () => undefined);
    socket.resume().write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
    await until(
      'the connection is rejected',
      () => socket.destroyed && events.some(({ text }) => text.includes('no secret')),
    );
  });

  test('peer messages are encrypted, and travel only through the sockets', async () => {
    // Every node is told to dial a proxy in place of its peer.
    const targets = new Map<number, Address>();
    const proxyPorts = new Map<number, number>();
    const sockets: Socket[] = [];
    const chunks: Buffer[] = [];
    let isForwarding = true;
    for (const id of [1, 2, 3]) {
      const proxy = createServer((downstream) => {
        const upstream = connect(defined(targets.get(id), 'target'));
        for (const [from, to] of [
          [downstream, upstream],
          [upstream, downstream],
        ] as const) {
          sockets.push(from.setNoDelay(true));
          from.on('data', (chunk: Buffer) => void (isForwarding && chunks.push(chunk) && to.write(chunk)));
          from.on('error', () => undefined).on('close', () => to.destroy());
        }
      });
      proxyPorts.set(id, await listen(proxy, 0));
    }
    // oxlint-disable-next-line typescript/unbound-method -- It is called with its receiver below.
    const { setPeers } = SupervisedNode.prototype;
    const connectSpy = vi.spyOn(SupervisedNode.prototype, 'connect');
    const setPeersSpy = vi.spyOn(SupervisedNode.prototype, 'setPeers');
    setPeersSpy.mockImplementation(function (this: SupervisedNode, peers) {
      for (const { id, address } of peers) targets.set(id, defined(address, 'address'));
      const proxied = peers.map(({ id }) => ({ id, address: { host: HOST, port: proxyPorts.get(id) ?? 0 } }));
      setPeers.call(this, proxied);
    });
    onTestFinished(() => {
      connectSpy.mockRestore();
      setPeersSpy.mockRestore();
      for (const socket of sockets) socket.destroy();
    });

    const cluster = await startCluster({ transport });
    const value = 'readable'.repeat(20_000);
    await cluster.client().set('a', value);
    await until('both followers were sent the value', () => Buffer.concat(chunks).length > 2 * value.length);
    expect(Buffer.concat(chunks).includes('readable')).toBe(false);
    expect(connectSpy).not.toHaveBeenCalled();
    isForwarding = false;
    await until('the leader steps down', () => cluster.view().leader === 0);
    expect(await catchErrorCode(cluster.client({ timeoutMs: 300 }).get('a'))).toBe('unavailable');
  });

  test('a node restarts although its old port is taken, and stop() closes all ports', async () => {
    const [cluster, otherCluster] = await Promise.all([startCluster({ transport }), startCluster({ transport })]);
    const leader = await cluster.leader();
    const { port } = getPeerAddress(cluster, leader.id);
    await leader.crash();
    await listen(
      createServer((socket) => socket.destroy()),
      port,
    );
    await leader.restart();
    await expectReplication(cluster, 'ours');
    expect(await otherCluster.client().getText('a')).toBeUndefined();
    const addresses = cluster.nodes.map(({ id }) => getPeerAddress(cluster, id));
    await cluster.stop();
    for (const address of addresses) {
      await expect(once(connect(address), 'connect')).rejects.toMatchObject({ code: 'ECONNREFUSED' });
    }
  });
});
