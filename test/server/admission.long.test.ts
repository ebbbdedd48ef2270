/** Admission control lets small writes run concurrently, and keeps large results within the memory budget. */

import { expect, onTestFinished, test } from 'vitest';
import { createPut, createRangeQuery, createTxn } from '../../src/kv/operation.ts';
import { at } from '../../src/lib/assert.ts';
import type { Reply, Watch } from '../../src/net/protocol.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { ConnectionAdmission, Permit } from '../../src/server/admission.ts';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { MemoryBudget } from '../../src/server/memory-budget.ts';
import { WatchCursor } from '../../src/server/watch-cursor.ts';
import { StoreService } from './etcd/store-service.ts';

const VALUE_BYTES = 1_000_000;

/** A fake connection. The test decides when its replies are delivered, and when the client reads them. */
class Client {
  readonly service = new StoreService();
  readonly pendingReplies: (() => void)[] = [];
  readonly replies: Reply[] = [];
  readonly admission: ConnectionAdmission;
  unreadBytes = 0;

  // `encodedBytesPerByte` is the factor by which a value can grow when it is encoded: 1 for a binary encoding, and 6
  // for JSON, which may write one byte as a six-character escape.
  constructor(encodingExpansionFactor: number) {
    this.admission = new ConnectionAdmission(SERVER_LIMITS, {
      unsentBytes: () => this.unreadBytes,
      destroy: () => expect.fail(),
      encodingExpansionFactor,
    });
    this.service.apply(createPut('large', 'v'.repeat(VALUE_BYTES)));
    this.service.apply(createPut('small', 'v'));
    this.service.deliver = (send) => void this.pendingReplies.push(send);
  }

  /** Submits `count` transactions that each write a key and read `key`, so that their results are large or small. */
  submitTxns(key: 'large' | 'small', count: number): void {
    const request = createWriteRequest(
      createTxn([], [createPut('w', ''), createRangeQuery({ start: key, end: `${key}z` })]),
    );
    for (let i = 0; i < count; i++) {
      this.admission.requests.submit(this.service, request, { forward: true }, (reply) => {
        this.replies.push(reply);
        if (key === 'large' && reply.kind === 'done') this.unreadBytes += VALUE_BYTES;
      });
    }
  }

  deliverReplies(): void {
    while (this.pendingReplies.length > 0) this.pendingReplies.shift()?.();
  }

  readAll(): void {
    do {
      this.deliverReplies();
      this.unreadBytes = 0;
      this.admission.budget.check(0);
    } while (this.pendingReplies.length > 0 || this.unreadBytes > 0);
  }
}

test.each([1, 6])(
  '256 small transactions are in flight at once if encoding grows values by a factor of %i',
  (encodedBytesPerByte) => {
    const client = new Client(encodedBytesPerByte);
    client.submitTxns('small', 64);
    client.readAll();
    client.submitTxns('small', 256);
    expect(client.pendingReplies).toHaveLength(256);
  },
);

const SMALL_LIMITS = { ...SERVER_LIMITS, memoryBudgetBytes: 16 * 1_048_576 };

/** Opens watches on a new connection until one is refused, and returns the others. */
function openAllWatches(budget: MemoryBudget, keyBytes: number): readonly Watch[] {
  const service = new StoreService();
  const request = { range: { start: 'k'.repeat(keyBytes), end: 'l' }, prevKv: false, after: undefined };
  const owner = { unsentBytes: () => 0, destroy: () => expect.fail() };
  const { streams } = new ConnectionAdmission(SMALL_LIMITS, owner, budget);
  const watches: Watch[] = [];
  const kinds: string[] = [];
  for (;;) {
    const watch = new WatchCursor(
      streams,
      service,
      request,
      { forward: true },
      { onEvent: ({ kind }) => void kinds.push(kind) },
    );
    if (kinds.at(-1) !== 'started') return watches;
    watches.push(watch);
  }
}

test.each([
  [1, [1022, 1022, 1022, 1022, 63]],
  [60_000, [17, 17, 17, 17, 1]],
])(
  'watches on %i-byte keys have an allowance per connection and in all, and free it when canceled',
  (bytes, counts) => {
    const budget = new MemoryBudget(SMALL_LIMITS);
    for (let round = 0; round < 2; round++) {
      const watches = counts.map(() => openAllWatches(budget, bytes));
      expect(watches.map(({ length }) => length)).toEqual(counts);
      expect(budget.usedBytes).toBe(0);
      // Each watch is canceled twice, which must release its memory only once.
      for (const watch of [...watches, ...watches].flat()) watch.cancel();
    }
  },
);

test("the allowance of watches does not depend on other clients' requests", () => {
  const budget = new MemoryBudget(SMALL_LIMITS);
  while (budget.reserve(1024));
  expect(openAllWatches(budget, 1)).toHaveLength(1022);
});

test('a client is evicted only if it reads nothing while another is starved', () => {
  const budget = new MemoryBudget(SERVER_LIMITS);
  const evicted: string[] = [];
  const connect = (
    name: string,
    unsentBytes: number,
    writableLength = 0,
  ): { bytesWritten: number; admission: ConnectionAdmission } => {
    const socket = {
      bytesWritten: 0,
      writableLength,
      hasWaitingInput: name === 'unheard',
      setInputHeld: () => undefined,
    };
    const owner = { socket, unsentBytes: () => unsentBytes, destroy: () => void evicted.push(name) };
    const admission = new ConnectionAdmission(SERVER_LIMITS, owner, budget);
    onTestFinished(() => admission.close());
    return Object.assign(socket, { admission });
  };
  const steady = connect('steady', 45 * VALUE_BYTES);
  // This client reads steadily too, but the kernel reports that only in large steps.
  const buffered = connect('buffered', 45 * VALUE_BYTES, 262_144);
  // This client has a large HTTP/2 window, and asks for more data only when it has read half of it.
  const windowed = connect('windowed', VALUE_BYTES);
  // The server has not got round to this client's request for more data.
  connect('unheard', VALUE_BYTES);
  connect('stopped', VALUE_BYTES, 262_144);
  const pinging = connect('pinging', 5 * VALUE_BYTES);
  let nowMs = 0;
  const runForSeconds = (count: number): void => {
    for (let i = 0; i < count; i++) {
      steady.bytesWritten += 20_000;
      pinging.bytesWritten += 17;
      if (i % 5 === 0) buffered.bytesWritten += 1_400_000;
      if (i % 5 === 0) windowed.bytesWritten += 2_000_000;
      budget.check((nowMs += 1000));
    }
  };
  runForSeconds(10);
  expect(evicted).toEqual([]);
  connect('starved', 0).admission.requests.send(15 * VALUE_BYTES, () => expect.fail());
  runForSeconds(10);
  expect(evicted).toEqual(['stopped', 'pinging']);
});

test('a change that matches thousands of watches is delivered over several turns of the event loop', async () => {
  const service = new StoreService();
  const request = { range: { start: 'k', end: 'l' }, prevKv: false, after: undefined };
  let deliveredCount = 0;
  for (let i = 0; i < 5000; i++) {
    service.watch(request, { forward: true }, ({ kind }) => void (deliveredCount += kind === 'changes' ? 1 : 0));
  }
  service.apply(createPut('k', ''));
  await new Promise((resolve) => void setImmediate(resolve));
  expect(deliveredCount).toBeLessThan(1000);
  await expect.poll(() => deliveredCount).toBe(5000);
});

test('waiting permits are granted in order, even if some are canceled or queued again', () => {
  const owner = { unsentBytes: () => 0, destroy: () => expect.fail() };
  const requestAdmission = new ConnectionAdmission({ ...SERVER_LIMITS, inFlightMax: 1 }, owner).requests;
  const grantOrder: number[] = [];
  const permits: Permit[] = [];
  const enqueue = (i: number): void => {
    permits[i] = new Permit(() => void grantOrder.push(i));
    requestAdmission.acquire(at(permits, i));
  };
  for (let i = 0; i < 6; i++) enqueue(i);
  requestAdmission.release(at(permits, 1));
  enqueue(1);
  requestAdmission.release(at(permits, 3));
  for (const i of [0, 2, 4, 5, 1]) requestAdmission.release(at(permits, i));
  for (const i of [3, 0]) enqueue(i);
  requestAdmission.release(at(permits, 3));
  expect(grantOrder).toEqual([0, 2, 4, 5, 1, 3, 0]);
});

test.each([
  [0, 256],
  [64, 60],
])('after %i small results, a client that keeps reading gets all %i large results', (smallCount, largeCount) => {
  const client = new Client(1);
  client.submitTxns('small', smallCount);
  client.readAll();
  client.submitTxns('large', largeCount);
  client.readAll();
  expect(client.replies.filter(({ kind }) => kind === 'done')).toHaveLength(smallCount + largeCount);
  expect(client.admission.budget.usedBytes).toBe(0);
});

test.each([1, 6])(
  'large results that follow small results stay within the memory budget if encoding grows values by a factor of %i',
  (encodedBytesPerByte) => {
    const client = new Client(encodedBytesPerByte);
    client.submitTxns('small', 64);
    client.readAll();
    client.submitTxns('large', 256);
    client.deliverReplies();
    expect(client.unreadBytes).toBeLessThan(SERVER_LIMITS.writeBufferBytesMax + VALUE_BYTES);
    const retainedBytes = (64 + 256 - client.replies.length) * VALUE_BYTES;
    expect(retainedBytes).toBeGreaterThan(0);
    expect(retainedBytes).toBeLessThan(SERVER_LIMITS.memoryBudgetBytes / 4);
    expect(client.replies.at(-1)).toMatchObject({ kind: 'error', code: 'unknown' });
    client.admission.close();
    expect(client.admission.budget.usedBytes).toBe(0);
  },
);
