/** Locks and elections whose clients wait, give up, or read slowly. What they answer is in scripts/calls, as an etcd has answered it. */
import { connect } from 'node:net';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { putOf } from '../../../src/kv/operation.ts';
import { valueAt } from '../../../src/lib/validate.ts';
import { failed } from '../../../src/net/protocol.ts';
import { NodeServer } from '../../../src/server/node-server.ts';
import { type Call, GrpcClient } from './grpc-client.ts';
import { base64 as b } from './marks.ts';
import { StoreService } from './store-service.ts';

const LOCK = '/v3lockpb.Lock/Lock';
const UNLOCK = '/v3lockpb.Lock/Unlock';
const CAMPAIGN = '/v3electionpb.Election/Campaign';
const OBSERVE = '/v3electionpb.Election/Observe';
const tick = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

let service: StoreService;
let server: NodeServer;
let client: GrpcClient;

beforeEach(async () => {
  service = new StoreService();
  const limits = { lingerMs: 100, lineMs: 50 };
  server = await NodeServer.listen({ host: '127.0.0.1', port: 0, service, forward: true, limits });
  client = new GrpcClient(server.port);
  for (const id of [7n, 8n, 9n]) service.apply({ kind: 'leaseGrant', id, ttlSeconds: 60 });
});

afterEach(async () => {
  client.close();
  await server.close();
});

/** Begins to wait for a lock, or in an election. */
async function begin(lease: number, path = LOCK, more: Readonly<Record<string, string>> = {}): Promise<Call> {
  const call = client.open(path, more);
  call.send({ name: b('l'), lease });
  call.stream.end();
  await until(() => service.machine.get(`l/${lease}`) !== undefined);
  return call;
}

async function until(isSo: () => boolean): Promise<void> {
  while (!isSo()) await tick();
}

describe('a client that waits for a lock', () => {
  beforeEach(() => begin(7));

  test('leaves the queue when its time is up', async () => {
    const call = await begin(8, LOCK, { 'grpc-timeout': '50m' });
    expect(await call.outcome).toMatchObject({ code: 4 });
    await until(() => service.machine.get('l/8') === undefined);
  });

  test('leaves the queue when its connection ends', async () => {
    const other = new GrpcClient(server.port);
    other.open(LOCK).send({ name: b('l'), lease: 8 });
    await until(() => service.machine.get('l/8') !== undefined);
    other.close();
    await until(() => service.machine.get('l/8') === undefined);
  });

  test('leaves the queue when it has asked by HTTP/1.1 and closes its side', async () => {
    const socket = connect(server.port, '127.0.0.1');
    const body = JSON.stringify({ name: b('l'), lease: 8 });
    socket.write(`POST /v3/lock/lock HTTP/1.1\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
    await until(() => service.machine.get('l/8') !== undefined);
    socket.end();
    await until(() => service.machine.get('l/8') === undefined);
  });

  test('leaves the queue although it was gone before it had entered', async () => {
    const held: (() => void)[] = [];
    service.deliver = (reply) => void held.push(reply);
    const call = client.open(LOCK);
    call.send({ name: b('l'), lease: 8 });
    await until(() => service.machine.get('l/8') !== undefined);
    client.close();
    await until(() => server.connections === 0);
    service.deliver = (reply) => reply();
    for (const reply of held) reply();
    await until(() => service.machine.get('l/8') === undefined);
  });

  test('keeps its place if it has asked again with the same lease before it gave up', async () => {
    const first = await begin(8);
    const second = client.open(LOCK);
    second.send({ name: b('l'), lease: 8 });
    await until(() => service.machine.store.revision === 4);
    first.stream.reset(8);
    await client.call(UNLOCK, { key: b('l/7') });
    await until(() => second.answers.length > 0);
    expect(second.answers).toMatchObject([{ key: b('l/8') }]);
    expect(service.machine.get('l/8')).toBe('');
  });

  test('does not lose the lock that it has when it asks for that again and gives up', async () => {
    const held: (() => void)[] = [];
    service.deliver = (reply) => void held.push(reply);
    const other = new GrpcClient(server.port);
    other.open(LOCK).send({ name: b('l'), lease: 7 });
    await until(() => held.length > 0);
    other.close();
    await until(() => server.connections === 1);
    service.deliver = (reply) => reply();
    for (const reply of held) reply();
    await client.call('/etcdserverpb.KV/Put', { key: b('a') });
    expect(service.machine.get('l/7')).toBe('');
  });

  test('is told at once that its lease has ended', async () => {
    const call = await begin(8);
    service.apply({ kind: 'leaseRevoke', id: 8n });
    expect(await call.outcome).toMatchObject({ code: 2, message: 'mutex: session is expired' });
  });

  test('gets a lease if it has none', async () => {
    const call = client.open(LOCK);
    call.send({ name: b('l') });
    await client.call(UNLOCK, { key: b('l/7') });
    const { answers } = await call.outcome;
    const key = Buffer.from(String(valueAt(answers[0], 'key')), 'base64').toString();
    expect(key).toMatch(/^l\/1[0-9a-f]{13}$/);
    expect(service.machine.get(key)).toBe('');
  });

  test('is sent to another node when this one does not follow its cluster, or stops', async () => {
    const watch = service.watch.bind(service);
    service.watch = (request, options, hear) => {
      setImmediate(() => hear(failed('unavailable', 'It knows no leader')));
      return watch(request, options, hear);
    };
    const lost = await begin(8);
    expect(await lost.outcome).toMatchObject({ code: 14, message: 'etcdserver: unhealthy cluster' });
    service.watch = watch;
    const stopped = await begin(9);
    const closed = server.close();
    expect(await stopped.outcome).toMatchObject({ code: 14, message: 'etcdserver: server stopped' });
    await closed;
  });

  test('holds up nobody, however many there are, and costs nothing until it is its turn', async () => {
    const count = 300; // more than a connection may have under way
    for (let id = 100; id < 100 + count; id++)
      service.apply({ kind: 'leaseGrant', id: BigInt(id), ttlSeconds: 60 });
    const calls = Array.from({ length: count }, (_, i) => {
      const call = client.open(i % 2 === 0 ? LOCK : CAMPAIGN);
      call.send({ name: b('l'), lease: 100 + i });
      return call;
    });
    // The first one has the lock after one request, and the others look once who is before them.
    await until(() => service.requests.length === 1 + 2 * count);
    await client.call('/etcdserverpb.KV/Put', { key: b('a') });
    expect(service.requests).toHaveLength(2 + 2 * count);
    await client.call(UNLOCK, { key: b('l/7') });
    expect(await calls[0]?.outcome).toMatchObject({ code: 0 });
    // The unlock, and the one look of the next client.
    expect(service.requests).toHaveLength(4 + 2 * count);
  });
});

/** What an observer was told. */
function values({ answers }: Call): readonly string[] {
  return answers.map((answer) => Buffer.from(String(valueAt(answer, 'kv', 'value')), 'base64').toString());
}

describe('an observer of an election', () => {
  test('hears each value of a leader, and who comes next', async () => {
    const call = client.open(OBSERVE);
    call.send({ name: b('l') });
    await until(() => service.requests.length === 1);
    for (const value of ['one', 'two', 'three']) service.apply(putOf('l/7', value, 7n));
    await until(() => values(call).at(-1) === 'three');
    service.apply(putOf('l/8', 'next', 8n));
    service.apply(putOf('l/7', 'four', 7n));
    service.apply(putOf('l/7', 'five', 7n));
    await until(() => values(call).at(-1) === 'five');
    service.apply({ kind: 'leaseRevoke', id: 7n });
    await until(() => values(call).at(-1) === 'next');
    expect(values(call).slice(-4)).toEqual(['three', 'four', 'five', 'next']);
  });

  test('that reads nothing costs little, and hears the newest value when it goes on', async () => {
    service.apply(putOf('l/7', 'x', 7n));
    const call = client.open(OBSERVE);
    call.send({ name: b('l') });
    await until(() => call.answers.length === 1);
    call.stream.pause();
    for (let i = 0; i < 40; i++) {
      service.apply(putOf('l/7', `${i}`.padEnd(1_000_000), 7n));
      await tick();
    }
    call.stream.resume();
    await until(() => values(call).at(-1)?.startsWith('39') === true);
    expect(call.answers.length).toBeLessThan(10);
  });
});
