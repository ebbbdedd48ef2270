/**
 * The node's end of the protocol with one client, over any transport: passes the client's requests and watches to the node, and collects
 * the replies and events for it. client/node-talk.ts is the other end.
 */
import type { HistoryPosition } from '../kv/operation.ts';
import type { ClientItem, NodeItem } from '../net/client-messages.ts';
import {
  ENDED_WATCH,
  type NodeService,
  type SubmitOptions,
  type Watch,
  type WatchEvent,
  type WatchRequest,
} from '../net/protocol.ts';
import { bytesIn } from './change-bytes.ts';

/** Changes that watches read again at a time, after the client was slow. */
const RESUMED_BYTES_MAX = 1_048_576;

interface OpenWatch {
  readonly id: number;
  source: Watch;
  /** The client was sent everything before it. Undefined until a watch from now on has begun. */
  sent: HistoryPosition | undefined;
}

export interface ClientTalkOptions {
  /** Called when there is something to send: see {@link ClientTalk.takeItems}. */
  readonly onItems: () => void;
  /**
   * Whether too much output is unread. The client then gets no further changes until {@link ClientTalk.resume}. Default: never.
   */
  readonly isFull?: () => boolean;
  /** Default: requests are forwarded to the leader. */
  readonly submit?: SubmitOptions;
}

export class ClientTalk {
  readonly #service: Pick<NodeService, 'submit' | 'watch'>;
  readonly #options: ClientTalkOptions;
  readonly #submit: SubmitOptions;
  readonly #watches: Map<number, OpenWatch> = new Map();
  /** Those whose last changes were dropped because the client reads too slowly, and how many bytes these had. */
  readonly #held: Map<OpenWatch, number> = new Map();
  #items: NodeItem[] = [];

  constructor(service: Pick<NodeService, 'submit' | 'watch'>, options: ClientTalkOptions) {
    this.#service = service;
    this.#options = options;
    this.#submit = options.submit ?? { forward: true };
  }

  get watchCount(): number {
    return this.#watches.size;
  }

  /** Takes what the client has sent. */
  take(items: readonly ClientItem[]): void {
    for (const item of items) this.#take(item);
  }

  #take(item: ClientItem): void {
    const { id } = item;
    if (item.kind === 'request')
      return this.#service.submit(item.request, this.#submit, (reply) =>
        this.enqueue({ kind: 'reply', id, reply }),
      );
    if (item.kind === 'watch') return this.#open(id, item.watch);
    const watch = this.#watches.get(id);
    if (watch === undefined) return;
    if (item.kind === 'more') return watch.source.more();
    this.#forget(watch);
    watch.source.cancel();
  }

  #open(id: number, request: WatchRequest): void {
    const { after, skip = 0 } = request;
    const sent = after === undefined ? undefined : { after, skip };
    const watch: OpenWatch = { id, source: ENDED_WATCH, sent };
    // If a client gives two watches the same number, the second replaces the first.
    this.#watches.get(id)?.source.cancel();
    this.#watches.set(id, watch);
    const source = this.#service.watch(request, this.#submit, (event) => this.#onEvent(watch, event));
    if (this.#watches.get(id) === watch) watch.source = source;
  }

  #onEvent(watch: OpenWatch, event: WatchEvent): void {
    if (event.kind === 'changes') {
      // The node has no queue, and reads them again.
      if (this.#options.isFull?.() === true) return void this.#held.set(watch, bytesIn(event.changes));
      watch.sent = { after: event.revision, skip: event.skip ?? 0 };
    } else if (event.kind === 'begun') watch.sent ??= { after: event.revision };
    else this.#forget(watch);
    this.enqueue({ kind: 'event', id: watch.id, event });
  }

  #forget(watch: OpenWatch): void {
    this.#watches.delete(watch.id);
    this.#held.delete(watch);
  }

  /** Resumes some of the paused watches, once the client has caught up. Call it again after their next events. */
  resume(): void {
    if (this.#held.size === 0) return;
    let bytes = 0;
    for (const [watch, heldBytes] of Array.from(this.#held)) {
      if (bytes > 0 && bytes + heldBytes > RESUMED_BYTES_MAX) return;
      bytes += heldBytes;
      this.#held.delete(watch);
      watch.source.more(watch.sent);
    }
  }

  /** Queues an item for the client. */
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

  /** The client is gone. */
  close(): void {
    for (const { source } of this.#watches.values()) source.cancel();
    this.#watches.clear();
    this.#held.clear();
  }
}
