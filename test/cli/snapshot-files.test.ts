/** Tests that `oxide-kv snapshot save` and `restore` copy all data from a running cluster into a new one. */
import { execFileSync } from 'node:child_process';
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { run } from '../../src/cli/main.ts';
import { connect } from '../../src/client/connect.ts';
import { Cluster } from '../../src/index.ts';
import { readIdentity } from '../../src/storage/data-directory.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { LONG, makeLongWhere } from '../support/long.ts';
import { type CommandResult, createFakeContext, runInProcess } from './fake-context.ts';

let folder = '';
let file = '';

async function cli(words: readonly string[], endpoint = ''): Promise<CommandResult> {
  return await runInProcess(words, { env: { OXIDE_KV_ENDPOINT: endpoint } });
}

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'oxide-kv-snapshots-'));
  file = join(folder, 'backup.db');
  const cluster = await Cluster.start({ nodes: 1, clientPorts: true });
  const client = cluster.client();
  for (const [key, value] of [
    ['color', 'green'],
    ['color', 'blue'],
    ['size', '3'],
  ] as const) {
    await client.set(key, value);
  }
  await client.set(Uint8Array.of(0xff), Uint8Array.of(0, 0xff));
  const { code, out, err } = await cli(['snapshot', 'save', file], cluster.node(1).client);
  expect({ code, err }).toEqual({ code: 0, err: '' });
  expect(out).toMatch(/^Saved a backup \(.*B\) to .*backup.db\n$/);
  await cluster.stop();
});

afterAll(() => {
  rmSync(folder, { recursive: true, force: true });
});

describe('oxide-kv snapshot', () => {
  test('save leaves nothing but the file', () => {
    expect(readdirSync(folder)).toEqual(['backup.db']);
  });

  test.each(['memory', 'lsm'] as const)(
    'times to live and lock tokens survive two restores of %s',
    makeLongWhere(/lsm/),
    async (engine) => {
      let cluster = await Cluster.start({ nodes: 1, clientPorts: true, engine });
      await cluster.client().set('', 'empty key');
      await cluster.client().set('short', 'x', { ttlMs: 600_001 });
      let token = 0;
      for (const round of [1, 2, 3]) {
        const client = cluster.client();
        const env = cluster.node(1).client;
        const next = await client.lock('lock', (_, held) => held);
        expect(next).toBeGreaterThan(token);
        token = next;
        expect(await client.getText('')).toBe('empty key');
        const { ttlMs }: { readonly ttlMs?: number } = JSON.parse(
          (await cli(['export', '-', '--prefix', 'short'], env)).out,
        );
        expect(ttlMs).toBeGreaterThan(500_000);
        expect(ttlMs).toBeLessThanOrEqual(601_000);
        const data = join(folder, `round-${engine}-${round}`);
        expect(await cli(['snapshot', 'save', `${data}.db`], env)).toMatchObject({ code: 0, err: '' });
        await cluster.stop();
        if (round === 3) break;
        await cli(['snapshot', 'restore', `${data}.db`, '--data', data, '--nodes', '1', '--engine', engine]);
        cluster = await Cluster.start({ dataDir: data, clientPorts: true });
      }
    },
  );

  test('the clusters of a sharded store are saved and restored one by one', LONG, async () => {
    const keys = ['k1', 'k2', 'k3', 'k4', 'k5', 'k6'];
    const old = await Promise.all([1, 2].map(() => Cluster.start({ nodes: 1, clientPorts: true })));
    const writer = await connect(old.map((cluster) => cluster.node(1).client).join('+'));
    for (const key of keys) await writer.set(key, key);
    await writer.close();
    const restored: Cluster[] = [];
    for (const [i, cluster] of old.entries()) {
      const data = join(folder, `shard-${i}`);
      await cli(['snapshot', 'save', `${data}.db`], cluster.node(1).client);
      await cluster.stop();
      await cli(['snapshot', 'restore', `${data}.db`, '--data', data, '--nodes', '1']);
      restored.push(await Cluster.start({ dataDir: data, clientPorts: true }));
    }
    const reader = await connect(restored.map((cluster) => cluster.node(1).client).join('+'));
    expect(await Promise.all(keys.map((key) => reader.getText(key)))).toEqual(keys);
    await reader.close();
    await Promise.all(restored.map((cluster) => cluster.stop()));
  });

  test('save skips a dead endpoint, and keeps the older file when it is interrupted', async () => {
    const cluster = await Cluster.start({ nodes: 1, clientPorts: true });
    const env = { OXIDE_KV_ENDPOINT: `127.0.0.1:1,${cluster.node(1).client}` };
    const path = join(folder, 'kept.db');
    expect(await runInProcess(['snapshot', 'save', path], { env })).toMatchObject({ code: 0 });
    const older = readFileSync(path);
    await cluster.client().set('newer', '1');
    const signal = { stopped: Promise.resolve(), isStopped: true, release: () => undefined };
    expect(
      await run(['snapshot', 'save', path], { ...createFakeContext({ env }), watchSignals: () => signal }),
    ).toBe(130);
    expect(readFileSync(path).equals(older)).toBe(true);
    expect(readdirSync(folder).filter((name) => name.startsWith('kept'))).toEqual(['kept.db']);
    await cluster.stop();
  });

  test.each(['memory', 'lsm'] as const)(
    'restore makes a new cluster of engine %s',
    makeLongWhere(/lsm/),
    async (engine) => {
      const data = join(folder, `restored-${engine}`);
      const ended = await cli(['snapshot', 'restore', file, '--data', data, '--engine', engine, '--json']);
      expect(ended).toMatchObject({ code: 0, err: '' });
      expect(JSON.parse(ended.out)).toMatchObject({
        ok: true,
        data,
        nodes: 3,
        engine,
        keys: 3,
        leases: 0,
        revision: 5,
      });
      expect((await cli(['inspect', data, '--verify'])).code).toBe(0);
      const cluster = await Cluster.start({ dataDir: data });
      const client = cluster.client();
      expect(cluster.nodes).toHaveLength(3);
      expect(await client.getText('color')).toBe('blue');
      expect(await client.getText('size')).toBe('3');
      expect(await client.get(Uint8Array.of(0xff))).toEqual(Buffer.of(0, 0xff));
      expect(await client.scan('')).toHaveLength(3);
      const added = await cluster.addNode();
      await client.set('color', 'red');
      await cluster.transferLeader(added.id);
      expect(await client.getText('color')).toBe('red');
      await cluster.stop();
    },
  );

  test('two clusters restored from one backup have different identities', async () => {
    const names: unknown[] = [];
    for (const name of ['one', 'two']) {
      const words = ['snapshot', 'restore', file, '--data', join(folder, name), '--nodes', '1', '--json'];
      const { cluster }: { readonly cluster?: unknown } = JSON.parse((await cli(words)).out);
      names.push(cluster);
    }
    expect(typeof names[0]).toBe('string');
    expect(names[0]).not.toBe(names[1]);
  });

  test('restore gives the cluster the requested name, if it is valid', async () => {
    const words = ['snapshot', 'restore', file, '--nodes', '1', '--data'];
    const named = await cli([...words, join(folder, 'named'), '--cluster', 'blue', '--json']);
    expect(JSON.parse(named.out)).toMatchObject({ ok: true, cluster: 'blue' });
    expect(readIdentity(new NodeFileSystem(), join(folder, 'named', 'node-1'))?.cluster).toBe('blue');
    const refused = await cli([...words, join(folder, 'misnamed'), '--cluster', '1=a,2=b']);
    expect(refused).toMatchObject({
      code: 64,
      err: expect.stringContaining('Option --cluster is "1=a,2=b"'),
    });
  });

  test('restore takes a pipe and symbolic links, and prints a command that can be pasted', async () => {
    const [link, target, data] = ['latest', "it's a", 'data'].map((name) => join(folder, name));
    if (link === undefined || target === undefined || data === undefined) throw new Error('three names');
    symlinkSync('backup.db', link);
    symlinkSync(target, data);
    const { code, out } = await cli(['snapshot', 'restore', link, '--data', data, '--nodes', '1']);
    expect(code).toBe(0);
    const command = `printf %s ${out.trimEnd().split('--data ')[1]}`;
    expect(execFileSync('sh', ['-c', command], { encoding: 'utf8' })).toBe(target);
    expect(readdirSync(data)).toEqual(['cluster.json', 'node-1']);
    const words = ['snapshot', 'restore', '-', '--data', join(folder, 'piped'), '--nodes', '3'];
    const piped = await runInProcess(words, { stdin: readFileSync(file) });
    expect(piped.out).toMatch(/^Restored 3 keys /);
    expect(piped.out).toMatch(/ --id 1 --cluster \S+ --addr HOST:PORT --peers 2=HOST:PORT 3=HOST:PORT\n$/);
    // The command must also work for an empty directory, with --join.
    const tree = await cli(['snapshot', 'restore', file, '--data', join(folder, 'tree'), '--engine', 'lsm']);
    expect(tree.out).toMatch(/ --id 1 --cluster \S+ --engine lsm --addr HOST:PORT /);
  });

  test('restore rejects a clock that is behind the backup, because lock tokens would repeat', async () => {
    const later = join(folder, 'later.snapshot');
    writeFileSync(later, readFileSync(file));
    const tomorrowSeconds = Date.now() / 1000 + 86_400;
    utimesSync(later, tomorrowSeconds, tomorrowSeconds);
    expect(await cli(['snapshot', 'restore', later, '--data', join(folder, 'early')])).toMatchObject({
      code: 1,
      err: expect.stringMatching(/the file is newer; set the clock first\n$/),
    });
  });

  test('restore rejects an existing directory and a damaged file, and leaves nothing behind', async () => {
    const taken = join(folder, 'taken');
    mkdirSync(taken);
    writeFileSync(join(taken, 'mine'), '');
    expect(await cli(['snapshot', 'restore', file, '--data', taken])).toMatchObject({
      code: 1,
      err: `oxide-kv: Cannot restore to "${taken}": it exists, and is not an empty directory\n`,
    });
    const inTheWay = await cli(['snapshot', 'restore', file, '--data', join(taken, 'mine')]);
    expect(inTheWay).toMatchObject({
      code: 1,
      err: expect.stringMatching(/it exists, and is not an empty dir/),
    });
    const bad = join(folder, 'bad.snapshot');
    writeFileSync(bad, readFileSync(file, 'latin1').replace('blue', 'blew'), 'latin1');
    const nowhere = join(folder, 'nowhere');
    const { code, err } = await cli(['snapshot', 'restore', bad, '--data', nowhere]);
    expect(code).toBe(1);
    expect(err).toMatch(/^oxide-kv: Cannot restore ".*bad.snapshot": its SHA-256 is wrong\n$/);
    expect(readdirSync(folder).filter((name) => name.startsWith('nowhere'))).toEqual([]);
    expect((await cli(['snapshot', 'restore', join(folder, 'no'), '--data', nowhere])).err).toMatch(/ENOENT/);
  });

  test.each([['snapshot keep'], ['snapshot save'], ['snapshot restore x'], ['snapshot restore x --nodes 0']])(
    '%s is a usage error',
    async (line) => {
      expect((await cli(line.split(' '))).code).toBe(64);
    },
  );
});
