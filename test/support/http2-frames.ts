/** Frames of HTTP/2, right and wrong ones, and a connection in one thread that takes them. */
import { Duplex } from 'node:stream';
import { FieldReader, encodeFields } from '../../src/net/http2/hpack.ts';
import { Http2Connection, type Http2Options, type Http2Stream } from '../../src/net/http2/connection.ts';
import { type HeaderField, Flag, Frame } from '../../src/net/http2/frames.ts';

export const PREFACE: Buffer = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');

/** A frame with any content. */
export function frame(
  type: number,
  flags: number,
  stream: number,
  payload: Uint8Array = Buffer.alloc(0),
): Buffer {
  const prefix = Buffer.alloc(9);
  prefix.writeUIntBE(payload.length, 0, 3);
  prefix.writeUInt8(type, 3);
  prefix.writeUInt8(flags, 4);
  prefix.writeUInt32BE(stream, 5);
  return Buffer.concat([prefix, payload]);
}

/** A number as the payload of a frame. */
export function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** A frame of settings, given by number and value. */
export function settings(...pairs: readonly (readonly [number, number])[]): Buffer {
  const payload = Buffer.alloc(6 * pairs.length);
  for (const [i, [name, value]] of pairs.entries()) {
    payload.writeUInt16BE(name, 6 * i);
    payload.writeUInt32BE(value, 6 * i + 2);
  }
  return frame(Frame.settings, 0, 0, payload);
}

export const REQUEST: readonly HeaderField[] = [
  { name: ':method', value: 'POST' },
  { name: ':scheme', value: 'http' },
  { name: ':path', value: '/etcdserverpb.KV/Put' },
];

/** The head of a request. @param more flags besides the end of the fields */
export function head(stream: number, more = 0, fields: readonly HeaderField[] = REQUEST): Buffer {
  return frame(Frame.headers, Flag.endHeaders | more, stream, encodeFields(fields));
}

export interface ReceivedFrame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Buffer;
}

/** Splits what was written into frames. */
export function framesIn(bytes: Buffer): readonly ReceivedFrame[] {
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

/** A server's end of a connection whose other end is the test: what it says is heard at once. */
export class Conversation {
  readonly connection: Http2Connection;
  /** What happened at the server, in order. */
  readonly events: string[] = [];
  readonly streams: Map<number, Http2Stream> = new Map();
  readonly socket: Duplex;
  writeCount = 0;
  readonly #written: Buffer[] = [];
  readonly #release: (() => void)[] = [];

  /** @param readsAnswers whether the other end takes what is written; else it stays in the socket */
  constructor(options: Partial<Http2Options> = {}, readsAnswers = true) {
    this.socket = new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        this.writeCount += 1;
        this.#written.push(chunk);
        if (readsAnswers) done();
        else this.#release.push(done);
      },
    });
    this.connection = new Http2Connection(this.socket, {
      role: 'server',
      open: (stream, fields) => {
        this.streams.set(stream.id, stream);
        this.#note(stream, `open ${fields.find(({ name }) => name === ':path')?.value}`);
        return {
          head: (trailers) => this.#note(stream, `head ${trailers.map(({ name }) => name).join()}`),
          data: (chunk) => this.#note(stream, `data ${chunk.length}`),
          end: () => this.#note(stream, 'end'),
          close: () => this.#note(stream, 'close'),
        };
      },
      ...options,
    });
  }

  #note(stream: Http2Stream, what: string): void {
    this.events.push(`${stream.id} ${what}`);
  }

  /** Says something, and @returns the frames that were written since the last time. */
  say(...parts: readonly Buffer[]): readonly ReceivedFrame[] {
    this.socket.emit('data', Buffer.concat(parts));
    return this.read();
  }

  read(): readonly ReceivedFrame[] {
    this.connection.flush();
    return framesIn(Buffer.concat(this.#written.splice(0)));
  }

  /** The other end reads all that has been written. */
  takeAll(): void {
    for (const done of this.#release.splice(0)) done();
  }
}

/** A conversation behind its greetings. */
export function greeted(options: Partial<Http2Options> = {}, readsAnswers = true): Conversation {
  const conversation = new Conversation(options, readsAnswers);
  conversation.say(PREFACE, settings());
  return conversation;
}

/** The code with which a connection was ended; undefined while it goes on. */
export function endCode(frames: readonly ReceivedFrame[]): number | undefined {
  return frames.find(({ type }) => type === Frame.goAway)?.payload.readUInt32BE(4);
}

/** The fields of the only frame of headers. */
export function fieldsOf(frames: readonly ReceivedFrame[]): readonly HeaderField[] {
  return frames
    .filter(({ type }) => type === Frame.headers)
    .flatMap(({ payload }) => new FieldReader().read(payload));
}
