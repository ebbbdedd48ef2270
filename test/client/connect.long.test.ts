/** Tests the remote client with many pipelined writes, and with nodes that hang or are cut off. */
import { describe, expect, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { connect } from '../../src/client/connect.ts';
import { type UnaryService, HUNG_NODE, closeLater, getServerEndpoint, openServer } from './servers.ts';
import { service, server, connectClient, NODE_HUNG_AFTER_HANDSHAKE, useServer } from './connect-fixture.ts';

useServer();

describe('remote client: operations', () => {
  test('10,000 pipelined writes are each applied once, over one connection', async () => {
    const kv = await connectClient([getServerEndpoint(server)]);
    const startMs = performance.now();
    const revisions = await Promise.all(Array.from({ length: 10_000 }, (_, i) => kv.set(`k${i}`, `v${i}`)));
    const elapsedMs = performance.now() - startMs;
    expect(new Set(revisions).size).toBe(10_000);
    expect(service.writeCount).toBe(10_000);
    expect(service.data.size).toBe(10_000);
    expect(server.connectionCount).toBe(1);
    process.stdout.write(`client: 10,000 pipelined writes in ${elapsedMs.toFixed(0)} ms\n`);
  });
});

describe('remote client: finding a node', () => {
  test.each<[string, UnaryService]>([
    ['before the handshake', HUNG_NODE],
    ['after the handshake', NODE_HUNG_AFTER_HANDSHAKE],
  ])('soon leaves a node that hangs %s, despite a long timeout', async (_, node) => {
    const hungNode = await openServer(node);
    // A client that waited for even a small part of this timeout would outlast the test.
    const kv = await connectClient([getServerEndpoint(hungNode), getServerEndpoint(server)], {
      timeoutMs: 3_600_000,
    });
    await kv.set('a', '1');
    expect(service.writeCount).toBe(1);
  });
});

test('a client leaves a leader that is cut off, and a node that restarts in the minority still names the majority', async () => {
  const cluster = await Cluster.start({ nodes: 3, seed: 1, clientPorts: true });
  closeLater({ close: () => cluster.stop() });
  const node = await cluster.leader();
  const kv = await connectClient([node.client], { timeoutMs: 60_000 });
  const changes = kv.watch('a')[Symbol.asyncIterator]();
  await kv.set('a', '1');
  cluster.isolate(node.id);
  await kv.lock('job', () => kv.set('a', '2'));
  expect([(await changes.next()).value, (await changes.next()).value]).toMatchObject([{ version: 1 }, { version: 2 }]);
  await changes.return?.();

  await node.crash();
  await node.restart();
  const newcomer = await connect(node.client, { timeoutMs: 20_000 });
  closeLater(newcomer);
  expect(await newcomer.getText('a')).toBe('2');
});
