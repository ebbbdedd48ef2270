/**
 * Tests that stopping a cluster leaks nothing and settles all pending calls, and that a failed start gives its reason.
 */
import { existsSync, readdirSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { ClientTimeouts } from '../support/client-timeouts.ts';
import { findFreePorts } from '../support/ports.ts';
import {
  catchErrorCode,
  collectEvents,
  runProgram,
  sharedCluster,
  startCluster,
  temporaryDirectory,
  until,
} from './support.ts';

const getCluster = sharedCluster();

describe('Cluster.start() and stop()', () => {
  test('leave no thread, timer, port or file, so the program exits by itself', async () => {
    const { code, out } = await runProgram(`
      const cluster = await Cluster.start({ nodes: 3, clientPorts: true });
      const client = cluster.client();
      await client.set('a', 'b');
      await cluster.nodes[0].crash();
      await client.get('a');
      await cluster.stop();
      console.log([cluster.dataDir, ...cluster.nodes.map((node) => node.client)].join(' '));
    `);
    expect(code, out).toBe(0);
    const [dataDir, ...addresses] = out.trim().split(' ');
    expect(dataDir).toContain('oxide-kv-');
    expect(existsSync(dataDir ?? '')).toBe(false);
    expect(addresses).toHaveLength(3);
    for (const address of addresses) {
      const server = createServer();
      await new Promise<void>((resolve, reject) => {
        server.once('error', reject);
        server.listen(Number(address.split(':')[1]), '127.0.0.1', resolve);
      });
      await new Promise((resolve) => server.close(resolve));
    }
  });

  test('reject all later calls, so a stopped cluster no longer touches its data', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 1, dataDir });
    const node = cluster.node(1);
    await node.crash();
    expect(await catchErrorCode(node.compact())).toBe('unavailable');
    const waiting = catchErrorCode(cluster.leader());
    await cluster.stop();
    expect(await waiting).toBe('closed');
    const calls = [cluster.leader(), cluster.addNode(), cluster.reset(), node.restart(), node.wipe()];
    expect(await Promise.all(calls.map(catchErrorCode))).toEqual(calls.map(() => 'closed'));
    expect(readdirSync(join(dataDir, 'node-1'))).not.toEqual([]);
  });

  test('keep the data in dataDir, even if a node has crashed, and allow stop() to be called twice', async () => {
    const dataDir = temporaryDirectory();
    const first = await startCluster({ nodes: 1, dataDir });
    await first.client().set('a', 'kept');
    await Promise.all([first.stop(), first.stop()]);
    expect(first.view().nodes.map((node) => node.state)).toEqual(['stopped']);
    const second = await startCluster({ dataDir });
    expect(await second.client().getText('a')).toBe('kept');
    await second.node(1).crash();
    await second.stop();
    const third = await startCluster({ dataDir });
    expect(await third.client().getText('a')).toBe('kept');
  });
});

describe('Cluster.start() rejects', () => {
  test('a directory that this process uses', async () => {
    const dataDir = temporaryDirectory();
    const first = await startCluster({ nodes: 1, dataDir });
    await expect(Cluster.start({ nodes: 1, dataDir })).rejects.toThrow(`in use by process ${process.pid}`);
    await first.client().set('a', 'undisturbed');
    expect(await first.client().getText('a')).toBe('undisturbed');
  });

  test('a port that is in use if strict is set, and otherwise moves to the next free ports and emits an event', async () => {
    const basePort = await findFreePorts(8);
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(basePort + 1, '127.0.0.1', resolve));
    onTestFinished(() => void server.close());
    const strictStart = Cluster.start({ nodes: 2, clientPorts: { basePort, strict: true } });
    await expect(strictStart).rejects.toThrow(`Cannot listen on 127.0.0.1:${basePort + 1}: the port is taken`);
    const cluster = await startCluster({ nodes: 2, clientPorts: { basePort } });
    expect(cluster.nodes.map((node) => node.client)).toEqual([2, 3].map((offset) => `127.0.0.1:${basePort + offset}`));
    expect(collectEvents(cluster).find(({ kind }) => kind === 'ports')?.text).toContain(
      `using ${basePort + 2}–${basePort + 3}`,
    );
  });
});

describe('no call stays pending forever', () => {
  test('client requests are rejected when the cluster stops', async () => {
    const timeouts = new ClientTimeouts();
    const cluster = await startCluster({ nodes: 1 });
    const client = cluster.client();
    await client.set('a', '1');
    cluster.node(1).freeze();
    const writes = [client.set('a', '2'), client.delete('a'), client.cas('a', '1', '3')];
    const others = [client.get('a'), client.scan(''), cluster.client().set('waits for its session', '1')];
    const codes = Promise.all([...writes, ...others].map((request) => catchErrorCode(request)));
    await timeouts.waitForAttempts(writes.length + others.length);
    await cluster.stop();
    expect(await codes).toEqual(['unknown', 'unknown', 'unknown', 'closed', 'closed', 'closed']);
    expect(await catchErrorCode(client.get('a'))).toBe('closed');
  });
});

describe('Cluster.onView()', () => {
  test('calls back about ten times a second, with a fresh status of every node', async () => {
    const cluster = await getCluster();
    const startMs = performance.now();
    let viewCount = 0;
    const statuses = cluster.nodes.map(() => new Set<unknown>());
    const unsubscribe = cluster.onView((view) => {
      viewCount += 1;
      for (const [i, node] of view.nodes.entries()) statuses[i]?.add(node.status);
    });
    // A busy machine delays this timer as much as that of the cluster.
    let tickCount = 0;
    const timer = setInterval(() => (tickCount += 1), 100);
    onTestFinished(() => clearInterval(timer));

    await until('the timer has fired ten times', () => tickCount >= 10);
    expect(viewCount).toBeGreaterThanOrEqual(8);
    await until('every node has reported four times', () => statuses.every(({ size }) => size >= 4));
    const elapsedSeconds = (performance.now() - startMs) / 1000;
    expect(viewCount / elapsedSeconds).toBeLessThanOrEqual(20);
    for (const { size } of statuses) expect(size / elapsedSeconds).toBeLessThanOrEqual(14);

    unsubscribe();
    const finalCount = viewCount;
    await new Promise((resolve) => onTestFinished(cluster.onView(resolve)));
    expect(viewCount).toBe(finalCount);
  });
});
