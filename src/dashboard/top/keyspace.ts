/**
 * Reads the first keys of each replica over the network. It never lists the whole store, so that the cost for a node
 * does not grow with the number of keys. A filter is therefore a prefix.
 */

import type { PageResult } from '../../kv/operation.ts';
import { decodeUtf8Lossy, fromLatin1, textToLatin1 } from '../../lib/bytes.ts';
import { createPrefixRange } from '../../lib/key-range.ts';
import type { KeyRow, KeyspaceView, KeyspaceWindow } from '../state/keyspace.ts';
import { makePrintable } from '../terminal/text.ts';
import type { Probe } from './probe.ts';

const KEYS_MAX = 500;
const BYTES_SHOWN_MAX = 256;
/** A page has whole values, so large ones are read less often: on average, at most 1 MB/s in all. */
const BYTES_PER_MS = 1000;
/** Keys that were last known to be current this long ago are marked with their revision. */
const STALE_AFTER_MS = 1500;

export interface Replica {
  readonly id: number;
  /** The revision at which the replica is read. */
  readonly revision: number;
  /** This is undefined for a node that does not answer. Nothing is known about its values. */
  readonly probe: Pick<Probe, 'readPage'> | undefined;
}

interface ReplicaPage extends Pick<Replica, 'id' | 'revision'> {
  readonly page: PageResult | undefined;
}

export class RemoteKeyspace {
  #window: KeyspaceWindow = { filter: '', offset: 0, count: 0 };
  #lastRead: { readonly filter: string; readonly pages: readonly ReplicaPage[] } | undefined;
  /** Identifies the window and the revisions of the last read, if every replica that was asked gave its page. */
  #cacheKey: string | undefined;
  #currentAtMs = 0;
  #pauseUntilMs = 0;

  async update(replicas: readonly Replica[], window: KeyspaceWindow): Promise<void> {
    this.#window = window;
    const { filter, offset, count } = window;
    const limit = Math.min(KEYS_MAX, offset + 2 * count);
    const cacheKey = JSON.stringify([
      filter,
      limit,
      replicas.map(({ id, probe, revision }) => probe && [id, revision]),
    ]);
    const startMs = performance.now();
    if (cacheKey === this.#cacheKey) this.#currentAtMs = startMs;
    if (cacheKey === this.#cacheKey || startMs < this.#pauseUntilMs) return;

    this.#pauseUntilMs = Infinity;
    const range = createPrefixRange(textToLatin1(filter));
    const pages = await Promise.all(
      replicas.map(async ({ id, revision, probe }) => {
        const page = await probe?.readPage({ kind: 'page', range, revision, limit });
        return { id, revision, page: page !== undefined && page.keyValues.length <= limit ? page : undefined };
      }),
    );

    const keyValues = pages.flatMap(({ page }) => page?.keyValues ?? []);
    const bytes = keyValues.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    const isComplete = replicas.every(({ probe }, i) => probe === undefined || pages[i]?.page !== undefined);
    this.#lastRead = { filter, pages };
    this.#cacheKey = isComplete ? cacheKey : undefined;
    this.#currentAtMs = startMs;
    this.#pauseUntilMs = performance.now() + bytes / BYTES_PER_MS;
  }

  /** Returns the keys that were last read from the replicas that still answer. */
  buildView(replicas: readonly Replica[]): KeyspaceView {
    const { filter, offset, count } = this.#window;
    const lastPages = this.#lastRead?.filter === filter ? this.#lastRead.pages : [];
    const pages = replicas.map(({ id, revision, probe }) => {
      const lastPage = probe && lastPages.find((each) => each.id === id);
      return lastPage ?? { id, revision, page: undefined };
    });

    const readRevisions = pages.flatMap(({ page, revision }) => (page === undefined ? [] : revision));
    const readRevision = Math.max(0, ...readRevisions);
    const isBehind = readRevisions.length > 0 && replicas.some(({ revision }) => revision > readRevision);
    const isStale = isBehind && performance.now() - this.#currentAtMs > STALE_AFTER_MS;

    const keys = [...new Set(pages.flatMap(({ page }) => page?.keyValues.map(({ key }) => key) ?? []))].toSorted();
    const firstRow = Math.max(0, Math.min(offset, keys.length - count));
    // A replica that lags may well be empty, but that says nothing about the store.
    const isUnread = readRevisions.length === 0 || (keys.length === 0 && isBehind);
    return {
      filter,
      rows: keys.slice(firstRow, firstRow + count).map((key) => buildRow(key, pages)),
      offset: firstRow,
      matchCount: keys.length,
      isTruncated: isUnread || pages.some(({ page }) => page?.more === true),
      staleRevision: isStale ? readRevision : undefined,
    };
  }
}

function buildRow(key: string, pages: readonly ReplicaPage[]): KeyRow {
  const cells = pages.map(({ id, revision, page }) => ({
    id,
    revision,
    isKnown: page !== undefined && (!page.more || key <= (page.keyValues.at(-1)?.key ?? '')),
    bytes: page?.keyValues.find((each) => each.key === key)?.value,
  }));
  const knownCells = cells.filter(({ isKnown }) => isKnown);
  const newestBytes = knownCells.toSorted((a, b) => b.revision - a.revision)[0]?.bytes;
  const isNewest = (bytes: Uint8Array | undefined): boolean =>
    bytes && newestBytes ? Buffer.compare(bytes, newestBytes) === 0 : bytes === newestBytes;

  return {
    key: formatPreview(fromLatin1(key.slice(0, BYTES_SHOWN_MAX))),
    value: newestBytes && formatPreview(newestBytes),
    differences: knownCells
      .filter(({ bytes }) => !isNewest(bytes))
      .map(({ id, bytes }) => ({ node: id, value: bytes && formatPreview(bytes) })),
    unknownNodeIds: cells.filter(({ isKnown }) => !isKnown).map(({ id }) => id),
    isPinned: false,
  };
}

function formatPreview(bytes: Uint8Array): string {
  return makePrintable(decodeUtf8Lossy(bytes.subarray(0, BYTES_SHOWN_MAX)));
}
