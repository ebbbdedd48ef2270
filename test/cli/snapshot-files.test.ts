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
import { LONG, markMatchingTestsAsLong } from '../support/long.ts';
import { type CommandResult, createFakeContext, runInProcess } from './fake-context.ts';

let folder = '';
let backupFile = '';

async function runCommand(argv: readonly string[], endpoint = ''): Promise<CommandResult> {
  return await runInProcess(argv, { env: { OXIDE_KV_ENDPOINT: endpoint } });
}

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'oxide-kv-snapshots-'));
  backupFile = join(folder, 'backup.db');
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
  const { code, out, err } = await runCommand(['snapshot', 'save', backupFile], cluster.node(1).client);
  expect({ code, err }).toEqual({ code: 0, err: '' });
  expect(out).toMatch(/^Saved a backup \(.*B\) to .*backup.db\n$/);
  await cluster.stop();
});

afterAll(() => {
  rmSync(folder, { recursive: true, force: true });
});

describe('oxide-kv snapshot', () => {
  test('save leaves no temporary files behind', () => {
    expect(readdirSync(folder)).toEqual(['backup.db']);
  });

  test.each(['memory', 'lsm'] as const)(
    'TTLs are kept and fencing tokens keep increasing across two restores with the %s engine',
    LONG,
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

  test('the clusters of a sharded store are saved and restored one by one', LONG, async () => {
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

  test.each(['memory', 'lsm'] as const)(
    'restore creates a new cluster with the %s engine',
    markMatchingTestsAsLong(/lsm/),
    async (engine) => {
      const data = join(folder, `restored-${engine}`);
      const result = await runCommand([
        'snapshot',
        'restore',
        backupFile,
        '--data',
        data,
        '--engine',
        engine,
        '--json',
      ]);
      expect(result).toMatchObject({ code: 0, err: '' });
      expect(JSON.parse(result.out)).toMatchObject({
        ok: true,
        data,
        nodes: 3,
        engine,
        keys: 3,
        leases: 0,
        revision: 5,
      });
      expect((await runCommand(['inspect', data, '--verify'])).code).toBe(0);
      const cluster = await Cluster.start({ dataDir: data });
      const client = cluster.client();
      expect(cluster.nodes).toHaveLength(3);
      expect(await client.getText('color')).toBe('blue');
      expect(await client.getText('size')).toBe('3');
      expect(await client.get(Uint8Array.of(0xff))).toEqual(Buffer.of(0, 0xff));
      expect(await client.scan('')).toHaveLength(3);
      const addedNode = await cluster.addNode();
      await client.set('color', 'red');
      await cluster.transferLeader(addedNode.id);
      expect(await client.getText('color')).toBe('red');
      await cluster.stop();
    },
  );

  test('two clusters restored from one backup have different names', async () => {
    const names: unknown[] = [];
    for (const name of ['one', 'two']) {
      const argv = ['snapshot', 'restore', backupFile, '--data', join(folder, name), '--nodes', '1', '--json'];
      const { cluster }: { readonly cluster?: unknown } = JSON.parse((await runCommand(argv)).out);
      names.push(cluster);
    }
    expect(typeof names[0]).toBe('string');
    expect(names[0]).not.toBe(names[1]);
  });

  test('restore gives the cluster the requested name, if it is valid', async () => {
    const argv = ['snapshot', 'restore', backupFile, '--nodes', '1', '--data'];
    const namedResult = await runCommand([...argv, join(folder, 'named'), '--cluster', 'blue', '--json']);
    expect(JSON.parse(namedResult.out)).toMatchObject({ ok: true, cluster: 'blue' });
    expect(readIdentity(new NodeFileSystem(), join(folder, 'named', 'node-1'))?.cluster).toBe('blue');
    const rejectedResult = await runCommand([...argv, join(folder, 'misnamed'), '--cluster', '1=a,2=b']);
    expect(rejectedResult).toMatchObject({
      code: 64,
      err: expect.stringContaining('Option --cluster is "1=a,2=b"'),
    });
  });

  test('restore accepts a pipe and symbolic links, and prints a command that can be pasted into a shell', async () => {
    const [link, target, data] = ['latest', "it's a", 'data'].map((name) => join(folder, name));
    if (link === undefined || target === undefined || data === undefined) throw new Error('Expected three paths');
    symlinkSync('backup.db', link);
    symlinkSync(target, data);
    const { code, out } = await runCommand(['snapshot', 'restore', link, '--data', data, '--nodes', '1']);
    expect(code).toBe(0);
    const command = `printf %s ${out.trimEnd().split('--data ')[1]}`;
    expect(execFileSync('sh', ['-c', command], { encoding: 'utf8' })).toBe(target);
    expect(readdirSync(data)).toEqual(['cluster.json', 'node-1']);
    const argv = ['snapshot', 'restore', '-', '--data', join(folder, 'piped'), '--nodes', '3'];
    const piped = await runInProcess(argv, { stdin: readFileSync(backupFile) });
    expect(piped.out).toMatch(/^Restored 3 keys /);
    expect(piped.out).toMatch(/ --id 1 --cluster \S+ --addr HOST:PORT --peers 2=HOST:PORT 3=HOST:PORT\n$/);
    // The printed command includes --engine, so that it also works with --join on an empty data directory.
    const lsmResult = await runCommand([
      'snapshot',
      'restore',
      backupFile,
      '--data',
      join(folder, 'tree'),
      '--engine',
      'lsm',
    ]);
    expect(lsmResult.out).toMatch(/ --id 1 --cluster \S+ --engine lsm --addr HOST:PORT /);
  });

  test('restore rejects a backup whose modification time is in the future, because fencing tokens could repeat', async () => {
    const futureBackup = join(folder, 'later.snapshot');
    writeFileSync(futureBackup, readFileSync(backupFile));
    const tomorrowSeconds = Date.now() / 1000 + 86_400;
    utimesSync(futureBackup, tomorrowSeconds, tomorrowSeconds);
    expect(await runCommand(['snapshot', 'restore', futureBackup, '--data', join(folder, 'early')])).toMatchObject({
      code: 1,
      err: expect.stringMatching(/the file is newer; set the clock first\n$/),
    });
  });

  test('restore rejects an existing directory and a damaged file, and leaves nothing behind', async () => {
    const existingDirectory = join(folder, 'taken');
    mkdirSync(existingDirectory);
    writeFileSync(join(existingDirectory, 'mine'), '');
    expect(await runCommand(['snapshot', 'restore', backupFile, '--data', existingDirectory])).toMatchObject({
      code: 1,
      err: `oxide-kv: Cannot restore to "${existingDirectory}": it exists, and is not an empty directory\n`,
    });
    const existingFileResult = await runCommand([
      'snapshot',
      'restore',
      backupFile,
      '--data',
      join(existingDirectory, 'mine'),
    ]);
    expect(existingFileResult).toMatchObject({
      code: 1,
      err: expect.stringMatching(/it exists, and is not an empty dir/),
    });
    const damagedBackup = join(folder, 'bad.snapshot');
    writeFileSync(damagedBackup, readFileSync(backupFile, 'latin1').replace('blue', 'blew'), 'latin1');
    const targetDirectory = join(folder, 'nowhere');
    const { code, err } = await runCommand(['snapshot', 'restore', damagedBackup, '--data', targetDirectory]);
    expect(code).toBe(1);
    expect(err).toMatch(/^oxide-kv: Cannot restore ".*bad.snapshot": its SHA-256 is wrong\n$/);
    expect(readdirSync(folder).filter((name) => name.startsWith('nowhere'))).toEqual([]);
    expect((await runCommand(['snapshot', 'restore', join(folder, 'no'), '--data', targetDirectory])).err).toMatch(
      /ENOENT/,
    );
  });

  test.each([['snapshot keep'], ['snapshot save'], ['snapshot restore x'], ['snapshot restore x --nodes 0']])(
    '%s is a usage error',
    async (line) => {
      expect((await runCommand(line.split(' '))).code).toBe(64);
    },
  );
});
