/** Keeps a program or a command from taking one shard for the whole store, as it would if an address were missing. */

import type { Query, QueryResult } from '../../kv/operation.ts';
import { toLatin1 } from '../../lib/bytes.ts';
import { createPrefixRange } from '../../lib/key-range.ts';
import { createRejectionError } from '../../net/rejection.ts';
import type { RequestOptions } from '../dispatcher.ts';
import { SHARD_MARKER_PREFIX } from './reserved-keys.ts';

interface ClusterConnection {
  readonly endpoint: string | undefined;
  readonly query: (query: Query, options?: RequestOptions) => Promise<QueryResult>;
}

/**
 * Returns a text such as "127.0.0.1:9001 is one of 2 shards", or undefined if the cluster is a whole store. It reads
 * the shard marker (shard-ids.ts).
 */
export async function fetchShardText(
  cluster: ClusterConnection,
  options?: RequestOptions,
): Promise<string | undefined> {
  const range = createPrefixRange(SHARD_MARKER_PREFIX);
  const result = await cluster.query({ kind: 'page', range, revision: 0, limit: 1 }, options);
  if (result.kind !== 'page') throw createRejectionError(result);

  const [shardList = ''] = result.keyValues.map(({ value }) => toLatin1(value));
  const shardCount = countShards(shardList);
  return shardCount > 1 ? `${cluster.endpoint ?? 'The cluster'} is one of ${shardCount} shards` : undefined;
}

/**
 * Counts the shards in the value of a marker. The list is empty if the clusters have never agreed on it, for example
 * because another one already had keys.
 */
export function countShards(shardList: string): number {
  return /^\d+(?: \d+)*$/.test(shardList) ? shardList.split(' ').length : 0;
}

/** @param shardText the result of {@link fetchShardText} */
export function formatShardRefusal(shardText: string): string {
  return `${shardText}, and has only some of the store's keys`;
}
