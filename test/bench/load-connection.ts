/**
 * A connection that repeats one gRPC request, and stays open between the turns of a benchmark as a real client's does.
 * It writes HTTP/2 frames itself, because `node:http2` would need more CPU time for a request than the store does.
 */
import { type Socket, connect } from 'node:net';
import { Flag, FrameType } from '../../src/net/http2/frames.ts';
import type { GrpcRequest } from './grpc.ts';

const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
const FRAME_HEADER_BYTES = 9;
/** The window of a new connection (RFC 9113 §6.9.2). */
const INITIAL_WINDOW_BYTES = 65_535;
const RECEIVE_WINDOW_BYTES = 2 ** 30;
/** `:method: POST` and `:scheme: http`, from the static table of HPACK (RFC 7541, appendix A). */
const STATIC_FIELDS = [0x83, 0x86];
/** The four fields that the first request has added to the dynamic table, oldest first (RFC 7541 §2.3.3). */
const REPEATED_HEADERS = Buffer.from([...STATIC_FIELDS, ...[65, 64, 63, 62].map((index) => 0x80 | index)]);

export interface TurnResult {
  /** The number of calls that got a message. A failed call has only headers. */
  readonly responseCount: number;
  readonly latenciesMs: readonly number[];
}

/** The calls of one `repeat()`. */
interface Turn {
  readonly count: number;
  readonly inFlight: number;
  readonly latenciesMs: number[];
  readonly resolve: (result: TurnResult) => void;
  readonly reject: (error: Error) => void;
  readonly calls: Map<number, { readonly startMs: number; hasResponse: boolean }>;
  responseCount: number;
}

function createFrame(type: number, flags: number, streamId: number, payload: Uint8Array = Buffer.alloc(0)): Buffer {
  const frame = Buffer.allocUnsafe(FRAME_HEADER_BYTES + payload.length);
  frame.writeUIntBE(payload.length, 0, 3);
  frame.writeUInt8(type, 3);
  frame.writeUInt8(flags, 4);
  frame.writeUInt32BE(streamId, 5);
  frame.set(payload, FRAME_HEADER_BYTES);
  return frame;
}

function createWindowUpdate(bytes: number): Buffer {
  const payload = Buffer.alloc(4);
  payload.writeUInt32BE(bytes);
  return createFrame(FrameType.windowUpdate, 0, 0, payload);
}

/** Encodes the headers as literals that the server adds to its dynamic table (RFC 7541 §6.2.1). */
function encodeFirstHeaders(path: string): Buffer {
  const fields = { ':path': path, ':authority': 'localhost', 'content-type': 'application/grpc', te: 'trailers' };
  const literals = Object.entries(fields).flatMap(([name, value]) =>
    [0x40, name.length].concat([...Buffer.from(name), value.length, ...Buffer.from(value)]),
  );
  return Buffer.from([...STATIC_FIELDS, ...literals]);
}

export class LoadConnection {
  readonly port: number;
  readonly #request: GrpcRequest;
  readonly #socket: Socket;
  #unparsed: Buffer = Buffer.alloc(0);
  #nextStreamId = 1;
  #sendWindowBytes = INITIAL_WINDOW_BYTES;
  /** The bytes of messages that have been received, and not yet given back to the server's window. */
  #receivedBytes = 0;
  #turn: Turn | undefined;
  #failure: Error | undefined;

  constructor(port: number, request: GrpcRequest) {
    this.port = port;
    this.#request = request;
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true });
    this.#socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    this.#socket.on('error', (error) => this.#fail(error));
    this.#socket.on('close', () => this.#fail(new Error('the connection was lost')));

    const settings = createFrame(FrameType.settings, 0, 0);
    this.#socket.write(Buffer.concat([PREFACE, settings, createWindowUpdate(RECEIVE_WINDOW_BYTES)]));
  }

  /** Sends the request `count` times, with `inFlight` calls pending. Rejects if the connection is lost. */
  repeat(count: number, inFlight: number): Promise<TurnResult> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) return reject(this.#failure);
      this.#turn = { count, inFlight, resolve, reject, latenciesMs: [], calls: new Map(), responseCount: 0 };
      return this.#advance(this.#turn);
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  /** Ends the turn, or starts as many calls as it and the server's window allow. */
  #advance(turn: Turn): void {
    const { count, inFlight, calls, latenciesMs, responseCount } = turn;
    if (latenciesMs.length === count) {
      this.#turn = undefined;
      return turn.resolve({ responseCount, latenciesMs });
    }

    const { path, body } = this.#request;
    const callsMax = Math.min(inFlight, count - latenciesMs.length);
    const startMs = performance.now();
    const frames: Buffer[] = [];
    while (calls.size < callsMax && this.#sendWindowBytes >= body.length) {
      const streamId = this.#nextStreamId;
      this.#nextStreamId += 2;
      this.#sendWindowBytes -= body.length;
      calls.set(streamId, { startMs, hasResponse: false });

      const headers = streamId === 1 ? encodeFirstHeaders(path) : REPEATED_HEADERS;
      frames.push(createFrame(FrameType.headers, Flag.endHeaders, streamId, headers));
      frames.push(createFrame(FrameType.data, Flag.endStream, streamId, body));
    }
    if (frames.length > 0) this.#socket.write(Buffer.concat(frames));
  }

  #receive(chunk: Buffer): void {
    const bytes = this.#unparsed.length === 0 ? chunk : Buffer.concat([this.#unparsed, chunk]);
    let offset = 0;
    while (offset + FRAME_HEADER_BYTES <= bytes.length) {
      const end = offset + FRAME_HEADER_BYTES + bytes.readUIntBE(offset, 3);
      if (end > bytes.length) break;
      this.#handleFrame(bytes.subarray(offset, end));
      offset = end;
    }
    this.#unparsed = bytes.subarray(offset);

    if (this.#receivedBytes > RECEIVE_WINDOW_BYTES / 2) {
      this.#socket.write(createWindowUpdate(this.#receivedBytes));
      this.#receivedBytes = 0;
    }
    if (this.#turn !== undefined) this.#advance(this.#turn);
  }

  #handleFrame(frame: Buffer): void {
    const type = frame.readUInt8(3);
    const flags = frame.readUInt8(4);
    const streamId = frame.readUInt32BE(5);
    if (streamId !== 0) return this.#handleCallFrame(type, flags, streamId, frame.length - FRAME_HEADER_BYTES);

    const payload = frame.subarray(FRAME_HEADER_BYTES);
    const isAck = (flags & Flag.ack) !== 0;
    if (type === FrameType.windowUpdate) {
      this.#sendWindowBytes += payload.readUInt32BE(0);
    } else if (type === FrameType.settings && !isAck) {
      this.#socket.write(createFrame(type, Flag.ack, 0));
    } else if (type === FrameType.ping && !isAck) {
      this.#socket.write(createFrame(type, Flag.ack, 0, payload));
    }
  }

  #handleCallFrame(type: number, flags: number, streamId: number, payloadBytes: number): void {
    const turn = this.#turn;
    const call = turn?.calls.get(streamId);
    if (turn === undefined || call === undefined) return;

    if (type === FrameType.data) {
      this.#receivedBytes += payloadBytes;
      call.hasResponse = true;
    }

    const hasTrailers = type === FrameType.headers && (flags & Flag.endStream) !== 0;
    if (!hasTrailers && type !== FrameType.resetStream) return;
    turn.calls.delete(streamId);
    turn.latenciesMs.push(performance.now() - call.startMs);
    if (hasTrailers && call.hasResponse) turn.responseCount += 1;
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#turn?.reject(this.#failure);
  }
}
