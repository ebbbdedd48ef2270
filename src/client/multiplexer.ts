/**
 * The client's end of the protocol with one node, over any transport: numbers the watches, tracks unanswered requests, and dispatches
 * replies and events. server/native/handler.ts is the other end.
 */
import { InFlight } from '../lib/in-flight.ts';
import type { ClientItem, NodeItem } from '../net/client-messages.ts';
import type { ErrorReply, Request, WatchEvent, WatchRequest } from '../net/protocol.ts';
import type { Answer, Attempt, Ending, LinkWatch } from './link.ts';

export class NodeTalk {
  readonly #post: (items: readonly ClientItem[]) => void;
  readonly #ended: (id: number, ending: Ending) => void;
  #isOpen = false;
  /** Items to send next. */
  #items: ClientItem[] = [];
  #isDue = false;
  /** Sent, without an answer. */
  readonly #sent: InFlight<Request> = new InFlight();
  /** The listeners of watches, by number. */
  readonly #watches: Map<number, (event: WatchEvent) => void> = new Map();
  #nextWatch = 1;

  /**
   * @param post sends items. They wait for {@link open}
   * @param ended called once for each request that was not forgotten
   */
  constructor(post: (items: readonly ClientItem[]) => void, ended: (id: number, ending: Ending) => void) {
    this.#post = post;
    this.#ended = ended;
  }

  /** Requests that were sent and have no answer. */
  get sentCount(): number {
    return this.#sent.size;
  }

  get watchCount(): number {
    return this.#watches.size;
  }

  /** Items can be sent from now on. */
  open(): void {
    this.#isOpen = true;
    this.#flush();
  }

  /** Sends requests, together with all queued items. */
  send(attempts: readonly Attempt[]): void {
    for (const { id, request } of attempts) this.#items.push({ kind: 'request', id, request });
    this.#flush();
  }

  /** Whether a request waits or was sent. */
  has(id: number): boolean {
    return this.#sent.has(id) || this.#items.some((item) => item.kind === 'request' && item.id === id);
  }

  /** Gives up a request. @returns whether it was sent */
  forget(id: number): boolean {
    if (this.#sent.delete(id)) return true;
    if (this.#items.length > 0)
      this.#items = this.#items.filter((item) => item.kind !== 'request' || item.id !== id);
    return false;
  }

  /** See `Link.watch`. */
  watch(request: WatchRequest, onEvent: (event: WatchEvent) => void): LinkWatch {
    const id = this.#nextWatch++;
    this.#watches.set(id, onEvent);
    this.#sendSoon({ kind: 'watch', id, watch: request });
    return {
      more: () => {
        if (this.#watches.has(id)) this.#sendSoon({ kind: 'more', id });
      },
      cancel: () => {
        if (this.#watches.delete(id)) this.#sendSoon({ kind: 'cancel', id });
      },
    };
  }

  /** Takes the items that the node has sent. */
  receive(items: readonly NodeItem<Answer>[]): void {
    for (const item of items) {
      if (item.kind === 'event') this.#dispatch(item.id, item.event);
      else if (this.#sent.delete(item.id)) this.#ended(item.id, { kind: 'answered', answer: item.reply });
    }
  }

  #dispatch(id: number, event: WatchEvent): void {
    const onEvent = this.#watches.get(id);
    if (event.kind === 'refused' || event.kind === 'error') this.#watches.delete(id);
    onEvent?.(event);
  }

  /** Ends requests that were sent: no answer will come. @param which default: all */
  lose(ending: Ending, which?: (request: Request) => boolean): void {
    for (const [id, request] of this.#sent) {
      if (which?.(request) === false) continue;
      this.#sent.delete(id);
      this.#ended(id, ending);
    }
  }

  /** Stops sending. Queued requests end as `unsent`. */
  shut(cause: Error): void {
    this.#isOpen = false;
    const items = this.#items;
    this.#items = [];
    for (const item of items) if (item.kind === 'request') this.#ended(item.id, { kind: 'unsent', cause });
  }

  /** Ends the watches, at the node too if it still runs, and notifies their listeners. */
  endWatches(why: ErrorReply): void {
    const open = [...this.#watches];
    this.#watches.clear();
    for (const [id, onEvent] of open) {
      this.#sendSoon({ kind: 'cancel', id });
      onEvent(why);
    }
  }

  /** Batches the items about watches of one moment: thousands of watches may move to another node at once. */
  #sendSoon(item: ClientItem): void {
    this.#items.push(item);
    if (this.#isDue) return;
    this.#isDue = true;
    queueMicrotask(() => {
      this.#isDue = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (!this.#isOpen || this.#items.length === 0) return;
    const items = this.#items;
    this.#items = [];
    for (const item of items) if (item.kind === 'request') this.#sent.set(item.id, item.request);
    this.#post(items);
  }
}
