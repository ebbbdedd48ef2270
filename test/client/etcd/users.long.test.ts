/** Tests the client as an ordinary user of a real etcd, whose texts for a stale token no fake can vouch for. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { ClusterClient } from '../../../src/client/api.ts';
import { connect, connectToAll } from '../../../src/client/connect.ts';
import { at } from '../../../src/lib/assert.ts';
import { getValueAtPath } from '../../../src/lib/validate.ts';
import { CliProcess } from '../../cli/processes.ts';
import { callEtcd } from '../../live/port-requests.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { findFreePorts } from '../../support/ports.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { startEtcd } from '../../support/transports.ts';
import { until } from '../../support/until.ts';
import { closeLater } from '../servers.ts';

type TokenKind = 'simple' | 'jwt';

interface Member {
  readonly address: string;
  readonly process: CliProcess;
}

const SET_UP = [
  'user add root:secret',
  'user add app:secret',
  'role add app',
  'role grant-permission app readwrite --prefix app/',
  'user grant-role app app',
  'auth enable',
];

async function runEtcdctl({ address }: Member, line: string, input = ''): Promise<void> {
  const etcdctl = new CliProcess(['--endpoints', address, ...line.split(' ')], { program: 'etcdctl' });
  etcdctl.child.stdin.end(input);
  expect(await etcdctl.finished).toMatchObject({ exitStatus: 0 });
}

/** Starts an etcd on which the user `app` may use the keys below `app/`. Returns its members, with the leader first. */
async function startWithUsers(kind: TokenKind, { count = 1, ttlSeconds = 600 } = {}): Promise<readonly Member[]> {
  const directory = temporaryDirectory();
  const keyPath = join(directory, 'key');
  writeFileSync(keyPath, 'secret');
  const firstPort = await findFreePorts(2 * count);
  const ports = Array.from({ length: count }, (_, i) => firstPort + 2 * i);
  const options = {
    'initial-cluster': ports.map((port) => `n${port}=http://127.0.0.1:${port + 1}`).join(),
    'auth-token': kind === 'jwt' ? `jwt,priv-key=${keyPath},sign-method=HS256,ttl=${ttlSeconds}s` : kind,
    'auth-token-ttl': ttlSeconds,
    'bcrypt-cost': 4,
  };

  const members = ports.map((port) => {
    const process = startEtcd(join(directory, `n${port}`), port, { ...options, name: `n${port}` });
    onTestFinished(async () => void (await process.stop('SIGKILL')));
    return { address: `127.0.0.1:${port}`, process };
  });
  const sortedMembers: Member[] = [];
  for (const member of members) {
    await (await connect(`etcd://${member.address}`)).close();
    const status = await callEtcd(member.address, 'maintenance/status', {});
    if (status['leader'] === getValueAtPath(status, 'header', 'member_id')) sortedMembers.unshift(member);
    else sortedMembers.push(member);
  }

  for (const line of SET_UP) await runEtcdctl(at(members, 0), line);
  return sortedMembers;
}

async function logIn({ address }: Member, user = 'app'): Promise<ClusterClient> {
  const client = await connect(`etcd://${address}`, { user, password: 'secret' });
  closeLater(client);
  return client;
}

/** Reads the first line of a member's metrics that matches. */
async function readMetric({ address }: Member, pattern: RegExp): Promise<number> {
  const lines = (await (await fetch(`http://${address}/metrics`)).text()).split('\n');
  const line = lines.find((each) => pattern.test(each)) ?? expect.fail(`No metric matches ${pattern}`);
  return Number(line.split(' ').at(-1));
}

const countLogins = (member: Member): Promise<number> =>
  readMetric(member, /^grpc_server_started_total.*"Authenticate"/);
const countWatches = (member: Member): Promise<number> => readMetric(member, /^etcd_debugging_mvcc_watcher_total/);

/**
 * Returns a list that receives all values of a key, and the error that ends the watch. With `after`, the watch makes no
 * unary call first, which would renew the token for it.
 */
function collectValues(client: ClusterClient, key: string): readonly string[] {
  const values: string[] = [];
  const collect = async (): Promise<void> => {
    for await (const { value } of client.watch(key, { after: 1 })) values.push(String(value));
  };
  collect().catch((error: unknown) => values.push(String(error)));
  return values;
}

/** Logs in, and opens the stream of watches with the present token. */
async function logInAndWatch(member: Member): Promise<{ client: ClusterClient; values: readonly string[] }> {
  const client = await logIn(member);
  await client.cas('app/color', undefined, 'red');
  const values = collectValues(client, 'app/color');
  await expect.poll(() => values).toEqual(['red']);
  return { client, values };
}

/** Hands a lock to a client that has to watch it first, at one of these members. */
async function handOverLock(holder: ClusterClient, waiter: ClusterClient, members: readonly Member[]): Promise<void> {
  const countAll = async (): Promise<number> => (await Promise.all(members.map(countWatches))).reduce((a, b) => a + b);
  const { turn } = await holder.lock('app/job', async () => {
    const countBefore = await countAll();
    const wait = waiter.lock('app/job', () => undefined);
    await until('the waiter watches the lock', async () => (await countAll()) > countBefore);
    return { turn: wait };
  });
  await turn;
}

describe.each(['simple', 'jwt'] as const)('with %s tokens', requirePrograms('etcd', 'etcdctl'), (kind) => {
  test.each([
    // etcd counts the life of a token in whole seconds.
    ['has expired', 2, () => sleep(3200)],
    ['has become old', 600, (member: Member) => runEtcdctl(member, '--user root:secret user add other:secret')],
  ])('writes, watches and locks go on after the token %s', async (_, ttlSeconds, outdateTokens) => {
    const member = at(await startWithUsers(kind, { ttlSeconds }), 0);
    const writer = await logIn(member);
    const watcher = await logInAndWatch(member);
    const waiter = await logInAndWatch(member);
    await outdateTokens(member);

    await handOverLock(writer, waiter.client, [member]);
    const newValues = collectValues(watcher.client, 'app/color');
    await writer.set('app/color', 'green');
    for (const values of [newValues, watcher.values, waiter.values]) {
      await expect.poll(() => values).toEqual(['red', 'green']);
    }

    const forbidden = collectValues(watcher.client, 'private');
    await expect.poll(() => forbidden).toEqual([expect.stringContaining('has no permission for these keys')]);
    await expect(writer.set('private', '')).rejects.toThrow('has no permission for these keys');
  });

  test('a rejected password ends a new watch after one login, and running watches go on', async () => {
    const member = at(await startWithUsers(kind), 0);
    const { client, values } = await logInAndWatch(member);
    await runEtcdctl(member, '--user root:secret user passwd app --interactive=false', 'changed\n');
    const root = await logIn(member, 'root');
    const loginCount = await countLogins(member);

    const newValues = collectValues(client, 'app/color');
    await expect.poll(() => newValues).toEqual([expect.stringContaining('invalid user ID or password')]);
    await root.set('app/color', 'green');
    await expect.poll(() => values).toEqual(['red', 'green']);
    expect(await countLogins(member)).toBe(loginCount + 1);
    await expect(client.set('app/color', 'blue')).rejects.toMatchObject({ code: 'bad_request' });
  });

  test('writes, watches and locks go on after a failover, during which nobody can log in', async () => {
    const members = await startWithUsers(kind, { count: 3 });
    const [leader, paused, survivor] = [at(members, 0), at(members, 1), at(members, 2)];
    const { client, values } = await logInAndWatch(leader);

    paused.process.child.kill('SIGSTOP');
    await leader.process.stop('SIGKILL');
    await until(async () => (await readMetric(survivor, /^etcd_server_has_leader/)) === 0);
    // This client stays with the connection on which it has got no token.
    const options = { user: 'app', password: 'secret', wait: false, isPinned: true };
    const newcomer = await connectToAll([[`etcd://${survivor.address}`]], options);
    closeLater(newcomer);
    const newValues = collectValues(newcomer, 'app/color');
    paused.process.child.kill('SIGCONT');

    await expect.poll(() => newValues).toEqual(['red']);
    await client.get('app/color');
    await client.set('app/color', 'green');
    for (const each of [values, newValues]) await expect.poll(() => each).toEqual(['red', 'green']);
    await handOverLock(newcomer, client, [paused, survivor]);
  });
});
