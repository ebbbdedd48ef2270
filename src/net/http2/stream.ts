/** One request and its response on an HTTP/2 connection, at either end (RFC 9113, §5). */
import { isBytes } from '../../lib/bytes.ts';
import { type HeaderField, Flag, Frame, Http2Code, demand } from './frames.ts';
import type { FrameWriter } from './writer.ts';

/** The flow-control window for receiving on a stream. The largest request of an etcd client fits in it. */
export const STREAM_WINDOW_BYTES = 4_194_304;

/** Receives the header fields and data of a stream. */
export interface StreamListener {
  /** Receives the response headers at a client, and the trailers at both ends. */
  head?(fields: readonly HeaderField[]): void;
  /** Receives a part of the body. The listener may keep the chunk, but it may be a view of a much larger buffer. */
  data(chunk: Uint8Array): void;
  /** The peer has sent END_STREAM. */
  end(): void;
  /** Called once when the stream is closed, whatever the reason. Nothing is called after it. */
  close(): void;
}

export interface StreamHost {
  readonly role: 'server' | 'client';
  readonly writer: FrameWriter;
  forget(stream: Http2Stream): void;
}

/** A closed stream ignores all calls. `listen` and the methods below it are meant for the connection only. */
export class Http2Stream {
  readonly id: number;
  /** Called when all queued data has been sent, so that `unsentBytes` is 0 again. */
  onDrained: (() => void) | undefined;
  /** Whether header fields were sent. */
  isAnswered: boolean = false;
  readonly #host: StreamHost;
  #listener: StreamListener | undefined;
  #sendWindowBytes: number;
  #unsent: Uint8Array[] = [];
  #unsentBytes = 0;
  #hasWaited = false;
  /** The trailers, which are undefined until `end` is called, and empty if there are none. */
  #trailers: Uint8Array | undefined;
  #hasHeardAll: boolean;
  #isPaused = false;
  /** Bytes received since the last WINDOW_UPDATE. */
  #receivedBytes = 0;
  #isClosed = false;

  /** @param hasHeardAll whether the peer's HEADERS frame had END_STREAM */
  constructor(host: StreamHost, id: number, sendWindowBytes: number, hasHeardAll: boolean) {
    this.#host = host;
    this.id = id;
    this.#sendWindowBytes = sendWindowBytes;
    this.#hasHeardAll = hasHeardAll;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The number of queued bytes that wait for the other end to read. */
  get unsentBytes(): number {
    return this.#unsentBytes;
  }

  /** Sends header fields that `encodeFields` has encoded. */
  head(fields: Uint8Array): void {
    this.isAnswered = true;
    if (!this.#isClosed) this.#host.writer.headers(0, this.id, fields);
  }

  /** Sends data. The caller must not modify the bytes afterwards. */
  write(bytes: Uint8Array): void {
    if (this.#isClosed || this.#trailers !== undefined || bytes.length === 0) return;
    this.#unsent.push(bytes);
    this.#unsentBytes += bytes.length;
    this.#host.writer.waitingBytes += bytes.length;
    if (this.#unsent.length > 1) return;
    this.#hasWaited = false;
    if (this.#sendWindowBytes > 0) this.#host.writer.enqueue(this);
    this.#hasWaited = this.#unsentBytes > 0;
  }

  /**
   * Sends END_STREAM after the queued data, with these trailers. At a server this closes the stream, even if the client has more
   * to send.
   */
  end(trailers: Uint8Array = new Uint8Array(0)): void {
    if (this.#isClosed || this.#trailers !== undefined) return;
    this.#trailers = trailers;
    if (this.#unsentBytes === 0) this.#sayLast(trailers);
  }

  /** Sends RST_STREAM and closes the stream. @param code one of `Http2Code` */
  reset(code: number): void {
    if (this.#isClosed) return;
    this.#host.writer.numbers(Frame.resetStream, this.id, 4, code);
    this.close();
  }

  /** Withholds WINDOW_UPDATE frames until `resume`, so the peer can send only the rest of its flow-control window. */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#giveBack();
  }

  listen(listener: StreamListener): void {
    this.#listener = listener;
    // The stream may have been closed by its response before it had a listener.
    if (this.#isClosed) listener.close();
    else this.#tellEnd();
  }

  /** Receives header fields or data. `windowBytes` is the amount by which the flow-control window shrinks. */
  receive(item: readonly HeaderField[] | Uint8Array, windowBytes: number, isLast: boolean): void {
    demand(!this.#hasHeardAll, Http2Code.streamClosed, 'Frame received after END_STREAM');
    this.#hasHeardAll = isLast;
    this.#receivedBytes += windowBytes;
    demand(
      this.#receivedBytes <= STREAM_WINDOW_BYTES,
      Http2Code.flowControl,
      'DATA exceeds the flow-control window of the stream',
    );
    if (!isBytes(item)) this.#listener?.head?.(item);
    else if (item.length > 0) this.#listener?.data(item);
    this.#giveBack();
    this.#tellEnd();
  }

  /** Adjusts the flow-control window for sending. `bytes` may be negative after a SETTINGS frame. */
  widen(bytes: number): void {
    this.#sendWindowBytes += bytes;
    demand(
      this.#sendWindowBytes < 2 ** 31,
      Http2Code.flowControl,
      'Stream flow-control window exceeds 2^31-1',
    );
    if (this.#sendWindowBytes > 0 && this.#unsentBytes > 0) this.#host.writer.enqueue(this);
  }

  /** Sends a frame of data if the windows allow it. @returns whether the stream's window allows another */
  sendPart(): boolean {
    const { writer } = this.#host;
    const [first] = this.#unsent;
    const allowedBytes = Math.min(this.#sendWindowBytes, writer.roomBytes);
    if (first !== undefined && allowedBytes > 0) {
      const part = first.length <= allowedBytes ? first : first.subarray(0, allowedBytes);
      if (part === first) this.#unsent.shift();
      else this.#unsent[0] = first.subarray(allowedBytes);
      this.#sendWindowBytes -= part.length;
      if (this.#sendWindowBytes === 0) this.#shrinkFirst();
      this.#unsentBytes -= part.length;
      writer.waitingBytes -= part.length;
      writer.frame(Frame.data, 0, this.id, part);
      const trailers = this.#trailers;
      if (this.#unsentBytes === 0 && this.#hasWaited) this.onDrained?.();
      if (this.#unsentBytes === 0 && trailers !== undefined && !this.#isClosed) this.#sayLast(trailers);
    }
    return this.#unsentBytes > 0 && this.#sendWindowBytes > 0;
  }

  /** Closes the stream without sending a frame. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#host.writer.waiting.delete(this);
    this.#host.writer.waitingBytes -= this.#unsentBytes;
    this.#unsent = [];
    this.#unsentBytes = 0;
    this.#host.forget(this);
    this.#listener?.close();
  }

  /** Copies the rest of a mostly sent message, so that a peer that withholds its window cannot pin all of it in memory. */
  #shrinkFirst(): void {
    const [first] = this.#unsent;
    if (first !== undefined && first.byteOffset > first.length) this.#unsent[0] = new Uint8Array(first);
  }

  #tellEnd(): void {
    if (!this.#hasHeardAll || this.#isClosed) return;
    this.#listener?.end();
    this.#endIfAnswered();
  }

  /** A complete response ends the stream, even if the client has not sent its whole request. */
  #endIfAnswered(): void {
    const hasSaidAll = this.#trailers !== undefined && this.#unsentBytes === 0;
    if (hasSaidAll && this.#hasHeardAll) this.close();
    else if (this.#host.role === 'server' ? hasSaidAll : this.#hasHeardAll) this.reset(Http2Code.none);
  }

  /** Sends a WINDOW_UPDATE, but only once half of the window is used, because each update costs a frame. */
  #giveBack(): void {
    if (this.#isPaused || this.#isClosed || this.#receivedBytes < STREAM_WINDOW_BYTES / 2) return;
    this.#host.writer.numbers(Frame.windowUpdate, this.id, 4, this.#receivedBytes);
    this.#receivedBytes = 0;
  }

  #sayLast(trailers: Uint8Array): void {
    if (trailers.length > 0) this.#host.writer.headers(Flag.endStream, this.id, trailers);
    else this.#host.writer.frame(Frame.data, Flag.endStream, this.id, trailers);
    this.#endIfAnswered();
  }
}
