/**
 * The reserved keys with which clients combine several clusters into one sharded store. They begin with a zero byte, which user
 * keys in a sharded store must not. In a cluster that is not a shard, users may write such keys.
 */
import type { KeyRange } from '../../lib/key-range.ts';
import { LIMITS } from '../../net/protocol.ts';

/** Prefix of the key with the shard number of a cluster: shard-ids.ts. */
export const MARK = '\0shard\0';
/** Prefix of the key of a lock: key-locks.ts. */
export const LOCK = '\0lock\0';
/** Prefix of the key that holds the future lease of a locked key: key-locks.ts. */
export const TIME = '\0time\0';
/** Prefix of the record of a coordinator: two-phase.ts. */
export const RECORD = '\0coordinator\0';

/** The lock of a key is a key, too. */
const KEY_BYTES_MAX = LIMITS.keyBytesMax - LOCK.length;
/** What {@link fitsShards} demands, in words. */
export const SHARDS_TAKE = `over shards a key is not empty, does not begin with \\0, and has at most ${KEY_BYTES_MAX} bytes`;

/** Whether users may use this key in a sharded store. */
export function fitsShards(key: string): boolean {
  return key !== '' && !key.startsWith('\0') && key.length <= KEY_BYTES_MAX;
}

/** Whether a key is one of those above. */
export function isOwn(key: string): boolean {
  return [MARK, LOCK, TIME, RECORD].some((prefix) => key.startsWith(prefix));
}

/** A range without the reserved keys of a sharded store. */
export function forUsers({ start, end }: KeyRange): KeyRange {
  return { start: start === '' ? '\x01' : start, end };
}
