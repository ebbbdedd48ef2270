/** Tests `lock()` against a fake node, with process pauses and with late or lost responses. */

import { describe, expect, test, vi } from 'vitest';
import { PortTransport } from '../../src/client/port-transport.ts';
import { StoreClient } from '../../src/client/store-client.ts';
import {
  type KeyValue,
  type Txn,
  createDelete,
  createLockTokenCompare,
  createUnchangedSinceCompare,
} from '../../src/kv/operation.ts';
import { fromLatin1 } from '../../src/lib/bytes.ts';
import type { ErrorCode } from '../../src/lib/errors.ts';
import { createSingleKeyRange } from '../../src/lib/key-range.ts';
import { FAKE_CLOCK, FakePort, useFakeTimers, openSession, advanceTime } from './support.ts';

useFakeTimers();

const TTL_MS = 9000;

/** A client that requests the lock "job". */
class LockClient {
  readonly port = new FakePort();
  /** How long the client's process has been paused. Its clock advances during a pause, but its timers do not. */
  pausedMs = 0;
  signal: AbortSignal | undefined;
  token = 0;
  endCallback: () => void = () => {};
  readonly #transport = new PortTransport();
  readonly client = new StoreClient(this.#transport, {
    clock: { ...FAKE_CLOCK, nowMs: () => FAKE_CLOCK.nowMs() + this.pausedMs },
    timeoutMs: 60_000,
  });

  /** Whether the call of `lock()` has ended. */
  hasEnded = false;

  static async start(): Promise<LockClient> {
    const lockClient = new LockClient();
    lockClient.#transport.attach(1, lockClient.port);
    lockClient.#transport.setLeader(1);
    const hold = (signal: AbortSignal, token: number): Promise<void> => {
      Object.assign(lockClient, { signal, token });
      return new Promise((resolve) => (lockClient.endCallback = resolve));
    };
    void lockClient.client.lock('job', hold, { ttlMs: TTL_MS }).then(() => (lockClient.hasEnded = true));
    await openSession(lockClient.port);
    return lockClient;
  }

  /** The last transaction that the client sent. */
  get lastTxn(): Txn {
    const { request } = this.port.lastRequest;
    if (request.kind === 'operation' && request.operation.kind === 'txn') return request.operation;
    throw new Error(`Expected a transaction, got ${request.kind}`);
  }

  /**
   * Responds that the last transaction succeeded. If `foundKeyValues` is given, responds instead that the comparison
   * failed, and that the failure branch read these key-values.
   */
  async respond(revision: number, foundKeyValues?: readonly KeyValue[]): Promise<void> {
    const keyValues = foundKeyValues ?? [];
    const range = { kind: 'range', revision, keyValues, more: false, count: keyValues.length } as const;
    const [succeeded, responses] = foundKeyValues === undefined ? [true, []] : [false, [range]];
    const result = { kind: 'txn', revision, succeeded, responses } as const;
    this.port.reply(this.port.lastRequest.id, { kind: 'done', index: revision, result });
    await advanceTime();
  }
}

test('the signal of a lock that expired during a pause is aborted as soon as the process resumes', async () => {
  const lockClient = await LockClient.start();
  await lockClient.respond(5);
  expect([lockClient.token, lockClient.signal?.aborted]).toEqual([5, false]);
  lockClient.pausedMs = TTL_MS;
  expect(() => lockClient.signal?.throwIfAborted()).toThrow('The lock is lost: it could not be renewed in time');
  expect(lockClient.signal?.aborted).toBe(true);
});

test('a lock survives a renewal that takes almost half of its TTL', async () => {
  const lockClient = await LockClient.start();
  await lockClient.respond(5);
  await advanceTime(TTL_MS * 0.21);
  expect(lockClient.lastTxn.compares[0]).toEqual(createLockTokenCompare('job', 5));
  await advanceTime(TTL_MS * 0.44);
  expect(lockClient.signal?.aborted).toBe(false);
});

test('a lock is renewed, and its signal is aborted two thirds of a TTL after the last renewal', async () => {
  const lockClient = await LockClient.start();
  await lockClient.respond(5);
  let abortedAtMs = Infinity;
  lockClient.signal?.addEventListener('abort', () => (abortedAtMs = performance.now()));
  await advanceTime(TTL_MS / 2);
  expect(lockClient.lastTxn.compares[0]).toEqual(createLockTokenCompare('job', 5));
  const renewedAtMs = performance.now();
  await lockClient.respond(6);
  await advanceTime(TTL_MS / 2);
  expect(abortedAtMs).toBe(Infinity);
  await advanceTime(TTL_MS);
  expect(abortedAtMs - renewedAtMs).toBeGreaterThan(TTL_MS / 3);
  expect(abortedAtMs - renewedAtMs).toBeLessThan(TTL_MS * 0.8);
});

test('a lock is renewed before it is used if the response that granted it arrived late', async () => {
  const lockClient = await LockClient.start();
  await advanceTime(TTL_MS);
  await lockClient.respond(5);
  expect(lockClient.signal).toBeUndefined();
  expect(lockClient.lastTxn.compares[0]).toEqual(createLockTokenCompare('job', 5));
  await lockClient.respond(6);
  expect([lockClient.token, lockClient.signal?.aborted]).toEqual([5, false]);
});

test('recognizes a lock that was acquired by an attempt whose response was lost', async () => {
  const lockClient = await LockClient.start();
  const [put] = lockClient.lastTxn.success;
  const value = put?.kind === 'put' ? fromLatin1(put.value) : new Uint8Array();
  const frameCount = lockClient.port.frames.length;
  await advanceTime(61_000);
  expect(lockClient.port.frames.length).toBeGreaterThan(frameCount);
  expect(lockClient.lastTxn.compares[0]).toEqual(createLockTokenCompare('job', 0));
  const keyValue = { key: 'job', createRevision: 5, modRevision: 5, version: 1, lease: -5n, value };
  await lockClient.respond(8, [keyValue]);
  expect(lockClient.lastTxn.compares[0]).toEqual(createLockTokenCompare('job', 5));
  // The lock has expired just before the renewal.
  await lockClient.respond(9, []);
  expect(lockClient.lastTxn.compares[0]).toEqual(createLockTokenCompare('job', 0));
  await lockClient.respond(10);
  expect(lockClient.token).toBe(10);
});

test('the signal of a released lock is aborted, even if a renewal succeeds after the callback has ended', async () => {
  const lockClient = await LockClient.start();
  await lockClient.respond(5);
  await advanceTime(TTL_MS * 0.42);
  const { id } = lockClient.port.lastRequest;
  lockClient.endCallback();
  await advanceTime();
  const result = { kind: 'txn', revision: 5, succeeded: true, responses: [] } as const;
  lockClient.port.reply(id, { kind: 'done', index: 6, result });
  await advanceTime();
  expect(lockClient.signal?.aborted).toBe(true);
});

test('a renewal overtakes the writes that wait in the client', async () => {
  const lockClient = await LockClient.start();
  await lockClient.respond(5);
  // Only the first four of these writes fit into the client's limit of bytes in flight.
  for (let i = 0; i < 6; i++) void lockClient.client.set('large', new Uint8Array(1_100_000));
  await advanceTime(TTL_MS * 0.25);
  const result = { kind: 'put', revision: 6, previous: undefined } as const;
  lockClient.port.reply(lockClient.port.lastRequest.id, { kind: 'done', index: 6, result });
  await advanceTime();
  expect(lockClient.port.frames.at(-1)).toMatchObject([{ request: { operation: { kind: 'txn' } } }, {}]);
});

/** Ends the callback, and rejects the release with an error that the dispatcher does not retry. */
async function failRelease(code: ErrorCode = 'storage_full'): Promise<LockClient> {
  const lockClient = await LockClient.start();
  await lockClient.respond(5);
  lockClient.endCallback();
  await advanceTime();
  expect([lockClient.hasEnded, lockClient.lastTxn.success]).toEqual([false, [createDelete('job')]]);

  lockClient.port.reject(lockClient.port.lastRequest.id, code);
  await advanceTime();
  expect(lockClient.hasEnded).toBe(true);
  return lockClient;
}

/** Rejects each request for this long, and returns their number. */
async function countRetries({ port }: LockClient, ms: number): Promise<number> {
  const requestCount = port.requests.length;
  for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 100) {
    await advanceTime(100);
    port.reject(port.lastRequest.id, 'storage_full');
  }
  return port.requests.length - requestCount;
}

describe('a release that fails', () => {
  test('is repeated with the same conditions until it succeeds', async () => {
    const lockClient = await failRelease();
    const release = lockClient.lastTxn;
    expect(await countRetries(lockClient, 2500)).toBe(2);
    await advanceTime(1000);
    expect(lockClient.lastTxn).toEqual(release);
    await lockClient.respond(6);
    expect(await countRetries(lockClient, TTL_MS)).toBe(0);
  });

  test('is repeated about once a second for the time to live', async () => {
    expect(await countRetries(await failRelease(), 3 * TTL_MS)).toBeOneOf([8, 9]);
    expect(vi.getTimerCount()).toBe(0);
  });

  test('is not repeated after the client was closed', async () => {
    const lockClient = await failRelease();
    await lockClient.client.close();
    expect([await countRetries(lockClient, 2000), vi.getTimerCount()]).toEqual([0, 0]);
  });

  test('is not repeated if the error is permanent', async () => {
    expect(await countRetries(await failRelease('bad_request'), TTL_MS)).toBe(0);
  });
});

test('a renewal requires that the key is as the holder has last seen it, and survives one whose response was lost', async () => {
  const lockClient = await LockClient.start();
  const [put] = lockClient.lastTxn.success;
  const value = put?.kind === 'put' ? fromLatin1(put.value) : new Uint8Array();
  const expectRenewalSince = async (revision: number): Promise<void> => {
    await advanceTime(TTL_MS * 0.21);
    expect(lockClient.lastTxn.compares).toContainEqual(
      createUnchangedSinceCompare(createSingleKeyRange('job'), revision),
    );
  };

  await lockClient.respond(5);
  await expectRenewalSince(5);
  await lockClient.respond(6);
  await expectRenewalSince(6);
  await lockClient.respond(9, [{ key: 'job', createRevision: 5, modRevision: 8, version: 3, lease: 1n, value }]);
  await expectRenewalSince(8);
  expect(lockClient.signal?.aborted).toBe(false);

  // The key was not overwritten, so that is not the reason when it is gone later.
  await lockClient.respond(10, []);
  expect(String(lockClient.signal?.reason)).toContain('another client may hold it');
});
