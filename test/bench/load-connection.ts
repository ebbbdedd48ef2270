/**
 * A gRPC connection for the load of a benchmark. It writes HTTP/2 frames itself, and does not join the parts of a
 * response, because `node:http2` would need more CPU time for a request than the store does.
 */

import { type Socket, connect } from 'node:net';
import { PREFIX_BYTES } from '../../src/net/grpc/grpc-frames.ts';
import { Flag, FrameType, Setting } from '../../src/net/http2/frames.ts';
import { FRAME_BYTES_MAX, INITIAL_WINDOW_BYTES } from '../../src/net/http2/writer.ts';
import type { GrpcRequest } from './grpc.ts';

const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
const FRAME_HEADER_BYTES = 9;
const SETTING_BYTES = 6;
/** No stream of a benchmark receives this much, so only the window of the connection is ever renewed. */
const RECEIVE_WINDOW_BYTES = 2 ** 30;
/** `:method: POST` and `:scheme: http`, from the static table of HPACK (RFC 7541, appendix A). */
const STATIC_FIELDS = [0x83, 0x86];
const FIRST_DYNAMIC_INDEX = 62;
const EMPTY: Buffer = Buffer.alloc(0);

/** Received bytes, in the parts in which they have arrived. */
export class Parts {
  length = 0;
  readonly #parts: Buffer[] = [];

  /** Takes bytes until there are `length` in all, and returns the rest. */
  fill(bytes: Buffer, length: number): Buffer {
    const missingBytes = length - this.length;
    if (missingBytes <= 0) return bytes;
    const part = bytes.length <= missingBytes ? bytes : bytes.subarray(0, missingBytes);
    this.#parts.push(part);
    this.length += part.length;
    return part === bytes ? EMPTY : bytes.subarray(missingBytes);
  }

  join(): Buffer {
    return this.#parts.length > 1 ? Buffer.concat(this.#parts) : (this.#parts[0] ?? EMPTY);
  }
}

/** Returns a function that splits bytes into frames or messages, each of which has a header that gives its length. */
function createSplitter(
  headerBytes: number,
  readLength: (header: Buffer) => number,
  onItem: (body: Parts, header: Buffer) => void,
): (bytes: Buffer) => void {
  let header = new Parts();
  let body = new Parts();
  return (bytes) => {
    while (bytes.length > 0) {
      bytes = header.fill(bytes, headerBytes);
      if (header.length < headerBytes) return;
      const length = readLength(header.join());
      bytes = body.fill(bytes, length);
      if (body.length < length) return;

      onItem(body, header.join());
      header = new Parts();
      body = new Parts();
    }
  };
}

function encodeUint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

export interface Stream {
  readonly id: number;
  readonly path: string;
  readonly receive: (bytes: Buffer) => void;
  /** The callers that wait for a response, oldest first. */
  readonly readers: { readonly resolve: (response: Parts) => void; readonly reject: (error: Error) => void }[];
  readonly isUnary: boolean;
  unsent: Uint8Array;
  /** The server's window updates, minus the bytes that were sent. */
  creditBytes: number;
}

export class LoadConnection {
  readonly #socket: Socket;
  readonly #streams = new Map<number, Stream>();
  readonly #blockedStreams = new Set<Stream>();
  readonly #sharedStreams = new Map<string, Stream>();
  /** The values in the server's dynamic table of HPACK, newest first. They are too few to overflow it. */
  readonly #headerTable: string[] = [];
  readonly #output: Uint8Array[] = [];
  #nextStreamId = 1;
  #sendWindowBytes = INITIAL_WINDOW_BYTES;
  #streamWindowBytes = INITIAL_WINDOW_BYTES;
  /** The bytes of messages that have been received, and not yet given back to the server's window. */
  #receivedBytes = 0;

  constructor(port: number) {
    const receive = createSplitter(
      FRAME_HEADER_BYTES,
      (header) => header.readUIntBE(0, 3),
      (payload, header) => this.#handleFrame(header, payload.join()),
    );
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true });
    this.#socket.on('data', (chunk: Buffer) => {
      receive(chunk);
      for (const stream of this.#blockedStreams) this.#sendData(stream);
    });
    // The 'close' event follows every error.
    this.#socket.on('error', () => undefined);
    this.#socket.on('close', () => {
      for (const stream of this.#streams.values()) this.#end(stream, 'the connection was lost');
    });

    const windowSize = encodeUint32(RECEIVE_WINDOW_BYTES);
    this.#socket.write(PREFACE);
    this.#writeFrame(FrameType.settings, 0, 0, Buffer.of(0, Setting.initialWindowSize, ...windowSize));
    this.#writeFrame(FrameType.windowUpdate, 0, 0, windowSize);
  }

  /** Resolves with the response. Rejects if the call ends without one, as a rejected request does. */
  call(request: GrpcRequest): Promise<Parts> {
    return this.read(this.open(request, true));
  }

  /** Like {@link call}, but all requests of the method share one stream, as the renewals of leases do. */
  exchange(request: GrpcRequest): Promise<Parts> {
    const stream = this.#sharedStreams.get(request.path) ?? this.open({ path: request.path, body: EMPTY });
    this.#sharedStreams.set(request.path, stream);
    stream.unsent = Buffer.concat([stream.unsent, request.body]);
    this.#sendData(stream);
    return this.read(stream);
  }

  /** Opens a stream with its first request. A response is dropped unless {@link read} waits for it. */
  open({ path, body }: GrpcRequest, isUnary = false): Stream {
    const readers: Stream['readers'] = [];
    const receive = createSplitter(
      PREFIX_BYTES,
      (prefix) => prefix.readUInt32BE(1),
      (response) => readers.shift()?.resolve(response),
    );
    const stream = { id: this.#nextStreamId, path, receive, readers, isUnary, unsent: body, creditBytes: 0 };
    this.#nextStreamId += 2;
    this.#streams.set(stream.id, stream);

    this.#writeFrame(FrameType.headers, Flag.endHeaders, stream.id, this.#encodeHeaders(path));
    this.#sendData(stream);
    return stream;
  }

  /** Resolves with the next response of a stream. */
  read(stream: Stream): Promise<Parts> {
    return new Promise((resolve, reject) => {
      stream.readers.push({ resolve, reject });
      if (this.#socket.destroyed || !this.#streams.has(stream.id)) this.#end(stream, 'the stream is closed');
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  /** As in real clients, a field is sent once (RFC 7541 §6.2.1), and from then on named by its index (§6.1). */
  #encodeHeaders(path: string): Buffer {
    const fields = { ':path': path, ':authority': 'localhost', 'content-type': 'application/grpc', te: 'trailers' };
    const block = [...STATIC_FIELDS];
    for (const [name, value] of Object.entries(fields)) {
      const index = this.#headerTable.indexOf(value);
      if (index >= 0) {
        block.push(0x80 | (FIRST_DYNAMIC_INDEX + index));
      } else {
        block.push(0x40, name.length, ...Buffer.from(name), value.length, ...Buffer.from(value));
        this.#headerTable.unshift(value);
      }
    }
    return Buffer.from(block);
  }

  /** Sends as much as the server's windows allow. */
  #sendData(stream: Stream): void {
    while (stream.unsent.length > 0) {
      const { id, unsent, creditBytes, isUnary } = stream;
      const windowBytes = Math.min(this.#sendWindowBytes, this.#streamWindowBytes + creditBytes);
      if (windowBytes <= 0) {
        this.#blockedStreams.add(stream);
        return;
      }

      const bytes = Math.min(unsent.length, FRAME_BYTES_MAX, windowBytes);
      const flags = isUnary && bytes === unsent.length ? Flag.endStream : 0;
      this.#writeFrame(FrameType.data, flags, id, unsent.subarray(0, bytes));
      stream.unsent = unsent.subarray(bytes);
      stream.creditBytes -= bytes;
      this.#sendWindowBytes -= bytes;
    }
    this.#blockedStreams.delete(stream);
  }

  #writeFrame(type: number, flags: number, streamId: number, payload: Uint8Array): void {
    const header = Buffer.allocUnsafe(FRAME_HEADER_BYTES);
    header.writeUIntBE(payload.length, 0, 3);
    header.writeUInt8(type, 3);
    header.writeUInt8(flags, 4);
    header.writeUInt32BE(streamId, 5);
    if (this.#output.length === 0) process.nextTick(() => this.#socket.write(Buffer.concat(this.#output.splice(0))));
    this.#output.push(header, payload);
  }

  #handleFrame(header: Buffer, payload: Buffer): void {
    const type = header.readUInt8(3);
    const flags = header.readUInt8(4);
    const streamId = header.readUInt32BE(5);
    if (streamId === 0) return this.#handleConnectionFrame(type, flags, payload);

    const stream = this.#streams.get(streamId);
    if (stream === undefined) return;
    const hasTrailers = type === FrameType.headers && (flags & Flag.endStream) !== 0;
    if (type === FrameType.data) this.#receiveData(stream, payload);
    else if (type === FrameType.windowUpdate) stream.creditBytes += payload.readUInt32BE(0);
    else if (hasTrailers || type === FrameType.resetStream) this.#end(stream, 'no response');
  }

  #handleConnectionFrame(type: number, flags: number, payload: Buffer): void {
    const isAck = (flags & Flag.ack) !== 0;
    if (type === FrameType.windowUpdate) {
      this.#sendWindowBytes += payload.readUInt32BE(0);
    } else if (type === FrameType.ping && !isAck) {
      this.#writeFrame(type, Flag.ack, 0, payload);
    } else if (type === FrameType.settings && !isAck) {
      for (let offset = 0; offset < payload.length; offset += SETTING_BYTES) {
        const isWindowSize = payload.readUInt16BE(offset) === Setting.initialWindowSize;
        if (isWindowSize) this.#streamWindowBytes = payload.readUInt32BE(offset + 2);
      }
      this.#writeFrame(type, Flag.ack, 0, EMPTY);
    }
  }

  #receiveData(stream: Stream, payload: Buffer): void {
    stream.receive(payload);
    this.#receivedBytes += payload.length;
    if (this.#receivedBytes < RECEIVE_WINDOW_BYTES / 2) return;
    this.#writeFrame(FrameType.windowUpdate, 0, 0, encodeUint32(this.#receivedBytes));
    this.#receivedBytes = 0;
  }

  #end(stream: Stream, problem: string): void {
    this.#streams.delete(stream.id);
    this.#blockedStreams.delete(stream);
    for (const { reject } of stream.readers.splice(0)) reject(new Error(`${stream.path}: ${problem}`));
  }
}
