/** Tests export and import on a sharded store, and clusters that do not form one sharded store. */
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { connect } from '../../../src/client/connect.ts';
import { at } from '../../../src/lib/assert.ts';
import { catchErrorCode, sendLine } from '../../cluster/support.ts';
import { clusters, folder, a, b, c, runCommand, KEYS, useClusters } from './shards-fixture.ts';

useClusters();

async function expectConnectRejected(endpoint: string, message: RegExp): Promise<void> {
  await expect(connect(endpoint)).rejects.toMatchObject({
    code: 'bad_request',
    message: expect.stringMatching(message),
  });
}

describe('commands on two clusters', () => {
  test('export the keys of both clusters, and import them into a different set of clusters', async () => {
    for (const key of KEYS) await runCommand(['set', key, key, '--ttl', '1h']);
    const file = join(folder, 'all.jsonl');
    expect((await runCommand(['export', file])).code).toBe(0);
    await Promise.all(clusters.map((cluster) => cluster.reset()));
    expect(await runCommand(['import', file], `${a}+${b}+${c}`)).toMatchObject({
      code: 0,
      out: 'Imported 6 keys\n',
    });
    const lines = (await runCommand(['scan', '--json'], `${c}+${b}+${a}`)).out.trimEnd().split('\n');
    const keyValues = lines.map((line): { key?: string; ttlMs?: number } => Object(JSON.parse(line)));
    expect(keyValues.map(({ key }) => key)).toEqual(KEYS);
    expect(keyValues.every(({ ttlMs = 0 }) => ttlMs > 3_000_000)).toBe(true);
  });

  test('import skips the internal keys of a cluster', async () => {
    for (const key of KEYS) await runCommand(['set', key, key]);
    const beginTxRequest = { tx_id: 't1', ops: [{ Put: { key: 'extra', value: '1' } }] };
    expect(await sendLine(a, { BeginTx: beginTxRequest })).toMatchObject({ status: 'ok' });
    const file = join(folder, 'one.jsonl');
    expect((await runCommand(['export', file], a)).code).toBe(0);
    const { deleted }: { deleted?: number } = Object(
      JSON.parse((await runCommand(['del', '--prefix', '', '--json'], a)).out),
    );
    expect(deleted).toBeGreaterThan(1);
    expect(await runCommand(['import', file])).toEqual({
      code: 0,
      out: `Imported ${deleted} keys; skipped 2 internal keys of the exported store\n`,
      err: '',
    });
    expect((await runCommand(['scan', '--keys-only'])).out).toBe(`extra\n${KEYS.join('\n')}\n`);
    // When the target is a single cluster, the import also restores the key that records the outcome of transaction t1.
    // The transaction therefore cannot run a second time there.
    expect((await runCommand(['import', file, '--json'], c)).out).toBe(
      `{"ok":true,"lines":${Number(deleted) + 2},"keys":${Number(deleted) + 1},"skipped":1,"set":${Number(deleted) + 1}}\n`,
    );
  });
});

describe('while a cluster is down', () => {
  test('a client that connects while a cluster is down rejects that cluster later if it is not a shard of the same store', async () => {
    await (await connect(`${a}+${b}`)).close();
    const node = at(clusters, 2).node(1);
    await node.crash();
    const client = await connect(`${a}+${c}`, { wait: false });
    await node.restart();
    await expect.poll(() => catchErrorCode(client.scan(''))).toBe('bad_request');
    await client.close();
  });
});

describe('clusters that do not form one sharded store', () => {
  test('are rejected if one holds unsharded keys, is listed twice, is not a shard, or has an empty endpoint', async () => {
    await runCommand(['set', 'own', '1'], c);
    await expectConnectRejected(`${a}+${c}`, /cluster 2 already contains keys: `export` them, and `import` them/);
    await (await connect(`${a}+${b}`)).close();
    await expectConnectRejected(`${a}+${a}`, /listed twice/);
    await expectConnectRejected(`${b}+${c}`, /cluster 2 already contains keys/);
    await clusters[2]?.reset();
    await expectConnectRejected(`${a}+${b}+${c}`, /cluster 3 is not a shard/);
    await expectConnectRejected(`${a}+`, /"" is not an endpoint/);
  });

  test('are rejected if they are only some of the shards, also after several clients have initialized the shards concurrently', async () => {
    const endpoints = [`${a}+${b}+${c}`, `${c}+${b}+${a}`, `${b}+${a}+${c}`];
    const clients = await Promise.all(endpoints.map((endpoint) => connect(endpoint)));
    await clients[0]?.transaction((tx) => KEYS.forEach((key) => tx.set(key, '1')));
    for (const client of clients) expect(await client.scan('')).toHaveLength(KEYS.length);
    await expectConnectRejected(`${a}+${b}`, /cluster 1 belongs to a different set of shards: list exactly/);
    await Promise.all(clients.map((client) => client.close()));
  });
});
