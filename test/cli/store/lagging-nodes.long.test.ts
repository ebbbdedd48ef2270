/**
 * Whatever promises to be current is that, or an error, at a node in any condition. These tests let node 3 of a real
 * cluster fall behind in each of the ways in which it can, and then ask it for backups, watches and its members.
 */

import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { Cluster } from '../../../src/cluster/cluster.ts';
import { collectEvents, getStatus, startCluster } from '../../cluster/support.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { until } from '../../support/until.ts';
import { runInProcess } from '../fake-context.ts';
import { CliProcess } from '../processes.ts';

/** A leader sends a follower fewer bytes than these keys have, until the follower acknowledges some. */
const LARGE_KEY_COUNT = 12;
/** The key `first`, the large keys, and the key `last`. */
const KEY_COUNT = LARGE_KEY_COUNT + 2;
const REFUSAL = expect.stringContaining('so back up another');

/** The number of keys in a restored backup, or the error of the command that was to save it. */
type BackupOutcome = number | string;

interface Situation {
  /** Injects the fault, and writes the large keys behind the back of node 3. */
  readonly fallBehind: (cluster: Cluster) => Promise<void>;
  readonly ownBackup: unknown;
  readonly etcdctlBackup: unknown;
}

const SITUATIONS: Readonly<Record<string, Situation>> = {
  'cannot write': {
    fallBehind: async (cluster) => {
      cluster.node(3).setDisk('full');
      await writeLargeKeys(cluster);
    },
    ownBackup: REFUSAL,
    etcdctlBackup: REFUSAL,
  },
  'has no room for a snapshot': {
    fallBehind: async (cluster) => {
      const events = collectEvents(cluster);
      cluster.isolate(3);
      await writeLargeKeys(cluster);
      await until('the leader has given up on n3', () => getStatus(cluster, 1)?.silentPeers.includes(3) === true);
      for (const id of [1, 2]) await cluster.node(id).compact();

      cluster.node(3).setDisk('full');
      cluster.rejoin(3);
      await until('n3 needs a snapshot', () => events.some(({ text }) => text.includes('sends n3 its snapshot')));
    },
    ownBackup: REFUSAL,
    etcdctlBackup: REFUSAL,
  },
  'is behind a slow link': {
    fallBehind: async (cluster) => {
      // The delay first interrupts the heartbeats. It is longer than a node waits with a backup, but a read outlasts it.
      cluster.link(1, 3, { delayMs: 6000 });
      await until('n3 misses its leader', () => getStatus(cluster, 3)?.raft.leader === 0);
      await until('n3 hears its leader again', () => getStatus(cluster, 3)?.raft.leader === 1);
      await writeLargeKeys(cluster);
    },
    ownBackup: expect.toBeOneOf([KEY_COUNT, REFUSAL]),
    etcdctlBackup: REFUSAL,
  },
  'is cut off': {
    fallBehind: async (cluster) => {
      cluster.isolate(3);
      await until('n3 misses its leader', () => getStatus(cluster, 3)?.raft.leader === 0);
      await writeLargeKeys(cluster);
    },
    // The command moves on to a member that knows the leader, whereas etcdctl gets the local state as a last resort.
    ownBackup: KEY_COUNT,
    etcdctlBackup: 1,
  },
};

async function startWithFirstKey(engine: 'memory' | 'lsm'): Promise<Cluster> {
  const cluster = await startCluster({ nodes: 3, clientPorts: true, engine, electionMs: 1000 });
  await cluster.transferLeader(1);
  await cluster.client({ node: 1 }).set('first', '1');
  await until('n3 has the first key', () => getStatus(cluster, 3)?.keys === 1);
  return cluster;
}

async function writeLargeKeys(cluster: Cluster): Promise<void> {
  const client = cluster.client({ node: 1 });
  for (let i = 0; i < LARGE_KEY_COUNT; i++) await client.set(`large/${i}`, 'v'.repeat(1_000_000));
}

async function countRestoredKeys(file: string): Promise<number> {
  const args = ['snapshot', 'restore', file, '--data', `${file}.restored`, '--nodes', '1', '--json'];
  const { keys }: { readonly keys: number } = JSON.parse((await runInProcess(args)).out);
  return keys;
}

async function saveWithOwnCommand(endpoints: string): Promise<BackupOutcome> {
  const file = join(temporaryDirectory(), 'backup.db');
  const { code, err } = await runInProcess(['snapshot', 'save', file, '-e', endpoints]);
  return code === 0 ? await countRestoredKeys(file) : err;
}

async function saveWithEtcdctl(endpoint: string): Promise<BackupOutcome> {
  const file = join(temporaryDirectory(), 'backup.db');
  const options = { program: 'etcdctl', env: { ETCDCTL_API: '3' } };
  const { exitStatus, err } = await new CliProcess(['--endpoints', endpoint, 'snapshot', 'save', file], options)
    .finished;
  return exitStatus === 0 ? await countRestoredKeys(file) : err;
}

async function post(endpoint: string, path: string, request: unknown): Promise<Response> {
  const abortController = new AbortController();
  onTestFinished(() => abortController.abort());
  const options = { method: 'POST', body: JSON.stringify(request), signal: abortController.signal };
  return await fetch(`http://${endpoint}/v3/${path}`, options);
}

/** Watches the key `last` through etcd's gateway, which hides no error by a retry. The getter returns the responses. */
function watchLastKey(endpoint: string): () => string {
  let text = '';
  const read = async (): Promise<void> => {
    const { body } = await post(endpoint, 'watch', { create_request: { key: btoa('last'), start_revision: 2 } });
    for await (const chunk of body ?? []) text += Buffer.from(chunk).toString();
  };
  // The read is aborted when the test ends.
  read().catch(() => undefined);
  return () => text;
}

describe.each(['memory', 'lsm'] as const)('with the %s engine, a node', requirePrograms('etcdctl'), (engine) => {
  test.each(Object.entries(SITUATIONS))('that %s is current or fails, and recovers', async (_, situation) => {
    const cluster = await startWithFirstKey(engine);
    const endpoint = cluster.node(3).client;
    const readOldWatch = watchLastKey(endpoint);
    await expect.poll(readOldWatch).toContain('"created"');

    await situation.fallBehind(cluster);
    const readNewWatch = watchLastKey(endpoint);
    await cluster.client({ node: 1 }).set('last', '1');

    const [ownBackup, etcdctlBackup, backupOfNextEndpoint, memberList] = await Promise.all([
      saveWithOwnCommand(endpoint),
      saveWithEtcdctl(endpoint),
      saveWithOwnCommand(`${endpoint},${cluster.node(2).client}`),
      runInProcess(['member', 'list', '-e', endpoint]),
    ]);
    expect(ownBackup).toEqual(situation.ownBackup);
    expect(etcdctlBackup).toEqual(situation.etcdctlBackup);
    expect(backupOfNextEndpoint).toBe(KEY_COUNT);
    for (const readWatch of [readOldWatch, readNewWatch]) await expect.poll(readWatch).toMatch(/"events"|"error"/);

    // Another node gives the list.
    expect(memberList).toMatchObject({ code: 0, out: expect.stringMatching(/^3 +voter/m) });

    cluster.node(3).setDisk('healthy');
    cluster.heal();
    await expect.poll(() => runInProcess(['status', '--node', '-e', endpoint])).toMatchObject({ code: 0 });
    await expect.poll(() => getStatus(cluster, 3)?.problems).toEqual([]);
    expect(await saveWithOwnCommand(endpoint)).toBe(KEY_COUNT);
    expect(await saveWithEtcdctl(endpoint)).toBe(KEY_COUNT);
    await expect.poll(watchLastKey(endpoint)).toContain('"events"');
    expect(await runInProcess(['member', 'list', '-e', endpoint])).toMatchObject({ code: 0, err: '' });
  });
});

test(
  'a node that cannot write, but lacks nothing, gives both kinds of backup',
  requirePrograms('etcdctl'),
  async () => {
    const cluster = await startWithFirstKey('memory');
    cluster.node(3).setDisk('full');
    await cluster.client({ node: 1 }).set('last', '1');
    await until('n3 cannot write', () => getStatus(cluster, 3)?.storage === 'full');

    expect(await saveWithOwnCommand(cluster.node(3).client)).toBe(2);
    expect(await saveWithEtcdctl(cluster.node(3).client)).toBe(2);
  },
);

test('member list fails at a node that is cut off, and names the command for its own view', async () => {
  const cluster = await startWithFirstKey('memory');
  const endpoint = cluster.node(3).client;
  cluster.isolate(3);
  await cluster.addNode({ learner: true });
  for (const id of [1, 2, 4]) await cluster.node(id).crash();

  const list = await runInProcess(['member', 'list', '--timeout', '1s', '-e', endpoint]);
  expect(list).toMatchObject({ code: 69, out: '', err: expect.stringContaining(`oxide-kv status -e ${endpoint}`) });
  expect(list.err).toContain('`status --json`');
  expect((await runInProcess(['status', '--json', '-e', endpoint])).out).toMatch(
    /"members":\[(\{"id":[123],[^}]*\},?){3}\]/,
  );
});

test('member list leaves a full node that has missed a change', async () => {
  const cluster = await startWithFirstKey('memory');
  cluster.node(3).setDisk('full');
  await cluster.addNode({ learner: true });

  const list = await runInProcess(['member', 'list', '-e', cluster.node(3).client]);
  expect(list).toMatchObject({ code: 0, out: expect.stringMatching(/^4 +learner/m) });
});

test('a leader with room lists NOSPACE while its followers are full, and can be backed up', async () => {
  const cluster = await startWithFirstKey('memory');
  const endpoint = cluster.node(1).client;
  const call = async (path: string, request = {}): Promise<string> =>
    await (await post(endpoint, path, request)).text();

  for (const id of [2, 3]) cluster.node(id).setDisk('full');
  await expect.poll(() => call('kv/put', { key: btoa('first') })).toContain('database space exceeded');
  expect(await call('maintenance/alarm')).toContain('NOSPACE');
  expect(await call('maintenance/status')).toContain('NOSPACE');
  expect(await saveWithOwnCommand(endpoint)).toBe(1);
  expect(await runInProcess(['member', 'list', '-e', endpoint])).toMatchObject({ code: 0 });

  for (const id of [2, 3]) cluster.node(id).setDisk('healthy');
  await expect.poll(() => call('maintenance/alarm')).not.toContain('NOSPACE');
});
