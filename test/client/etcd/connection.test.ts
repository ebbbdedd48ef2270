/**
 * Tests the client against an etcd that returns errors, falls silent, or fragments its responses. `test/support/transports.ts` runs
 * the other client tests against etcd.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, test } from 'vitest';
import { connect } from '../../../src/client/connect.ts';
import { translateFailure } from '../../../src/client/etcd/failures.ts';
import { getValueAtPath } from '../../../src/lib/validate.ts';
import { EtcdError, REJECTIONS } from '../../../src/net/etcd-errors.ts';
import { createErrorReply } from '../../../src/net/protocol.ts';
import { runInProcess } from '../../cli/fake-context.ts';
import { closeAll, closeLater } from '../servers.ts';
import { FakeEtcd } from './fake-etcd.ts';

afterEach(closeAll);

type Client = Awaited<ReturnType<typeof connect>>;

async function open(etcd: FakeEtcd, options: Parameters<typeof connect>[1] = {}): Promise<Client> {
  const client = await connect(etcd.endpoint, { timeoutMs: 2000, ...options });
  closeLater(client);
  return client;
}

const row = (key: string, value: string | Uint8Array, revision = 2): object => ({
  key,
  value: typeof value === 'string' ? Buffer.from(value) : value,
  create_revision: 1,
  mod_revision: revision,
  version: revision,
});
const put = (key: string, revision: number, value = ''): object => ({ kv: row(key, value, revision) });
const found = (...kvs: object[]): object => ({
  header: { revision: 5 },
  succeeded: true,
  responses: [{ response_range: { kvs } }],
});
const NO_LEADER = 'etcdserver: no leader';
const DENIED = 'rpc error: code = PermissionDenied desc = etcdserver: permission denied';
const written = { header: { revision: 6 }, succeeded: true, responses: [{ response_put: {} }] };

describe('authentication with etcd', () => {
  const login = { user: 'ann', password: 'secret' };

  test('renews an expired token and retries the call', async () => {
    let tokens = 0;
    const etcd = await FakeEtcd.open(({ method, token }) => {
      // Every method rejects an expired token.
      if (token !== undefined && token !== 't2')
        throw new EtcdError('unauthenticated', 'etcdserver: invalid auth token');
      return method === 'Auth/Authenticate' ? { token: `t${(tokens += 1)}` } : written;
    });
    const client = await open(etcd, login);
    expect(await Promise.all([client.set('a', '1'), client.set('b', '1')])).toEqual([6, 6]);
    expect(tokens).toBe(2);
    expect(etcd.calls[0]?.request).toEqual({ name: 'ann', password: 'secret' });
  });

  test('renews the token for a watch, and reports a watch that the user has no permission for', async () => {
    let [tokens, valid] = [0, 't1'];
    const etcd = await FakeEtcd.open(({ method, request, token, send }) => {
      if (method === 'Auth/Authenticate') return { token: `t${(tokens += 1)}` };
      if (method === 'KV/Txn') {
        if (token !== valid) throw new EtcdError('unauthenticated', 'etcdserver: invalid auth token');
        return found();
      }
      const watch_id = getValueAtPath(request, 'create_request', 'watch_id');
      if (watch_id === undefined) return undefined;
      const isAllowed = token === valid && getValueAtPath(request, 'create_request', 'key') !== 'private';
      send({ watch_id, created: true, canceled: !isAllowed, cancel_reason: isAllowed ? '' : DENIED });
      return isAllowed ? { watch_id, events: [put('a', 5)] } : undefined;
    });
    const client = await open(etcd, login);
    const first = client.watch('a', { after: 4 })[Symbol.asyncIterator]();
    expect((await first.next()).value?.revision).toBe(5);
    valid = 't2';
    const second = client.watch('a', { after: 4 })[Symbol.asyncIterator]();
    expect((await second.next()).value?.revision).toBe(5);
    const third = client.watch('private', { after: 4 })[Symbol.asyncIterator]();
    await expect(third.next()).rejects.toMatchObject({
      code: 'bad_request',
      message: expect.stringContaining('has no permission for these keys'),
    });
    expect(tokens).toBe(2);
    await Promise.all([first.return?.(), second.return?.()]);
  });

  test('reports a wrong password at once', async () => {
    const etcd = await FakeEtcd.open(() => {
      throw new EtcdError(
        'invalidArgument',
        'etcdserver: authentication failed, invalid user ID or password',
      );
    });
    await expect(open(etcd, login)).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('it does not accept this user and password'),
    });
  });

  test('is required by an etcd that has users, and is rejected for a node of this store', async () => {
    const etcd = await FakeEtcd.open(() => {
      throw new EtcdError('invalidArgument', 'etcdserver: user name is empty');
    });
    await expect((await open(etcd)).get('a')).rejects.toMatchObject({
      code: 'bad_request',
      message: expect.stringContaining('pass user and password to connect()'),
    });
    await expect(connect('127.0.0.1:1', login)).rejects.toThrow('only an etcd has users');
  });
});

test('commands accept an etcd address and a user', async () => {
  const etcd = await FakeEtcd.open(({ method, token }) =>
    method === 'Auth/Authenticate' ? { token: 'first' } : found(row('a', token ?? 'nobody')),
  );
  const get = ['get', 'a', '-e', `${etcd.endpoint},127.0.0.1:1`];
  const env = { OXIDE_KV_USER: 'ann:sec:ret' };
  expect(await runInProcess(get, { env })).toMatchObject({ code: 0, out: 'first' });
  expect(etcd.calls[0]?.request).toEqual({ name: 'ann', password: 'sec:ret' });
  const { err } = await runInProcess([...get, '--user', 'ann'], { env: {} });
  expect(err).toContain('Option --user is not of the form NAME:PASSWORD');
  const status = await runInProcess(['status', '-e', etcd.endpoint, '--json'], { env: {} });
  expect(JSON.parse(status.out)).toMatchObject({
    leader: 1,
    nodes: [{ endpoint: etcd.endpoint, version: 'etcd 3.5.0' }],
  });
});

describe('a write to an etcd', () => {
  test('fails with `unknown` and is not retried if its response is lost, whereas a read is retried', async () => {
    const etcd = await FakeEtcd.open(() => {
      if (etcd.calls.length > 1) return found(row('a', '1'));
      setImmediate(etcd.cut);
      return undefined;
    });
    const client = await open(etcd);
    await expect(client.set('a', '1')).rejects.toMatchObject({ code: 'unknown' });
    expect(await client.getText('a')).toBe('1');
    expect(etcd.calls).toHaveLength(2);
  });

  test.each([
    ['unavailable', NO_LEADER],
    ['unknown', 'raft proposal dropped'],
    ['resourceExhausted', 'etcdserver: too many requests'],
  ] as const)('is retried after an error that says it had no effect: %s, %s', async (code, text) => {
    const etcd = await FakeEtcd.open(() => {
      if (etcd.calls.length === 1) throw new EtcdError(code, text);
      return written;
    });
    expect(await (await open(etcd)).set('a', '1')).toBe(6);
  });

  test.each([
    ['unavailable', 'etcdserver: request timed out', 'unknown'],
    ['resourceExhausted', 'etcdserver: mvcc: database space exceeded', 'storage_full'],
    ['permissionDenied', 'etcdserver: permission denied', 'bad_request'],
    ['invalidArgument', 'etcdserver: request is too large', 'too_large'],
  ] as const)('is not retried after %s, %s', async (code, text, expected) => {
    const etcd = await FakeEtcd.open(() => {
      throw new EtcdError(code, text);
    });
    await expect((await open(etcd)).set('a', '1')).rejects.toMatchObject({ code: expected });
    expect(etcd.calls).toHaveLength(1);
  });
});

test('an etcd that issues no token because it has no leader is not mistaken for another program', async () => {
  const etcd = await FakeEtcd.open(() => {
    throw new EtcdError('unavailable', NO_LEADER);
  });
  const client = await open(etcd, { user: 'ann', password: 'secret' });
  expect(await client.status()).toMatchObject({ version: 'etcd 3.5.0' });
  expect(translateFailure({ kind: 'failed', code: 14, message: NO_LEADER }, false)).toEqual(
    createErrorReply('unavailable', 'The etcd has no leader: a majority of its members must run'),
  );
});

test('a scan asks for fewer keys per page when a response would be too large', async () => {
  const limits: unknown[] = [];
  const etcd = await FakeEtcd.open(({ request }) => {
    const steps = getValueAtPath(request, 'success');
    const limit = getValueAtPath(Array.isArray(steps) ? steps[0] : undefined, 'request_range', 'limit');
    limits.push(limit);
    if (Number(limit) > 100) throw REJECTIONS.rangeTooLarge;
    return found(row('a', '1'), row('b', '2'));
  });
  expect(await (await open(etcd)).scan('')).toHaveLength(2);
  expect(limits).toEqual([1024, 128, 16]);
});

/** Lists the start revisions of the watches that were created. */
const listStartRevisions = (etcd: FakeEtcd): readonly unknown[] =>
  etcd.calls.flatMap(({ request }) => getValueAtPath(request, 'create_request', 'start_revision') ?? []);

describe('a watch on etcd', () => {
  test('resumes after the last change that was read, even within a fragmented response and far behind the store', async () => {
    const etcd = await FakeEtcd.open(({ request, send }) => {
      const watch_id = getValueAtPath(request, 'create_request', 'watch_id');
      if (watch_id === undefined) return undefined;
      const answer = { watch_id, header: { revision: 99 } };
      send({ ...answer, created: true });
      // The other keys of revision 6 would follow.
      if (listStartRevisions(etcd).length === 1)
        return { ...answer, fragment: true, events: [put('a', 5), put('b', 6)] };
      send({ ...answer, fragment: true, events: [put('b', 6), put('c', 6)] });
      return { ...answer, events: [put('d', 6), put('e', 8)] };
    });
    const client = await open(etcd);
    const seen: string[] = [];
    for await (const { key, revision } of client.watch('', { after: 4 })) {
      seen.push(`${String(key)}${revision}`);
      if (seen.length === 2) etcd.cut();
      if (seen.length === 5) break;
    }
    expect(seen).toEqual(['a5', 'b6', 'c6', 'd6', 'e8']);
    expect(listStartRevisions(etcd)).toEqual([5, 6]);
  });

  test('is cancelled at the member while its reader is slow, and resumes after the buffered changes', async () => {
    const long = 'x'.repeat(600_000);
    const etcd = await FakeEtcd.open(({ request, send }) => {
      const watch_id = getValueAtPath(request, 'create_request', 'watch_id');
      if (watch_id === undefined) return undefined;
      send({ watch_id, created: true });
      const first = Number(getValueAtPath(request, 'create_request', 'start_revision'));
      for (let revision = first; revision < first + 3; revision++)
        send({ watch_id, events: [put('a', revision, long)] });
      return undefined;
    });
    const changes = (await open(etcd)).watch('', { after: 4 })[Symbol.asyncIterator]();
    const next = async (): Promise<number> => (await changes.next()).value?.revision ?? 0;
    expect(await next()).toBe(5);
    while (getValueAtPath(etcd.calls.at(-1)?.request, 'cancel_request') === undefined) await sleep(1);
    expect(listStartRevisions(etcd)).toEqual([5]);
    expect([await next(), await next(), await next()]).toEqual([6, 7, 8]);
    expect(listStartRevisions(etcd)).toEqual([5, 8]);
    await changes.return?.();
  });

  test('reports that the changes it missed were compacted', async () => {
    const etcd = await FakeEtcd.open(({ request }) => ({
      watch_id: getValueAtPath(request, 'create_request', 'watch_id'),
      canceled: true,
      compact_revision: 40,
      header: { revision: 50 },
    }));
    const changes = (await open(etcd)).watch('', { after: 4 })[Symbol.asyncIterator]();
    await expect(changes.next()).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('history before revision 40 was compacted'),
    });
  });
});

test('a native client that reaches an etcd explains how to connect to it', async () => {
  const etcd = await FakeEtcd.open(() => undefined);
  const place = etcd.endpoint.replace('etcd://', '');
  await expect(connect(place)).rejects.toThrow(
    'speaks gRPC: if it is an etcd, write etcd:// in front of its address',
  );
});
