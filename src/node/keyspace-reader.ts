/** Reads the state machine of one replica for display. A read bypasses Raft, changes nothing, and takes milliseconds at most. */
import type { StoreReader } from '../kv/store.ts';
import { shortenForDisplay } from './status.ts';

/** The size of a page of keys is limited, because the node does nothing else while it reads the page. */
const PAGE_KEYS_MAX = 1000;
const PAGE_BYTES_MAX = 4 * 1024 * 1024;

/** Keys and filters are Latin-1 strings, with one character per byte. */
export interface KeyspaceQuery {
  readonly revision: number;
  /** The keys whose values are to be read. */
  readonly keys: readonly string[];
  /** Requests one page of the keys that contain `filter`, beginning at `start`. */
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
  /** There is one element for each key of the query. It is undefined if the key does not exist. */
  readonly values: readonly (ValuePreview | undefined)[];
  readonly keys: readonly string[];
  /** The `start` of the next page, or undefined if this is the last page. */
  readonly next: string | undefined;
}

/** @returns undefined if the store has not reached the revision yet, or has compacted it */
export function readKeyspace(store: StoreReader, query: KeyspaceQuery): KeyspacePage | undefined {
  const { revision, list } = query;
  if (store.checkRevision(revision) !== undefined) return undefined;
  const values = query.keys.map((key) => {
    const version = store.getAtRevision(key, revision);
    return (
      version && {
        text: shortenForDisplay(version.value),
        bytes: version.value.length,
        revision: version.revision,
      }
    );
  });
  const keys: string[] = [];
  if (list === undefined) return { values, keys, next: undefined };
  let scannedKeys = 0;
  let scannedBytes = 0;
  for (const { key, value } of store.scan({ start: list.start, end: undefined }, revision)) {
    if (scannedKeys >= PAGE_KEYS_MAX || scannedBytes >= PAGE_BYTES_MAX) return { values, keys, next: key };
    scannedKeys += 1;
    scannedBytes += key.length + value.length;
    if (key.includes(list.filter)) keys.push(key);
  }
  return { values, keys, next: undefined };
}
