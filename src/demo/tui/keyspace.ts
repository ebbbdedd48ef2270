/**
 * Reads a window of the sorted keyspace, with the value that each replica has.
 *
 * Each replica is read at the revision that the dashboard shows for it, even if a simulation has been rewound. A
 * replica that cannot respond, because it is frozen or down, is read from another replica at that revision. That is correct because all
 * replicas have the same state at the same revision (State Machine Safety, Raft §5.4.3).
 */
import type { ClusterView, NodeView } from '../../cluster/view.ts';
import { decodeUtf8Lossy, fromLatin1, textToLatin1 } from '../../lib/bytes.ts';
import type { KeyspacePage, KeyspaceQuery, ValuePreview } from '../../node/keyspace-reader.ts';
import type { InteractiveCluster } from '../../sim/time-travel/api.ts';
import { findNode } from './queries.ts';
import { makePrintable } from './text.ts';

/** The listing of all keys is truncated at this many bytes, which is about 300,000 short keys. */
const LISTING_BYTES_MAX = 16 * 1024 * 1024;
const KEY_OVERHEAD_BYTES = 32;
/**
 * A listing that needed several pages is cached for its read time multiplied by this factor. Listing keys therefore uses at most
 * 5 % of a CPU core.
 */
const LISTING_CACHE_TIME_FACTOR = 20;
const KEY_BYTES_SHOWN_MAX = 256;

export interface KeyspaceWindow {
  /** Only keys that contain this text match; empty for all keys. */
  readonly filter: string;
  /** The position of the first row among the matching keys. An offset beyond the end shows the last rows. */
  readonly offset: number;
  readonly count: number;
  /** This key is read regardless of the filter and the offset. */
  readonly pinnedKey?: string | undefined;
}

/** One row of the keyspace panel. Its key and values are shortened and made printable. */
export interface KeyRow {
  readonly key: string;
  /** The newest value; undefined if the key is deleted. */
  readonly value: string | undefined;
  /** The replicas whose value differs from `value`, ordered by id. Normal replication lag does not count as a difference. */
  readonly differences: readonly { readonly node: number; readonly value: string | undefined }[];
  readonly isPinned: boolean;
}

export interface KeyspaceView {
  readonly rows: readonly KeyRow[];
  /** The row of the pinned key. It is undefined if `rows` already contains that key. */
  readonly pinnedRow?: KeyRow | undefined;
  /** The nodes whose state cannot be read. */
  readonly unreadableNodeIds: readonly number[];
  /** The position of the first row among the keys that match the filter. */
  readonly offset: number;
  /** The number of matching keys, including those that only stale replicas have. It is a lower bound if `isTruncated` is true. */
  readonly matchCount: number;
  readonly isTruncated: boolean;
}

interface Replica {
  readonly id: number;
  /** The revision is 0 for a node that has reported no status. */
  readonly revision: number;
  readonly isKeepingUp: boolean;
}

/** Reads windows of the keyspace. It starts no timers, and `update` does not reject if a node fails. */
export class KeyspaceWindowReader {
  /** The result of the last update. It stays as it is while no node can be read. */
  current: KeyspaceView = { rows: [], unreadableNodeIds: [], offset: 0, matchCount: 0, isTruncated: false };
  readonly #cluster: InteractiveCluster;
  /** Identifies the window and the replica states that `current` shows. It is empty if the window must be read again. */
  #cacheKey = '';
  /** The sorted keys that match a filter. */
  #listing = { filter: '', keys: [] as readonly string[], isTruncated: false, cachedUntilMs: 0 };
  #isReading = false;

  constructor(cluster: InteractiveCluster) {
    this.#cluster = cluster;
  }

  /**
   * Reads the window, unless nothing has changed or a read is in progress. A large keyspace is not listed again on every call, so
   * new keys may appear with a delay.
   */
  async update(window: KeyspaceWindow): Promise<void> {
    const view = this.#cluster.view();
    const replicas = view.nodes.map((node) => ({
      id: node.id,
      revision: node.status?.revision ?? 0,
      isKeepingUp: isKeepingUp(node, view),
    }));
    const cacheKey = JSON.stringify([window, replicas, view.term, view.runningCount]);
    if (this.#isReading || cacheKey === this.#cacheKey) return;
    this.#cacheKey = cacheKey;
    this.#isReading = true;
    await this.#readWindow(replicas, window).finally(() => (this.#isReading = false));
  }

  async #readWindow(replicas: readonly Replica[], window: KeyspaceWindow): Promise<void> {
    await this.#updateListing(replicas, textToLatin1(window.filter));
    const { keys: matchingKeys, isTruncated } = this.#listing;
    const offset = Math.max(0, Math.min(window.offset, matchingKeys.length - window.count));
    const windowKeys = matchingKeys.slice(offset, offset + window.count);
    const pinnedKey = window.pinnedKey === undefined ? undefined : textToLatin1(window.pinnedKey);
    const keys = pinnedKey === undefined || windowKeys.includes(pinnedKey) ? windowKeys : [...windowKeys, pinnedKey];
    const pages = await Promise.all(replicas.map((replica) => this.#readReplica(replica, { keys })));
    const readableReplicas = replicas.flatMap((replica, i) =>
      pages[i] === undefined ? [] : { ...replica, ...pages[i] },
    );
    const [newestReplica] = readableReplicas.toSorted((a, b) => b.revision - a.revision);
    if (newestReplica === undefined) return;
    const comparedReplicas = readableReplicas.filter(
      (replica) => !replica.isKeepingUp || replica.revision === newestReplica.revision,
    );
    const rows = keys.map((key, row): KeyRow => ({
      key: makePrintable(decodeUtf8Lossy(fromLatin1(key.slice(0, KEY_BYTES_SHOWN_MAX)))),
      value: formatValue(newestReplica.values[row]),
      differences: comparedReplicas
        .filter(({ values }) => !isSameValue(values[row], newestReplica.values[row]))
        .map(({ id, values }) => ({ node: id, value: formatValue(values[row]) })),
      isPinned: key === pinnedKey,
    }));
    const pinnedRow = keys === windowKeys ? undefined : rows.pop();
    const unreadableNodeIds = replicas.filter((_, i) => pages[i] === undefined).map(({ id }) => id);
    this.current = {
      rows,
      pinnedRow,
      unreadableNodeIds,
      offset,
      matchCount: matchingKeys.length,
      isTruncated,
    };
  }

  /**
   * Lists the keys of the newest replica. The stale replicas are listed too, because they may still have keys that the newest
   * replica has deleted.
   */
  async #updateListing(replicas: readonly Replica[], filter: string): Promise<void> {
    const startedMs = performance.now();
    if (filter === this.#listing.filter && startedMs < this.#listing.cachedUntilMs) {
      this.#cacheKey = '';
      return;
    }
    const keys = new Set<string>();
    let [bytes, listedRevision, hasMorePages] = [0, 0, false];
    for (const replica of replicas.toSorted((a, b) => b.revision - a.revision)) {
      if (listedRevision > 0 && (replica.isKeepingUp || replica.revision === listedRevision)) continue;
      let start: string | undefined = '';
      while (start !== undefined && bytes < LISTING_BYTES_MAX) {
        const page = await this.#readReplica(replica, { keys: [], list: { start, filter } });
        if (page === undefined) break;
        for (const key of page.keys) {
          if (!keys.has(key)) bytes += key.length + KEY_OVERHEAD_BYTES;
          keys.add(key);
        }
        listedRevision = replica.revision;
        start = page.next;
        hasMorePages ||= start !== undefined;
      }
    }
    if (listedRevision === 0) return;
    const cachedUntilMs = hasMorePages ? startedMs + LISTING_CACHE_TIME_FACTOR * (performance.now() - startedMs) : 0;
    this.#listing = {
      filter,
      keys: [...keys].toSorted(),
      isTruncated: bytes >= LISTING_BYTES_MAX,
      cachedUntilMs,
    };
  }

  /** Reads the state of a replica at its revision. If the replica cannot respond, another replica is read at that revision. */
  async #readReplica(
    { id, revision }: Replica,
    query: Omit<KeyspaceQuery, 'revision'>,
  ): Promise<KeyspacePage | undefined> {
    if (revision === 0) return undefined;
    const otherIds = this.#cluster.nodes.map((node) => node.id).filter((other) => other !== id);
    for (const sourceNodeId of [id, ...otherIds]) {
      try {
        const page = await this.#cluster.readKeyspace(sourceNodeId, { ...query, revision });
        if (page !== undefined) return page;
      } catch {
        // The node has crashed or stalled during the call, so the next update tries again.
        this.#cacheKey = '';
      }
    }
    return undefined;
  }
}

function formatValue(value: ValuePreview | undefined): string | undefined {
  return value && makePrintable(value.text);
}

/** Whether a node is the leader, or the leader is replicating to it over a link without faults. */
function isKeepingUp({ id, state, status }: NodeView, view: ClusterView): boolean {
  const leader = findNode(view, view.leader)?.status?.raft;
  if (state !== 'running' || status?.storage !== 'ok' || leader === undefined) return false;
  if (id === leader.id) return true;
  const link = view.links.find(({ from, to }) => from === leader.id && to === id);
  // A delay that is short compared to the election timeout is ordinary latency.
  const hasLinkFault =
    link !== undefined && (link.blocked || link.loss > 0 || link.delayMs > status.local.timerTotalMs / 2);
  const isStreaming = leader.peers.some((peer) => peer.id === id && peer.mode === 'replicate');
  return isStreaming && !hasLinkFault && status.raft.leader === leader.id;
}

/**
 * Whether two previews show the same value. If a preview is truncated or is not valid UTF-8, the values count as the same only if
 * they were written at the same revision.
 */
function isSameValue(a: ValuePreview | undefined, b: ValuePreview | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  const isComplete = textToLatin1(a.text).length === a.bytes && !/[…\uFFFD]/.test(a.text);
  return a.text === b.text && a.bytes === b.bytes && (isComplete || a.revision === b.revision);
}
