/** Reads all key-values of a small store through a node. */

import { type KeyValue, PAGE_KEYS_MAX } from '../../src/kv/operation.ts';
import { createPrefixRange } from '../../src/lib/key-range.ts';
import type { ReadRequest, Reply } from '../../src/net/protocol.ts';

export const READ_ALL: ReadRequest = {
  kind: 'query',
  query: { kind: 'page', range: createPrefixRange(''), revision: 0, limit: PAGE_KEYS_MAX },
};

/** Returns the key-values in the response to {@link READ_ALL}, or undefined for any other response. */
export function extractKeyValues(reply: Reply | undefined): readonly KeyValue[] | undefined {
  const result = reply?.kind === 'read' ? reply.result : undefined;
  return result?.kind === 'page' && !result.more ? result.keyValues : undefined;
}
