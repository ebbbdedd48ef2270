/**
 * Tests `oxide-kv snapshot save` and `restore` with an interrupted save, repeated restores, a sharded store and the LSM
 * engine.
 */

import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { run } from '../../../src/cli/main.ts';
import { connect } from '../../../src/client/connect.ts';
import { Cluster } from '../../../src/index.ts';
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
    const interruptedSignals = { stopped: Promise.resolve(), isStopped: true, release: () => undefined };
    expect(
      await run(['snapshot', 'save', path], { ...createFakeContext({ env }), watchSignals: () => interruptedSignals }),
    ).toBe(130);
    expect(readFileSync(path).equals(olderBackup)).toBe(true);
    expect(readdirSync(folder).filter((name) => name.startsWith('kept'))).toEqual(['kept.db']);
    await cluster.stop();
  });

  testRestore(['lsm']);
});
