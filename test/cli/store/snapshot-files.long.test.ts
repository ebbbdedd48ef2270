/**
 * Tests `oxide-kv snapshot save` and `restore` with an interrupted save, an election, repeated restores, a sharded
 * store and the LSM engine.
 */

import { once } from 'node:events';
import { readFileSync, readdirSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { run } from '../../../src/cli/main.ts';
import { downloadBackup } from '../../../src/cli/store/download-backup.ts';
import { connect } from '../../../src/client/connect.ts';
import { Cluster } from '../../../src/index.ts';
import { TIMED_OUT } from '../../../src/net/request-kinds.ts';
import { createNotLeaderReply } from '../../../src/node/requests/replies.ts';
import { StoreService } from '../../server/etcd/store-service.ts';
import { FakeService, STATUS } from '../../server/fake-service.ts';
import { startServer } from '../../server/start-server.ts';
import { findFreePorts } from '../../support/ports.ts';
import { folder, runCommand, testRestore, useBackup } from '../commands/snapshot-suite.ts';
import { createFakeContext, runInProcess } from '../fake-context.ts';

useBackup();

describe('oxide-kv snapshot', () => {
  test.each(['memory', 'lsm'] as const)(
    'TTLs are kept and fencing tokens keep increasing across two restores with the %s engine',
    async (engine) => {
      let cluster = await Cluster.start({ nodes: 1, clientPorts: true, engine });
      await cluster.client().set('', 'empty key');
      await cluster.client().set('short', 'x', { ttlMs: 600_001 });
      let token = 0;
      for (const round of [1, 2, 3]) {
        const client = cluster.client();
        const endpoint = cluster.node(1).client;
        const nextToken = await client.lock('lock', (_, lockToken) => lockToken);
        expect(nextToken).toBeGreaterThan(token);
        token = nextToken;
        expect(await client.getText('')).toBe('empty key');
        const { ttlMs }: { readonly ttlMs?: number } = JSON.parse(
          (await runCommand(['export', '-', '--prefix', 'short'], endpoint)).out,
        );
        expect(ttlMs).toBeGreaterThan(500_000);
        expect(ttlMs).toBeLessThanOrEqual(601_000);
        const data = join(folder, `round-${engine}-${round}`);
        expect(await runCommand(['snapshot', 'save', `${data}.db`], endpoint)).toMatchObject({
          code: 0,
          err: '',
        });
        await cluster.stop();
        if (round === 3) break;
        await runCommand(['snapshot', 'restore', `${data}.db`, '--data', data, '--nodes', '1', '--engine', engine]);
        cluster = await Cluster.start({ dataDir: data, clientPorts: true });
      }
    },
  );

  test('the clusters of a sharded store are saved and restored one by one', async () => {
    const keys = ['k1', 'k2', 'k3', 'k4', 'k5', 'k6'];
    const originalClusters = await Promise.all([1, 2].map(() => Cluster.start({ nodes: 1, clientPorts: true })));
    const writer = await connect(originalClusters.map((cluster) => cluster.node(1).client).join('+'));
    for (const key of keys) await writer.set(key, key);
    await writer.close();
    const restoredClusters: Cluster[] = [];
    for (const [i, cluster] of originalClusters.entries()) {
      const data = join(folder, `shard-${i}`);
      await runCommand(['snapshot', 'save', `${data}.db`], cluster.node(1).client);
      await cluster.stop();
      await runCommand(['snapshot', 'restore', `${data}.db`, '--data', data, '--nodes', '1']);
      restoredClusters.push(await Cluster.start({ dataDir: data, clientPorts: true }));
    }
    const reader = await connect(restoredClusters.map((cluster) => cluster.node(1).client).join('+'));
    expect(await Promise.all(keys.map((key) => reader.getText(key)))).toEqual(keys);
    await reader.close();
    await Promise.all(restoredClusters.map((cluster) => cluster.stop()));
  });

  test('save skips an unreachable endpoint, and keeps the previous backup if it is interrupted', async () => {
    const cluster = await Cluster.start({ nodes: 1, clientPorts: true });
    const env = { OXIDE_KV_ENDPOINT: `127.0.0.1:1,${cluster.node(1).client}` };
    const path = join(folder, 'kept.db');
    expect(await runInProcess(['snapshot', 'save', path], { env })).toMatchObject({ code: 0 });
    const olderBackup = readFileSync(path);
    await cluster.client().set('newer', '1');
    const interruptedSignals = { stopped: Promise.resolve(), isStopped: true, [Symbol.dispose]: () => undefined };
    expect(
      await run(['snapshot', 'save', path], { ...createFakeContext({ env }), watchSignals: () => interruptedSignals }),
    ).toBe(130);
    expect(readFileSync(path).equals(olderBackup)).toBe(true);
    expect(readdirSync(folder).filter((name) => name.startsWith('kept'))).toEqual(['kept.db']);
    await cluster.stop();
  });

  test('save needs no login at a store without authentication', async () => {
    await using cluster = await Cluster.start({ nodes: 1, clientPorts: true });
    const args = ['snapshot', 'save', join(folder, 'no-login.db'), '--user', 'root:example'];
    expect(await runCommand(args, `etcd://${cluster.node(1).client}`)).toMatchObject({ code: 0, err: '' });
  });

  test('save follows the hint of a follower that does not forward', async () => {
    await using cluster = await Cluster.start({ nodes: 3, clientPorts: { forward: false } });
    await cluster.transferLeader(1);
    await cluster.client().set('color', 'green');
    const path = join(folder, 'no-forward.db');
    expect(await runCommand(['snapshot', 'save', path], cluster.node(2).client)).toMatchObject({ code: 0 });
    expect(readFileSync(path, 'latin1')).toContain('green');
  });

  test('save does not follow a hint to another store', async () => {
    await using other = await Cluster.start({ nodes: 1, clientPorts: true });
    const follower = new FakeService();
    const leader = { id: 2, client: other.node(1).client };
    follower.status = { ...STATUS, leader, members: [] };
    follower.intercept = ({ kind }) => (kind === 'query' ? createNotLeaderReply(leader) : undefined);
    const { port } = await startServer(follower);

    const args = ['snapshot', 'save', join(folder, 'other-store.db'), '--timeout', '2s'];
    expect((await runCommand(args, `127.0.0.1:${port}`)).code).not.toBe(0);
    expect(readdirSync(folder).filter((name) => name.startsWith('other-store'))).toEqual([]);
  });

  test('save does not rely on a node that has passed its read on to the leader', async () => {
    const node = new StoreService();
    const result = { kind: 'range', revision: 9, keyValues: [], count: 0, more: false } as const;
    node.intercept = ({ kind }) =>
      kind === 'query' ? { kind: 'read', index: 0, result, confirmedBy: 'index' } : undefined;
    const { port } = await startServer(node);

    const parts = downloadBackup([`127.0.0.1:${port}`], {
      timeoutMs: 60_000,
      signal: new AbortController().signal,
      onWarning: () => undefined,
      findLeader: () => expect.unreachable(),
    });
    await expect(parts.next()).rejects.toThrow('it has only reached revision 1 of 9, so back up another node');
  });

  test('save names the rescue at a leader that cannot confirm a read', async () => {
    const node = new StoreService();
    const status = { ...STATUS, id: 2, raft: { ...STATUS.raft, leader: 2 } };
    node.leader = 2;
    node.intercept = ({ kind }) => (kind === 'query' ? TIMED_OUT : { kind: 'status', status });
    const { port } = await startServer(node);

    const args = ['snapshot', 'save', join(folder, 'unconfirmed.db'), '--timeout', '1s'];
    expect((await runCommand(args, `127.0.0.1:${port}`)).err).toMatch(/is the leader.*inspect DIR/s);
  });

  testRestore(['lsm']);
});

/** Starts three nodes, writes a key, and crashes all but the first. */
async function loseMajority(): Promise<Cluster> {
  const cluster = await Cluster.start({ nodes: 3, clientPorts: true });
  onTestFinished(() => cluster.stop());
  await cluster.client().set('color', 'green');
  for (const id of [2, 3]) await cluster.node(id).crash();
  const readStatus = (): Promise<unknown> => runCommand(['status'], cluster.node(1).client);
  await expect.poll(readStatus).toMatchObject({ err: expect.stringContaining('No leader') });
  return cluster;
}

/** Starts a save that would wait for an hour, and returns once it has said that it waits. */
async function startSave(path: string, endpoints: string, overrides = {}): Promise<{ exitCode: Promise<number> }> {
  const context = { ...createFakeContext({ env: { OXIDE_KV_ENDPOINT: endpoints } }), ...overrides };
  const exitCode = run(['snapshot', 'save', path, '--timeout', '1h'], context);
  await expect.poll(() => context.errSink.text).toMatch(/^Waiting: .* is not ready/);
  return { exitCode };
}

describe('oxide-kv snapshot save without a leader', () => {
  test('waits for the election, also if its node restarts meanwhile', async () => {
    const cluster = await loseMajority();
    const path = join(folder, 'after-election.db');
    const { exitCode } = await startSave(path, cluster.node(1).client);

    await cluster.node(1).crash();
    for (const id of [2, 3, 1]) await cluster.node(id).restart();
    expect(await exitCode).toBe(0);
    expect(readFileSync(path, 'latin1')).toContain('green');
  });

  test('does not spend its timeout on an endpoint that is silent', async () => {
    const cluster = await loseMajority();
    const silentServer = createServer((socket) => socket.on('error', () => undefined).resume());
    const port = await findFreePorts(1);
    await once(silentServer.listen(port, '127.0.0.1'), 'listening');
    onTestFinished(() => void silentServer.close());
    const { exitCode } = await startSave(join(folder, 'silent.db'), `${cluster.node(1).client},127.0.0.1:${port}`);

    await cluster.node(2).restart();
    expect(await exitCode).toBe(0);
  });

  test('can be interrupted while it waits, and leaves no file', async () => {
    const cluster = await loseMajority();
    const interruption = new AbortController();
    const signals = {
      stopped: once(interruption.signal, 'abort'),
      isStopped: false,
      [Symbol.dispose]: () => undefined,
    };
    const path = join(folder, 'interrupted.db');
    const { exitCode } = await startSave(path, cluster.node(1).client, { watchSignals: () => signals });

    signals.isStopped = true;
    interruption.abort();
    expect(await exitCode).toBe(130);
    expect(readdirSync(folder).filter((name) => name.startsWith('interrupted'))).toEqual([]);
  });

  test('advises no rescue if another node has begun to send its backup', async () => {
    const leaderless = await loseMajority();
    const healthy = await Cluster.start({ nodes: 1, clientPorts: true });
    onTestFinished(() => healthy.stop());
    // This is more than the node can send before the consumer has taken the first part.
    for (let i = 0; i < 32; i++) await healthy.client().set(`large/${i}`, 'v'.repeat(1_000_000));
    const parts = downloadBackup([leaderless.node(1).client, healthy.node(1).client], {
      timeoutMs: 60_000,
      signal: new AbortController().signal,
      onWarning: () => undefined,
      findLeader: () => expect.unreachable(),
    });

    await parts.next();
    await healthy.node(1).crash();
    const readRest = async (): Promise<void> => {
      while ((await parts.next()).done !== true);
    };
    await expect(readRest()).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.not.stringContaining('majority'),
    });
  });

  test('advises a rescue only at the end of its timeout', async () => {
    const cluster = await loseMajority();
    const startMs = performance.now();
    const args = ['snapshot', 'save', join(folder, 'never.db'), '--timeout', '2s'];
    expect(await runCommand(args, cluster.node(1).client)).toMatchObject({
      code: 69,
      err: expect.stringContaining('If a majority is lost for good'),
    });
    expect(performance.now() - startMs).toBeGreaterThanOrEqual(2000);
  });
});
