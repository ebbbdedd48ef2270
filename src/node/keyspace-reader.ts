/** Reads the state machine of one replica for a screen. A read bypasses Raft, changes nothing, and takes milliseconds at most. */
import type { StoreReader } from '../kv/store.ts';
import { shorten } from './status.ts';

/** The limits of one page of a listing: the node takes no turn while it reads. */
const PAGE_KEYS_MAX = 1000;
const PAGE_BYTES_MAX = 4 * 1024 * 1024;

/** Keys and filters are latin-1 strings, one character a byte. */
export interface KeyspaceQuery {
  readonly revision: number;
  /** The keys whose values are wanted. */
  readonly keys: readonly string[];
  /** Asks for one page of the keys from `start` on that contain `filter`. */
  readonly list?: { readonly start: string; readonly filter: string };
}

export interface ValuePreview {
  /** The beginning of the value, as text that is not sanitized. */
  readonly text: string;
  readonly bytes: number;
  /** The revision that wrote the value. */
  readonly revision: number;
}

export interface KeyspacePage {
  /** One for each key of the query; undefined where the key does not exist. */
  readonly values: readonly (ValuePreview | undefined)[];
  readonly keys: readonly string[];
  /** The `start` of the next page; undefined after the last one. */
  readonly next: string | undefined;
}

/** @returns undefined if the store has not reached the revision yet, or has compacted it */
export function readKeyspace(store: StoreReader, query: KeyspaceQuery): KeyspacePage | undefined {
  const { revision, list } = query;
  if (store.unreadable(revision) !== undefined) return undefined;
  const values = query.keys.map((key) => {
    const version = store.at(key, revision);
    return (
      version && { text: shorten(version.value), bytes: version.value.length, revision: version.revision }
    );
  });
  const keys: string[] = [];
  if (list === undefined) return { values, keys, next: undefined };
  let count = 0;
  let bytes = 0;
  for (const { key, value } of store.scan({ start: list.start, end: undefined }, revision)) {
    if (count >= PAGE_KEYS_MAX || bytes >= PAGE_BYTES_MAX) return { values, keys, next: key };
    count += 1;
    bytes += key.length + value.length;
    if (key.includes(list.filter)) keys.push(key);
  }
  return { values, keys, next: undefined };
}
