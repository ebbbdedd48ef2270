/** What both clients and nodes know about the key that marks a cluster as a shard (client/sharding/shard-ids.ts). */

export const SHARD_MARKER_PREFIX = '\0shard\0';
/** While clusters are being joined, the marker's new value is in its lock (client/sharding/key-locks.ts). */
export const MARKER_LOCK_PREFIX: string = `\0lock\0${SHARD_MARKER_PREFIX}`;

/** The end of the error with which a node refuses a client that takes its shard for the store. */
export const SHARD_REMEDY = 'Name all shards, joined with +, as in HOST:PORT+HOST:PORT';

export interface ShardInfo {
  /** It is false between the two phases of the join, and stays so if the joining client dies there. */
  readonly isJoined: boolean;
  /** A text such as "127.0.0.1:9001 is one of 2 shards". */
  readonly description: string;
  readonly refusal: string;
}

/** Counts the shards in the value of a marker. The list is empty until the clusters have agreed on it. */
export function countShards(shardList: string): number {
  return /^\d+(?: \d+)*$/.test(shardList) ? shardList.split(' ').length : 0;
}

/**
 * Interprets the values of the marker and of its lock, and returns undefined for a whole store. The lock counts,
 * because the join may have been committed on another cluster.
 */
export function parseShardInfo(address: string | undefined, marker = '', lock = ''): ShardInfo | undefined {
  const isJoined = marker !== '';
  const shardCount = countShards(isJoined ? marker : lock.slice(lock.indexOf('\n') + 1));
  if (shardCount < 2) return undefined;

  const description = `${address || 'The cluster'} is one of ${shardCount} shards`;
  const note = isJoined ? '' : '. Their join is unfinished: any request for a key with all their addresses finishes it';
  return { isJoined, description, refusal: `${description}, and has only some of the store's keys${note}` };
}
