/** Reads the state machine of one replica. A read bypasses Raft, changes nothing, and takes milliseconds at most. */

import type { StateMachine } from '../../kv/state-machine.ts';
import { decodeUtf8Lossy, fromLatin1, isAscii } from '../../lib/bytes.ts';

/** The size of a page of keys is limited, because the node does nothing else while it reads the page. */
const PAGE_KEYS_MAX = 1000;
const PAGE_BYTES_MAX = 4 * 1024 * 1024;

const VALUE_CHARACTERS_MAX = 24;

/** Keys and filters are Latin-1 strings, with one character per byte. */
export interface KeyspaceQuery {
  /** The default is the replica's newest revision. */
  readonly revision?: number | undefined;
  /** The keys whose values are to be read. */
  readonly keys: readonly string[];
  /** If set, each key is read at the revision in the same position, instead of at `revision`. */
  readonly keyRevisions?: readonly number[];
  /** If true, the values are not shortened for display. Default false. */
  readonly needsWholeValues?: boolean;
  /**
   * Requests the most recently written key that still exists and is not one of these. It is returned as the page's only
   * key.
   */
  readonly lastWrittenExcept?: readonly string[];
  /** Requests one page of the keys that contain `filter`, beginning at `start`. */
  readonly list?: { readonly start: string; readonly filter: string };
  /** How long the caller waits for a node in another thread. The default is short, because a frame may be waiting. */
  readonly timeoutMs?: number;
}

export interface ValuePreview {
  /** The value or its beginning, as text that is not sanitized. */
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
export function readKeyspace(machine: Readonly<StateMachine>, query: KeyspaceQuery): KeyspacePage | undefined {
  const { store } = machine;
  const { revision = store.revision, list, needsWholeValues = false, lastWrittenExcept } = query;
  if (store.checkRevision(revision) !== undefined) return undefined;
  if (query.keyRevisions?.some((each) => store.checkRevision(each) === 'compacted') === true) return undefined;

  const values = query.keys.map((key, i) => {
    const version = store.getAtRevision(key, Math.min(revision, query.keyRevisions?.[i] ?? revision));
    return (
      version && {
        text: needsWholeValues ? decodeUtf8Lossy(fromLatin1(version.value)) : shortenForDisplay(version.value),
        bytes: version.value.length,
        revision: version.revision,
      }
    );
  });

  if (lastWrittenExcept !== undefined) {
    for (const key of machine.recentKeys()) {
      if (!lastWrittenExcept.includes(key) && store.getAtRevision(key, revision) !== undefined) {
        return { values, keys: [key], next: undefined };
      }
    }
  }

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

/** Returns the beginning of a key or a value, as text for display. */
export function shortenForDisplay(bytes: string): string {
  const start = bytes.slice(0, 4 * VALUE_CHARACTERS_MAX);
  const text = isAscii(start) ? start : decodeUtf8Lossy(fromLatin1(start));
  return text.length > VALUE_CHARACTERS_MAX ? `${text.slice(0, VALUE_CHARACTERS_MAX - 1)}…` : text;
}
