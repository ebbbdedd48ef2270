/** One connection to a node of this store. A single gRPC stream carries all requests and watches (see net/client-stream.ts). */
import { decodeUtf8 } from '../lib/bytes.ts';
import { OxideError, getErrorCode, isErrorCode } from '../lib/errors.ts';
import type { HeaderField } from '../net/http2/frames.ts';
import { isObject, parseJson } from '../lib/validate.ts';
import {
  NODE_MESSAGE_BYTES_MAX,
  encodeCallHeaders,
  decodeNodeItems,
  encodeClientItems,
  parseRejection,
} from '../net/client-stream.ts';
import type { ClientItem } from '../net/client-messages.ts';
import { MessageSplitter, parseGrpcStatus } from '../net/grpc-frames.ts';
import type { Http2Stream } from '../net/http2/connection.ts';
import { type ErrorReply, type WatchEvent, type WatchRequest, createErrorReply } from '../net/protocol.ts';
import { GrpcSocket } from './grpc-socket.ts';
import type { Attempt, TransportWatch } from './transport.ts';
import { type ConnectionOptions, WrongProtocolError, type NodeConnection } from './node-connection.ts';
import { StreamMultiplexer } from './multiplexer.ts';

/** The gRPC status code `UNIMPLEMENTED`. */
const UNKNOWN_METHOD = 12;
const OTHER_PROGRAM_PREFIX = 'another program listens there, which';
const MAYBE_ETCD_MESSAGE = `${OTHER_PROGRAM_PREFIX} speaks gRPC: if it is an etcd, write etcd:// in front of its address`;
const NODE_UNREACHABLE = createErrorReply('unavailable', 'The node does not answer');

export class GrpcConnection implements NodeConnection {
  readonly #options: ConnectionOptions;
  readonly #socket: GrpcSocket;
  readonly #multiplexer: StreamMultiplexer;
  readonly #messages = new MessageSplitter(NODE_MESSAGE_BYTES_MAX, (message) =>
    this.#multiplexer.receive(decodeNodeItems(message)),
  );
  #call: Http2Stream | undefined;
  /** Set if the node has rejected the whole stream. Every request gets this error as its response. */
  #rejection: ErrorReply | undefined;
  #failure: Error | undefined;
  /** The error that ends the watches, if the caller of `close` gave one. */
  #watchError: ErrorReply | undefined;

  constructor(options: ConnectionOptions) {
    this.#options = options;
    this.#multiplexer = new StreamMultiplexer((items) => this.#post(items), options.ended);
    this.#socket = new GrpcSocket(options, {
      ready: (http2) => {
        this.#call = http2.request(encodeCallHeaders(options.expected?.cluster), {
          head: (fields) => this.#handleHeaders(fields),
          data: (chunk) => this.#handleData(chunk),
          end: () => undefined,
          close: () => this.#socket.hungUp(),
        });
        this.#multiplexer.open();
      },
      onOtherProtocol: (received) => this.#parseErrorLine(received),
      closed: (reason) => this.#handleClose(reason),
    });
  }

  get watchCount(): number {
    return this.#multiplexer.watchCount;
  }

  send(attempts: readonly Attempt[]): void {
    this.#multiplexer.send(attempts);
    if (this.#failure !== undefined) this.#multiplexer.stopSending(this.#failure);
  }

  has(id: number): boolean {
    return this.#multiplexer.has(id);
  }

  forget(id: number): boolean {
    return this.#multiplexer.forget(id);
  }

  watch(request: WatchRequest, onEvent: (event: WatchEvent) => void): TransportWatch {
    return this.#multiplexer.watch(request, onEvent);
  }

  close(reason: Error, why?: ErrorReply): void {
    this.#watchError = why;
    this.#socket.close(reason);
  }

  #post(items: readonly ClientItem[]): void {
    for (const message of encodeClientItems(items)) this.#call?.write(message);
    if (this.#multiplexer.sentCount > 0) this.#socket.startTimeout();
  }

  #handleData(chunk: Uint8Array): void {
    try {
      this.#messages.push(chunk);
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      return this.#socket.close(error);
    }
    if (this.#multiplexer.sentCount > 0) this.#socket.restartTimeout();
    else this.#socket.stopTimeout();
  }

  /** Handles the headers or trailers of the response. */
  #handleHeaders(fields: readonly HeaderField[]): void {
    const grpcStatus = parseGrpcStatus(fields);
    const status = fields.find(({ name }) => name === ':status')?.value ?? '200';
    if (status !== '200')
      return this.#socket.close(new WrongProtocolError(`${OTHER_PROGRAM_PREFIX} answers HTTP ${status}`));
    if (grpcStatus === undefined || grpcStatus.code === 0) return;
    const rejection = parseRejection(fields);
    if (rejection !== undefined) this.#socket.close(this.#recordRejection(rejection));
    else if (grpcStatus.code === UNKNOWN_METHOD)
      this.#socket.close(new WrongProtocolError(MAYBE_ETCD_MESSAGE));
    else this.#socket.close(new Error(`the node has ended the call: ${grpcStatus.message}`));
  }

  /**
   * Parses the line of JSON that a node with too many clients sends, whatever the protocol. Returns undefined for any other text.
   */
  #parseErrorLine(received: Uint8Array): Error | undefined {
    const reply = parseJson(decodeUtf8(received));
    const { code, message } = isObject(reply) ? reply : {};
    return isErrorCode(code) ? this.#recordRejection(createErrorReply(code, String(message))) : undefined;
  }

  #recordRejection(rejection: ErrorReply): Error {
    const { expected } = this.#options;
    const isMismatch = rejection.code === 'other_cluster' && expected !== undefined;
    if (!isMismatch) this.#rejection = rejection;
    return new OxideError(rejection.code, isMismatch ? expected.mismatch : rejection.message);
  }

  #handleClose(reason: Error): void {
    this.#failure = reason;
    this.#options.closed(reason);
    const rejection = this.#rejection;
    const wasNotProcessed = reason instanceof WrongProtocolError || getErrorCode(reason) === 'other_cluster';
    this.#multiplexer.endInFlight(
      rejection === undefined
        ? { kind: wasNotProcessed ? 'unsent' : 'lost', cause: reason }
        : { kind: 'answered', answer: rejection },
    );
    this.#multiplexer.stopSending(reason);
    this.#multiplexer.endWatches(this.#watchError ?? rejection ?? NODE_UNREACHABLE);
  }
}
