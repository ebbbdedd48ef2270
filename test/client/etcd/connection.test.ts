/**
 * Tests the client against a fake etcd that returns errors, stops responding, or fragments its responses. The other
 * client tests also run against etcd, through `test/support/transports.ts`.
 */

import { Socket } from 'node:net';
import { describe, expect, test } from 'vitest';
import { connect } from '../../../src/client/connect.ts';
import { EtcdCalls } from '../../../src/client/etcd/calls.ts';
import { translateFailure } from '../../../src/client/etcd/failures.ts';
import { convertEtcdStatus } from '../../../src/client/etcd/status.ts';
import { EtcdWatches } from '../../../src/client/etcd/watches.ts';
import { getValueAtPath } from '../../../src/lib/validate.ts';
import { EtcdError, ETCD_ERROR_BY_REASON } from '../../../src/net/grpc/etcd-errors.ts';
import { MembersResponse, StatusResponse } from '../../../src/net/grpc/etcd-messages.ts';
import { Http2Connection } from '../../../src/net/http2/connection.ts';
import { LIMITS, type WatchEvent, createErrorReply } from '../../../src/net/protocol.ts';
import { runInProcess } from '../../cli/fake-context.ts';
import { until } from '../../support/until.ts';
import { closeLater } from '../servers.ts';
import { FakeEtcd } from './fake-etcd.ts';

type Client = Awaited<ReturnType<typeof connect>>;

async function connectClient(etcd: FakeEtcd, options: Parameters<typeof connect>[1] = {}): Promise<Client> {
  const client = await connect(etcd.endpoint, { timeoutMs: 600_000, ...options });
  closeLater(client);
  return client;
}

const createKeyValue = (key: string, value: string | Uint8Array, revision = 2): object => ({
  key,
  value: typeof value === 'string' ? Buffer.from(value) : value,
  create_revision: 1,
  mod_revision: revision,
  version: revision,
});
const createPutEvent = (key: string, revision: number, value = ''): object => ({
  kv: createKeyValue(key, value, revision),
});
const createReadResponse = (...kvs: object[]): object => ({
  header: { revision: 5 },
  succeeded: true,
  responses: [{ response_range: { kvs } }],
});
const NO_LEADER = 'etcdserver: no leader';
const PERMISSION_DENIED = 'rpc error: code = PermissionDenied desc = etcdserver: permission denied';
const PUT_RESPONSE = { header: { revision: 6 }, succeeded: true, responses: [{ response_put: {} }] };

describe('authentication with etcd', () => {
  const login = { user: 'ann', password: 'secret' };

  test('renews an expired token and retries the call', async () => {
    let tokenCount = 0;
    const etcd = await FakeEtcd.open(({ method, token }) => {
      // Every method rejects an expired token.
      if (token !== undefined && token !== 't2') {
        throw new EtcdError('unauthenticated', 'etcdserver: invalid auth token');
      }
      return method === 'Auth/Authenticate' ? { token: `t${(tokenCount += 1)}` } : PUT_RESPONSE;
    });
    const client = await connectClient(etcd, login);
    expect(await Promise.all([client.set('a', '1'), client.set('b', '1')])).toEqual([6, 6]);
    expect(tokenCount).toBe(2);
    expect(etcd.calls[0]?.request).toEqual({ name: 'ann', password: 'secret' });
  });

  test('tells a stale token from a missing permission, if a watch gets the same error for both, as on 3.4.16', async () => {
    let [tokenCount, validToken] = [0, 't1'];
    const etcd: FakeEtcd = await FakeEtcd.open(({ method, request, token, send }) => {
      if (method === 'Auth/Authenticate') return { token: `t${(tokenCount += 1)}` };
      if (method === 'KV/Txn') {
        if (token !== validToken) throw new EtcdError('unauthenticated', 'etcdserver: invalid auth token');
        return { header: { revision: 5 }, succeeded: true };
      }
      if (getValueAtPath(request, 'create_request') === undefined) return undefined;
      const watch_id = etcd.calls.length;
      const isAllowed = token === validToken && getValueAtPath(request, 'create_request', 'key') !== 'private';
      send({
        watch_id: isAllowed ? watch_id : -1,
        created: true,
        canceled: !isAllowed,
        cancel_reason: isAllowed ? '' : PERMISSION_DENIED,
      });
      return isAllowed ? { watch_id, events: [createPutEvent('a', 5)] } : undefined;
    });
    const client = await connectClient(etcd, login);
    const first = client.watch('a', { after: 4 })[Symbol.asyncIterator]();
    expect((await first.next()).value?.revision).toBe(5);
    validToken = 't2';
    const second = client.watch('a', { after: 4 })[Symbol.asyncIterator]();
    expect((await second.next()).value?.revision).toBe(5);
    const third = client.watch('private', { after: 4 })[Symbol.asyncIterator]();
    await expect(third.next()).rejects.toMatchObject({
      code: 'bad_request',
      message: expect.stringContaining('has no permission for these keys'),
    });
    expect(tokenCount).toBe(2);
    await Promise.all([first.return?.(), second.return?.()]);
  });

  test.each([
    ['invalidArgument', 'etcdserver: revision of auth store is old'],
    // This is the error of etcd 3.4.16.
    ['unknown', 'auth: revision in header is old'],
  ] as const)(
    'a write outlasts a login that times out, and a new token that is old already: %s',
    async (code, text) => {
      let loginCount = 0;
      const etcd = await FakeEtcd.open(({ method, token }) => {
        if (token === 't4') return PUT_RESPONSE;
        if (method !== 'Auth/Authenticate') throw new EtcdError(code, text);
        loginCount += 1;
        if (loginCount === 2) throw new EtcdError('unavailable', 'etcdserver: request timed out');
        return { token: `t${loginCount}` };
      });
      expect(await (await connectClient(etcd, login)).set('a', '1')).toBe(6);
    },
  );

  test('says at once that only root can connect to an etcd that guards its status, as 3.5.30 does', async () => {
    const etcd = await FakeEtcd.open(() => ({ token: 't1' }));
    etcd.statusError = new EtcdError('permissionDenied', 'etcdserver: permission denied');
    await expect(connectClient(etcd, { ...login, timeoutMs: 10_000 })).rejects.toThrow(
      'only to users with the role root',
    );
    expect(etcd.calls).toHaveLength(1);
  });

  test('reports a wrong password at once', async () => {
    const etcd = await FakeEtcd.open(() => {
      throw new EtcdError('invalidArgument', 'etcdserver: authentication failed, invalid user ID or password');
    });
    await expect(connectClient(etcd, login)).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('it does not accept this user and password'),
    });
  });

  test('is required if etcd has authentication enabled, and is not supported by an Oxide-KV node', async () => {
    const etcd = await FakeEtcd.open(() => {
      throw new EtcdError('invalidArgument', 'etcdserver: user name is empty');
    });
    await expect((await connectClient(etcd)).get('a')).rejects.toMatchObject({
      code: 'bad_request',
      message: expect.stringContaining('pass user and password to connect()'),
    });
    await expect(connect('127.0.0.1:1', login)).rejects.toThrow('only an etcd has users');
  });
});

test('CLI commands accept an etcd address and a user', async () => {
  const etcd = await FakeEtcd.open(({ method, token }) =>
    method === 'Auth/Authenticate' ? { token: 'first' } : createReadResponse(createKeyValue('a', token ?? 'nobody')),
  );
  const getArgs = ['get', 'a', '-e', `${etcd.endpoint},127.0.0.1:1`];
  const env = { OXIDE_KV_USER: 'ann:sec:ret' };
  expect(await runInProcess(getArgs, { env })).toMatchObject({ code: 0, out: 'first' });
  expect(etcd.calls[0]?.request).toEqual({ name: 'ann', password: 'sec:ret' });
  const { err } = await runInProcess([...getArgs, '--user', 'ann'], { env: {} });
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
      if (etcd.calls.length > 1) return createReadResponse(createKeyValue('a', '1'));
      setImmediate(etcd.closeConnections);
      return undefined;
    });
    const client = await connectClient(etcd);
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
      return PUT_RESPONSE;
    });
    expect(await (await connectClient(etcd)).set('a', '1')).toBe(6);
  });

  test.each([
    ['unavailable', 'etcdserver: request timed out', 'unknown'],
    ['resourceExhausted', 'etcdserver: mvcc: database space exceeded', 'unknown'],
    ['permissionDenied', 'etcdserver: permission denied', 'bad_request'],
    ['invalidArgument', 'etcdserver: request is too large', 'too_large'],
  ] as const)('is not retried after %s, %s', async (code, text, expected) => {
    const etcd = await FakeEtcd.open(() => {
      throw new EtcdError(code, text);
    });
    await expect((await connectClient(etcd)).set('a', '1')).rejects.toMatchObject({ code: expected });
    expect(etcd.calls).toHaveLength(1);
  });

  test('names the quota, and has certainly failed only if its lease was refused', async () => {
    const etcd = await FakeEtcd.open(() => {
      throw new EtcdError('resourceExhausted', 'etcdserver: mvcc: database space exceeded');
    });
    const client = await connectClient(etcd);
    const message = expect.stringContaining('storage quota');
    await expect(client.set('a', '1')).rejects.toMatchObject({ code: 'unknown', message });
    await expect(client.set('a', '1', { ttlMs: 5000 })).rejects.toMatchObject({ code: 'storage_full', message });
  });
});

test('connects to an etcd that cannot issue a token because it has no leader', async () => {
  const etcd = await FakeEtcd.open(() => {
    throw new EtcdError('unavailable', NO_LEADER);
  });
  const client = await connectClient(etcd, { user: 'ann', password: 'secret' });
  expect(await client.status()).toMatchObject({ version: 'etcd 3.5.0' });
  expect(translateFailure({ kind: 'failed', code: 14, message: NO_LEADER }, false)).toEqual(
    createErrorReply('unavailable', 'The etcd cluster has no leader: a majority of its members must be running'),
  );
});

test('finds the leader behind a proxy that lists only itself as a member', () => {
  const members = MembersResponse.decode(MembersResponse.encode({ members: [{ clientURLs: ['proxy:23790'] }] }));
  const leaders = [9n, 0n].map((leader) => {
    const status = StatusResponse.decode(StatusResponse.encode({ header: { member_id: 9n }, leader }));
    return convertEtcdStatus(members, status)['leader'];
  });
  expect(leaders).toEqual([{ id: 2, client: '' }, null]);
});

test('a scan asks for fewer keys per page when a response would be too large', async () => {
  const limits: unknown[] = [];
  const etcd = await FakeEtcd.open(({ request }) => {
    const steps = getValueAtPath(request, 'success');
    const limit = getValueAtPath(Array.isArray(steps) ? steps[0] : undefined, 'request_range', 'limit');
    limits.push(limit);
    if (Number(limit) > 100) throw ETCD_ERROR_BY_REASON.rangeTooLarge;
    return createReadResponse(createKeyValue('a', '1'), createKeyValue('b', '2'));
  });
  expect(await (await connectClient(etcd)).scan('')).toHaveLength(2);
  expect(limits).toEqual([1024, 128, 16]);
});

/** Lists the start revisions of the watches that were created. */
const listStartRevisions = (etcd: FakeEtcd): readonly unknown[] =>
  etcd.calls.flatMap(({ request }) => getValueAtPath(request, 'create_request', 'start_revision') ?? []);

describe('a watch on etcd', () => {
  test('resumes after the last complete revision received, even if a fragmented response was cut off or the current revision is far ahead', async () => {
    const etcd: FakeEtcd = await FakeEtcd.open(({ request, send }) => {
      if (getValueAtPath(request, 'create_request') === undefined) return undefined;
      const watch_id = etcd.calls.length;
      const response = { watch_id, header: { revision: 99 } };
      send({ ...response, created: true });
      // The first watch stops in the middle of revision 6: the fragment with the remaining keys never arrives.
      if (listStartRevisions(etcd).length === 1) {
        return { ...response, fragment: true, events: [createPutEvent('a', 5), createPutEvent('b', 6)] };
      }
      send({ ...response, fragment: true, events: [createPutEvent('b', 6), createPutEvent('c', 6)] });
      return { ...response, events: [createPutEvent('d', 6), createPutEvent('e', 8)] };
    });
    const client = await connectClient(etcd);
    const changes: string[] = [];
    for await (const { key, revision } of client.watch('', { after: 4 })) {
      changes.push(`${String(key)}${revision}`);
      if (changes.length === 2) etcd.closeConnections();
      if (changes.length === 5) break;
    }
    expect(changes).toEqual(['a5', 'b6', 'c6', 'd6', 'e8']);
    expect(listStartRevisions(etcd)).toEqual([5, 6]);
  });

  test('is canceled on the server while its consumer is slow, and resumes after the buffered changes', async () => {
    const largeValue = 'x'.repeat(600_000);
    const etcd: FakeEtcd = await FakeEtcd.open(({ request, send }) => {
      if (getValueAtPath(request, 'create_request') === undefined) return undefined;
      const watch_id = etcd.calls.length;
      send({ watch_id, created: true });
      const startRevision = Number(getValueAtPath(request, 'create_request', 'start_revision'));
      for (let revision = startRevision; revision < startRevision + 3; revision++) {
        send({ watch_id, events: [createPutEvent('a', revision, largeValue)] });
      }
      return undefined;
    });
    const changes = (await connectClient(etcd)).watch('', { after: 4 })[Symbol.asyncIterator]();
    const nextRevision = async (): Promise<number> => (await changes.next()).value?.revision ?? 0;
    expect(await nextRevision()).toBe(5);
    await until(() => getValueAtPath(etcd.calls.at(-1)?.request, 'cancel_request') !== undefined);
    expect(listStartRevisions(etcd)).toEqual([5]);
    expect([await nextRevision(), await nextRevision(), await nextRevision()]).toEqual([6, 7, 8]);
    expect(listStartRevisions(etcd)).toEqual([5, 8]);
    await changes.return?.();
  });

  test('reports that the changes it missed were compacted, and is canceled on the server too', async () => {
    const etcd = await FakeEtcd.open(({ request, send }) => {
      if (getValueAtPath(request, 'create_request') !== undefined) send({ watch_id: 3, created: true });
      return { watch_id: 3, canceled: true, compact_revision: 40, header: { revision: 50 } };
    });
    const changes = (await connectClient(etcd)).watch('', { after: 4 })[Symbol.asyncIterator]();
    await expect(changes.next()).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('history before revision 40 was compacted'),
    });
    await expect.poll(() => etcd.calls.at(-1)?.request).toMatchObject({ cancel_request: { watch_id: 3 } });
  });

  test('is canceled on the server if it ends before the server has confirmed it', async () => {
    const etcd = await FakeEtcd.open(() => undefined);
    const changes = (await connectClient(etcd)).watch('', { after: 4 })[Symbol.asyncIterator]();
    const end = changes.next();
    await expect.poll(() => etcd.calls).toHaveLength(1);
    await Promise.all([changes.return?.(), end]);
    etcd.calls[0]?.send({ watch_id: 3, created: true });
    await expect.poll(() => etcd.calls.at(-1)?.request).toMatchObject({ cancel_request: { watch_id: 3 } });
  });

  test('fails if a response is too large, instead of asking for it again', async () => {
    const value = new Uint8Array(4 * LIMITS.resultBytesMax);
    const etcd = await FakeEtcd.open(({ send }) => {
      send({ created: true });
      return { events: [{ kv: createKeyValue('a', value, 5) }] };
    });
    const changes = (await connectClient(etcd)).watch('', { after: 4 })[Symbol.asyncIterator]();
    await expect(changes.next()).rejects.toMatchObject({ code: 'too_large' });
  });
});

test('a client that connects to etcd without the etcd:// prefix is told to add it', async () => {
  const etcd = await FakeEtcd.open(() => undefined);
  const address = etcd.endpoint.replace('etcd://', '');
  await expect(connect(address)).rejects.toThrow(
    'speaks gRPC: if it is an etcd, write etcd:// in front of its address',
  );
});

test('a watch on a connection that is shutting down ends with an error that is retried', () => {
  const socket = new Socket().on('error', () => undefined);
  const http2 = new Http2Connection(socket, { role: 'client' });
  http2.closeGracefully();
  const watchdog = { startTimeout: () => undefined, restartTimeout: () => undefined, stopTimeout: () => undefined };
  const calls = new EtcdCalls(http2, undefined, watchdog);

  const events: WatchEvent[] = [];
  new EtcdWatches(() => calls).add({ range: { start: 'a', end: 'b' }, after: 1, prevKv: false }, (event) =>
    events.push(event),
  );
  expect(events).toMatchObject([{ kind: 'error', code: 'unavailable' }]);
  socket.destroy();
});
