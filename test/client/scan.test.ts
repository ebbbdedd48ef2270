/** Tests that a scan returns all keys, however many there are, and requests no more than it needs. */

import { expect, test } from 'vitest';
import { PagedScan, readPages } from '../../src/client/scan.ts';
import type { PageQuery, Query, QueryResult } from '../../src/kv/operation.ts';
import { toLatin1 } from '../../src/lib/bytes.ts';
import { createPrefixRange } from '../../src/lib/key-range.ts';

const COMMON_FIELDS = { createRevision: 2, modRevision: 2, version: 1, lease: 0n, value: new Uint8Array(1) };

/** A store with ten keys, which returns two per page and reports revision 9 for every page. */
class TwoKeysPerPageStore {
  readonly queries: PageQuery[] = [];

  readonly runQuery = async (query: Query): Promise<QueryResult> => {
    if (query.kind !== 'page') throw new Error('Expected a page query');
    this.queries.push(query);
    const remainingKeys = Array.from({ length: 10 }, (_, i) => `k${i}`).filter((key) => key >= query.range.start);
    const keyValues = remainingKeys.slice(0, Math.min(2, query.limit)).map((key) => ({ key, ...COMMON_FIELDS }));
    return { kind: 'page', revision: 9, keyValues, more: remainingKeys.length > keyValues.length };
  };

  scan(limit?: number, after?: string): PagedScan {
    return new PagedScan(() => readPages(this.runQuery, createPrefixRange('k', after), limit));
  }
}

test('reads all later pages at the revision of the first page', async () => {
  const store = new TwoKeysPerPageStore();
  const keys: string[] = [];
  for await (const { key } of store.scan()) keys.push(toLatin1(key));
  expect(keys).toEqual(['k0', 'k1', 'k2', 'k3', 'k4', 'k5', 'k6', 'k7', 'k8', 'k9']);
  expect(store.queries.map(({ range, revision }) => [range.start, range.end, revision])).toEqual([
    ['k', 'l', 0],
    ...['k1', 'k3', 'k5', 'k7'].map((key) => [`${key}\0`, 'l', 9]),
  ]);
});

test('tells its revision once a page was read, even an empty one', async () => {
  const store = new TwoKeysPerPageStore();
  const [emptyScan, iteratedScan] = [store.scan(1, 'z'), store.scan()];
  expect(() => emptyScan.revision).toThrow('only once it was read');
  expect(await emptyScan).toEqual([]);
  await iteratedScan[Symbol.asyncIterator]().next();
  expect([emptyScan.revision, iteratedScan.revision]).toEqual([9, 9]);
});

test.each([1, 2, 3, 5])('stops at a limit of %i', async (limit) => {
  const store = new TwoKeysPerPageStore();
  expect(await store.scan(limit)).toHaveLength(limit);
  expect(store.queries).toHaveLength(Math.ceil(limit / 2));
});

test('starts after a key, whether or not that key exists, and stays within the prefix', async () => {
  const store = new TwoKeysPerPageStore();
  for (const [after, first] of [
    ['k3', 'k4'],
    ['k35', 'k4'],
    ['a', 'k0'],
    ['z', undefined],
  ] as const) {
    const [keyValue] = await store.scan(1, after);
    expect(keyValue && toLatin1(keyValue.key)).toBe(first);
  }
});

test('fetches no more pages than the iteration consumes', async () => {
  const store = new TwoKeysPerPageStore();
  for await (const { key } of store.scan()) if (toLatin1(key) === 'k2') break;
  expect(store.queries).toHaveLength(2);
});

test('sends nothing until it is awaited, and reads once however often it is awaited', async () => {
  const store = new TwoKeysPerPageStore();
  const scan = store.scan(2);
  await Promise.resolve();
  expect(store.queries).toEqual([]);
  const [first, second] = await Promise.all([scan, scan]);
  expect(first).toBe(second);
  expect(store.queries).toHaveLength(1);
});

test('reports the compacted revision if its own revision has been compacted', async () => {
  const rejection = { kind: 'rejected', reason: 'compacted', revision: 9, compactedRevision: 5 } as const;
  const scan = new PagedScan(() => readPages(async () => rejection, createPrefixRange('k')));
  await expect(scan).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('revision 5'),
  });
});
