/**
 * Tests the limits on message size, and on the memory and time that a node spends on gRPC clients.
 *
 * The gRPC status codes in this file are OK (0), INVALID_ARGUMENT (3), DEADLINE_EXCEEDED (4), RESOURCE_EXHAUSTED (8)
 * and UNAVAILABLE (14).
 */

import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { getValueAtPath } from '../../../src/lib/validate.ts';
import { MessageSplitter } from '../../../src/net/grpc/grpc-frames.ts';
import { LIMITS } from '../../../src/net/protocol.ts';
import { ConnectionAdmission, Permit } from '../../../src/server/admission.ts';
import { SERVER_LIMITS, type ServerLimits } from '../../../src/server/connection.ts';
import type { NodeServer } from '../../../src/server/node-server.ts';
import { FairSocket } from '../../../src/server/turns.ts';
import { collectGarbage } from '../../support/garbage.ts';
import { until } from '../../support/until.ts';
import { LONG_TIMEOUTS, waitForServerClock } from '../server-clock.ts';
import { startServer } from '../start-server.ts';
import { type Call, GrpcClient } from './grpc-client.ts';
import { StoreService } from './store-service.ts';

const MIB = 1_048_576;
const b64 = (text: string): string => Buffer.from(text, 'latin1').toString('base64');

let service: StoreService;
let server: NodeServer;
let client: GrpcClient;

async function openServer(timeouts: Partial<ServerLimits> = {}): Promise<void> {
  const limits = { ...LONG_TIMEOUTS, lingerMs: 100, ...timeouts };
  server = await startServer(service, { limits });
  client = new GrpcClient(server.port);
}

async function reopenServer(timeouts: Partial<ServerLimits>): Promise<void> {
  client.close();
  await server.close();
  await openServer(timeouts);
}

beforeEach(async () => {
  service = new StoreService();
  await openServer();
});

afterEach(() => client.close());

describe('admission control', () => {
  const limits = { ...SERVER_LIMITS, inFlightMax: 4, writeBufferBytesMax: 3 * MIB, readBufferBytesMax: 1000 };
  let unsentBytes = 0;
  const owner = { unsentBytes: () => unsentBytes, destroy: () => undefined };

  /**
   * Creates an admission controller that is closed when the test ends. Otherwise its polling timer would keep firing
   * during the tests of other files.
   */
  function createAdmission(): ConnectionAdmission {
    const admission = new ConnectionAdmission(limits, owner);
    onTestFinished(() => admission.close());
    return admission;
  }

  test('admits requests in order while the client reads', () => {
    unsentBytes = 0;
    const { requests: controller, budget } = createAdmission();
    const admittedOrder: number[] = [];
    const permits = Array.from({ length: 12 }, (_, i) => new Permit(() => void admittedOrder.push(i)));
    for (const permit of permits) controller.acquire(permit);
    expect(admittedOrder).toEqual([0, 1, 2, 3]);
    // A request that is canceled before it begins is skipped.
    for (const i of [5, 0, 1]) controller.release(permits[i] ?? expect.fail());
    expect(admittedOrder).toEqual([0, 1, 2, 3, 4, 6]);
    // Responses fill the write buffer, so no further request is admitted until a check finds that the client has read
    // them.
    expect([2, 2, 2].map((count) => controller.admit(count * MIB))).toEqual([true, true, false]);
    for (const i of [2, 3, 4, 6]) controller.release(permits[i] ?? expect.fail());
    expect(admittedOrder).toHaveLength(6);
    budget.check(0);
    expect(admittedOrder).toEqual([0, 1, 2, 3, 4, 6, 7, 8, 9, 10]);
  });

  test('does not grow the stack for a long queue of requests that complete at once', () => {
    unsentBytes = 3 * MIB;
    const { requests: controller, budget } = createAdmission();
    budget.check(0);
    let count = 0;
    for (let i = 0; i < 20_000; i++) {
      const permit: Permit = new Permit(() => {
        count += 1;
        controller.release(permit);
      });
      controller.acquire(permit);
    }
    expect(count).toBe(0);
    unsentBytes = 0;
    budget.check(0);
    expect(count).toBe(20_000);
  });

  test('limits the memory for chunks of incomplete requests, and counts an overhead for each chunk', () => {
    const admission = createAdmission();
    const heldBytes = admission.reserve(700) ?? expect.fail();
    expect(admission.reserve(100)).toBeUndefined();
    admission.release(heldBytes);
    expect(admission.reserve(100)).toBeDefined();
  });

  test('counts the memory overhead of tiny chunks', () => {
    const count = 50_000;
    const splitter = new MessageSplitter(MIB, () => expect.fail('The message must stay incomplete'));
    // This gRPC prefix announces a message of 65,536 bytes, which is more than the test sends.
    splitter.push(Uint8Array.of(0, 0, 1, 0, 0));
    collectGarbage();
    const baselineBytes = process.memoryUsage().heapUsed;
    for (let i = 0; i < count; i++) splitter.push(new Uint8Array(1));
    collectGarbage();
    const bytesPerChunk = (process.memoryUsage().heapUsed - baselineBytes) / count;
    expect(splitter.pendingBytes).toBe(count + 5);
    expect(createAdmission().reserve(1)).toBeGreaterThan(bytesPerChunk);
  });
});

describe('responses', () => {
  test('a client that reads gets all responses', async () => {
    service.apply(createPut('k', 'v'.repeat(MIB)));
    const calls = Array.from({ length: 30 }, () => client.call('/etcdserverpb.KV/Range', { key: b64('k') }));
    for (const { code } of await Promise.all(calls)) expect(code).toBe(0);
  });

  test('a range response of 50 MiB arrives complete, and the server reads it in pages at one revision', async () => {
    const value = '\x07'.repeat(MIB);
    for (let i = 0; i < 50; i++) service.apply(createPut(`k${String(i).padStart(2, '0')}`, value));
    service.apply(createPut('l', value));
    let pageCount = 0;
    service.intercept = (request) => {
      // Another client writes meanwhile.
      if (request.kind === 'query' && request.query.kind === 'page' && ++pageCount === 3) {
        service.apply(createPut('k10', '1'));
      }
      return undefined;
    };
    const range = { key: b64('k'), range_end: b64('l') };
    const { responses, code } = await client.call('/etcdserverpb.KV/Range', range);
    expect(code).toBe(0);
    expect(responses).toMatchObject([{ header: { revision: '52' }, count: '50' }]);
    expect(responses[0]).not.toHaveProperty('more');
    const kvs = getValueAtPath(responses[0], 'kvs');
    const lengths = Array.isArray(kvs) ? kvs.map((keyValue) => String(getValueAtPath(keyValue, 'value')).length) : [];
    // Base64 encodes three bytes as four characters. The later write to k10 is not visible.
    expect(lengths).toEqual(Array.from({ length: 50 }, () => Math.ceil(MIB / 3) * 4));
    const limitedOutcome = await client.call('/etcdserverpb.KV/Range', { ...range, limit: 20, keys_only: false });
    expect(limitedOutcome.responses).toMatchObject([{ more: true, count: '50' }]);
  });

  test('a range response that the server must read in several pages also arrives complete through the JSON gateway', async () => {
    for (let i = 0; i < 17; i++) service.apply(createPut(`k${i}`, 'v'.repeat(MIB)));
    const range = { key: b64('k'), range_end: b64('l') };
    const { responses } = await client.call('/etcdserverpb.KV/Range', range);
    const init = { method: 'POST', body: JSON.stringify(range) };
    const response = await fetch(`http://127.0.0.1:${server.port}/v3/kv/range`, init);
    expect([await response.json()]).toEqual(responses);
  });

  test('a client may keep the flow-control window of its stream closed indefinitely', async () => {
    await reopenServer({ idleMs: 300, writeStallMs: 300, partialRequestMs: 200 });
    for (let i = 0; i < 6; i++) service.apply(createPut(`k${i}`, 'v'.repeat(MIB)));
    const call = client.open('/etcdserverpb.KV/Range');
    call.stream.pause();
    call.send({ key: b64('k'), range_end: b64('l') });
    call.stream.end();
    await until(() => service.requests.length > 0);
    // Wait until the server closes an idle client. By then, its stall timeout and idle timeout have passed.
    const idleClient = new GrpcClient(server.port);
    await new Promise((resolve) => void idleClient.socket.once('close', resolve));
    expect(call.responses).toEqual([]);
    call.stream.resume();
    expect(await call.outcome).toMatchObject({ responses: [{ count: '6' }], code: 0 });
  });

  test('a large range response that is read slowly does not delay other calls on its connection', async () => {
    const serverWithDefaultLimits = await startServer(service);
    const reader = new GrpcClient(serverWithDefaultLimits.port);
    for (let i = 0; i < 40; i++) service.apply(createPut(`k${i}`, 'v'.repeat(MIB)));
    const everything = { key: b64('k'), range_end: b64('l') };
    expect(await reader.call('/etcdserverpb.KV/Range', everything)).toMatchObject({ code: 0 });
    const rangeCall = reader.open('/etcdserverpb.KV/Range');
    rangeCall.stream.pause();
    rangeCall.send(everything);
    rangeCall.stream.end();
    const puts = ['a', 'b', 'c'].map((key) => reader.call('/etcdserverpb.KV/Put', { key: b64(key) }));
    for (const { code } of await Promise.all(puts)) expect(code).toBe(0);
    expect(await reader.call('/etcdserverpb.KV/Range', { key: b64('a') })).toMatchObject({ code: 0 });
    expect(rangeCall.responses).toEqual([]);
    rangeCall.stream.resume();
    expect(await rangeCall.outcome).toMatchObject({ code: 0, responses: [{ count: '40' }] });
    reader.close();
  });

  test('a client that reads nothing is sent only a few responses, and then its connection is reset', async () => {
    await reopenServer({ writeStallMs: 300 });
    service.apply(createPut('k', 'v'.repeat(MIB)));
    // The client's flow-control windows are wide open, so the socket fills up first.
    const get = { key: b64('k') };
    for (let i = 0; i < 500; i++) void client.call('/etcdserverpb.KV/Range', get);
    await until(() => service.requests.length > 0);
    client.socket.pause();
    await until(() => server.connectionCount === 0);
    expect(service.requests.length).toBeLessThan(40);
  });

  test('watches that are read slowly delay no other call on their connection', async () => {
    const serverWithDefaultLimits = await startServer(service);
    const reader = new GrpcClient(serverWithDefaultLimits.port);
    const calls = Array.from({ length: 12 }, () => reader.open('/etcdserverpb.Watch/Watch'));
    for (const call of calls) call.send({ create_request: { key: b64('k') } });
    await until(() => calls.every(({ responses }) => responses.length > 0));
    for (const { stream } of calls) stream.pause();
    for (let i = 0; i < 3; i++) {
      service.apply(createPut('k', 'v'.repeat(MIB)));
      await yieldToEventLoop();
    }
    expect(await reader.call('/etcdserverpb.KV/Put', { key: b64('a') })).toMatchObject({ code: 0 });
    expect(await reader.call('/etcdserverpb.KV/Range', { key: b64('k') })).toMatchObject({ code: 0 });
    for (const { stream } of calls) stream.resume();
    await until(() => !calls.some(isBehind));
    reader.close();
  });
});

describe('requests', () => {
  test('a message over the limit is rejected with the standard gRPC error', async () => {
    const value = Buffer.alloc(LIMITS.requestBytesMax + 524_288).toString('base64');
    const { code, message } = await client.call('/etcdserverpb.KV/Put', { key: b64('k'), value });
    expect([code, message]).toEqual([8, expect.stringContaining('received message larger than max')]);
  });

  test('a call that ends without a request fails', async () => {
    const call = client.open('/etcdserverpb.KV/Put');
    call.stream.end();
    expect(await call.outcome).toMatchObject({ code: 3, message: 'the call ended without a request' });
  });

  test('partial requests are buffered up to a limit, and rejected beyond it', async () => {
    const partialMessage = Buffer.alloc(MIB);
    // The gRPC prefix announces a message of almost 2 MiB, but only 1 MiB is sent.
    partialMessage.writeUInt32BE(2 * MIB - 8, 1);
    const serverWithDefaultLimits = await startServer(service);
    const greedyClient = new GrpcClient(serverWithDefaultLimits.port);
    const calls = Array.from({ length: 80 }, () => greedyClient.open('/etcdserverpb.KV/Put'));
    for (const { stream } of calls) stream.write(partialMessage);
    const rejection = await Promise.race(calls.map(({ outcome }) => outcome));
    expect(rejection).toMatchObject({ code: 8, message: 'etcdserver: too many requests' });
    greedyClient.close();
  });
});

describe('timeouts', () => {
  test('an idle connection is closed, but one with an open call is not', async () => {
    await reopenServer({ idleMs: 300, writeStallMs: 300, partialRequestMs: 200 });
    const watchingClient = new GrpcClient(server.port);
    const watch = watchingClient.open('/etcdserverpb.Watch/Watch');
    watch.send({ create_request: { key: b64('k') } });
    await client.call('/etcdserverpb.KV/Range', { key: b64('k') });
    await new Promise((resolve) => void client.socket.once('close', resolve));
    await expect.poll(() => server.connectionCount).toBe(1);
    watchingClient.close();
  });

  test('a stream ends at the deadline that its client has set', async () => {
    // The timeouts vary, so that some of them expire between two ticks of the server's clock.
    const calls = Array.from({ length: 30 }, async (_, i) => {
      const timeoutMs = 10 * (i + 1);
      const openedAtMs = performance.now();
      const call = client.open('/etcdserverpb.Lease/LeaseKeepAlive', { 'grpc-timeout': `${timeoutMs}m` });
      expect(await call.outcome).toMatchObject({ code: 4, message: 'context deadline exceeded' });
      // The call must never end early, because etcd's Go client would then repeat it, even if it is a write.
      expect(performance.now() - openedAtMs).toBeGreaterThanOrEqual(timeoutMs);
    });
    await Promise.all(calls);
  });

  test('a put never ends with `DeadlineExceeded` before its deadline, because the Go client would repeat it', async () => {
    // With this limit, the server's clock advances in steps of 500 ms.
    await reopenServer({ lingerMs: 2000 });
    service.deliver = () => undefined;
    const timeoutMs = 290;
    const headers = { 'grpc-timeout': `${timeoutMs}m` };
    const measurePut = async (): Promise<number> => {
      const sentAtMs = performance.now();
      const { code } = await client.call('/etcdserverpb.KV/Put', { key: b64('k') }, headers);
      expect(code).toBe(4);
      return performance.now() - sentAtMs;
    };

    // The puts start 20 ms apart, so that they begin at different points between two steps of that clock.
    const puts = [measurePut()];
    const sendTimer = setInterval(() => puts.push(measurePut()), 20);
    await puts[0]?.finally(() => clearInterval(sendTimer));
    expect(Math.min(...(await Promise.all(puts)))).toBeGreaterThan(timeoutMs);
  });

  test('a node that stops ends its streams at once, so that their clients fail over', async () => {
    const call = client.open('/etcdserverpb.Watch/Watch');
    call.send({ create_request: { key: b64('k') } });
    await until(() => call.responses.length > 0);
    const closed = server.close();
    expect(await call.outcome).toMatchObject({ code: 14, message: 'etcdserver: server stopped' });
    await closed;
  });

  test('a stream that requires a leader fails some time after the leader is lost', async () => {
    const call = client.open('/etcdserverpb.Lease/LeaseKeepAlive', { hasleader: 'true' });
    call.send({ ID: 1 });
    await until(() => call.responses.length > 0);
    service.leader = 0;
    // The gRPC status code 14 is UNAVAILABLE.
    expect(await call.outcome).toMatchObject({ code: 14, message: 'etcdserver: no leader' });
  });
});

test('a message with too many items in all its lists is refused before it reaches the node', async () => {
  const nested = { request_txn: { compare: Array.from({ length: 4000 }, () => ({})) } };
  const status = await client.call('/etcdserverpb.KV/Txn', { success: Array.from({ length: 9 }, () => nested) });
  expect(JSON.stringify(status)).toContain('too many items');
  expect(service.requests).toEqual([]);
});

/** Whether the last response of a watch is from before revision 3. */
function isBehind({ responses }: Call): boolean {
  return Number(getValueAtPath(getValueAtPath(responses.at(-1), 'header'), 'revision')) < 3;
}

/** Withholds the node's replies until the server has stopped submitting renewals, and then lets all replies pass. */
async function answerLate(): Promise<void> {
  const replies: (() => void)[] = [];
  service.deliver = (send) => void replies.push(send);
  const holdSpy = vi.spyOn(FairSocket.prototype, 'setInputHeld');
  onTestFinished(() => holdSpy.mockRestore());
  await expect.poll(() => replies.length).toBe(1024);
  await waitForServerClock(100);
  expect(replies).toHaveLength(1024);
  // The other renewals wait in the network, and not in the server's memory.
  expect(holdSpy.mock.contexts.at(-1)).toMatchObject({
    isBlocked: true,
    bytesRead: expect.toSatisfy((bytes: number) => bytes < 40_000),
  });
  service.deliver = (send) => void setImmediate(send);
  for (const send of replies) send();
}

describe('a burst of renewals', () => {
  const COUNT = 8000;

  test('is answered in full over gRPC', async () => {
    const call = client.open('/etcdserverpb.Lease/LeaseKeepAlive');
    for (let ID = 1; ID <= COUNT; ID++) call.send({ ID });
    call.stream.end();
    await answerLate();
    expect([(await call.outcome).code, call.responses.length]).toEqual([0, COUNT]);
  });

  test('is answered in full through the gateway', async () => {
    const init = { method: 'POST', body: '{"ID":1}'.repeat(COUNT) };
    const response = fetch(`http://127.0.0.1:${server.port}/v3/lease/keepalive`, init);
    await answerLate();
    expect((await (await response).text()).match(/"result"/g)).toHaveLength(COUNT);
  });
});
