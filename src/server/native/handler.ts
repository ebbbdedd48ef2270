/**
 * The server side of the native protocol for one client, over any transport. The handler passes the client's requests and watches
 * to the node, and collects the node's replies and watch events. An "item" is any one of these messages. The client side is in
 * client/multiplexer.ts.
 */
import type { Change, HistoryPosition } from '../../kv/operation.ts';
import type { ClientItem, NodeItem } from '../../net/client-messages.ts';
import {
  ENDED_WATCH,
  type NodeService,
  type SubmitOptions,
  type Watch,
  type WatchEvent,
  type WatchRequest,
} from '../../net/protocol.ts';
import { type AdmissionController, Permit } from '../admission.ts';
import { measureChanges, selectWatchesToResume } from '../response-bytes.ts';

interface OpenWatch {
  readonly id: number;
  /** The watch at the node, which produces the events. */
  source: Watch;
  /**
   * All changes before this position have been sent to the client. For a watch without a start revision, the position is
   * undefined until the watch has started.
   */
  sentPosition: HistoryPosition | undefined;
}

export interface NativeHandlerOptions {
  /** Called when there are items to send. See {@link NativeHandler.takeItems}. */
  readonly onItems: () => void;
  /**
   * Returns true if the client has too much unread output. The client then gets no further changes until
   * {@link NativeHandler.resume} is called. By default, there is no limit.
   */
  readonly isOutputFull?: () => boolean;
  /** Reserves memory for changes. Default: there is no limit. */
  readonly admission?: AdmissionController;
  /** By default, requests are forwarded to the leader. */
  readonly submitOptions?: SubmitOptions;
}

export class NativeHandler {
  readonly #service: Pick<NodeService, 'submit' | 'watch'>;
  readonly #options: NativeHandlerOptions;
  readonly #submitOptions: SubmitOptions;
  readonly #watches: Map<number, OpenWatch> = new Map();
  /** The watches that dropped their last changes because the client reads too slowly, with the size of those changes. */
  readonly #pausedWatches: Map<OpenWatch, number> = new Map();
  /**
   * The admission permit that reserves memory for a batch of paused watches. Once the permit is granted, these watches move to
   * `#resumedWatches` and read their changes again.
   */
  #permit: Permit | undefined;
  readonly #resumedWatches: Set<OpenWatch> = new Set();
  #items: NodeItem[] = [];

  constructor(service: Pick<NodeService, 'submit' | 'watch'>, options: NativeHandlerOptions) {
    this.#service = service;
    this.#options = options;
    this.#submitOptions = options.submitOptions ?? { forward: true };
  }

  get watchCount(): number {
    return this.#watches.size;
  }

  /** Processes the items that the client has sent. */
  handleItems(items: readonly ClientItem[]): void {
    for (const item of items) this.#handleItem(item);
  }

  #handleItem(item: ClientItem): void {
    const { id } = item;
    if (item.kind === 'request')
      return this.#service.submit(item.request, this.#submitOptions, (reply) =>
        this.enqueue({ kind: 'reply', id, reply }),
      );
    if (item.kind === 'watch') return this.#openWatch(id, item.watch);
    const watch = this.#watches.get(id);
    if (watch === undefined) return;
    if (item.kind === 'more') return this.#pausedWatches.has(watch) ? undefined : watch.source.requestMore();
    this.#removeWatch(watch);
    watch.source.cancel();
  }

  #openWatch(id: number, request: WatchRequest): void {
    const { after, skip = 0 } = request;
    const sentPosition = after === undefined ? undefined : { after, skip };
    const watch: OpenWatch = { id, source: ENDED_WATCH, sentPosition };
    // If a client gives two watches the same id, the second replaces the first.
    this.#handleItem({ kind: 'cancel', id });
    this.#watches.set(id, watch);
    const source = this.#service.watch(request, this.#submitOptions, (event) => this.#onEvent(watch, event));
    if (this.#watches.get(id) === watch) watch.source = source;
  }

  #onEvent(watch: OpenWatch, event: WatchEvent): void {
    if (event.kind === 'changes') {
      if (!this.#reserveChanges(watch, event.changes)) return this.resume();
      watch.sentPosition = { after: event.revision, skip: event.skip ?? 0 };
    } else if (event.kind === 'started') watch.sentPosition ??= { after: event.revision };
    else this.#removeWatch(watch);
    this.enqueue({ kind: 'event', id: watch.id, event });
  }

  /**
   * Reserves memory for changes, and returns whether that succeeded. If it failed, the watch is paused and the caller drops the
   * changes. The node reads them again when the watch is resumed.
   */
  #reserveChanges(watch: OpenWatch, changes: readonly Change[]): boolean {
    const { admission, isOutputFull } = this.#options;
    if (admission === undefined) return true;
    const bytes = measureChanges(changes);
    const permit = this.#resumedWatches.has(watch) ? this.#permit : undefined;
    const isReserved = isOutputFull?.() !== true && admission.reserve(bytes, permit);
    if (!isReserved) this.#pausedWatches.set(watch, bytes);
    this.#finishResume(watch);
    return isReserved;
  }

  /**
   * Called when a watch has received its next event or has ended. Releases the permit once this has happened for all resumed
   * watches.
   */
  #finishResume(watch: OpenWatch): void {
    if (this.#resumedWatches.delete(watch) && this.#resumedWatches.size === 0) this.#releasePermit();
  }

  #releasePermit(): void {
    const permit = this.#permit;
    this.#permit = undefined;
    if (permit !== undefined) this.#options.admission?.release(permit);
  }

  #removeWatch(watch: OpenWatch): void {
    this.#watches.delete(watch.id);
    this.#pausedWatches.delete(watch);
    this.#finishResume(watch);
    this.resume();
  }

  /** Resumes a batch of paused watches if the client has caught up. Call it again after that batch has delivered its events. */
  resume(): void {
    if (this.#pausedWatches.size === 0 || this.#permit !== undefined || this.#options.isOutputFull?.() === true) return;
    const { watches, bytes } = selectWatchesToResume(this.#pausedWatches);
    this.#permit = new Permit(() => {
      for (const watch of watches.filter((each) => this.#pausedWatches.delete(each))) {
        this.#resumedWatches.add(watch);
        watch.source.requestMore(watch.sentPosition);
      }
      if (this.#resumedWatches.size > 0) return;
      this.#releasePermit();
      this.resume();
    }, bytes);
    this.#options.admission?.acquire(this.#permit);
  }

  enqueue(item: NodeItem): void {
    this.#items.push(item);
    this.#options.onItems();
  }

  /** Takes the queued items, which are to be sent to the client. */
  takeItems(): readonly NodeItem[] {
    const items = this.#items;
    this.#items = [];
    return items;
  }

  /** Cancels all watches after the client has disconnected. */
  close(): void {
    for (const { source } of this.#watches.values()) source.cancel();
    this.#watches.clear();
    this.#pausedWatches.clear();
    this.#resumedWatches.clear();
    this.#releasePermit();
  }
}
