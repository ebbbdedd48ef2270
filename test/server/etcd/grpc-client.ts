/** A gRPC client for etcd's API, built on our own HTTP/2. The tests of HTTP/2 itself use third-party clients. */
import { type Socket, connect } from 'node:net';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import type { HeaderField } from '../../../src/net/http2/frames.ts';
import { isObject } from '../../../src/lib/validate.ts';
import { MessageSplitter, PREFIX_BYTES, writePrefix } from '../../../src/net/grpc-frames.ts';
import { Http2Connection, type Http2Stream } from '../../../src/net/http2/connection.ts';
import { METHODS } from '../../../src/server/etcd/methods.ts';

/** The result of a call. Responses are in the JSON form of the gateway. */
export interface Outcome {
  readonly answers: readonly unknown[];
  /** The gRPC status code, or undefined if the stream ended without one. */
  readonly code: number | undefined;
  readonly message: string;
  readonly fields: ReadonlyMap<string, string>;
}

export interface Call {
  readonly stream: Http2Stream;
  readonly answers: unknown[];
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

  /** Starts a call to a path such as `/etcdserverpb.KV/Put`. `more` holds additional header fields. */
  open(path: string, more: Readonly<Record<string, string>> = {}): Call {
    const method = METHODS.get(path);
    const answers: unknown[] = [];
    const messages = new MessageSplitter(2 ** 31, (bytes) => {
      const answer = method?.response.decode(bytes);
      answers.push(isObject(answer) ? method?.response.toJson(answer) : answer);
    });
    const fields = new Map<string, string>();
    const hear = (list: readonly HeaderField[]): void => {
      for (const { name, value } of list) fields.set(name, value);
    };
    const head = { ':method': 'POST', ':scheme': 'http', ':path': path, ':authority': 'here' };
    const all = { ...head, 'content-type': 'application/grpc', te: 'trailers', ...more };
    const encoded = encodeFields(Object.entries(all).map(([name, value]) => ({ name, value })));
    const ended: { settle?: (outcome: Outcome) => void } = {};
    const outcome = new Promise<Outcome>((resolve) => (ended.settle = resolve));
    const stream = this.#http2.request(encoded, {
      onHeaders: hear,
      onData: (chunk) => {
        if (fields.get('content-type') === 'application/grpc') messages.push(chunk);
      },
      onEnd: () => undefined,
      onClose: () => {
        const code = fields.get('grpc-status');
        const message = decodeURIComponent(fields.get('grpc-message') ?? '');
        ended.settle?.({ answers, code: code === undefined ? undefined : Number(code), message, fields });
      },
    });
    const send = (request: unknown): void => {
      const asked = method?.request.fromJson(request);
      const bytes = isObject(asked) ? method?.request.encode(asked, PREFIX_BYTES) : undefined;
      if (bytes === undefined) return;
      writePrefix(bytes, bytes.length - PREFIX_BYTES);
      stream.write(bytes);
    };
    return { stream, answers, send, outcome };
  }

  /** Makes a call with one request, which is given in the JSON form of the gateway. */
  call(path: string, request: unknown, more: Readonly<Record<string, string>> = {}): Promise<Outcome> {
    const call = this.open(path, more);
    call.send(request);
    call.stream.end();
    return call.outcome;
  }

  close(): void {
    this.socket.destroy();
  }
}
