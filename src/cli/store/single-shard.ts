/** Keeps a command from taking one shard for the whole store, as it would if OXIDE_KV_ENDPOINT were not set. */

import type { RemoteCluster } from '../../client/connect.ts';
import { SHARD_MARKER_PREFIX } from '../../client/sharding/reserved-keys.ts';
import { getErrorCode } from '../../lib/errors.ts';
import { UsageError } from '../failure.ts';

/**
 * Returns a text such as "127.0.0.1:9001 is one of 2 shards", or undefined if the cluster is a whole store. It reads
 * the shard marker (client/sharding/shard-ids.ts).
 */
export async function describeShard(client: RemoteCluster): Promise<string | undefined> {
  try {
    const [marker] = await client.scan(SHARD_MARKER_PREFIX, { limit: 1 });
    const shardList = marker?.value.toString() ?? '';
    // The list is empty if the clusters have never agreed on it, for example because another one already had keys.
    if (!/^\d+(?: \d+)+$/.test(shardList)) return undefined;
    return `${client.endpoint ?? 'The cluster'} is one of ${shardList.split(' ').length} shards`;
  } catch (error) {
    // The user of an etcd may lack the permission for this key. Only our store has shards, and it has no users.
    if (getErrorCode(error) === 'bad_request') return undefined;
    throw error;
  }
}

/** @param shardText the result of {@link describeShard} */
export function createShardError(
  shardText: string,
  hint = 'Name all shards in -e or OXIDE_KV_ENDPOINT, joined with +, as in -e HOST:PORT+HOST:PORT',
): UsageError {
  return new UsageError(`${shardText}, and has only some of the store's keys`, hint);
}
