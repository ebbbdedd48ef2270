/** Keeps a command from taking one shard for the whole store, as it would if OXIDE_KV_ENDPOINT were not set. */

import type { RemoteCluster } from '../../client/connect.ts';
import { fetchShardText, formatShardRefusal } from '../../client/sharding/single-shard.ts';
import { getErrorCode } from '../../lib/errors.ts';
import { UsageError } from '../failure.ts';

/** Works like {@link fetchShardText}, also on an etcd. */
export async function describeShard(client: RemoteCluster): Promise<string | undefined> {
  try {
    return await fetchShardText(client);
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
  return new UsageError(formatShardRefusal(shardText), hint);
}
