/**
 * Tests paginated range reads. Together, the pages must contain the whole range at one revision, and each page must end
 * at its size limit.
 */

import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { query as querySchema, queryResult } from '../../src/kv/operation-codec.ts';
import { PAGE_BYTES_MAX, PAGE_KEYS_MAX, type PageResult, createPut } from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { toLatin1, encodeUtf8 } from '../../src/lib/bytes.ts';
import { createCodec } from '../../src/lib/codec/schema.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { createLogCommand } from '../support/requests.ts';
import { LONG } from '../support/tags.ts';

const QUERY = createCodec('query', querySchema);
const QUERY_RESULT = createCodec('result', queryResult);

class TestStore {
  readonly machine = new StateMachine(new MemoryEngine());

  set(key: string, value: Uint8Array): void {
    this.machine.apply(this.machine.appliedIndex + 1, encodeCommand(createLogCommand(createPut(key, toLatin1(value)))));
  }

  /** Reads one page, and passes the query and the result through their codecs. */
  readPage(start: string, end: string | undefined, revision: number, limit = PAGE_KEYS_MAX): PageResult {
    const query = QUERY.decode(QUERY.encode({ kind: 'page', range: { start, end }, revision, limit }));
    const result = QUERY_RESULT.decode(QUERY_RESULT.encode(this.machine.query(query)));
    if (result.kind !== 'page') throw new Error(`Not a page: ${JSON.stringify(result)}`);
    return result;
  }

  readKeysByPage(start: string, end: string | undefined, revision: number): readonly string[][] {
    const pages: string[][] = [];
    for (let pageStart = start; ;) {
      const { keyValues, more } = this.readPage(pageStart, end, revision);
      pages.push(keyValues.map(({ key }) => key));
      const last = keyValues.at(-1);
      if (!more || last === undefined) return pages;
      pageStart = `${last.key}\0`;
    }
  }
}

describe('a page query', () => {
  test('ends a page with the key that reaches the limit on keys or bytes', LONG, () => {
    const store = new TestStore();
    const keys = Array.from({ length: PAGE_KEYS_MAX + 1 }, (_, i) => `k${String(i).padStart(6, '0')}`);
    for (const name of keys) store.set(name, encodeUtf8('v'));
    const pagesByKeyCount = store.readKeysByPage('', undefined, 0);
    expect(pagesByKeyCount.map((page) => page.length)).toEqual([PAGE_KEYS_MAX, 1]);
    expect(pagesByKeyCount.flat()).toEqual(keys);
    for (const name of ['x1', 'x2', 'x3']) store.set(name, new Uint8Array(PAGE_BYTES_MAX / 2));
    expect(store.readKeysByPage('x', 'y', 0)).toEqual([['x1', 'x2'], ['x3']]);
  });

  test('reads an earlier revision, with all fields of each key-value', () => {
    const store = new TestStore();
    store.set('a', encodeUtf8('1'));
    store.set('b', encodeUtf8('2'));
    const { revision } = store.machine.store;
    store.set('a', encodeUtf8('3'));
    store.set('c', encodeUtf8('4'));
    const page = store.readPage('', undefined, revision);
    expect(page.keyValues).toEqual([
      { key: 'a', createRevision: 2, modRevision: 2, version: 1, lease: 0n, value: encodeUtf8('1') },
      { key: 'b', createRevision: 3, modRevision: 3, version: 1, lease: 0n, value: encodeUtf8('2') },
    ]);
    expect(store.readPage('a', 'b', 0).keyValues).toMatchObject([{ createRevision: 2, modRevision: 4, version: 2 }]);
    expect(store.readPage('b', 'a', 0)).toMatchObject({ keyValues: [], more: false });
  });

  test('is rejected if its revision is compacted or in the future', () => {
    const { machine } = new TestStore();
    const readPageAt = (revision: number): unknown =>
      machine.query({ kind: 'page', range: { start: '', end: undefined }, revision, limit: 10 });
    expect(readPageAt(99)).toMatchObject({ kind: 'rejected', reason: 'futureRevision' });
    for (let i = 1; i <= 3; i++) machine.apply(i, encodeCommand(createLogCommand(createPut('a', String(i)))));
    const operation = { kind: 'compact', revision: 3 } as const;
    machine.apply(4, encodeCommand(createLogCommand(operation)));
    expect(readPageAt(2)).toMatchObject({ kind: 'rejected', reason: 'compacted' });
  });
});
