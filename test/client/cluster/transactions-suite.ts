/** Tests of expiring keys and counters that a client must pass over every transport. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import type { ClusterClient } from '../../../src/client/api.ts';
import { StoreClient } from '../../../src/client/store-client.ts';
import { createRangeQuery } from '../../../src/kv/operation.ts';
import { createSingleKeyRange } from '../../../src/lib/key-range.ts';
import { LIMITS } from '../../../src/net/protocol.ts';
import type { NamedTransport } from '../../support/transports.ts';

/** Returns the id of the lease with which a key will expire. Throws if there is none. */
async function readLease(client: ClusterClient, key: string): Promise<bigint> {
  if (!(client instanceof StoreClient)) throw new Error('The client is not a StoreClient');
  const result = await client.query(createRangeQuery(createSingleKeyRange(key)));
  const lease = result.kind === 'range' ? result.keyValues[0]?.lease : undefined;
  if (lease === undefined || lease === 0n) throw new Error(`The key ${key} has no lease`);
  return lease;
}

/** Tests keys with a time to live over each transport. */
export function describeExpiry(transports: readonly NamedTransport[]): void {
  describe.each(transports)('set() with ttlMs, over %s', (_transport, open) => {
    test('expires a key after its time to live and not before, unless it is set again', async () => {
      const client = await open();
      const firstRevision = await client.set('renewed', '1', { ttlMs: 400 });
      await client.set('kept', '1', { ttlMs: 400 });
      expect(await client.set('renewed', '2', { ttlMs: 60_000 })).toBeGreaterThan(firstRevision);
      await client.set('kept', '2');

      // This key is set last, so the first time to live of the others has passed when it expires.
      const beginMs = performance.now();
      await client.set('brief', '1', { ttlMs: 400 });
      while ((await client.get('brief')) !== undefined) await sleep(5);
      expect(performance.now() - beginMs).toBeGreaterThan(400);
      expect([await client.getText('renewed'), await client.getText('kept')]).toEqual(['2', '2']);
      await client.close();
    });

    test('cas() accepts ttlMs too, and keeps the key’s time to live if ttlMs is omitted', async () => {
      const client = await open();
      expect(await client.cas('swapped', null, '1', { ttlMs: 60_000 })).toBe(true);
      expect(await client.cas('swapped', null, '2', { ttlMs: 60_000 })).toBe(false);
      expect(await client.cas('swapped', '1', Uint8Array.of(0xff), { ttlMs: 600_000 })).toBe(true);
      const lease = await readLease(client, 'swapped');
      expect(await client.cas('swapped', Uint8Array.of(0xff), '3')).toBe(true);
      expect(await readLease(client, 'swapped')).toBe(lease);
      expect(await client.cas('swapped', '3', '4', { ttlMs: 100 })).toBe(true);
      while ((await client.get('swapped')) !== undefined) await sleep(5);
      await expect(client.cas('k', null, 'v', { ttlMs: 0 })).rejects.toThrow('cas(): ttlMs is 0');
      await client.close();
    });

    test.each<[unknown, string]>([
      [{ ttlMs: 0 }, 'set(): ttlMs is 0, expected a number from 1 to 9000000000000'],
      [{ ttlMs: -5 }, 'ttlMs is -5'],
      [{ ttlMs: Number.NaN }, 'ttlMs is NaN'],
      [{ ttlMs: 1e13 }, 'ttlMs is 10000000000000'],
      [{ ttlMs: '30s' }, 'ttlMs is "30s"'],
      [{ ttl: 30 }, 'set() has no option ttl: did you mean ttlMs?'],
      [30, 'set() takes its options as an object, and got 30'],
    ])('rejects %o', async (options, message) => {
      const client = await open();
      const set = (...args: [string, string]): Promise<number> => client.set(...args);
      await expect(Reflect.apply(set, undefined, ['k', 'v', options])).rejects.toMatchObject({
        code: 'bad_request',
        message: expect.stringContaining(message),
      });
      await client.close();
    });

    test('enforces the same request size limit as set() without a TTL and as tx.set()', async () => {
      const client = await open();
      const largeValue = 'x'.repeat(LIMITS.requestBytesMax);
      const rejection = { code: 'too_large', message: 'Request has 1572865 bytes, the limit is 1572864' };
      await expect(client.set('k', largeValue, { ttlMs: 1000 })).rejects.toMatchObject(rejection);
      await expect(client.transaction((tx) => tx.set('k', largeValue))).rejects.toMatchObject(rejection);
      const oversized = client.transaction((tx) => {
        for (const key of ['a', 'b']) tx.set(key, largeValue.slice(1), { ttlMs: 1000 });
      });
      await expect(oversized).rejects.toMatchObject({ code: 'too_large' });
      await client.close();
    });
  });
}

/** Tests increment() over each transport. */
export function describeIncrement(transports: readonly NamedTransport[]): void {
  describe.each(transports)('increment(), over %s', (_transport, open) => {
    test('counts every concurrent call, including those of other clients', async () => {
      const [first, second] = [await open(), await open()];
      await first.delete('visits');
      const sums = await Promise.all(
        Array.from({ length: 60 }, (_, i) => (i % 3 === 0 ? second : first).increment('visits')),
      );
      expect(new Set(sums)).toEqual(new Set(Array.from({ length: 60 }, (_, i) => i + 1)));
      expect(await first.increment('visits', -61)).toBe(-1);
      expect(await first.getText('visits')).toBe('-1');
      await Promise.all([first.close(), second.close()]);
    });

    test('keeps the key’s time to live', async () => {
      const client = await open();
      await client.set('window', '1', { ttlMs: 600_000 });
      const lease = await readLease(client, 'window');
      expect(await client.increment('window')).toBe(2);
      expect(await readLease(client, 'window')).toBe(lease);
      await client.close();
    });

    test.each<[string, number, string]>([
      ['five', 1, 'Cannot add 1 to "five"'],
      ['', 1, 'Cannot add 1 to ""'],
      ['1.5', 1, 'Cannot add 1 to "1.5"'],
      [String(Number.MAX_SAFE_INTEGER), 1, 'Cannot add 1 to "9007199254740991"'],
      ['9007199254740993', -5, 'Cannot add -5 to "9007199254740993"'],
      ['1', 0.5, 'increment(): by is 0.5, expected a whole number'],
    ])('rejects incrementing %j by %d', async (value, delta, message) => {
      const client = await open();
      await client.set('odd', value);
      await expect(client.increment('odd', delta)).rejects.toMatchObject({
        code: 'bad_request',
        message: expect.stringContaining(message),
      });
      expect(await client.getText('odd')).toBe(value);
      await client.close();
    });
  });
}
