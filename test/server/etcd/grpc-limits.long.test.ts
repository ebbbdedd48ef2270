/**
 * Tests the limits on message size, and on the memory and time that a node spends on gRPC clients.
 *
 * The gRPC status codes in this file are OK (0), INVALID_ARGUMENT (3), DEADLINE_EXCEEDED (4), RESOURCE_EXHAUSTED (8)
 * and UNAVAILABLE (14).
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { MessageSplitter } from '../../../src/net/grpc/grpc-frames.ts';
import { LIMITS } from '../../../src/net/protocol.ts';
import { SERVER_LIMITS, type ServerLimits } from '../../../src/server/connection.ts';
import { NodeServer } from '../../../src/server/node-server.ts';
import { ConnectionAdmission, Permit } from '../../../src/server/admission.ts';
import { GrpcClient } from './grpc-client.ts';
import { StoreService } from './store-service.ts';
import { LONG_TIMEOUTS } from '../server-clock.ts';

const MIB = 1_048_576;
const b64 = (text: string): string => Buffer.from(text, 'latin1').toString('base64');
const nextEventLoopTurn = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

let service: StoreService;
let server: NodeServer;
let client: GrpcClient;

async function openServer(timeouts: Partial<ServerLimits> = {}): Promise<void> {
  const limits = { ...LONG_TIMEOUTS, lingerMs: 100, ...timeouts };
  server = await NodeServer.listen({ host: '127.0.0.1', port: 0, service, forward: true, limits });
  client = new GrpcClient(server.port);
}

async function closeServer(): Promise<void> {
  client.close();
  await server.close();
}

async function reopenServer(timeouts: Partial<ServerLimits>): Promise<void> {
  await closeServer();
  await openServer(timeouts);
}

beforeEach(async () => {
  service = new StoreService();
  await openServer();
});

afterEach(closeServer);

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
    setFlagsFromString('--expose-gc');
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- V8 exposes `gc` without a type
    const collectGarbage = runInNewContext('gc') as () => void;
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

  test('a node that stops ends its streams at once, so that their clients fail over', async () => {
    const call = client.open('/etcdserverpb.Watch/Watch');
    call.send({ create_request: { key: b64('k') } });
    while (call.responses.length === 0) await nextEventLoopTurn();
    const closed = server.close();
    expect(await call.outcome).toMatchObject({ code: 14, message: 'etcdserver: server stopped' });
    await closed;
  });
});

test('a message with too many items in all its lists is refused before it reaches the node', async () => {
  const nested = { request_txn: { compare: Array.from({ length: 4000 }, () => ({})) } };
  const status = await client.call('/etcdserverpb.KV/Txn', { success: Array.from({ length: 9 }, () => nested) });
  expect(JSON.stringify(status)).toContain('too many items');
  expect(service.requests).toEqual([]);
});
