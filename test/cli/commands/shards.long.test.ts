/**
 * Tests commands on a sharded store, in which each cluster is one shard and `+` separates the endpoints of the
 * clusters.
 */

import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { run } from '../../../src/cli/main.ts';
import { connect } from '../../../src/client/connect.ts';
import { buildLockPut } from '../../../src/client/sharding/key-locks.ts';
import { StoreClient } from '../../../src/client/store-client.ts';
import { Cluster } from '../../../src/index.ts';
import { createPut } from '../../../src/kv/operation.ts';
import { at } from '../../../src/lib/assert.ts';
import { SHARD_MARKER_PREFIX } from '../../../src/net/shard-marker.ts';
import { catchErrorCode, sendLine } from '../../cluster/support.ts';
import { sharedDirectory } from '../../support/directories.ts';
import { until } from '../../support/until.ts';
import { type CommandResult, createFakeContext, runInProcess } from '../fake-context.ts';

let clusters: readonly Cluster[] = [];
const folder = sharedDirectory();
/** The client endpoints of the three clusters. */
let [a, b, c] = ['', '', ''];

beforeAll(async () => {
  clusters = await Promise.all([1, 2, 3].map(() => Cluster.start({ nodes: 1, clientPorts: true })));
  [a = '', b = '', c = ''] = clusters.map((cluster) => cluster.node(1).client);
});
beforeEach(async () => {
  await Promise.all(clusters.map((cluster) => cluster.reset()));
});
afterAll(() => Promise.all(clusters.map((cluster) => cluster.stop())));

async function runCommand(argv: readonly string[], endpoint = `${a}+${b}`, stdin = ''): Promise<CommandResult> {
  return await runInProcess(argv, { env: { OXIDE_KV_ENDPOINT: endpoint }, stdin });
}

const KEYS = ['k1', 'k2', 'k3', 'k4', 'k5', 'k6'];

describe('commands on two clusters', () => {
  test('set, get, change and list the keys of both clusters, in whichever order the clusters are listed', async () => {
    for (const key of KEYS) expect(await runCommand(['set', key, key])).toMatchObject({ code: 0 });
    expect((await runCommand(['get', 'k3'], `${b}+${a}`)).out).toBe('k3');
    expect((await runCommand(['scan', '--limit', '5'])).out).toBe(
      KEYS.slice(0, 5)
        .map((key) => `${key}\t${key}\n`)
        .join(''),
    );
    expect((await runCommand(['cas', 'k3', 'k3', 'new'])).code).toBe(0);
    expect((await runCommand(['del', 'k3'])).code).toBe(0);
    expect((await runCommand(['del', '--prefix', 'k', '--json'])).out).toBe('{"ok":true,"deleted":5}\n');
  });

  test('import reports keys that no shard can store, before it sets any', async () => {
    const keys = ['good', '', '\0bytes', 'k'.repeat(16_384)];
    const lines = keys.map((key) => `${JSON.stringify({ key, value: '1' })}\n`).join('');
    const rule = 'in a sharded store, a key must not be empty, begin with \\0, or exceed 65530 bytes';
    for (const argv of [
      ['import', '-', '--dry-run'],
      ['import', '-'],
    ]) {
      expect(await runCommand(argv, undefined, lines)).toEqual({
        code: 1,
        out: '',
        err: `oxide-kv: Cannot import, nothing was set: line 2: ${rule}; line 3: ${rule}; line 4: "key" has 16384 bytes, expected at most 16383\n`,
      });
    }
    expect((await runCommand(['get', 'good'])).code).toBe(1);
    expect(await runCommand(['import', '-', '--prefix', 'g'], undefined, lines)).toMatchObject({ code: 0 });
    expect(await runCommand(['import', '-'], c, lines.replace('kk', 'k'))).toMatchObject({
      code: 0,
      out: 'Imported 4 keys\n',
    });
  });

  test('a cluster remains a shard after all its keys are deleted', async () => {
    for (const key of KEYS) await runCommand(['set', key, key]);
    expect(await runCommand(['del', '--prefix', ''], a)).toMatchObject({ code: 0, out: 'Deleted 3 keys\n' });
    expect((await runCommand(['scan'])).out.split('\n')).toHaveLength(4);
  });

  test('status shows both clusters, but administrative commands require a single cluster', async () => {
    const status = await runCommand(['status']);
    expect(status.code).toBe(0);
    expect(status.out.match(/^NODE/gm)).toHaveLength(2);
    expect(JSON.parse((await runCommand(['status', '--json'])).out)).toMatchObject({
      shards: [{ leader: 1 }, { leader: 1 }],
    });
    for (const argv of [['member', 'list'], ['transfer'], ['snapshot', 'save', join(folder, 'one')]]) {
      expect(await runCommand(argv)).toMatchObject({
        code: 64,
        err: expect.stringContaining('This command needs a single cluster'),
      });
    }
    const client = await connect(`${a}+${b}`);
    await expect(client.status()).rejects.toMatchObject({ code: 'bad_request' });
    await client.close();
  });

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
    // A shard refuses this line, and the command line exports no single shard. But version 0.1.0 did both.
    expect(await sendLine(c, { BeginTx: beginTxRequest })).toMatchObject({ status: 'ok' });
    const shardClient = await connect(`etcd://${a}`);
    for (const { key, value } of await at(clusters, 2).client().scan('')) await shardClient.set(key, value);
    await at(clusters, 2).reset();
    const file = join(folder, 'one.jsonl');
    const records = (await shardClient.scan('')).map(({ key, value }) => ({ key: String(key), value: String(value) }));
    await shardClient.close();
    writeFileSync(file, records.map((record) => `${JSON.stringify(record)}\n`).join(''));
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
    expect((await runCommand(['import', file, '--prefix', '', '--json'], c)).out).toBe(
      `{"ok":true,"lines":${Number(deleted) + 2},"keys":${Number(deleted) + 1},"skipped":1,"set":${Number(deleted) + 1}}\n`,
    );
  });
});

describe.each([1, 2])('scan --watch on %i clusters', (clusterCount) => {
  test('lists in byte order, and then prints each change since the listing once', async () => {
    const endpoint = [a, b].slice(0, clusterCount).join('+');
    const client = await connect(endpoint);
    for (const key of KEYS.toReversed()) await client.set(key, 'old');
    // The shards get revisions that are far apart.
    for (let i = 0; i < 20; i++) await client.set('k1', 'old');

    // The reader takes the first line, and the next one only after all keys have changed.
    const context = createFakeContext({ env: { OXIDE_KV_ENDPOINT: endpoint } });
    const writeAndWait = context.out.writeAndWait.bind(context.out);
    context.out.writeAndWait = async (chunk) => {
      if (context.outSink.text === '') await client.transaction((tx) => KEYS.forEach((key) => tx.set(key, 'new')));
      await writeAndWait(chunk);
    };
    const exit = run(['scan', '--watch', '--limit', '13'], context);
    const listLines = (): string[] => context.outSink.text.split('\n').slice(0, -1);
    await until('the changes are printed', () => listLines().length >= 12);
    await client.delete('k2');
    await client.set('k2', 'beyond the limit');
    await client.close();

    expect(await exit).toBe(0);
    expect(listLines().slice(0, 6)).toEqual(KEYS.map((key) => `${key}\told`));
    expect(listLines().slice(6, 12).toSorted()).toEqual(KEYS.map((key) => `${key}\tnew`));
    expect(listLines().slice(12)).toEqual(['k2']);
  });
});

const refusal = () => ({
  code: 64,
  out: '',
  err: expect.stringMatching(`${a} is one of 2 shards.*\n.*joined with \\+`),
});

describe('commands on one of two shards', () => {
  test('refuse to read or write it as if it were the store', async () => {
    for (const key of KEYS) await runCommand(['set', key, key]);
    const file = join(folder, 'half.jsonl');
    const commands = [
      ['get', 'k1'],
      ['set', 'k1', 'new'],
      ['cas', 'k1', 'k1', 'new'],
      ['scan'],
      ['scan', '--watch'],
      ['export', file],
      ['import', '-'],
    ];
    for (const argv of commands) {
      for (const endpoint of [a, `etcd://${a}`]) {
        expect(await runCommand(argv, endpoint, '{"key":"k1","value":"new"}\n'), argv[0]).toEqual(refusal());
      }
    }
    expect(existsSync(file)).toBe(false);
    expect((await runCommand(['get', 'k1'])).out).toBe('k1');
  });

  test('end a watch that began before the cluster became a shard', async () => {
    const watch = vi.spyOn(StoreClient.prototype, 'watch');
    onTestFinished(() => watch.mockRestore());
    const watching = runCommand(['scan', '--watch', '--limit', '1', 'k'], a);
    await until('the listing has ended', () => watch.mock.calls.length > 0);
    for (const key of KEYS) await runCommand(['set', key, key]);
    expect(await watching).toEqual({ code: 1, out: '', err: expect.stringContaining(`${a} is one of 2 shards`) });
  });

  test('delete its own keys, but do not say that the others are missing', async () => {
    for (const key of KEYS) await runCommand(['set', key, key]);
    const results = await Promise.all(KEYS.map((key) => runCommand(['del', key], a)));
    const deletion = { code: 0, out: 'Deleted\n', err: expect.stringContaining('has deleted nothing on the others') };
    const expected = [deletion, refusal()].flatMap((each) => [each, each, each]);
    expect(results.toSorted((x, y) => x.code - y.code)).toEqual(expected);
  });

  test('show its status and members', async () => {
    await runCommand(['set', 'k1', '']);
    for (const argv of [['status'], ['member', 'list'], ['snapshot']]) expect((await runCommand(argv, a)).code).toBe(0);
  });

  test('are not refused after a failed attempt to make the cluster a shard', async () => {
    await runCommand(['set', 'own', '1'], c);
    expect((await runCommand(['get', 'own'], `${a}+${c}`)).code).not.toBe(0);
    expect((await runCommand(['set', 'k1', ''], a)).code).toBe(0);
  });
});

describe('a join whose client has died between the phases', () => {
  /** The decision is stored on the cluster with the lower number, which is `a`. So the marker of `b` is locked. */
  beforeEach(async () => {
    const [first, second] = clusters.map((cluster) => cluster.client());
    const markerKey = `${SHARD_MARKER_PREFIX}2`;
    const writes = new Map([[markerKey, createPut(markerKey, '1 2')]]);
    const lock = buildLockPut({ coordinator: 'carl', number: 1, home: 1 }, markerKey, {
      reads: new Map(),
      scans: [],
      writes,
    });
    await first?.set(`${SHARD_MARKER_PREFIX}1`, '');
    await second?.set(markerKey, '');
    await second?.set(lock.key, lock.value);
  });

  test('is named in each refusal, and ends as advised', async () => {
    const failure = { out: '', err: expect.stringMatching(/join is unfinished: any request for a key with all their/) };
    for (const endpoint of [b, `etcd://${b}`]) {
      expect(await runCommand(['set', 'k1', ''], endpoint)).toMatchObject(failure);
    }
    expect((await runCommand(['get', 'k1'], `${b}+${c}`)).err).toMatch(/unfinished join.*finishes it/);

    expect(await runCommand(['set', 'k1', ''])).toMatchObject({ code: 0 });
    expect((await runCommand(['get', 'k1'], b)).err).toMatch(/is one of 2 shards, [^.]*keys\n/);
  });

  test('is rolled back if the other cluster has been filled since', async () => {
    expect(await runCommand(['set', 'own', ''], a)).toMatchObject({ code: 0 });
    expect((await runCommand(['get', 'k1'])).err).toContain('cluster 1 already contains keys');
    expect(await runCommand(['set', 'own', ''], b)).toMatchObject({ code: 0 });
  });
});

describe('while a cluster is down', () => {
  test('new clients can use the keys of the other clusters, and are told which cluster is down', async () => {
    for (const key of KEYS) await runCommand(['set', key, key]);
    const node = at(clusters, 1).node(1);
    await node.crash();
    const results = await Promise.all(KEYS.map((key) => runCommand(['get', key])));
    const unavailableKeys = KEYS.filter((_, i) => results[i]?.code !== 0);
    expect(unavailableKeys).toHaveLength(3);
    const err = `oxide-kv: Cannot reach ${b}: connection refused. For the state of the nodes, run \`oxide-kv status\`\n`;
    expect(results.filter(({ code }) => code !== 0)).toEqual(unavailableKeys.map(() => ({ code: 69, out: '', err })));

    const client = await connect(`${b}+${a}`, { wait: false });
    const [availableKey = '', unavailableKey = ''] = [
      KEYS.find((key) => !unavailableKeys.includes(key)),
      unavailableKeys[0],
    ];
    await client.transaction((tx) => tx.set(availableKey, 'new'));
    expect(await client.getText(availableKey)).toBe('new');
    expect(await catchErrorCode(client.set(unavailableKey, 'new'))).toBe('unavailable');
    expect(await catchErrorCode(client.scan(''))).toBe('unavailable');
    await node.restart();
    await expect.poll(() => client.getText(unavailableKey).catch(() => '')).toBe(unavailableKey);
    expect(await client.scan('')).toHaveLength(KEYS.length);
    await client.lock(unavailableKey + unavailableKey, () => client.set(unavailableKey, 'new'));
    await client.close();
  });

  test('the first connection to new clusters fails, because it must mark all of them as shards', async () => {
    await at(clusters, 1).node(1).crash();
    expect(await runCommand(['get', 'k1'])).toMatchObject({
      code: 69,
      err: `oxide-kv: Cannot reach ${b}: connection refused. Start one with \`oxide-kv serve\`\n`,
    });
    expect((await runCommand(['scan'], a)).out).toBe('');
  });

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

async function expectConnectRejected(endpoint: string, message: RegExp): Promise<void> {
  await expect(connect(endpoint)).rejects.toMatchObject({
    code: 'bad_request',
    message: expect.stringMatching(message),
  });
}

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
