/** Tests the messages between clients and nodes in different processes. */

import { expect, test } from 'vitest';
import { type Txn, createRangeQuery } from '../../../src/kv/operation.ts';
import { at } from '../../../src/lib/assert.ts';
import { ERROR_CODES } from '../../../src/lib/errors.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import type { ClientItem, NodeItem } from '../../../src/net/client-messages.ts';
import {
  type RemoteReply,
  encodeCallHeaders,
  decodeClientItems,
  decodeNodeItems,
  encodeClientItems,
  encodeNodeItems,
  acceptsCluster,
} from '../../../src/net/grpc/client-stream.ts';
import { MessageSplitter, PREFIX_BYTES } from '../../../src/net/grpc/grpc-frames.ts';
import { FieldReader } from '../../../src/net/http2/hpack.ts';
import { createErrorReply } from '../../../src/net/protocol.ts';
import { createGetRequest } from '../../support/requests.ts';
import { LONG } from '../../support/tags.ts';

/** Decodes the messages, and returns the items of each. */
function decodeAll<T>(messages: readonly Uint8Array[], decode: (message: Uint8Array) => readonly T[]): T[][] {
  const itemLists: T[][] = [];
  const splitter = new MessageSplitter(2 ** 31, (message) => itemLists.push([...decode(message)]));
  for (const message of messages) splitter.push(message);
  return itemLists;
}

test('a list of client items or node items is encoded as one message, and survives a round trip', () => {
  const items: readonly ClientItem[] = [
    { kind: 'request', id: 0, request: createGetRequest('a') },
    { kind: 'request', id: 1, request: { kind: 'status' } },
    { kind: 'watch', id: 0, watch: { range: createPrefixRange('a'), after: undefined, prevKv: false } },
    { kind: 'more', id: 2 ** 53 - 1 },
    { kind: 'cancel', id: 0 },
  ];
  expect(decodeAll(encodeClientItems(items), decodeClientItems)).toEqual([items]);
  const nodeItems: readonly NodeItem<RemoteReply>[] = [
    { kind: 'reply', id: 0, reply: { kind: 'ok', index: 7 } },
    { kind: 'reply', id: 1, reply: { kind: 'document', document: { leader: null, new: ['later'] } } },
    { kind: 'event', id: 0, event: { kind: 'started', revision: 9 } },
  ];
  expect(decodeAll(encodeNodeItems(nodeItems), decodeNodeItems)).toEqual([nodeItems]);
});

test('a long list is split into several messages, in order', () => {
  const requests = Array.from({ length: 40 }, (_, id): ClientItem => {
    const request = createGetRequest('k'.repeat(id % 2 === 0 ? 65_536 : 1));
    return { kind: 'request', id, request };
  });
  const parts = decodeAll(encodeClientItems(requests), decodeClientItems);
  expect(parts.length).toBeGreaterThan(1);
  expect(parts.flat()).toEqual(requests);
  const smallItems = Array.from({ length: 10_000 }, (_, id): ClientItem => ({ kind: 'more', id }));
  // A message holds at most 4,096 items. Messages are filled from the end of the list, so the first one gets the
  // remainder.
  expect(decodeAll(encodeClientItems(smallItems), decodeClientItems).map(({ length }) => length)).toEqual([
    1808, 4096, 4096,
  ]);
});

test('an older client decodes an error code of a later version as `unknown`', () => {
  const code = at(ERROR_CODES, ERROR_CODES.length - 1);
  const [message] = encodeNodeItems([{ kind: 'reply', id: 0, reply: createErrorReply(code, '') }]);
  const payload = message?.slice(PREFIX_BYTES) ?? expect.fail();
  // An error code is encoded as its index in `ERROR_CODES`. The index 100 does not exist in this version.
  const codeOffset = payload.lastIndexOf(ERROR_CODES.length - 1);
  expect(decodeNodeItems(payload)).toMatchObject([{ reply: { code } }]);
  payload[codeOffset] = 100;
  expect(decodeNodeItems(payload)).toMatchObject([{ reply: { kind: 'error', code: 'unknown' } }]);
});

test.each(['test', 'Zürich\n', '\ud800', ''])('a client of cluster %j is accepted only by that cluster', (cluster) => {
  const findHeader = (name: string): string | undefined =>
    new FieldReader().read(encodeCallHeaders(cluster)).find((field) => field.name === name)?.value;
  expect([acceptsCluster(cluster, findHeader), acceptsCluster('other', findHeader)]).toEqual([true, false]);
  expect(acceptsCluster(cluster, () => undefined)).toBe(true);
});

test('encodeCallHeaders() includes all pseudo-header fields that HTTP/2 servers require', () => {
  const names = new FieldReader().read(encodeCallHeaders('a')).map(({ name }) => name);
  expect(names.slice(0, 4)).toEqual([':method', ':scheme', ':path', ':authority']);
});

const createTxn = (length: number, step: Txn['success'][number]): Txn => ({
  kind: 'txn',
  compares: [],
  success: Array.from({ length }, () => step),
  failure: [],
});

const roundTrip = (count: number, query: Txn): readonly ClientItem[] => {
  const request = { kind: 'query', query } as const;
  const items = Array.from({ length: count }, (_, id): ClientItem => ({ kind: 'request', id, request }));
  return decodeAll(encodeClientItems(items), decodeClientItems).flat();
};

test('a message with too many nested items is refused, but a batch of valid transactions never is', LONG, () => {
  const smallestStep = createTxn(0, createRangeQuery(createPrefixRange('')));
  expect(roundTrip(400, createTxn(100, smallestStep))).toHaveLength(400);
  expect(() => roundTrip(1, createTxn(400, createTxn(100, smallestStep)))).toThrow('too many items');
});
