/** A client that reads its responses gets all of them, whatever else waits on its connection. */

import { Socket } from 'node:net';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { createPut, createRangeQuery } from '../../src/kv/operation.ts';
import { createPrefixRange } from '../../src/lib/key-range.ts';
import { createErrorReply } from '../../src/net/protocol.ts';
import { ConnectionAdmission } from '../../src/server/admission.ts';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { Context, type Output } from '../../src/server/etcd/context.ts';
import { METHODS } from '../../src/server/etcd/methods.ts';
import { readRange } from '../../src/server/etcd/ranges.ts';
import { StoreService } from './etcd/store-service.ts';
import { openRawConnection } from './raw-connection.ts';
import { startServer } from './start-server.ts';

let service: StoreService;

beforeEach(() => {
  service = new StoreService();
});

test.each([false, true])(
  'JSON replies that overtake a slow read leave room for it (concurrent: %s)',
  async (concurrent) => {
    const limits = { writeBufferBytesMax: 500_000 };
    const server = await startServer(service, { limits });
    const keys = Array.from({ length: 20 }, (_, i) => `k${i}`);
    for (const key of keys) service.apply(createPut(key, key.padEnd(100_000)));
    // The first reply takes many turns, as that of a long scan does.
    service.deliver = (send) => {
      service.deliver = (sendNext) => void setImmediate(sendNext);
      setTimeout(send, 100);
    };
    const { socket, lines } = await openRawConnection(server.port);
    onTestFinished(() => void socket.destroy());
    const gets = keys.map((key) => ({ Get: { key, concurrent } }));
    const requests = [...gets, { Set: { key: 'k19', value: 'new' } }].slice(0, concurrent ? -1 : undefined);
    socket.write(requests.map((request) => `${JSON.stringify(request)}\n`).join(''));
    await expect.poll(() => lines().length).toBe(requests.length);
    expect(lines().flatMap((line) => /"data":"(\w+)/.exec(line)?.[1] ?? [])).toEqual(keys);
  },
);

test('a JSON request does not overtake a scan', async () => {
  const server = await startServer(service);
  const replies: (() => void)[] = [];
  service.deliver = (send) => void replies.push(send);
  const { socket, waitForLines } = await openRawConnection(server.port);
  socket.write('{"Scan":{"prefix":"k"}}\n{"Get":{"key":"k"}}\n');
  await expect.poll(() => replies.length).toBeGreaterThan(0);
  const submittedCount = replies.length;
  for (const send of replies) send();
  await waitForLines(2);
  socket.destroy();
  expect(submittedCount).toBe(1);
});

test('the small messages of an HTTP/1.1 stream are written as fast as they are produced', async () => {
  const server = await startServer(service);
  const init = { method: 'POST', body: '{"ID":1}'.repeat(1000) };
  const writeSpy = vi.spyOn(Socket.prototype, 'uncork');
  onTestFinished(() => writeSpy.mockRestore());
  const response = await fetch(`http://127.0.0.1:${server.port}/v3/lease/keepalive`, init);
  expect((await response.text()).match(/"result"/g)).toHaveLength(1000);
  expect(writeSpy.mock.calls.length).toBeLessThan(200);
});

/** A call on a fake connection, whose client reads nothing. */
class UnreadCall implements Output<unknown> {
  readonly timeoutMs = undefined;
  readonly setInputHeld = vi.fn<(isHeld: boolean) => void>();
  readonly connection = new ConnectionAdmission(SERVER_LIMITS, {
    socket: { bytesWritten: 0, writableLength: 0, hasWaitingInput: false, setInputHeld: this.setInputHeld },
    unsentBytes: () => this.unsentBytes,
    destroy: () => undefined,
  });
  readonly admission = this.connection.requests;
  readonly send = vi.fn<() => void>();
  readonly sendPart = this.send;
  readonly whenSent = vi.fn<() => void>();
  readonly finish = (): void => void (this.isEnded = true);
  readonly fail = this.finish;
  unsentBytes = 0;
  isEnded = false;

  constructor() {
    onTestFinished(() => this.connection.close());
  }
}

test('a canceled read that waits for memory no longer blocks its connection', () => {
  service.apply(createPut('k', 'v'.repeat(1_000_000)));
  const call = new UnreadCall();
  const { budget } = call.connection;
  budget.responses.usedBytes = SERVER_LIMITS.memoryBudgetBytes / 2;
  readRange(new Context(service, true), createRangeQuery(createPrefixRange('k')), false, call);
  budget.check(0);
  expect(call.admission.canAcceptRequest).toBe(false);
  call.isEnded = true;
  budget.check(0);
  expect(call.admission.canAcceptRequest).toBe(true);
  expect(service.requests).toHaveLength(1);
});

function openRenewals(call: UnreadCall): () => void {
  const method = METHODS.get('/etcdserverpb.Lease/LeaseKeepAlive') ?? expect.fail();
  const input = method.open(new Context(service, true), call);
  return () => input.receive({ ID: 1n });
}

test('a stream whose renewals all fail lets its connection be read again', () => {
  const replies: (() => void)[] = [];
  service.deliver = (send) => void replies.push(send);
  service.intercept = () => createErrorReply('unavailable', 'No leader');
  const call = new UnreadCall();
  const renew = openRenewals(call);
  for (let i = 0; i < 1100; i++) renew();
  expect(call.setInputHeld.mock.lastCall?.[0]).toBe(true);
  // The stream cannot close before its earlier responses are sent, for which the server must read a WINDOW_UPDATE.
  for (const send of replies) send();
  expect([call.isEnded, call.setInputHeld.mock.lastCall?.[0]]).toEqual([true, false]);
});

test('the unread responses to renewals are bounded', () => {
  const call = new UnreadCall();
  const renew = openRenewals(call);
  call.unsentBytes = SERVER_LIMITS.writeBufferBytesMax / 2;
  call.admission.measure();
  renew();
  expect(call.send).toHaveBeenCalledOnce();
  call.unsentBytes = SERVER_LIMITS.writeBufferBytesMax;
  call.admission.measure();
  expect(renew).toThrow('too many requests');
});
