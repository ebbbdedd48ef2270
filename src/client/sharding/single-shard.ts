/** Keeps a program or a command from taking one shard for the whole store, as it would if an address were missing. */

import type { PageResult, Query, QueryResult } from '../../kv/operation.ts';
import { toLatin1 } from '../../lib/bytes.ts';
import { throwBadRequest } from '../../lib/errors.ts';
import { type KeyRange, createPrefixRange } from '../../lib/key-range.ts';
import { createRejectionError } from '../../net/rejection.ts';
import type { RequestOptions } from '../dispatcher.ts';
import { SHARD_MARKER_PREFIX } from './reserved-keys.ts';

interface ClusterConnection {
  readonly endpoint: string | undefined;
  readonly query: (query: Query, options?: RequestOptions) => Promise<QueryResult>;
}

const MARKER_RANGE = createPrefixRange(SHARD_MARKER_PREFIX);

/**
 * Returns a text such as "127.0.0.1:9001 is one of 2 shards", or undefined if the cluster is a whole store. It reads
 * the shard marker (shard-ids.ts).
 */
export async function fetchShardText(cluster: ClusterConnection): Promise<string | undefined> {
  return describeMarker(cluster, await readFirstKey(cluster, MARKER_RANGE));
}

/**
 * The check of the store for a client of one cluster (see ../dispatcher.ts). Only an empty cluster becomes a shard, so
 * one with a key of the user's is trusted. Its revision would not show that, because it may have been emptied.
 *
 * @throws OxideError `bad_request` if the cluster is a shard
 */
export async function checkIsWholeStore(
  cluster: ClusterConnection,
  options: RequestOptions,
  isTrusted: boolean,
): Promise<boolean> {
  // The marker sorts before the keys of users, so one read finds either. It is not repeated for a value that may be large.
  const range = isTrusted ? MARKER_RANGE : { ...MARKER_RANGE, end: undefined };
  const page = await readFirstKey(cluster, range, options);
  const shardText = describeMarker(cluster, page);
  const remedy = 'Name all shards, joined with +, as in HOST:PORT+HOST:PORT';
  if (shardText !== undefined) throwBadRequest(`${formatShardRefusal(shardText)}. ${remedy}`);

  // A failed attempt to make the cluster a shard leaves a marker, and the user's keys then come after that.
  return page.more || page.keyValues.some(({ key }) => !key.startsWith(SHARD_MARKER_PREFIX));
}

async function readFirstKey(
  cluster: ClusterConnection,
  range: KeyRange,
  options?: RequestOptions,
): Promise<PageResult> {
  const result = await cluster.query({ kind: 'page', range, revision: 0, limit: 1 }, options);
  if (result.kind !== 'page') throw createRejectionError(result);
  return result;
}

function describeMarker(cluster: ClusterConnection, { keyValues }: PageResult): string | undefined {
  const marker = keyValues.find(({ key }) => key.startsWith(SHARD_MARKER_PREFIX));
  const shardCount = marker === undefined ? 0 : countShards(toLatin1(marker.value));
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
