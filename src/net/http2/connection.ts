/**
 * The subset of HTTP/2 (RFC 9113) that gRPC needs, for clients and servers, over any byte stream. It has no push and no
 * priorities. `node:http2` is not used because it rejects requests whose `:authority` is a URL, which etcd's clients send, and
 * because it takes several times the CPU.
 *
 * A peer that violates the protocol loses its connection, even where the RFC would only reset a stream. Therefore no client can
 * make the server reset streams whose work has begun (CVE-2025-8671).
 */
import type { Duplex } from 'node:stream';
import { FIELDS_BYTES_MAX, FieldReader, TABLE_BYTES_MAX } from './hpack.ts';
import {
  type HeaderField,
  Flag,
  Frame,
  Http2Code,
  Http2Error,
  Setting,
  areFieldsValid,
  unwrapPayload,
  checkProtocol,
} from './frames.ts';
import { InFlightMap } from '../../lib/in-flight.ts';
import { Http2Stream, STREAM_WINDOW_BYTES, type StreamHost, type StreamListener } from './stream.ts';
import { FRAME_BYTES, FrameWriter, WINDOW_BYTES } from './writer.ts';

export type { Http2Stream, StreamListener } from './stream.ts';

const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 'latin1');
const EMPTY_BUFFER = Buffer.alloc(0);
/** The highest stream identifier, and the largest flow-control window. The bit above it is reserved. */
const UINT31_MAX = 0x7fff_ffff;
/** The connection's flow-control window for receiving, and the limit of frames that wait in the socket for the peer to read. */
const UNREAD_BYTES_MAX = 16_777_216;
const STREAMS_MAX = 10_000;
/** The time that the peer has to read the GOAWAY frame. */
const LINGER_MS = 1_000;
/**
 * The budget for frames that are cheap to flood with. It refills by one a millisecond, and by four for each DATA or HEADERS frame
 * sent.
 */
const FLOOD_BUDGET_MAX = 10_000;
/** The cost of a frame, by type. SETTINGS costs more, since it affects all streams. */
const FRAME_COSTS: readonly number[] = [0, 0, 1, 1, 100, 1, 1, 1, 1, 100];
/** The extra cost of a stream that is reset before its response, which wastes the server's work (Rapid Reset, CVE-2023-44487). */
const RAPID_RESET_COST = 4;

export interface Http2Options {
  readonly role: 'server' | 'client';
  /** Handles a new request at a server. */
  readonly open?: (stream: Http2Stream, fields: readonly HeaderField[]) => StreamListener;
}

export class Http2Connection {
  readonly #socket: Duplex;
  readonly #options: Http2Options;
  readonly #writer: FrameWriter;
  readonly #host: StreamHost;
  /** The open streams, keyed by half their identifier. All identifiers are odd, since only clients open streams. */
  readonly #streams: InFlightMap<Http2Stream> = new InFlightMap();
  #lastId = -1;
  /** No new streams are accepted in the states `finishing` and `over`, and nothing is read in the state `over`. */
  #state: 'preface' | 'settings' | 'open' | 'finishing' | 'over';
  readonly #fieldReader = new FieldReader();
  /** A field block that awaits CONTINUATION frames. */
  #block: { readonly id: number; readonly flags: number; readonly bytes: Buffer } | undefined;
  #unparsedBytes: Buffer = EMPTY_BUFFER;
  /** The number of frames received, not counting those of an incomplete field block. */
  #frameCount = 0;
  /** The peer's SETTINGS_INITIAL_WINDOW_SIZE and SETTINGS_MAX_CONCURRENT_STREAMS. */
  #windowBytes = WINDOW_BYTES;
  #streamsMax = Infinity;
  /** Bytes received since the last WINDOW_UPDATE for the connection. */
  #receivedBytes = 0;
  #floodBudget = FLOOD_BUDGET_MAX;
  #floodBudgetGranted: number = performance.now();

  constructor(socket: Duplex, options: Http2Options) {
    const { role } = options;
    const writer = new FrameWriter(socket);
    this.#socket = socket;
    this.#options = options;
    this.#writer = writer;
    const forget = (stream: Http2Stream): void => {
      this.#streams.delete(stream.id >>> 1);
      this.#endIfDone();
    };
    this.#host = { role, writer, forget };
    this.#state = role === 'server' ? 'preface' : 'settings';
    socket.on('data', (chunk: Buffer) => this.#handleChunk(chunk));
    socket.on('end', () => socket.end());
    // Every error is followed by a `close` event, which does the cleanup.
    socket.on('error', () => undefined);
    socket.on('close', () => this.#closeStreams(0));
    if (role === 'client') socket.write(PREFACE);
    const settings = [
      [Setting.streams, role === 'server' ? STREAMS_MAX : 0],
      [Setting.window, STREAM_WINDOW_BYTES],
      [Setting.fields, FIELDS_BYTES_MAX],
    ].map(([name = 0, value = 0]) => name * 2 ** 32 + value);
    writer.writeIntegers(Frame.settings, 0, 6, ...settings);
    writer.writeIntegers(Frame.windowUpdate, 0, 4, UNREAD_BYTES_MAX - WINDOW_BYTES);
  }

  /** The number of bytes not sent yet, in the queues of all streams and in the socket's buffer. */
  get unsentBytes(): number {
    return this.#writer.unsentBytes + this.#writer.waitingBytes;
  }

  /**
   * A number that identifies the partly received preface, frame or field block, or undefined if there is none. If the number
   * stays the same, the peer has stalled.
   */
  get unfinished(): number | undefined {
    const hasPartialFrame = this.#unparsedBytes.length > 0 || this.#block !== undefined;
    return hasPartialFrame || this.#state === 'preface' || this.#state === 'settings'
      ? this.#frameCount
      : undefined;
  }

  /** Begins a request with headers from `encodeFields`. The stream is already closed if the connection accepts no more. */
  request(head: Uint8Array, listener: StreamListener): Http2Stream {
    const stream = new Http2Stream(this.#host, this.#lastId + 2, this.#windowBytes, false);
    stream.listen(listener);
    const isFull = this.#streams.size >= this.#streamsMax || stream.id > UINT31_MAX;
    if (isFull || this.#state === 'finishing' || this.#state === 'over') stream.close();
    else this.#streams.set(stream.id >>> 1, stream);
    if (!stream.isClosed) this.#lastId = stream.id;
    stream.sendHeaders(head);
    return stream;
  }

  /** Writes the pending frames now, rather than at the end of the turn. */
  flush(): void {
    this.#writer.flush();
  }

  /** Stops accepting requests, and ends the connection when the open streams have finished. */
  finish(): void {
    if (this.#state === 'finishing' || this.#state === 'over') return;
    this.#state = 'finishing';
    this.#sendGoAway(Http2Code.none, '');
    this.#endIfDone();
  }

  #handleChunk(chunk: Buffer): void {
    if (this.#state === 'over') return;
    try {
      checkProtocol(
        this.#writer.unsentBytes <= UNREAD_BYTES_MAX,
        Http2Code.calmDown,
        'Peer does not read the frames sent to it',
      );
      const bytes = this.#unparsedBytes.length === 0 ? chunk : Buffer.concat([this.#unparsedBytes, chunk]);
      const offset = this.#readFrames(bytes);
      // An empty view would take time to create, and would keep the whole buffer alive.
      this.#unparsedBytes = offset === bytes.length ? EMPTY_BUFFER : bytes.subarray(offset);
    } catch (error) {
      if (!(error instanceof Http2Error)) throw error;
      this.#sendGoAway(error.code, error.message);
      this.#state = 'finishing';
      this.#closeStreams(0);
      this.#endIfDone();
      setTimeout(() => this.#socket.destroy(), LINGER_MS).unref();
    }
  }

  /** Handles all complete frames, and returns the number of bytes consumed. */
  #readFrames(bytes: Buffer): number {
    let offset = 0;
    if (this.#state === 'preface') {
      offset = Math.min(bytes.length, PREFACE.length);
      checkProtocol(
        bytes.compare(PREFACE, 0, offset, 0, offset) === 0,
        Http2Code.protocol,
        'Invalid HTTP/2 connection preface',
      );
      if (offset < PREFACE.length) return 0;
      this.#state = 'settings';
    }
    while (bytes.length - offset >= 9 && this.#state !== 'over') {
      const start = offset + 9;
      const end = start + bytes.readUIntBE(offset, 3);
      checkProtocol(end - start <= FRAME_BYTES, Http2Code.frameSize, 'Frame exceeds SETTINGS_MAX_FRAME_SIZE');
      if (end > bytes.length) break;
      const id = bytes.readUInt32BE(offset + 5) & UINT31_MAX;
      this.#handleFrame(bytes[offset + 3] ?? 0, bytes[offset + 4] ?? 0, id, bytes.subarray(start, end));
      if (this.#block === undefined) this.#frameCount += 1;
      offset = end;
    }
    return offset;
  }

  #handleFrame(type: number, flags: number, id: number, payload: Buffer): void {
    const isExpected = this.#state !== 'settings' || type === Frame.settings;
    const isInSequence = type === Frame.continuation ? id === this.#block?.id : this.#block === undefined;
    checkProtocol(
      isExpected && isInSequence,
      Http2Code.protocol,
      'Frame before SETTINGS, or broken CONTINUATION sequence',
    );
    checkProtocol(type !== Frame.pushPromise, Http2Code.protocol, 'PUSH_PROMISE is not supported');
    const content = unwrapPayload(type, flags, id, payload);
    this.#spendFloodBudget(FRAME_COSTS[type] ?? 1);
    const isAck = (flags & Flag.ack) !== 0;
    // PRIORITY frames and frames of unknown types are ignored.
    if (type === Frame.data) this.#handleData(id, flags, content, payload.length);
    else if (type === Frame.headers || type === Frame.continuation) this.#handleHeaders(id, flags, content);
    else if (type === Frame.resetStream) this.#handleReset(this.#getStream(id));
    else if (type === Frame.settings) this.#handleSettings(isAck, payload);
    else if (type === Frame.ping && !isAck) this.#writer.writeFrame(type, Flag.ack, 0, payload);
    else if (type === Frame.goAway) this.#handleGoAway(payload);
    else if (type === Frame.windowUpdate) this.#handleWindowUpdate(id, payload.readUInt32BE() & UINT31_MAX);
  }

  /** @param windowBytes the amount by which the flow-control windows shrink, which includes padding */
  #handleData(id: number, flags: number, content: Buffer, windowBytes: number): void {
    this.#receivedBytes += windowBytes;
    if (this.#receivedBytes > UNREAD_BYTES_MAX / 2) {
      this.#writer.writeIntegers(Frame.windowUpdate, 0, 4, this.#receivedBytes);
      this.#receivedBytes = 0;
    }
    const isLast = (flags & Flag.endStream) !== 0;
    if (content.length === 0 && !isLast) this.#spendFloodBudget(1);
    this.#getStream(id)?.receive(content, windowBytes, isLast);
  }

  /** Collects the fragments of a field block, and handles the block when it is complete. */
  #handleHeaders(id: number, flags: number, content: Buffer): void {
    const partialBlock = this.#block;
    const bytes = partialBlock === undefined ? content : Buffer.concat([partialBlock.bytes, content]);
    checkProtocol(bytes.length <= FIELDS_BYTES_MAX, Http2Code.calmDown, 'Field block is too large');
    const first = partialBlock?.flags ?? flags;
    this.#block = (flags & Flag.endHeaders) === 0 ? { id, flags: first, bytes } : undefined;
    if (this.#block === undefined)
      this.#handleFields(id, (first & Flag.endStream) !== 0, this.#fieldReader.read(bytes));
  }

  /** Handles the header fields or trailers of a request or a response. */
  #handleFields(id: number, isLast: boolean, fields: readonly HeaderField[]): void {
    const { role, open } = this.#options;
    if (role === 'client' || id <= this.#lastId) {
      const isValid = role === 'client' || (isLast && areFieldsValid(fields, false));
      checkProtocol(isValid, Http2Code.protocol, 'Trailers are malformed or lack END_STREAM');
      return this.#getStream(id)?.receive(fields, 0, isLast);
    }
    checkProtocol(id % 2 === 1, Http2Code.protocol, 'Client-initiated stream has an even identifier');
    this.#lastId = id;
    const isFull = this.#state === 'finishing' || this.#streams.size >= STREAMS_MAX;
    if (open === undefined || isFull || !areFieldsValid(fields, true)) {
      this.#spendFloodBudget(1);
      return this.#writer.writeIntegers(
        Frame.resetStream,
        id,
        4,
        isFull ? Http2Code.refused : Http2Code.protocol,
      );
    }
    const stream = new Http2Stream(this.#host, id, this.#windowBytes, isLast);
    this.#streams.set(id >>> 1, stream);
    stream.listen(open(stream, fields));
  }

  #handleReset(stream: Http2Stream | undefined): void {
    if (stream?.hasSentHeaders === false) this.#spendFloodBudget(RAPID_RESET_COST);
    stream?.close();
  }

  #handleSettings(isAck: boolean, payload: Buffer): void {
    const hasValidLength = payload.length % 6 === 0 && (payload.length === 0 || !isAck);
    checkProtocol(hasValidLength, Http2Code.frameSize, 'SETTINGS frame has an invalid length');
    if (this.#state === 'settings') this.#state = 'open';
    if (isAck) return;
    let windowBytes = this.#windowBytes;
    for (let i = 0; i < payload.length; i += 6) {
      const [name, value] = [payload.readUInt16BE(i), payload.readUInt32BE(i + 2)];
      if (name === Setting.table) this.#writer.mustShrinkTable ||= value < TABLE_BYTES_MAX;
      if (name === Setting.streams) this.#streamsMax = value;
      if (name === Setting.window) windowBytes = value;
      const isFrameSize = value >= FRAME_BYTES && value < 2 ** 24;
      const isValid = name === Setting.push ? value <= 1 : name !== Setting.frame || isFrameSize;
      checkProtocol(isValid, Http2Code.protocol, 'Invalid SETTINGS_ENABLE_PUSH or SETTINGS_MAX_FRAME_SIZE');
    }
    checkProtocol(
      windowBytes <= UINT31_MAX,
      Http2Code.flowControl,
      'SETTINGS_INITIAL_WINDOW_SIZE exceeds 2^31-1',
    );
    for (const [, stream] of this.#streams) stream.adjustWindow(windowBytes - this.#windowBytes);
    this.#windowBytes = windowBytes;
    this.#writer.writeFrame(Frame.settings, Flag.ack, 0, payload.subarray(0, 0));
  }

  #handleWindowUpdate(id: number, bytes: number): void {
    checkProtocol(bytes > 0, Http2Code.protocol, 'WINDOW_UPDATE has an increment of 0');
    if (id === 0) this.#writer.adjustWindow(bytes);
    else this.#getStream(id)?.adjustWindow(bytes);
  }

  #handleGoAway(payload: Buffer): void {
    checkProtocol(payload.length >= 8, Http2Code.frameSize, 'GOAWAY frame is too short');
    // A client's GOAWAY concerns only pushed streams.
    if (this.#options.role === 'server') return;
    this.#state = 'finishing';
    this.#closeStreams(payload.readUInt32BE() & UINT31_MAX);
    this.#endIfDone();
  }

  /** Returns undefined for a closed stream. The peer may not know yet that it is closed, so the frame is ignored. */
  #getStream(id: number): Http2Stream | undefined {
    checkProtocol(id % 2 === 1 && id <= this.#lastId, Http2Code.protocol, 'Frame on an idle stream');
    return this.#streams.get(id >>> 1);
  }

  #spendFloodBudget(cost: number): void {
    this.#floodBudget -= cost;
    if (this.#floodBudget >= 0) return;
    const grantedTotal = performance.now() + 4 * this.#writer.messageFrameCount;
    this.#floodBudget = Math.min(
      FLOOD_BUDGET_MAX,
      this.#floodBudget + grantedTotal - this.#floodBudgetGranted,
    );
    this.#floodBudgetGranted = grantedTotal;
    checkProtocol(
      this.#floodBudget >= 0,
      Http2Code.calmDown,
      'Too many control frames, empty frames or reset streams',
    );
  }

  #closeStreams(afterId: number): void {
    for (const [, stream] of this.#streams) if (stream.id > afterId) stream.close();
  }

  #endIfDone(): void {
    if (this.#state !== 'finishing' || this.#streams.size > 0) return;
    this.#state = 'over';
    this.flush();
    this.#socket.end();
  }

  #sendGoAway(code: number, message: string): void {
    const payload = Buffer.from(`--------${message}`, 'latin1');
    payload.writeUInt32BE(this.#options.role === 'server' ? Math.max(0, this.#lastId) : 0);
    payload.writeUInt32BE(code, 4);
    this.#writer.writeFrame(Frame.goAway, 0, 0, payload);
  }
}
