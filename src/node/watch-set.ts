/**
 * The open watches of a node (watches.ts). The set finds the watches of a changed key, and ends all when the node cannot serve
 * them.
 */
import type { Changes } from '../kv/operation.ts';
import { RangeIndex } from '../kv/range-index.ts';
import { type ErrorReply, type WatchEvent, type WatchRequest, failed } from '../net/protocol.ts';

/** How long a node that is cut off from the cluster keeps its watches: several elections. */
export const WATCH_GRACE_MS = 2000;

export interface OpenWatch {
  readonly request: WatchRequest;
  readonly onEvent: (event: WatchEvent) => void;
  /** Whether its listener is ready for changes. */
  isReady: boolean;
}

interface WatchSetOptions {
  /** Further watches are rejected. */
  readonly countMax: number;
  /** Why the watches cannot be served now; undefined if they can. */
  readonly obstacle: () => ErrorReply | undefined;
}

export class WatchSet<W extends OpenWatch> implements Iterable<W> {
  readonly #options: WatchSetOptions;
  readonly #open: Set<W> = new Set();
  readonly #begun: RangeIndex<W> = new RangeIndex();
  /** When all watches end, unless the obstacle is gone before. */
  #endMs = Infinity;
  /** See {@link close}. */
  #closed: ErrorReply | undefined;

  constructor(options: WatchSetOptions) {
    this.#options = options;
  }

  /** When {@link endIfUnserved} next has something to do. */
  get deadlineMs(): number {
    return this.#endMs;
  }

  get isEmpty(): boolean {
    return this.#open.size === 0;
  }

  has(watch: W): boolean {
    return this.#open.has(watch);
  }

  [Symbol.iterator](): IterableIterator<W> {
    return this.#open.values();
  }

  /** Adds a watch, or rejects and ends it. @returns whether it is open */
  add(watch: W): boolean {
    this.#open.add(watch);
    const { countMax } = this.#options;
    if (this.#closed !== undefined) this.end(watch, this.#closed);
    else if (this.#open.size > countMax)
      this.end(watch, failed('overloaded', `Node has ${countMax} watches already`));
    return this.#open.has(watch);
  }

  /** Begins a watch: from now on {@link at} finds it. @param revision of the store at this moment */
  begin(watch: W, revision: number): void {
    this.#begun.add(watch.request.range, watch);
    watch.onEvent({ kind: 'begun', revision });
  }

  /** The watches that have begun and whose range contains the key. */
  at(key: string): Iterable<W> {
    return this.#begun.at(key);
  }

  /** Removes a watch whose client is gone. */
  cancel(watch: W): void {
    if (this.#open.delete(watch)) this.#begun.delete(watch.request.range, watch);
  }

  /** Ends a watch, and sends its client the reason. */
  end(watch: W, why: WatchEvent): void {
    if (!this.#open.has(watch)) return;
    this.cancel(watch);
    watch.onEvent(why);
  }

  endAll(why: ErrorReply): void {
    for (const watch of this.#open) this.end(watch, why);
  }

  /**
   * Ends all watches when the node could not serve them for {@link WATCH_GRACE_MS}. Otherwise their clients would not notice that
   * they miss changes.
   */
  endIfUnserved(nowMs: number): void {
    const obstacle = this.isEmpty ? undefined : this.#options.obstacle();
    if (obstacle === undefined) this.#endMs = Infinity;
    else if (this.#endMs === Infinity) this.#endMs = nowMs + WATCH_GRACE_MS;
    else if (nowMs >= this.#endMs) {
      this.#endMs = Infinity;
      this.endAll(obstacle);
    }
  }

  /** Ends all watches, and rejects further ones: the node has stopped. */
  close(why: ErrorReply): void {
    this.#closed = why;
    this.endAll(why);
  }
}

/** Sends changes. The listener is not ready until it calls `Watch.more`. */
export function sendChanges(watch: OpenWatch, changes: Changes): void {
  watch.isReady = false;
  watch.onEvent(changes);
}
