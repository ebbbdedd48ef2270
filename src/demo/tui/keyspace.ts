/**
 * A window of the sorted keyspace, with the value that each replica has.
 *
 * Each replica is read at the revision that the view shows for it, so the window matches the view, in the present or the past. A
 * replica that cannot answer, because it is frozen or down, is read from the history of another one: all replicas have the same
 * state at the same revision (State Machine Safety, Raft §5.4.3).
 */
import type { ClusterView, NodeView } from '../../cluster/view.ts';
import { displayText, fromLatin1, latin1OfText } from '../../lib/bytes.ts';
import type { KeyspacePage, KeyspaceQuery, ValuePreview } from '../../node/keyspace-reader.ts';
import type { ShownCluster } from '../../sim/time-travel/api.ts';

/** A listing ends after this many bytes of keys, which is about 300,000 short keys. */
const LISTING_BYTES_MAX = 16 * 1024 * 1024;
const KEY_OVERHEAD_BYTES = 32;
/** A listing of several pages is reused for this multiple of the time it took, which limits it to 5 % of a core. */
const LISTING_REUSE_FACTOR = 20;
const KEY_BYTES_SHOWN_MAX = 256;

export interface KeyspaceWindow {
  /** Only keys that contain this text match; empty for all keys. */
  readonly filter: string;
  /** The position of the first row among the matching keys. An offset beyond the end shows the last rows. */
  readonly offset: number;
  readonly count: number;
  /** A key to read whatever the filter and the offset are. */
  readonly pinnedKey?: string | undefined;
}

export interface ReplicaValue {
  readonly node: number;
  /** `lagging`: the follower is about to apply the newest value, which is normal. `unknown`: its state cannot be read. */
  readonly state: 'same' | 'lagging' | 'different' | 'unknown';
  /** Undefined if the replica lacks the key. For a frozen or crashed node, the value at the time of its last report. */
  readonly value: string | undefined;
}

/** Keys and values are shortened, but not sanitized. */
export interface KeyspaceRow {
  readonly key: string;
  /** The newest value; undefined for a deleted key. */
  readonly value: string | undefined;
  /** In the order of the view's nodes. */
  readonly replicas: readonly ReplicaValue[];
  readonly isPinned: boolean;
}

export interface KeyspaceView {
  /** The number of keys at the newest revision. */
  readonly total: number;
  /** The number of keys that match the filter, including those that only stale replicas have. */
  readonly matching: number;
  /** Whether more keys match than can be listed. Then `matching` is a lower bound. */
  readonly isCut: boolean;
  /** The position of the first row among the matching keys. */
  readonly offset: number;
  readonly rows: readonly KeyspaceRow[];
  /** The row of the pinned key, which may be among `rows` too. */
  readonly pinned: KeyspaceRow | undefined;
}

/** What a screen shows before the first read. */
export const EMPTY_KEYSPACE: KeyspaceView = {
  total: 0,
  matching: 0,
  isCut: false,
  offset: 0,
  rows: [],
  pinned: undefined,
};

interface Replica {
  readonly id: number;
  /** 0 for a node that has reported no status. */
  readonly revision: number;
  readonly keyCount: number;
  readonly isKeepingUp: boolean;
}

/** The sorted keys that match a filter. */
interface Listing {
  readonly filter: string;
  readonly revisions: string;
  readonly keys: readonly string[];
  /** Whether it ends early, because the window needed no more. */
  readonly isPartial: boolean;
  /** Whether it ends early, because it has reached the limit of bytes. */
  readonly isCut: boolean;
  readonly reuseUntilMs: number;
}

/**
 * @example
 * const keyspace = new Keyspace(cluster);
 * const { rows, matching } = await keyspace.update(cluster.view(), { filter: 'cart/', offset: 0, count: 10 });
 */
export class Keyspace {
  readonly #cluster: Pick<ShownCluster, 'nodes' | 'readKeyspace'>;
  #current: KeyspaceView = EMPTY_KEYSPACE;
  /** The window and the replicas that `#current` shows; empty if it must be read again. */
  #signature = '';
  #listing: Listing | undefined;
  #reading: Promise<KeyspaceView> | undefined;

  constructor(cluster: Pick<ShownCluster, 'nodes' | 'readKeyspace'>) {
    this.#cluster = cluster;
  }

  /** The result of the last update. It stays as it is while no node can be read. */
  get current(): KeyspaceView {
    return this.#current;
  }

  /**
   * Reads the window, unless nothing has changed. Call it for every frame: a call during a read only joins that read, and in a large
   * keyspace new keys appear some calls later. It starts no timer, and a node's failure does not make it reject.
   */
  update(view: ClusterView, window: KeyspaceWindow): Promise<KeyspaceView> {
    if (this.#reading !== undefined) return this.#reading;
    const replicas = view.nodes.map((node) => toReplica(node, view));
    const signature = JSON.stringify([window, replicas, view.term, view.runningCount]);
    if (signature === this.#signature) return Promise.resolve(this.#current);
    this.#signature = signature;
    this.#reading = this.#readWindow(replicas, window)
      .then((result) => (this.#current = result ?? this.#current))
      .finally(() => (this.#reading = undefined));
    return this.#reading;
  }

  async #readWindow(replicas: readonly Replica[], window: KeyspaceWindow): Promise<KeyspaceView | undefined> {
    const sources = await this.#findSources(replicas);
    const [newest] = sources;
    if (newest === undefined) return undefined;
    const listing = await this.#updateListing(sources, window);
    if (listing === undefined) return undefined;
    const matching = listing.isPartial ? newest.keyCount : listing.keys.length;
    const offset = Math.max(0, Math.min(window.offset, matching - window.count));
    const listed = listing.keys.slice(offset, offset + window.count);
    const pinnedKey = window.pinnedKey === undefined ? undefined : latin1OfText(window.pinnedKey);
    const keys = pinnedKey === undefined ? listed : [...listed, pinnedKey];
    const pages = await Promise.all(replicas.map((replica) => this.#read(replica, { keys })));
    const newestPage = pages[replicas.indexOf(newest)];
    if (newestPage === undefined) return undefined;
    const rows = keys.map((key, row): KeyspaceRow => {
      const newestValue = newestPage.values[row];
      const values = replicas.map((replica, i): ReplicaValue => {
        const value = pages[i]?.values[row];
        const isLagging = replica.isKeepingUp && replica.revision < newest.revision;
        const state = isSameValue(value, newestValue) ? 'same' : isLagging ? 'lagging' : 'different';
        return { node: replica.id, state: pages[i] === undefined ? 'unknown' : state, value: value?.text };
      });
      const text = displayText(fromLatin1(key.slice(0, KEY_BYTES_SHOWN_MAX)));
      return { key: text, value: newestValue?.text, replicas: values, isPinned: key === pinnedKey };
    });
    const pinned = pinnedKey === undefined ? undefined : rows.pop();
    return { total: newest.keyCount, matching, isCut: listing.isCut, offset, rows, pinned };
  }

  /** The replicas whose keys are listed: the newest one that can be read, then a stale one of each earlier revision. */
  async #findSources(replicas: readonly Replica[]): Promise<readonly Replica[]> {
    const sources: Replica[] = [];
    for (const replica of replicas.toSorted((a, b) => b.revision - a.revision)) {
      const last = sources.at(-1);
      if (last !== undefined && (replica.isKeepingUp || replica.revision === last.revision)) continue;
      if ((await this.#read(replica, { keys: [] })) !== undefined) sources.push(replica);
    }
    return sources;
  }

  async #updateListing(sources: readonly Replica[], window: KeyspaceWindow): Promise<Listing | undefined> {
    const filter = latin1OfText(window.filter);
    const revisions = sources.map(({ revision }) => revision).join();
    // Without a filter and stale replicas, the status has the number of keys, so the listing can end with the window.
    const wanted = filter === '' && sources.length === 1 ? window.offset + window.count : Infinity;
    const last = this.#listing;
    const startedMs = performance.now();
    if (last?.filter === filter && (!last.isPartial || last.keys.length >= wanted)) {
      if (last.revisions === revisions) return last;
      if (startedMs < last.reuseUntilMs) {
        this.#signature = '';
        return last;
      }
    }
    const keys = new Set<string>();
    let [bytes, pageCount, isPartial] = [0, 0, false];
    for (const source of sources) {
      let start: string | undefined = '';
      while (start !== undefined && bytes < LISTING_BYTES_MAX && !isPartial) {
        const page = await this.#read(source, { keys: [], list: { start, filter } });
        if (page === undefined) return undefined;
        for (const key of page.keys) {
          if (!keys.has(key)) bytes += key.length + KEY_OVERHEAD_BYTES;
          keys.add(key);
        }
        pageCount += 1;
        start = page.next;
        isPartial = start !== undefined && keys.size >= wanted;
      }
    }
    const nowMs = performance.now();
    const reuseUntilMs = pageCount > sources.length ? nowMs + LISTING_REUSE_FACTOR * (nowMs - startedMs) : 0;
    const isCut = !isPartial && bytes >= LISTING_BYTES_MAX;
    this.#listing = { filter, revisions, keys: [...keys].toSorted(), isPartial, isCut, reuseUntilMs };
    return this.#listing;
  }

  /** Reads the state of a replica from that replica, or else from the history of another one. */
  async #read(
    { id, revision }: Replica,
    query: Omit<KeyspaceQuery, 'revision'>,
  ): Promise<KeyspacePage | undefined> {
    if (revision === 0) return undefined;
    const others = this.#cluster.nodes.map((node) => node.id).filter((other) => other !== id);
    for (const reader of [id, ...others]) {
      try {
        const page = await this.#cluster.readKeyspace(reader, { ...query, revision });
        if (page !== undefined) return page;
      } catch {
        // The node has crashed or stalled during the call, so the next update tries again.
        this.#signature = '';
      }
    }
    return undefined;
  }
}

function toReplica(node: NodeView, view: ClusterView): Replica {
  const { id, status } = node;
  return {
    id,
    revision: status?.revision ?? 0,
    keyCount: status?.keys ?? 0,
    isKeepingUp: isKeepingUp(node, view),
  };
}

/** Whether a node is the leader, or the leader is streaming its log to it without hindrance. */
function isKeepingUp({ id, state, status }: NodeView, view: ClusterView): boolean {
  const leader = view.nodes.find((node) => node.id === view.leader)?.status?.raft;
  if (state !== 'running' || status?.storage !== 'ok' || leader === undefined) return false;
  if (id === leader.id) return true;
  const link = view.links.find(({ from, to }) => from === leader.id && to === id);
  // A delay that is short compared to the election timeout is ordinary latency.
  const isHindered =
    link !== undefined && (link.blocked || link.loss > 0 || link.delayMs > status.local.timerTotalMs / 2);
  const isStreaming = leader.peers.some((peer) => peer.id === id && peer.mode === 'replicate');
  return isStreaming && !isHindered && status.raft.leader === leader.id;
}

/** Values that are too long to compare count as the same only if the same revision wrote them. */
function isSameValue(a: ValuePreview | undefined, b: ValuePreview | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  const isWhole = latin1OfText(a.text).length === a.bytes && !/[…\uFFFD]/.test(a.text);
  return a.text === b.text && a.bytes === b.bytes && (isWhole || a.revision === b.revision);
}
