/** Tests how a lock handles pauses, and responses that come late or never, against a fake store. */
import { expect, test } from 'vitest';
import { PortTransport } from '../../src/client/port-transport.ts';
import { StoreClient } from '../../src/client/store-client.ts';
import { type KeyValue, type Txn, compareLockToken } from '../../src/kv/operation.ts';
import { encodeUtf8, fromLatin1 } from '../../src/lib/bytes.ts';
import { FAKE_CLOCK, FakePort, fakeTimers, openSession, advanceTime } from './support.ts';

fakeTimers();

const TTL_MS = 9000;

/** A client that requests the lock "job". */
class Holder {
  readonly port = new FakePort();
  /** How long the client's process was paused, including its timers. */
  pausedMs = 0;
  signal: AbortSignal | undefined;
  token = 0;

  static async begun(): Promise<Holder> {
    const holder = new Holder();
    const link = new PortTransport();
    const clock = { ...FAKE_CLOCK, nowMs: () => FAKE_CLOCK.nowMs() + holder.pausedMs };
    const client = new StoreClient(link, { clock, timeoutMs: 60_000 });
    link.attach(1, holder.port);
    link.setLeader(1);
    const stay = (signal: AbortSignal, token: number): Promise<never> => {
      Object.assign(holder, { signal, token });
      return new Promise(() => {});
    };
    void client.lock('job', stay, { ttlMs: TTL_MS });
    await openSession(holder.port);
    return holder;
  }

  /** The last transaction that the client sent. */
  get txn(): Txn {
    const { request } = this.port.last;
    if (request.kind === 'operation' && request.operation.kind === 'txn') return request.operation;
    throw new Error(`It asked for ${request.kind}`);
  }

  /** Responds that the client has acquired the lock, or with the key-values that were found instead. */
  async respond(revision: number, found?: readonly KeyValue[]): Promise<void> {
    const rows = found ?? [];
    const range = { kind: 'range', revision, rows, more: false, count: rows.length } as const;
    const [succeeded, responses] = found === undefined ? [true, []] : [false, [range]];
    const result = { kind: 'txn', revision, succeeded, responses } as const;
    this.port.reply(this.port.last.id, { kind: 'done', index: revision, result });
    await advanceTime();
  }
}

test('the signal of an expired lock reads as aborted immediately after a pause', async () => {
  const holder = await Holder.begun();
  await holder.respond(5);
  expect([holder.token, holder.signal?.aborted]).toEqual([5, false]);
  holder.pausedMs = TTL_MS;
  expect(() => holder.signal?.throwIfAborted()).toThrow('The lock is lost: it could not be renewed in time');
  expect(holder.signal?.aborted).toBe(true);
});

test('a lock is renewed after a third of its TTL, and its signal is aborted after two thirds', async () => {
  const holder = await Holder.begun();
  await holder.respond(5);
  let toldMs = Infinity;
  holder.signal?.addEventListener('abort', () => (toldMs = performance.now()));
  await advanceTime(TTL_MS / 2);
  expect(holder.txn.compares).toEqual([compareLockToken('job', 5)]);
  const renewedMs = performance.now();
  await holder.respond(6);
  await advanceTime(TTL_MS / 2);
  expect(toldMs).toBe(Infinity);
  await advanceTime(TTL_MS);
  expect(toldMs - renewedMs).toBeGreaterThan(TTL_MS / 3);
  expect(toldMs - renewedMs).toBeLessThan(TTL_MS * 0.8);
});

test('a lock whose response came too late is renewed before it is used', async () => {
  const holder = await Holder.begun();
  await advanceTime(TTL_MS);
  await holder.respond(5);
  expect(holder.signal).toBeUndefined();
  expect(holder.txn.compares).toEqual([compareLockToken('job', 5)]);
  await holder.respond(6);
  expect([holder.token, holder.signal?.aborted]).toEqual([5, false]);
});

test('recognizes a lock that was acquired by an attempt whose response was lost', async () => {
  const holder = await Holder.begun();
  const [put] = holder.txn.success;
  const value = put?.kind === 'put' ? fromLatin1(put.value) : new Uint8Array();
  const asked = holder.port.frames.length;
  await advanceTime(61_000);
  expect(holder.port.frames.length).toBeGreaterThan(asked);
  expect(holder.txn.compares).toEqual([compareLockToken('job', 0)]);
  const row = { key: 'job', createRevision: 5, modRevision: 5, version: 1, lease: -5n, value };
  await holder.respond(8, [row]);
  expect(holder.txn.compares).toEqual([compareLockToken('job', 5)]);
  // The lock has expired just before the renewal.
  await holder.respond(9, []);
  expect(holder.txn.compares).toEqual([compareLockToken('job', 0)]);
  await holder.respond(10);
  expect(holder.token).toBe(10);
});

test('waits for a lock that another client holds without polling', async () => {
  const holder = await Holder.begun();
  const { port } = holder;
  const value = encodeUtf8('another');
  const row = { key: 'job', createRevision: 3, modRevision: 3, version: 1, lease: 1n, value };
  await holder.respond(7, [row]);
  const count = port.frames.length;
  await advanceTime(60_000);
  expect(port.frames).toHaveLength(count);
  expect(port.watchItems).toMatchObject([{ kind: 'watch', id: 1, watch: { after: 7 } }]);
  port.tell(1, { kind: 'changes', revision: 9, changes: [{ ...row, modRevision: 9, version: 0 }] });
  await advanceTime();
  expect(port.watchItems).toMatchObject([{ kind: 'watch' }, { kind: 'cancel', id: 1 }]);
  await holder.respond(10);
  expect(holder.token).toBe(10);
});
