/**
 * A client for etcd's gRPC API on Node.js's own HTTP/2. It returns responses undecoded, so that it takes little CPU
 * time.
 */

import { type ClientHttp2Session, type IncomingHttpHeaders, connect } from 'node:http2';
import type { ProtobufCodec } from '../../src/lib/codec/protobuf.ts';
import type { DeepPartial } from '../../src/lib/codec/schema.ts';
import { MessageSplitter, PREFIX_BYTES, writePrefix } from '../../src/net/grpc/grpc-frames.ts';

export interface GrpcRequest {
  readonly path: string;
  /** The message with its gRPC prefix. */
  readonly body: Uint8Array;
}

const WINDOW_BYTES = 2 ** 24;

/** @param method a service and its method, such as `KV/Range` */
export function createRequest<T>(method: string, codec: ProtobufCodec<T>, message: DeepPartial<T>): GrpcRequest {
  const body = codec.encode(message, PREFIX_BYTES);
  writePrefix(body, body.length - PREFIX_BYTES);
  return { path: `/etcdserverpb.${method}`, body };
}

/** A connection to one node. It connects on the first call, and again after it has been lost. */
export class Connection {
  readonly #port: number;
  #session: ClientHttp2Session | undefined;
  #isClosed = false;

  constructor(port: number) {
    this.#port = port;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Resolves with the first response. Rejects if the call ends without one. */
  call(request: GrpcRequest): Promise<Uint8Array> {
    return this.#send(request, undefined);
  }

  /**
   * Opens a stream, and cancels it at the first response that `isLast` accepts. Rejects if the stream ends before that.
   */
  readUntil(request: GrpcRequest, isLast: (response: Uint8Array) => boolean): Promise<Uint8Array> {
    return this.#send(request, isLast);
  }

  /** Fails all pending and future calls. */
  close(): void {
    this.#isClosed = true;
    this.#session?.destroy();
  }

  #send({ path, body }: GrpcRequest, isLast: ((response: Uint8Array) => boolean) | undefined): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' };
      const stream = this.#connect().request(headers);
      let problem = 'the connection was lost';
      const readStatus = (fields: IncomingHttpHeaders): void => {
        if ('grpc-status' in fields) problem = String(fields['grpc-message'] ?? 'no response');
      };
      const splitter = new MessageSplitter(2 ** 31, (response) => {
        if (isLast?.(response) === false) return;
        resolve(response);
        if (isLast !== undefined) stream.destroy();
      });
      stream.on('response', readStatus).on('trailers', readStatus);
      stream.on('data', (chunk: Buffer) => splitter.push(chunk));
      stream.on('end', () => stream.end());
      stream.on('error', (error: Error) => (problem = error.message));
      stream.on('close', () => reject(new Error(`${path.slice(path.lastIndexOf('/') + 1)}: ${problem}`)));
      if (isLast === undefined) stream.end(body);
      else stream.write(body);
    });
  }

  #connect(): ClientHttp2Session {
    if (this.#isClosed) throw new Error('the connection is closed');
    if (this.#session !== undefined && !this.#session.destroyed && !this.#session.closed) return this.#session;
    const options = { maxSessionMemory: 1000, settings: { initialWindowSize: WINDOW_BYTES } };
    const session = connect(`http://127.0.0.1:${this.#port}`, options, () => {
      if (!session.destroyed) session.setLocalWindowSize(WINDOW_BYTES);
    });
    // The streams of the session report its errors too.
    this.#session = session.on('error', () => undefined);
    return session;
  }
}
