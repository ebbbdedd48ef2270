/** Tests the remote client with many pipelined writes, and with nodes that hang. */
import { describe, expect, test } from 'vitest';
import { type UnaryService, HUNG_NODE, getServerEndpoint, openServer } from './servers.ts';
import { service, server, connectClient, NODE_HUNG_AFTER_HANDSHAKE, useServer } from './connect-fixture.ts';

useServer();

describe('remote client: operations', () => {
  test('10,000 pipelined writes are each applied once, over one connection', async () => {
    const kv = await connectClient([getServerEndpoint(server)], { timeoutMs: 30_000 });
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
    const startMs = performance.now();
    const kv = await connectClient([getServerEndpoint(hungNode), getServerEndpoint(server)], {
      timeoutMs: 120_000,
    });
    await kv.set('a', '1');
    expect(performance.now() - startMs).toBeLessThan(20_000);
    expect(service.writeCount).toBe(1);
  });
});
