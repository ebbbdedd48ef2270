/**
 * Computes the same hash of the history as etcd's `HashKV`. It is a CRC-32C over the rows as etcd stores them (etcd-rows.ts), so
 * a store can also be compared with an etcd cluster.
 */
import { encodeUtf8 } from '../lib/bytes.ts';
import { crc32c } from '../lib/crc32.ts';
import { ALL_KEYS } from '../lib/key-range.ts';
import type { Version } from '../storage/version-engine.ts';
import { encodeVersionRow } from './etcd-rows.ts';
import type { Store } from './store.ts';

/** The maximum size of the hashed keys and values. Hashing more would block a leader for so long that another one is elected. */
const HASH_BYTES_MAX = 33_554_432;
/** The fixed cost of hashing a row, counted in bytes. */
const ROW_OVERHEAD_BYTES = 300;

/** Hashes the history up to a revision that is not compacted. @returns undefined if the history is too large */
export function hashHistory(store: Store, revision: number): number | undefined {
  const { compactedRevision } = store;
  const versions: Version[] = [];
  let bytes = 0;
  const addVersion = (version: Version): void => {
    bytes += ROW_OVERHEAD_BYTES + version.key.length + version.value.length;
    if (bytes <= HASH_BYTES_MAX) versions.push(version);
  };
  for (const version of store.changes(ALL_KEYS, compactedRevision, revision)) addVersion(version);
  // Of the versions at or before the compacted revision, etcd hashes only those that are still current at `revision`. The
  // exception is a store without any key at `revision`: then etcd hashes all versions that survived the compaction.
  let isEmpty = true;
  for (const version of store.scan(ALL_KEYS, revision)) {
    isEmpty = false;
    if (version.revision <= compactedRevision) addVersion(version);
  }
  if (isEmpty && compactedRevision > 0)
    for (const version of store.scan(ALL_KEYS, compactedRevision)) addVersion(version);
  if (bytes > HASH_BYTES_MAX) return undefined;
  let hash = crc32c(encodeUtf8('key'));
  for (const version of versions.toSorted((a, b) => a.revision - b.revision || a.subRevision - b.subRevision)) {
    const { key, value } = encodeVersionRow(version);
    hash = crc32c(value, 0, value.length, crc32c(key, 0, key.length, hash));
  }
  return hash;
}
