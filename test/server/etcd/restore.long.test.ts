/** A snapshot from `etcdctl snapshot save` can be restored into a real etcd, which then gives the same responses. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Cluster } from '../../../src/index.ts';
import { Random } from '../../../src/lib/random.ts';
import { runInProcess } from '../../cli/fake-context.ts';
import { CliProcess } from '../../cli/processes.ts';
import { findFreePorts } from '../../support/ports.ts';
import { GrpcClient } from './grpc-client.ts';
import { callMethod, base64 as b, asFields } from './placeholders.ts';
import { requirePrograms } from '../../support/requirements.ts';

const needsEtcd = requirePrograms('etcd', 'etcdctl');

const EVERYTHING = { key: b('\0'), range_end: b('\0') };
const COMPACTED = 60;

/** Writes deletions, transactions and leases, with a compaction halfway. Returns the last revision. */
async function write(client: GrpcClient): Promise<number> {
  const random = new Random('restore');
  for (const ID of [11, 12]) await callMethod(client, 'LeaseGrant', { ID, TTL: 900 });
  for (let i = 0; i < 120; i++) {
    const key = b(String(random.int(0, 50)));
    const lease = i % 7 === 0 ? 11 + (i % 2) : 0;
    const steps = [
      { request_put: { key, value: b('x'.repeat(random.int(0, 9000))), lease } },
      { request_delete_range: { key: b(`a${i - 3}`) } },
      { request_put: { key: b(`a${i}`), value: b('\xff\0') } },
    ];
    await callMethod(client, 'Txn', { success: steps.slice(0, random.int(1, 3)) });
  }
  await callMethod(client, 'Compact', { revision: COMPACTED });
  await callMethod(client, 'DeleteRange', { key: b('1') });
  return Number(asFields(asFields(await callMethod(client, 'Range', EVERYTHING))['header'])['revision']);
}

/** Reads all data and history, without the fields that differ between clusters. */
async function readContents(client: GrpcClient, newest: number): Promise<readonly unknown[]> {
  const answers: unknown[] = [];
  const note = async (method: string, request: object): Promise<void> => {
    const { header: _, ...answer } = asFields(await callMethod(client, method, request));
    answers.push([method, request, answer]);
  };
  for (const revision of [COMPACTED, COMPACTED + 1, 90, 0]) await note('Range', { ...EVERYTHING, revision });
  for (const revision of [COMPACTED + 1, 90, newest]) await note('HashKV', { revision });
  const { leases } = asFields(await callMethod(client, 'LeaseLeases'));
  // etcd lists leases in a different order.
  answers.push(Array.isArray(leases) && new Set(leases.map((lease) => asFields(lease)['ID'])));
  for (const ID of [11, 12]) {
    const { grantedTTL, TTL, keys } = asFields(
      await callMethod(client, 'LeaseTimeToLive', { ID, keys: true }),
    );
    answers.push([grantedTTL, Number(TTL) > 800, Array.isArray(keys) && new Set(keys)]);
  }
  return answers;
}

async function etcdctl(...args: readonly string[]): Promise<string> {
  const { out, err, exitStatus } = await new CliProcess(args, {
    program: 'etcdctl',
    env: { ETCDCTL_API: '3' },
  }).finished;
  return exitStatus === 0 ? out : expect.fail(out + err);
}

test.each(['memory', 'lsm'] as const)(
  'etcd restores the keys, history, hashes and leases of a store in %s',
  needsEtcd,
  async (engine) => {
    const cluster = await Cluster.start({ nodes: 3, clientPorts: true, engine });
    const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-restore-'));
    const [file, data] = [join(folder, 'backup.db'), join(folder, 'etcd')];
    const [first = '', another = ''] = cluster.nodes.map(({ client }) => client);
    const client = new GrpcClient(Number(first.split(':').at(-1)));
    const newest = await write(client);
    await etcdctl('--endpoints', another, 'snapshot', 'save', file);
    expect(JSON.parse(await etcdctl('snapshot', 'status', file, '-w', 'json'))).toMatchObject({
      revision: newest,
    });
    await etcdctl('snapshot', 'restore', file, '--data-dir', data);

    const port = await findFreePorts(2);
    const [url, peerUrl] = [port, port + 1].map((each) => `http://127.0.0.1:${each}`);
    const urls = [
      `--listen-client-urls=${url}`,
      `--advertise-client-urls=${url}`,
      `--listen-peer-urls=${peerUrl}`,
    ];
    const words = ['--data-dir', data, '--logger=zap', '--log-outputs=stdout', ...urls];
    const etcd = new CliProcess(words, { program: 'etcd' });
    await etcd.waitForOutput(/serving client traffic/, 10_000);
    const restored = new GrpcClient(port);
    const expected = await readContents(client, newest);
    for (const [i, answer] of (await readContents(restored, newest)).entries())
      expect(answer).toEqual(expected[i]);
    for (const each of [client, restored]) each.close();
    await Promise.all([etcd.stop('SIGKILL'), cluster.stop()]);
    rmSync(folder, { recursive: true, force: true });
  },
);

test('a store is restored from the database file of a dead etcd', needsEtcd, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-restore-'));
  const port = await findFreePorts(2);
  const [url, peerUrl] = [port, port + 1].map((each) => `http://127.0.0.1:${each}`);
  const urls = [
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--listen-peer-urls=${peerUrl}`,
  ];
  const words = ['--data-dir', join(folder, 'etcd'), '--logger=zap', '--log-outputs=stdout', ...urls];
  const etcd = new CliProcess(words, { program: 'etcd' });
  await etcd.waitForOutput(/serving client traffic/, 10_000);
  const before = new GrpcClient(port);
  await write(before);
  const { kvs } = asFields(await callMethod(before, 'Range', EVERYTHING));
  before.close();
  await etcd.stop('SIGTERM');

  const dataDir = join(folder, 'restored');
  const { code, err } = await runInProcess([
    'snapshot',
    'restore',
    join(folder, 'etcd/member/snap/db'),
    '--data',
    dataDir,
  ]);
  expect([code, err]).toEqual([0, expect.stringContaining('the file has no checksum')]);
  const cluster = await Cluster.start({ nodes: 3, clientPorts: true, dataDir });
  const after = new GrpcClient(Number(cluster.nodes[0]?.client?.split(':').at(-1)));
  const found = asFields(await callMethod(after, 'Range', EVERYTHING));
  expect(found['kvs']).toEqual(kvs);
  expect(Number(asFields(found['header'])['revision'])).toBeLessThan(1e14);
  after.close();
  await cluster.stop();
  rmSync(folder, { recursive: true, force: true });
});
