/** What `import --rescue` adds to an import, so that an empty store can take the place of a shard that was lost. */

import type { ClusterClient } from '../../client/api.ts';
import { LOCK_PREFIX, LOCK_QUEUE_PREFIX, PAUSE_PREFIX, isReservedKey } from '../../client/sharding/reserved-keys.ts';
import { toLatin1, fromLatin1 } from '../../lib/bytes.ts';
import { CommandError } from '../failure.ts';

/** Matches the revision in the header of a lock that updates its key (client/sharding/key-locks.ts). */
const UPDATE_REVISION_PATTERN = /^(?<head>.*"action":"update","revision":)\d+/;

/** Matches the header of a lock that holds a write. The other locks only guard a key that was read. */
const WRITE_LOCK_PATTERN = /^[^\n]*"action":"(?:put|update|delete)"/;

export const RESCUED_SHARD_NOTE =
  'Note: if this survivor lacked the last writes, transactions across shards can remain in part, because the other shards keep their halves';

/** Whether this is a reserved key that the other shards rely on. Pauses and queues matter only to their own clients. */
export function isShardState(key: string): boolean {
  return isReservedKey(key) && !key.startsWith(PAUSE_PREFIX) && !key.startsWith(LOCK_QUEUE_PREFIX);
}

/** Without its marker, a rescued shard would pass for the whole store, and the other shards would refuse it. */
export function createLostMarkerError(markerCount: number, shardCount: number): CommandError {
  const problem = `the file has the keys of only ${markerCount} of ${shardCount} shards`;
  const remedy = "to rescue that shard, add --rescue; to copy its keys into another store, add --prefix ''";
  return new CommandError('bad_request', `Cannot import, nothing was set: ${problem}; ${remedy}`);
}

/** Whether this is a lock with which a transaction across shards writes a key that begins with `prefix`. */
export function isWriteLock(key: string, value: Uint8Array, prefix: string): boolean {
  return key.startsWith(LOCK_PREFIX + prefix) && WRITE_LOCK_PATTERN.test(toLatin1(value));
}

/** Only a rescue keeps locks. If another import skipped one whose transaction has committed, it would lose that write. */
export function createWriteLockError(line: number): CommandError {
  const problem = `line ${line} is a lock with the write of an unfinished transaction, which may have committed`;
  const remedy =
    'start all shards, and `export` from them. If a shard cannot start, first rescue it from a file with only its own keys, with --rescue';
  return new CommandError('bad_request', `Cannot import, nothing was set: ${problem}; ${remedy}`);
}

/** A store with several markers would pass for one of those shards, and no client would find the keys of the others. */
export function createJoinedShardsError(markerCount: number): CommandError {
  const problem = `the file has the keys of ${markerCount} shards; --rescue takes those of one`;
  return new CommandError('bad_request', `Cannot import, nothing was set: ${problem}`);
}

/** Other keys would be mixed with those of the shard, and most of them would then be on the wrong one. */
export async function rejectFilledStore(client: ClusterClient): Promise<void> {
  if ((await client.scan('', { limit: 1 })).length === 0) return;
  const problem = 'the store is not empty; for --rescue, start one in a new directory';
  throw new CommandError('bad_request', `Cannot import, nothing was set: ${problem}`);
}

/**
 * A locked update is applied only if its key still has the revision that the lock names. The import has given the keys
 * new revisions, so the locks need them too, or a committed transaction would lose those writes.
 */
export async function renumberLocks(client: ClusterClient): Promise<void> {
  for await (const lock of client.scan(LOCK_PREFIX)) {
    const text = toLatin1(lock.value);
    if (!UPDATE_REVISION_PATTERN.test(text)) continue;

    const key = lock.key.subarray(LOCK_PREFIX.length);
    const [keyValue] = await client.scan(key, { limit: 1 });
    // The key may have expired, and its update is then void.
    if (keyValue?.key.equals(key) !== true) continue;
    await client.set(lock.key, fromLatin1(text.replace(UPDATE_REVISION_PATTERN, `$<head>${keyValue.revision}`)));
  }
}
