/**
 * Serves a native client in another process over one gRPC call, whose messages each carry many requests and watches. A client
 * that does not read its responses costs a bounded amount of memory. Its further messages are left unread, and its watches drop
 * changes, which they read again later.
 */
import { Deque } from '../../lib/deque.ts';
import { OxideError } from '../../lib/errors.ts';
import { encodeFields } from '../../net/http2/hpack.ts';
import type { HeaderField } from '../../net/http2/frames.ts';
import { describeValue } from '../../lib/validate.ts';
import {
  CLIENT_MESSAGE_BYTES_MAX,
  type RemoteReply,
  decodeClientItems,
  encodeNodeItems,
  acceptsCluster,
  createRejectionTrailers,
} from '../../net/client-stream.ts';
import type { ClientItem, NodeItem } from '../../net/client-messages.ts';
import { MessageSplitter, createTrailers } from '../../net/grpc-frames.ts';
import type { Http2Stream, StreamListener } from '../../net/http2/connection.ts';
import { type ErrorReply, type NodeService, createErrorReply } from '../../net/protocol.ts';
import { Arrival } from '../read-deadline.ts';
import { ClientTalk } from './handler.ts';
import { CROWDED, isAboutNode } from '../connection.ts';
import type { Client } from '../etcd/call.ts';
import { Pass } from '../admission.ts';
import { documentOf } from '../json-lines/replies.ts';

/** Once this many bytes of responses are unread, watches wait for the client. */
const UNREAD_BYTES_MAX = 1_048_576;
/** How many items are processed before other connections get their turn. One message can hold many thousands. */
const ITEMS_PER_STEP = 64;
const HEAD = encodeFields([
  { name: ':status', value: '200' },
  { name: 'content-type', value: 'application/grpc' },
]);
/** The gRPC status `RESOURCE_EXHAUSTED`. */
const FAILED = 8;
const SECOND = createErrorReply('bad_request', 'Only one Talk call is allowed per connection');
const STOPPING = createErrorReply('unavailable', 'The node is stopping');

export class TalkCall implements StreamListener {
  readonly #stream: Http2Stream;
  readonly #client: Client;
  readonly #talk: ClientTalk;
  readonly #arrival: Arrival;
  readonly #messages = new MessageSplitter(CLIENT_MESSAGE_BYTES_MAX, (message) => this.#receive(message));
  /** The items of the current message, and how many of them were processed. */
  #items: readonly ClientItem[] = [];
  #takenCount = 0;
  /** The queued messages, each with the reservation to pass to `Gates.release`. */
  readonly #waiting: Deque<{ readonly message: Uint8Array; readonly heldBytes: number }> = new Deque(
    Infinity,
  );
  /** The number of requests whose responses are not handed to the connection yet. */
  #inFlight = 0;
  /** The part of the unsent bytes that may be events of watches. */
  #eventBytes = 0;
  /** The permit with which the call waits in admission control. */
  #pass: Pass | undefined;
  #isDue = false;
  /** How many more items may be taken before the call waits for its next turn. */
  #stepItemsLeft = ITEMS_PER_STEP;
  /** In state `ended`, the client sends nothing more. In state `stopping`, the node accepts no further requests. */
  #state: 'open' | 'ended' | 'stopping' | 'over' = 'open';

  /**
   * @param valueOf returns the value of a request header
   * @param isSecond whether the connection already has such a call
   */
  constructor(
    stream: Http2Stream,
    valueOf: (name: string) => string | undefined,
    client: Client,
    isSecond: boolean,
  ) {
    const { service, forward } = client.context;
    this.#stream = stream;
    this.#client = client;
    this.#arrival = new Arrival(client.gates, client.nowMs, false);
    const { gates } = client;
    gates.openStream(this);
    const gated: Pick<NodeService, 'submit' | 'watch'> = {
      submit: (request, options, done) => gates.requests.submit(service, request, options, done),
      watch: (request, options, onEvent) => gates.streams.watch(service, request, options, onEvent),
    };
    this.#talk = new ClientTalk(gated, {
      gate: gates.streams,
      onItems: () => this.#flushSoon(),
      isFull: () => stream.unsentBytes >= UNREAD_BYTES_MAX,
      submit: { forward, repeat: true },
    });
    stream.sendHeaders(HEAD);
    stream.onDrained = () => this.#goOn();
    const { cluster } = service.facts;
    if (isSecond) this.#refuse(SECOND);
    else if (!acceptsCluster(cluster, valueOf))
      this.#refuse(
        createErrorReply('other_cluster', `This node belongs to cluster ${describeValue(cluster)}`),
      );
  }

  get isIdle(): boolean {
    return this.#inFlight === 0 && this.#talk.watchCount === 0;
  }

  /** The unread bytes that are attributed to watches. The rest count as responses. */
  get unsentBytes(): number {
    this.#eventBytes = Math.min(this.#eventBytes, this.#stream.unsentBytes);
    return this.#eventBytes;
  }

  /** Fails the call if the rest of a message does not arrive in time. */
  check(): void {
    // While items wait, the stream is paused, and its flow-control window may end in the middle of a message.
    if (this.#isBehind) this.#arrival.postpone();
    if (this.#arrival.isLate) this.#fail('Timed out waiting for the rest of a message');
    else this.#goOn();
  }

  /** Ends the call once its pending requests are answered. */
  stop(): void {
    if (this.#state !== 'over') this.#state = 'stopping';
    this.#endIfDone();
  }

  data(chunk: Uint8Array): void {
    if (this.#state === 'over') return;
    if (!this.#arrival.take(chunk.length)) return this.#fail(CROWDED.message);
    try {
      if (this.#messages.push(chunk) > 0) this.#arrival.leave(this.#messages.pendingBytes);
    } catch (error) {
      this.#failBy(error);
    }
  }

  end(): void {
    if (this.#state === 'open') this.#state = 'ended';
    this.#endIfDone();
  }

  close(): void {
    this.#state = 'over';
    this.#arrival.release();
    this.#client.gates.closeStream(this);
    this.#leave();
    for (let next = this.#waiting.shift(); next !== undefined; next = this.#waiting.shift())
      this.#client.gates.release(next.heldBytes);
    this.#talk.close();
  }

  /** @param message a view of the receive buffer */
  #receive(message: Uint8Array): void {
    if (this.#state === 'over') return;
    // Log entries are views of the message, and would retain the whole receive buffer without this copy.
    const copy = new Uint8Array(message);
    if (!this.#isBehind) {
      this.#items = decodeClientItems(copy);
      this.#takenCount = 0;
      return this.#work();
    }
    const heldBytes = this.#client.gates.hold(copy.length);
    if (heldBytes === undefined) return this.#fail(CROWDED.message);
    this.#waiting.push({ message: copy, heldBytes });
  }

  /** Processes the client's items while the limits allow. */
  #work(): void {
    while (this.#stepItemsLeft > 0 && this.#hasRoom) {
      const item = this.#items[this.#takenCount];
      if (item !== undefined) {
        this.#takenCount += 1;
        this.#take(item);
        this.#stepItemsLeft -= 1;
        if (this.#stepItemsLeft === 0) queueMicrotask(() => this.#client.runInTurn(() => this.#beginStep()));
        continue;
      }
      const next = this.#waiting.shift();
      if (next === undefined) return this.#stream.resume();
      this.#client.gates.release(next.heldBytes);
      this.#items = decodeClientItems(next.message);
      this.#takenCount = 0;
    }
    if (!this.#isBehind) return;
    this.#stream.pause();
    const gate = this.#client.gates.requests;
    if (gate.isOpen || this.#pass !== undefined) return;
    this.#pass = new Pass(() => {
      this.#leave();
      this.#goOn();
    });
    gate.enter(this.#pass);
  }

  #leave(): void {
    const pass = this.#pass;
    this.#pass = undefined;
    if (pass !== undefined) this.#client.gates.requests.leave(pass);
  }

  get #hasRoom(): boolean {
    const { limits, requests } = this.#client.gates;
    return this.#inFlight < limits.inFlightMax && requests.isOpen;
  }

  /** Whether some received items are not processed yet. */
  get #isBehind(): boolean {
    return this.#takenCount < this.#items.length || this.#waiting.length > 0;
  }

  #take(item: ClientItem): void {
    const { kind, id } = item;
    const why = this.#refusalOf(item);
    if (kind === 'request') this.#inFlight += 1;
    if (why === undefined) this.#talk.take([item]);
    else if (kind === 'request') this.#talk.enqueue({ kind: 'reply', id, reply: why });
    else this.#talk.enqueue({ kind: 'event', id, event: why });
  }

  #refusalOf(item: ClientItem): ErrorReply | undefined {
    if (item.kind === 'more' || item.kind === 'cancel') return undefined;
    if (this.#state === 'stopping') return STOPPING;
    const mayPass = item.kind === 'request' && isAboutNode(item.request);
    return this.#client.gates.budget.isFull && !mayPass ? CROWDED : undefined;
  }

  /** Sends all items of the node's current turn together, at the end of that turn. */
  #flushSoon(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    queueMicrotask(() => {
      this.#isDue = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#state === 'over') return;
    const items = this.#talk.takeItems().map(remoteItem);
    const replies = items.filter(({ kind }) => kind === 'reply');
    this.#send(replies);
    if (replies.length < items.length)
      this.#eventBytes = this.unsentBytes + this.#send(items.filter(({ kind }) => kind === 'event'));
    this.#inFlight -= replies.length;
    this.#goOn();
  }

  /** Sends items, and returns their encoded size in bytes. */
  #send(items: readonly NodeItem<RemoteReply>[]): number {
    let bytes = 0;
    for (const message of items.length > 0 ? encodeNodeItems(items) : []) {
      this.#stream.write(message);
      bytes += message.length;
    }
    return bytes;
  }

  #beginStep(): void {
    this.#stepItemsLeft = ITEMS_PER_STEP;
    this.#goOn();
  }

  /** Continues the work after the client has read something or a request was answered. */
  #goOn(): void {
    if (this.#state === 'over') return;
    this.#talk.resume();
    try {
      this.#work();
    } catch (error) {
      this.#failBy(error);
    }
    this.#endIfDone();
  }

  #endIfDone(): void {
    const isDone = this.#inFlight === 0 && !this.#isBehind && !this.#isDue;
    if (isDone && (this.#state === 'ended' || this.#state === 'stopping')) this.#finish(createTrailers(0));
  }

  /** Fails the call with an error that the client has caused, and rethrows any other error. */
  #failBy(error: unknown): void {
    if (!(error instanceof OxideError)) throw error;
    this.#fail(error.message);
  }

  /** Rejects the call before any of its requests is processed. */
  #refuse(why: ErrorReply): void {
    this.#finish(createRejectionTrailers(why));
  }

  /** Fails the call. Its requests may have taken effect. */
  #fail(why: string): void {
    this.#finish(createTrailers(FAILED, why));
  }

  #finish(fields: readonly HeaderField[]): void {
    if (this.#state === 'over') return;
    this.#state = 'over';
    this.#talk.close();
    this.#stream.end(encodeFields(fields));
  }
}

/** A status is sent as a JSON document. See {@link RemoteReply}. */
function remoteItem(item: NodeItem): NodeItem<RemoteReply> {
  if (item.kind === 'event') return item;
  const { id, reply } = item;
  const isStatus = reply.kind === 'status';
  return {
    kind: 'reply',
    id,
    reply: isStatus ? { kind: 'document', document: documentOf(reply.status) } : reply,
  };
}
