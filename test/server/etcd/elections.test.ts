/**
 * Tests locks and elections whose clients wait, give up, or read slowly. scripts/calls compares the responses with
 * etcd's.
 *
 * The gRPC status codes in this file are OK (0), UNKNOWN (2), DEADLINE_EXCEEDED (4) and UNAVAILABLE (14).
 */

import { connect } from 'node:net';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { getValueAtPath } from '../../../src/lib/validate.ts';
import { createErrorReply } from '../../../src/net/protocol.ts';
import type { NodeServer } from '../../../src/server/node-server.ts';
import { LONG } from '../../support/tags.ts';
import { until } from '../../support/until.ts';
import { startServer } from '../start-server.ts';
import { type Call, GrpcClient } from './grpc-client.ts';
import { base64 as b64 } from './placeholders.ts';
import { StoreService } from './store-service.ts';

const LOCK = '/v3lockpb.Lock/Lock';
const UNLOCK = '/v3lockpb.Lock/Unlock';
const CAMPAIGN = '/v3electionpb.Election/Campaign';
const OBSERVE = '/v3electionpb.Election/Observe';

let service: StoreService;
let server: NodeServer;
let client: GrpcClient;

beforeEach(async () => {
  service = new StoreService();
  const limits = { lingerMs: 100, partialRequestMs: 50 };
  server = await startServer(service, { limits });
  client = new GrpcClient(server.port);
  for (const id of [7n, 8n, 9n]) service.apply({ kind: 'leaseGrant', id, ttlSeconds: 60 });
});

afterEach(() => client.close());

/** Starts a call that waits for a lock or campaigns in an election, and returns once its key is in the queue. */
async function startWaiting(lease: number, path = LOCK, headers: Readonly<Record<string, string>> = {}): Promise<Call> {
  const call = client.open(path, headers);
  call.send({ name: b64('l'), lease });
  call.stream.end();
  await until(() => service.machine.get(`l/${lease}`) !== undefined);
  return call;
}

describe('a client that waits for a lock', () => {
  // In each test, the client with lease 7 holds the lock at first.
  beforeEach(() => startWaiting(7));

  test('leaves the queue when its call times out', async () => {
    const call = await startWaiting(8, LOCK, { 'grpc-timeout': '1H' });
    const now = performance.now.bind(performance);
    const clockSpy = vi.spyOn(performance, 'now').mockImplementation(() => now() + 3_600_000);
    onTestFinished(() => clockSpy.mockRestore());
    expect(await call.outcome).toMatchObject({ code: 4 });
    await until(() => service.machine.get('l/8') === undefined);
  });

  test('leaves the queue when its connection ends', async () => {
    const otherClient = new GrpcClient(server.port);
    otherClient.open(LOCK).send({ name: b64('l'), lease: 8 });
    await until(() => service.machine.get('l/8') !== undefined);
    otherClient.close();
    await until(() => service.machine.get('l/8') === undefined);
  });

  test('leaves the queue when it half-closes its HTTP/1.1 connection', async () => {
    const socket = connect(server.port, '127.0.0.1');
    const body = JSON.stringify({ name: b64('l'), lease: 8 });
    socket.write(`POST /v3/lock/lock HTTP/1.1\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
    await until(() => service.machine.get('l/8') !== undefined);
    socket.end();
    await until(() => service.machine.get('l/8') === undefined);
  });

  test('leaves the queue even if it disconnects before the write that enqueues it is acknowledged', async () => {
    const heldReplies: (() => void)[] = [];
    service.deliver = (reply) => void heldReplies.push(reply);
    const call = client.open(LOCK);
    call.send({ name: b64('l'), lease: 8 });
    await until(() => service.machine.get('l/8') !== undefined);
    client.close();
    await until(() => server.connectionCount === 0);
    service.deliver = (reply) => reply();
    for (const reply of heldReplies) reply();
    await until(() => service.machine.get('l/8') === undefined);
  });

  test('keeps its position in the queue if it sends a second request with the same lease and then cancels the first', async () => {
    const firstCall = await startWaiting(8);
    const secondCall = client.open(LOCK);
    secondCall.send({ name: b64('l'), lease: 8 });
    await until(() => service.machine.store.revision === 4);
    // The HTTP/2 error code 8 is CANCEL.
    firstCall.stream.reset(8);
    await client.call(UNLOCK, { key: b64('l/7') });
    await until(() => secondCall.responses.length > 0);
    expect(secondCall.responses).toMatchObject([{ key: b64('l/8') }]);
    expect(service.machine.get('l/8')).toBe('');
  });

  test('keeps a lock that it already holds if it requests that lock again and cancels the request', async () => {
    const heldReplies: (() => void)[] = [];
    service.deliver = (reply) => void heldReplies.push(reply);
    const otherClient = new GrpcClient(server.port);
    otherClient.open(LOCK).send({ name: b64('l'), lease: 7 });
    await until(() => heldReplies.length > 0);
    otherClient.close();
    await until(() => server.connectionCount === 1);
    service.deliver = (reply) => reply();
    for (const reply of heldReplies) reply();
    await client.call('/etcdserverpb.KV/Put', { key: b64('a') });
    expect(service.machine.get('l/7')).toBe('');
  });

  test('gets an error at once when its lease ends', async () => {
    const call = await startWaiting(8);
    service.apply({ kind: 'leaseRevoke', id: 8n });
    expect(await call.outcome).toMatchObject({ code: 2, message: 'mutex: session is expired' });
  });

  test('is granted a new lease if its request does not specify one', async () => {
    const call = client.open(LOCK);
    call.send({ name: b64('l') });
    await client.call(UNLOCK, { key: b64('l/7') });
    const { responses } = await call.outcome;
    const key = Buffer.from(String(getValueAtPath(responses[0], 'key')), 'base64').toString();
    expect(key).toMatch(/^l\/1[0-9a-f]{13}$/);
    expect(service.machine.get(key)).toBe('');
  });

  test('gets an error that makes it fail over when the node loses contact with its cluster or stops', async () => {
    const watch = service.watch.bind(service);
    service.watch = (request, options, onEvent) => {
      setImmediate(() => onEvent(createErrorReply('unavailable', 'It knows no leader')));
      return watch(request, options, onEvent);
    };
    const partitionedCall = await startWaiting(8);
    expect(await partitionedCall.outcome).toMatchObject({
      code: 14,
      message: 'etcdserver: unhealthy cluster',
    });
    service.watch = watch;
    const stoppedCall = await startWaiting(9);
    const closed = server.close();
    expect(await stoppedCall.outcome).toMatchObject({ code: 14, message: 'etcdserver: server stopped' });
    await closed;
  });

  test(
    'does not block other clients, and causes no further requests to the node until it is first in the queue',
    LONG,
    async () => {
      const count = 300; // This exceeds the in-flight limit of a connection.
      for (let id = 100; id < 100 + count; id++) service.apply({ kind: 'leaseGrant', id: BigInt(id), ttlSeconds: 60 });
      const calls = Array.from({ length: count }, (_, i) => {
        const call = client.open(i % 2 === 0 ? LOCK : CAMPAIGN);
        call.send({ name: b64('l'), lease: 100 + i });
        return call;
      });
      // The first client gets the lock with one request. Each other client also looks up its predecessor once.
      await until(() => service.requests.length === 1 + 2 * count);
      await client.call('/etcdserverpb.KV/Put', { key: b64('a') });
      expect(service.requests).toHaveLength(2 + 2 * count);
      await client.call(UNLOCK, { key: b64('l/7') });
      expect(await calls[0]?.outcome).toMatchObject({ code: 0 });
      // The two new requests are the unlock and one lookup by the next client.
      expect(service.requests).toHaveLength(4 + 2 * count);
    },
  );
});

/** Returns the values that an observer has received. */
function listValues({ responses }: Call): readonly string[] {
  return responses.map((response) => Buffer.from(String(getValueAtPath(response, 'kv', 'value')), 'base64').toString());
}

describe('an observer of an election', () => {
  test('receives each value that the leader proclaims, and then the value of the next leader', async () => {
    const call = client.open(OBSERVE);
    call.send({ name: b64('l') });
    await until(() => service.requests.length === 1);
    for (const value of ['one', 'two', 'three']) service.apply(createPut('l/7', value, 7n));
    await until(() => listValues(call).at(-1) === 'three');
    service.apply(createPut('l/8', 'next', 8n));
    service.apply(createPut('l/7', 'four', 7n));
    service.apply(createPut('l/7', 'five', 7n));
    await until(() => listValues(call).at(-1) === 'five');
    service.apply({ kind: 'leaseRevoke', id: 7n });
    await until(() => listValues(call).at(-1) === 'next');
    expect(listValues(call).slice(-4)).toEqual(['three', 'four', 'five', 'next']);
  });

  test('uses little memory while it does not read, and gets the newest value when it resumes', LONG, async () => {
    service.apply(createPut('l/7', 'x', 7n));
    const call = client.open(OBSERVE);
    call.send({ name: b64('l') });
    await until(() => call.responses.length === 1);
    call.stream.pause();
    for (let i = 0; i < 40; i++) {
      service.apply(createPut('l/7', `${i}`.padEnd(1_000_000), 7n));
      await yieldToEventLoop();
    }
    call.stream.resume();
    await until(() => listValues(call).at(-1)?.startsWith('39') === true);
    expect(call.responses.length).toBeLessThan(10);
  });
});
