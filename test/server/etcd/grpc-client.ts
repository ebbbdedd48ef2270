/**
 * A gRPC client for etcd's API, built on this project's HTTP/2 implementation. That implementation is tested separately
 * with third-party clients.
 */

import { type Socket, connect } from 'node:net';
import { isObject } from '../../../src/lib/validate.ts';
import { MessageSplitter, PREFIX_BYTES, writePrefix } from '../../../src/net/grpc/grpc-frames.ts';
import { Http2Connection, type Http2Stream } from '../../../src/net/http2/connection.ts';
import type { HeaderField } from '../../../src/net/http2/frames.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import { METHODS } from '../../../src/server/etcd/methods.ts';

/** The result of a call. Responses are in the JSON form of the gateway. */
export interface Outcome {
  readonly responses: readonly unknown[];
  /** The gRPC status code, or undefined if the stream ended without one. */
  readonly code: number | undefined;
  readonly message: string;
  /** The headers and trailers of the response. */
  readonly headers: ReadonlyMap<string, string>;
}

export interface Call {
  readonly stream: Http2Stream;
  readonly responses: unknown[];
  send(request: unknown): void;
  readonly outcome: Promise<Outcome>;
}

export class GrpcClient {
  readonly socket: Socket;
  readonly #http2: Http2Connection;

  constructor(port: number) {
    this.socket = connect(port, '127.0.0.1');
    this.#http2 = new Http2Connection(this.socket, { role: 'client' });
  }

  /** Starts a call to a path such as `/etcdserverpb.KV/Put`. */
  open(path: string, extraHeaders: Readonly<Record<string, string>> = {}): Call {
    const method = METHODS.get(path);
    const responses: unknown[] = [];
    const splitter = new MessageSplitter(2 ** 31, (bytes) => {
      const response = method?.response.decode(bytes);
      responses.push(isObject(response) ? method?.response.toJson(response) : response);
    });
    const headers = new Map<string, string>();
    const onHeaders = (headerFields: readonly HeaderField[]): void => {
      for (const { name, value } of headerFields) headers.set(name, value);
    };
    const pseudoHeaders = { ':method': 'POST', ':scheme': 'http', ':path': path, ':authority': 'here' };
    const requestHeaders = {
      ...pseudoHeaders,
      'content-type': 'application/grpc',
      te: 'trailers',
      ...extraHeaders,
    };
    const headerBlock = encodeFields(Object.entries(requestHeaders).map(([name, value]) => ({ name, value })));
    const deferred: { resolve?: (outcome: Outcome) => void } = {};
    const outcome = new Promise<Outcome>((resolve) => (deferred.resolve = resolve));
    const stream = this.#http2.request(headerBlock, {
      onHeaders,
      onData: (chunk) => {
        if (headers.get('content-type') === 'application/grpc') splitter.push(chunk);
      },
      onEnd: () => undefined,
      onClose: () => {
        const code = headers.get('grpc-status');
        const message = decodeURIComponent(headers.get('grpc-message') ?? '');
        deferred.resolve?.({
          responses,
          code: code === undefined ? undefined : Number(code),
          message,
          headers,
        });
      },
    });
    const send = (request: unknown): void => {
      const message = method?.request.fromJson(request);
      const bytes = isObject(message) ? method?.request.encode(message, PREFIX_BYTES) : undefined;
      if (bytes === undefined) return;
      writePrefix(bytes, bytes.length - PREFIX_BYTES);
      stream.write(bytes);
    };
    return { stream, responses, send, outcome };
  }

  /** Makes a call with one request, which is given in the JSON form of the gateway. */
  call(path: string, request: unknown, extraHeaders: Readonly<Record<string, string>> = {}): Promise<Outcome> {
    const call = this.open(path, extraHeaders);
    call.send(request);
    call.stream.end();
    return call.outcome;
  }

  close(): void {
    this.socket.destroy();
  }
}
