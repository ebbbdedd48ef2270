/** A snapshot from `etcdctl snapshot save` can be restored into a real etcd, which then gives the same responses. */

import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Cluster, connect } from '../../../src/index.ts';
import { Random } from '../../../src/lib/random.ts';
import { runInProcess } from '../../cli/fake-context.ts';
import { CliProcess } from '../../cli/processes.ts';
import { startCluster } from '../../cluster/support.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { findFreePorts } from '../../support/ports.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { startEtcd } from '../../support/transports.ts';
import { GrpcClient } from './grpc-client.ts';
import { callMethod, base64 as b64, asFields } from './placeholders.ts';

const needsEtcd = requirePrograms('etcd', 'etcdctl');

const ALL_KEYS = { key: b64('\0'), range_end: b64('\0') };
const COMPACT_REVISION = 60;

/** Writes a history of transactions, deletions and leases, and compacts its first half. Returns the last revision. */
async function writeHistory(client: GrpcClient): Promise<number> {
  const random = new Random('restore');
  for (const ID of [11, 12]) await callMethod(client, 'LeaseGrant', { ID, TTL: 900 });
  for (let i = 0; i < 120; i++) {
    const key = b64(String(random.int(0, 50)));
    const lease = i % 7 === 0 ? 11 + (i % 2) : 0;
    const operations = [
      { request_put: { key, value: b64('x'.repeat(random.int(0, 9000))), lease } },
      { request_delete_range: { key: b64(`a${i - 3}`) } },
      { request_put: { key: b64(`a${i}`), value: b64('\xff\0') } },
    ];
    await callMethod(client, 'Txn', { success: operations.slice(0, random.int(1, 3)) });
  }
  await callMethod(client, 'Compact', { revision: COMPACT_REVISION });
  await callMethod(client, 'DeleteRange', { key: b64('1') });
  return Number(asFields(asFields(await callMethod(client, 'Range', ALL_KEYS))['header'])['revision']);
}

/** Reads all data and history, without the fields that differ between clusters. */
async function readContents(client: GrpcClient, lastRevision: number): Promise<readonly unknown[]> {
  const responses: unknown[] = [];
  const recordCall = async (method: string, request: object): Promise<void> => {
    const { header: _, ...response } = asFields(await callMethod(client, method, request));
    responses.push([method, request, response]);
  };
  for (const revision of [COMPACT_REVISION, COMPACT_REVISION + 1, 90, 0]) {
    await recordCall('Range', { ...ALL_KEYS, revision });
  }
  for (const revision of [COMPACT_REVISION + 1, 90, lastRevision]) await recordCall('HashKV', { revision });
  const { leases } = asFields(await callMethod(client, 'LeaseLeases'));
  // A restored etcd restarts the TTLs of its leases, which changes their order.
  responses.push(Array.isArray(leases) && new Set(leases.map((lease) => asFields(lease)['ID'])));
  for (const ID of [11, 12]) {
    const { grantedTTL, TTL, keys } = asFields(await callMethod(client, 'LeaseTimeToLive', { ID, keys: true }));
    responses.push([grantedTTL, Number(TTL) > 800, Array.isArray(keys) && new Set(keys)]);
  }
  return responses;
}

async function etcdctl(...args: readonly string[]): Promise<string> {
  const { out, err, exitStatus } = await new CliProcess(args, {
    program: 'etcdctl',
    env: { ETCDCTL_API: '3' },
  }).finished;
  return exitStatus === 0 ? out : expect.fail(out + err);
}

test.each(['memory', 'lsm'] as const)(
  'a real etcd can restore our snapshot with its keys, history, hashes and leases (%s engine)',
  needsEtcd,
  async (engine) => {
    const cluster = await Cluster.start({ nodes: 3, seed: 1, clientPorts: true, engine });
    const folder = temporaryDirectory();
    const [file, etcdDataDir] = [join(folder, 'backup.db'), join(folder, 'etcd')];
    const [firstAddress = '', secondAddress = ''] = cluster.nodes.map(({ client }) => client);
    const client = new GrpcClient(Number(firstAddress.split(':').at(-1)));
    const lastRevision = await writeHistory(client);
    await etcdctl('--endpoints', secondAddress, 'snapshot', 'save', file);
    expect(JSON.parse(await etcdctl('snapshot', 'status', file, '-w', 'json'))).toMatchObject({
      revision: lastRevision,
    });
    await etcdctl('snapshot', 'restore', file, '--data-dir', etcdDataDir);

    const port = await findFreePorts(2);
    const [url, peerUrl] = [port, port + 1].map((each) => `http://127.0.0.1:${each}`);
    const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, `--listen-peer-urls=${peerUrl}`];
    const args = ['--data-dir', etcdDataDir, '--logger=zap', '--log-outputs=stdout', ...urls];
    const etcd = new CliProcess(args, { program: 'etcd' });
    await etcd.waitForOutput(/serving client traffic/, 10_000);
    const restoredClient = new GrpcClient(port);
    const expected = await readContents(client, lastRevision);
    for (const [i, response] of (await readContents(restoredClient, lastRevision)).entries()) {
      expect(response).toEqual(expected[i]);
    }
    for (const each of [client, restoredClient]) each.close();
    await Promise.all([etcd.stop('SIGKILL'), cluster.stop()]);
  },
);

async function expectSession(endpoint: string): Promise<void> {
  const { out } = await runInProcess(['export', '-', '-e', endpoint]);
  expect(JSON.parse(out)).toEqual({ key: 'session', value: 'ann', ttlMs: expect.closeTo(3_600_000, -6) });
}

test('a key with its own lease keeps its time in a real etcd, and on the way back', needsEtcd, async () => {
  const folder = temporaryDirectory();
  const original = await startCluster({ nodes: 1, clientPorts: true });
  await original.client().set('session', 'ann', { ttlMs: 3_600_000 });

  // The row of this lease has a field that etcd does not know.
  await etcdctl('--endpoints', original.node(1).client, 'snapshot', 'save', join(folder, 'ours.db'));
  await etcdctl('snapshot', 'restore', join(folder, 'ours.db'), '--data-dir', join(folder, 'etcd'));
  const port = await findFreePorts(2);
  const etcd = startEtcd(join(folder, 'etcd'), port);
  onTestFinished(async () => void (await etcd.stop('SIGKILL')));
  await (await connect(`etcd://127.0.0.1:${port}`)).close();
  await expectSession(`etcd://127.0.0.1:${port}`);

  const dataDir = join(folder, 'restored');
  await etcdctl('--endpoints', `127.0.0.1:${port}`, 'snapshot', 'save', join(folder, 'theirs.db'));
  await runInProcess(['snapshot', 'restore', join(folder, 'theirs.db'), '--data', dataDir, '--nodes', '1']);
  await expectSession((await startCluster({ nodes: 1, clientPorts: true, dataDir })).node(1).client);
});

test('a cluster can be restored from the database file of a stopped etcd', needsEtcd, async () => {
  const folder = temporaryDirectory();
  const port = await findFreePorts(2);
  const [url, peerUrl] = [port, port + 1].map((each) => `http://127.0.0.1:${each}`);
  const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, `--listen-peer-urls=${peerUrl}`];
  const args = ['--data-dir', join(folder, 'etcd'), '--logger=zap', '--log-outputs=stdout', ...urls];
  const etcd = new CliProcess(args, { program: 'etcd' });
  await etcd.waitForOutput(/serving client traffic/, 10_000);
  const etcdClient = new GrpcClient(port);
  await writeHistory(etcdClient);
  const { kvs } = asFields(await callMethod(etcdClient, 'Range', ALL_KEYS));
  etcdClient.close();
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
  const cluster = await Cluster.start({ nodes: 3, seed: 1, clientPorts: true, dataDir });
  const restoredClient = new GrpcClient(Number(cluster.nodes[0]?.client?.split(':').at(-1)));
  const response = asFields(await callMethod(restoredClient, 'Range', ALL_KEYS));
  expect(response['kvs']).toEqual(kvs);
  // The first revision of a restored store is derived from the clock, and stays below 10^14 until the year 2056.
  expect(Number(asFields(response['header'])['revision'])).toBeLessThan(1e14);
  restoredClient.close();
  await cluster.stop();
});
