/**
 * The protocol between two nodes: one gRPC call a connection, `Peers.Talk`, with a stream of messages each way for as long as the
 * connection lives. Each side identifies itself in a header field, the greeting: the number of its protocol, its node id, a random number
 * of its process, and its version. `oxide-kv proto` prints the messages for programs in other languages.
 */
import type { Duplex } from 'node:stream';
import { OxideError } from '../lib/errors.ts';
import { encodeFields } from './http2/hpack.ts';
import type { HeaderField } from './http2/frames.ts';
import type { NodeId } from '../raft/entry.ts';
import { MessageSplitter, endFields, encodeRequestHeaders } from './grpc-frames.ts';
import { Http2Connection, type Http2Stream, type StreamListener } from './http2/connection.ts';
import { decodeBatch, encodeBatch } from './peer-messages.ts';
import type { Envelope } from './protocol.ts';

/** Bytes queued for a slow peer; further messages are dropped, and Raft resends what matters. */
const QUEUE_BYTES_MAX = 64 * 1024 * 1024;
/** An append at its limit, or a burst of forwarded requests. */
const MESSAGE_BYTES_MAX = 64 * 1024 * 1024;
/**
 * Limit of messages before the hello of a node, so that unknown peers cannot exhaust the memory. A hello is far smaller, and
 * nothing else is accepted before it.
 */
const HELLO_BYTES_MAX = 1024 * 1024;
/** Time for the other end to read the last messages. */
const LINGER_MS = 1000;
/** A connection is closed after so many checks in a row without input. */
const SILENCES_MAX = 10;

const PATH = '/oxide_kv.Peers/Talk';
const GREETING = 'oxide-kv-peer';
const TYPE: HeaderField = { name: 'content-type', value: 'application/grpc' };
const ANSWER: readonly HeaderField[] = [{ name: ':status', value: '200' }, TYPE];
const OK = encodeFields(endFields(0));
/** `INVALID_ARGUMENT` */
const NO_NODE = encodeFields([
  ...ANSWER,
  ...endFields(3, `This port accepts cluster nodes only: the header ${GREETING} is missing`),
]);
const NOBODY: StreamListener = { data: () => undefined, end: () => undefined, close: () => undefined };

/** How a node identifies itself, before any message. */
export interface Greeting {
  readonly protocol: number;
  readonly id: NodeId;
  readonly run: number;
  readonly version: string;
}

export interface PeerListener {
  /**
   * The other end has identified itself; undefined if it is not a node. Called once, before `receive`.
   *
   * @returns false to end the call
   */
  greeted(peer: Greeting | undefined): boolean;
  /** @param bytes their encoded size */
  receive(envelopes: readonly Envelope[], bytes: number): void;
}

/** A socket, plain or encrypted. */
export type Wire = Duplex & { readonly bytesRead: number };

export class PeerCall {
  readonly socket: Wire;
  readonly #role: 'server' | 'client';
  readonly #http2: Http2Connection;
  readonly #listener: PeerListener;
  readonly #messages = new MessageSplitter(HELLO_BYTES_MAX, (message) => this.#receive(message));
  #stream: Http2Stream | undefined;
  /** Whether the other end has identified itself, or proved to be no node. */
  #isGreeted = false;
  /** Whether this node has sent its hello. */
  #isIntroduced = false;
  #isOver = false;
  #silenceCount = 0;
  #checkedBytes = 0;

  /** @param socket an established connection. The caller handles its errors and its closing */
  constructor(socket: Wire, role: 'server' | 'client', listener: PeerListener) {
    this.socket = socket;
    this.#role = role;
    this.#listener = listener;
    this.#http2 = new Http2Connection(socket, { role, open: (stream, fields) => this.#open(stream, fields) });
  }

  /** Identifies this node: a client begins the call, and a server answers it. */
  greet({ protocol, id, run, version }: Greeting): void {
    const greeting = { name: GREETING, value: `${protocol} ${id} ${run} ${version}` };
    if (this.#role === 'server') this.#stream?.head(encodeFields([...ANSWER, greeting]));
    else this.#stream = this.#http2.request(encodeRequestHeaders(PATH, [greeting]), this.#input);
    this.#http2.flush();
  }

  /**
   * Sends envelopes in one message, which is written at once. An empty list is a ping.
   *
   * @returns their encoded size; 0 if they are dropped
   */
  send(envelopes: readonly Envelope[]): number {
    const stream = this.#stream;
    if (stream === undefined || stream.isClosed || this.#http2.unsentBytes > QUEUE_BYTES_MAX) return 0;
    const message = encodeBatch(envelopes);
    if (message.length <= (this.#isIntroduced ? MESSAGE_BYTES_MAX : HELLO_BYTES_MAX)) {
      this.#isIntroduced ||= envelopes.some(isHello);
      stream.write(message);
      this.#http2.flush();
      return message.length;
    }
    // Longer than the peer would take: a burst of large requests.
    const half = Math.ceil(envelopes.length / 2);
    if (half === envelopes.length) return 0;
    return this.send(envelopes.slice(0, half)) + this.send(envelopes.slice(half));
  }

  /** Ends the call. Messages already sent may still arrive. */
  end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#stream?.end(this.#role === 'server' ? OK : undefined);
    this.#http2.finish();
    setTimeout(() => this.socket.destroy(), LINGER_MS).unref();
  }

  /** Whether it was closed because the other end was silent. */
  get isSilent(): boolean {
    return this.#silenceCount >= SILENCES_MAX;
  }

  /**
   * To be called at regular intervals, in each of which the other end sends something. After an outage TCP retransmits with a growing
   * backoff, so a new connection is faster than a silent one. The silent checks are counted, not timed: after a pause of this process,
   * the input that arrived meanwhile is still unread.
   */
  checkSilence(): void {
    const { bytesRead } = this.socket;
    this.#silenceCount = bytesRead > this.#checkedBytes ? 0 : this.#silenceCount + 1;
    this.#checkedBytes = bytesRead;
    if (this.isSilent) this.socket.destroy();
  }

  #open(stream: Http2Stream, fields: readonly HeaderField[]): StreamListener {
    const isCall = fields.some(({ name, value }) => name === ':path' && value === PATH);
    const peer = isCall && !this.#isGreeted ? greetingIn(fields) : undefined;
    if (peer === undefined) {
      stream.end(NO_NODE);
      this.end();
      return NOBODY;
    }
    this.#stream = stream;
    this.#greeted(peer);
    return this.#input;
  }

  readonly #input: StreamListener = {
    head: (fields) => this.#greeted(greetingIn(fields)),
    data: (chunk) => {
      // A node never begins with a message.
      this.#greeted(undefined);
      this.#take(chunk);
    },
    end: () => this.end(),
    close: () => {
      // A connection that closes without a byte may come from a node.
      if (!this.socket.destroyed && this.socket.bytesRead > 0) this.#greeted(undefined);
      this.end();
    },
  };

  /** Takes the first greeting. The trailers of a server have none. */
  #greeted(peer: Greeting | undefined): void {
    if (this.#isGreeted) return;
    this.#isGreeted = true;
    if (!this.#listener.greeted(peer)) this.end();
  }

  #take(chunk: Uint8Array): void {
    try {
      this.#messages.push(chunk);
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      this.socket.destroy();
    }
  }

  #receive(message: Uint8Array): void {
    // Another connection may have replaced this one.
    if (this.#isOver || this.socket.destroyed) return;
    // A copy, since entries of the log stay, and would keep all that arrived with them.
    const envelopes = decodeBatch(new Uint8Array(message));
    if (envelopes === undefined) return void this.socket.destroy();
    if (this.#messages.bytesMax < MESSAGE_BYTES_MAX && envelopes.some(isHello))
      this.#messages.bytesMax = MESSAGE_BYTES_MAX;
    this.#listener.receive(envelopes, message.length);
  }
}

/** The greeting in the header fields of a call or its answer; undefined if there is none, or a malformed one. */
function greetingIn(fields: readonly HeaderField[]): Greeting | undefined {
  const text = fields.find(({ name }) => name === GREETING)?.value ?? '';
  const [, protocol, id, run, version] =
    /^(\d{1,9}) ([1-9]\d{0,9}) (\d{1,10}) ([\w.+-]{1,20})$/.exec(text) ?? [];
  if (version === undefined) return undefined;
  return { protocol: Number(protocol), id: Number(id), run: Number(run), version };
}

function isHello({ kind }: Envelope): boolean {
  return kind === 'hello';
}
