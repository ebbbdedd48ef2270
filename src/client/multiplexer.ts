/**
 * The client's end of the stream to one node, over any transport. It assigns ids to watches, tracks requests in flight,
 * and dispatches responses and events. The other end is in server/native/handler.ts.
 */

import { InFlightMap } from '../lib/in-flight.ts';
import type { ClientItem, NodeItem } from '../net/client-messages.ts';
import type { ErrorReply, Request, WatchEvent, WatchRequest } from '../net/protocol.ts';
import type { NodeResponse, Attempt, AttemptOutcome, TransportWatch } from './transport.ts';

export class StreamMultiplexer {
  readonly #sendItems: (items: readonly ClientItem[]) => void;
  readonly #onOutcome: (id: number, outcome: AttemptOutcome) => void;
  #isOpen = false;
  #queuedItems: ClientItem[] = [];
  #isFlushScheduled = false;
  /** The requests that were sent and have no response yet. */
  readonly #sentRequests: InFlightMap<Request> = new InFlightMap();
  /** The listeners of the watches, by watch id. */
  readonly #watches: Map<number, (event: WatchEvent) => void> = new Map();
  #nextWatchId = 1;

  /**
   * @param sendItems passes items to the transport. It is not called before {@link open}
   * @param onOutcome is called once for each request, unless {@link forget} was called for it
   */
  constructor(
    sendItems: (items: readonly ClientItem[]) => void,
    onOutcome: (id: number, outcome: AttemptOutcome) => void,
  ) {
    this.#sendItems = sendItems;
    this.#onOutcome = onOutcome;
  }

  get inFlightCount(): number {
    return this.#sentRequests.size;
  }

  get watchCount(): number {
    return this.#watches.size;
  }

  /** Starts sending, beginning with the queued items. */
  open(): void {
    this.#isOpen = true;
    this.#flush();
  }

  /** Sends requests, together with all queued items. */
  send(attempts: readonly Attempt[]): void {
    for (const { id, request } of attempts) this.#queuedItems.push({ kind: 'request', id, request });
    this.#flush();
  }

  /** Returns whether a request is queued or in flight. */
  has(id: number): boolean {
    return this.#sentRequests.has(id) || this.#queuedItems.some((item) => item.kind === 'request' && item.id === id);
  }

  /** Abandons a request. @returns whether it was sent */
  forget(id: number): boolean {
    if (this.#sentRequests.delete(id)) return true;
    if (this.#queuedItems.length > 0) {
      this.#queuedItems = this.#queuedItems.filter((item) => item.kind !== 'request' || item.id !== id);
    }
    return false;
  }

  /** See `ClientTransport.watch`. */
  watch(request: WatchRequest, onEvent: (event: WatchEvent) => void): TransportWatch {
    const id = this.#nextWatchId++;
    this.#watches.set(id, onEvent);
    this.#sendSoon({ kind: 'watch', id, watch: request });
    return {
      requestMore: () => {
        if (this.#watches.has(id)) this.#sendSoon({ kind: 'more', id });
      },
      cancel: () => {
        if (this.#watches.delete(id)) this.#sendSoon({ kind: 'cancel', id });
      },
    };
  }

  receive(items: readonly NodeItem<NodeResponse>[]): void {
    for (const item of items) {
      if (item.kind === 'event') {
        this.#dispatch(item.id, item.event);
      } else if (this.#sentRequests.delete(item.id)) {
        this.#onOutcome(item.id, { kind: 'responded', response: item.reply });
      }
    }
  }

  #dispatch(id: number, event: WatchEvent): void {
    const onEvent = this.#watches.get(id);
    if (event.kind === 'rejected' || event.kind === 'error') this.#watches.delete(id);
    onEvent?.(event);
  }

  /**
   * Ends the requests in flight, because no response will arrive. If `filter` is given, only the requests that match
   * are ended.
   */
  endInFlight(outcome: AttemptOutcome, filter?: (request: Request) => boolean): void {
    for (const [id, request] of this.#sentRequests) {
      if (filter?.(request) === false) continue;
      this.#sentRequests.delete(id);
      this.#onOutcome(id, outcome);
    }
  }

  /** Stops sending. Queued requests end as `unsent`. */
  stopSending(cause: Error): void {
    this.#isOpen = false;
    const items = this.#queuedItems;
    this.#queuedItems = [];
    for (const item of items) if (item.kind === 'request') this.#onOutcome(item.id, { kind: 'unsent', cause });
  }

  /**
   * Ends all watches, and passes `error` to their listeners. If the node still runs, the watches are cancelled there,
   * too.
   */
  endWatches(error: ErrorReply): void {
    const openWatches = [...this.#watches];
    this.#watches.clear();
    for (const [id, onEvent] of openWatches) {
      this.#sendSoon({ kind: 'cancel', id });
      onEvent(error);
    }
  }

  /**
   * Queues an item and sends it in a batch with the others of this tick. Thousands of watches may move to another node
   * at once.
   */
  #sendSoon(item: ClientItem): void {
    this.#queuedItems.push(item);
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    queueMicrotask(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (!this.#isOpen || this.#queuedItems.length === 0) return;
    const items = this.#queuedItems;
    this.#queuedItems = [];
    for (const item of items) if (item.kind === 'request') this.#sentRequests.set(item.id, item.request);
    this.#sendItems(items);
  }
}
