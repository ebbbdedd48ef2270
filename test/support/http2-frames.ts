/** Builds valid and invalid HTTP/2 frames, and feeds them to an in-process server connection. */

import { Duplex } from 'node:stream';
import { Http2Connection, type Http2Options, type Http2Stream } from '../../src/net/http2/connection.ts';
import { type HeaderField, Flag, FrameType } from '../../src/net/http2/frames.ts';
import { FieldReader, encodeFields } from '../../src/net/http2/hpack.ts';

export const PREFACE: Buffer = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');

export function buildFrame(type: number, flags: number, stream: number, payload: Uint8Array = Buffer.alloc(0)): Buffer {
  const prefix = Buffer.alloc(9);
  prefix.writeUIntBE(payload.length, 0, 3);
  prefix.writeUInt8(type, 3);
  prefix.writeUInt8(flags, 4);
  prefix.writeUInt32BE(stream, 5);
  return Buffer.concat([prefix, payload]);
}

export function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** Builds a SETTINGS frame from pairs of identifier and value. */
export function buildSettings(...pairs: readonly (readonly [number, number])[]): Buffer {
  const payload = Buffer.alloc(6 * pairs.length);
  for (const [i, [id, value]] of pairs.entries()) {
    payload.writeUInt16BE(id, 6 * i);
    payload.writeUInt32BE(value, 6 * i + 2);
  }
  return buildFrame(FrameType.settings, 0, 0, payload);
}

export const REQUEST: readonly HeaderField[] = [
  { name: ':method', value: 'POST' },
  { name: ':scheme', value: 'http' },
  { name: ':path', value: '/etcdserverpb.KV/Put' },
];

/** Builds the HEADERS frame of a request. END_HEADERS is always set. */
export function buildHeaders(stream: number, extraFlags = 0, fields: readonly HeaderField[] = REQUEST): Buffer {
  return buildFrame(FrameType.headers, Flag.endHeaders | extraFlags, stream, encodeFields(fields));
}

export interface ReceivedFrame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Buffer;
}

/** Splits a byte stream into frames. */
export function parseFrames(bytes: Buffer): readonly ReceivedFrame[] {
  const frames: ReceivedFrame[] = [];
  for (let offset = 0; offset < bytes.length;) {
    const end = offset + 9 + bytes.readUIntBE(offset, 3);
    frames.push({
      type: bytes.readUInt8(offset + 3),
      flags: bytes.readUInt8(offset + 4),
      stream: bytes.readUInt32BE(offset + 5),
      payload: bytes.subarray(offset + 9, end),
    });
    offset = end;
  }
  return frames;
}

/** The server side of a connection whose client is the test. The server handles input synchronously. */
export class TestConnection {
  readonly server: Http2Connection;
  /** The events at the server, in order. */
  readonly events: string[] = [];
  readonly streams: Map<number, Http2Stream> = new Map();
  readonly socket: Duplex;
  writeCount = 0;
  readonly #writtenChunks: Buffer[] = [];
  readonly #pendingWriteCallbacks: (() => void)[] = [];

  /** @param readsResponses whether the client reads what the server writes. Otherwise the data stay in the socket. */
  constructor(options: Partial<Http2Options> = {}, readsResponses = true) {
    this.socket = new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        this.writeCount += 1;
        this.#writtenChunks.push(chunk);
        if (readsResponses) done();
        else this.#pendingWriteCallbacks.push(done);
      },
    });
    this.server = new Http2Connection(this.socket, {
      role: 'server',
      onRequest: (stream, fields) => {
        this.streams.set(stream.id, stream);
        this.#recordEvent(stream, `open ${fields.find(({ name }) => name === ':path')?.value}`);
        return {
          onHeaders: (trailers) => this.#recordEvent(stream, `head ${trailers.map(({ name }) => name).join()}`),
          onData: (chunk) => this.#recordEvent(stream, `data ${chunk.length}`),
          onEnd: () => this.#recordEvent(stream, 'end'),
          onClose: () => this.#recordEvent(stream, 'close'),
        };
      },
      ...options,
    });
  }

  #recordEvent(stream: Http2Stream, description: string): void {
    this.events.push(`${stream.id} ${description}`);
  }

  /** Sends bytes to the server, and returns the frames that it has written since the last call. */
  send(...parts: readonly Buffer[]): readonly ReceivedFrame[] {
    this.socket.emit('data', Buffer.concat(parts));
    return this.read();
  }

  read(): readonly ReceivedFrame[] {
    this.server.flush();
    return parseFrames(Buffer.concat(this.#writtenChunks.splice(0)));
  }

  /** Lets the client read everything that the server has written. */
  drain(): void {
    for (const done of this.#pendingWriteCallbacks.splice(0)) done();
  }
}

/** Opens a connection that has completed its handshake. */
export function openTestConnection(options: Partial<Http2Options> = {}, readsResponses = true): TestConnection {
  const testConnection = new TestConnection(options, readsResponses);
  testConnection.send(PREFACE, buildSettings());
  return testConnection;
}

/** Returns the error code with which the connection was ended, or undefined if it is still open. */
export function findGoAwayCode(frames: readonly ReceivedFrame[]): number | undefined {
  return frames.find(({ type }) => type === FrameType.goAway)?.payload.readUInt32BE(4);
}

/** Decodes the fields of the HEADERS frames among `frames`. */
export function decodeHeaderFields(frames: readonly ReceivedFrame[]): readonly HeaderField[] {
  return frames
    .filter(({ type }) => type === FrameType.headers)
    .flatMap(({ payload }) => new FieldReader().read(payload));
}
