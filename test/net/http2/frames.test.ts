/**
 * Tests how a server responds to each kind of valid or invalid frame. The titles cite the sections of RFC 9113 and
 * RFC 7541.
 */

import { describe, expect, test, vi } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { isBytes } from '../../../src/lib/bytes.ts';
import { type HeaderField, Flag, FrameType, Http2Code, Setting } from '../../../src/net/http2/frames.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import { IGNORE_STREAM } from '../../../src/net/http2/stream.ts';
import {
  TestConnection,
  PREFACE,
  REQUEST,
  findGoAwayCode,
  buildFrame,
  openTestConnection,
  buildHeaders,
  buildSettings,
  uint32,
} from '../../support/http2-frames.ts';

const { endStream, endHeaders, padded, priority, ack } = Flag;
const toBuffer = (value: string): Buffer => Buffer.from(value);
const dataFrame = (stream: number, content: string, flags = 0): Buffer =>
  buildFrame(FrameType.data, flags, stream, toBuffer(content));
const resetFrame = (stream: number): Buffer =>
  buildFrame(FrameType.resetStream, 0, stream, uint32(Http2Code.cancelled));
const windowUpdate = (stream: number, bytes: number): Buffer =>
  buildFrame(FrameType.windowUpdate, 0, stream, uint32(bytes));
const PSEUDO_HEADER_NAMES = REQUEST.map(({ name }) => name);

/** Encodes a valid request with additional header fields. */
function encodeRequestWithFields(...fields: readonly HeaderField[]): Buffer {
  return buildHeaders(1, endStream, [...REQUEST, ...fields]);
}

describe('the server keeps the connection open after', () => {
  test.each<[string, Buffer[], string[]]>([
    [
      '§4.1 a frame of unknown type, with unknown flags',
      [buildFrame(22, 255, 7, toBuffer('?')), buildHeaders(1)],
      ['1 open'],
    ],
    ['§4.1 a reserved bit', [buildFrame(FrameType.ping, 0, 2 ** 31, Buffer.alloc(8)), buildHeaders(1)], ['1 open']],
    [
      '§5.1 PRIORITY on an idle stream',
      [buildFrame(FrameType.priority, 0, 9, Buffer.alloc(5)), buildHeaders(1)],
      ['1 open'],
    ],
    [
      '§5.1 WINDOW_UPDATE after the end of a request',
      [buildHeaders(1, endStream), windowUpdate(1, 5)],
      ['1 open', '1 end'],
    ],
    [
      '§5.1 WINDOW_UPDATE and RST_STREAM on a closed stream',
      [buildHeaders(1), resetFrame(1), windowUpdate(1, 5), resetFrame(1)],
      ['1 open', '1 close'],
    ],
    ['§6.1 padded data', [buildHeaders(1), dataFrame(1, '\x02abc\0\0', padded)], ['1 open', '1 data 3']],
    [
      '§6.1 DATA that contains only padding',
      [buildHeaders(1), dataFrame(1, '\x02\0\0', padded), dataFrame(1, '', endStream)],
      ['1 open', '1 end'],
    ],
    [
      '§6.2 padded HEADERS with a priority',
      [
        buildFrame(
          FrameType.headers,
          endHeaders | padded | priority,
          1,
          Buffer.concat([toBuffer('\x01\0\0\0\0\0'), encodeFields(REQUEST), toBuffer('\0')]),
        ),
      ],
      ['1 open'],
    ],
    ['§6.5 an unknown setting', [buildSettings([99, 7]), buildHeaders(1)], ['1 open']],
    [
      '§6.8 GOAWAY from a client',
      [buildHeaders(1), buildFrame(FrameType.goAway, 0, 0, Buffer.alloc(8)), dataFrame(1, 'abc')],
      ['1 open', '1 data 3'],
    ],
    [
      '§6.10 a header block in three frames',
      [
        buildFrame(FrameType.headers, endStream, 1, encodeFields(REQUEST.slice(0, 1))),
        buildFrame(FrameType.continuation, 0, 1),
        buildFrame(FrameType.continuation, endHeaders, 1, encodeFields(REQUEST.slice(1))),
      ],
      ['1 open', '1 end'],
    ],
    [
      '§8.1 trailers',
      [buildHeaders(1), dataFrame(1, 'abc'), buildHeaders(1, endStream, [{ name: 'a', value: 'b' }])],
      ['1 open', '1 data 3', '1 head a', '1 end'],
    ],
  ])('%s', (_name, parts, events) => {
    const connection = openTestConnection();
    expect(findGoAwayCode(connection.send(...parts))).toBeUndefined();
    expect(connection.events.map((event) => event.replace(/ \/.*/, ''))).toEqual(events);
  });
});

const { protocol, frameSize, flowControl, streamClosed, compression, cancelled } = Http2Code;

describe('the server closes the connection after', () => {
  test.each<[string, Buffer[], number]>([
    [
      '§4.2 a frame that is too large',
      [buildHeaders(1), buildFrame(FrameType.data, 0, 1, Buffer.alloc(16_385))],
      frameSize,
    ],
    ['§4.3 a header block that is interrupted', [buildFrame(FrameType.headers, 0, 1), dataFrame(1, 'a')], protocol],
    [
      '§4.3 HEADERS of another stream within a header block',
      [buildFrame(FrameType.headers, 0, 1), buildHeaders(3)],
      protocol,
    ],
    [
      '§5.5 an unknown frame within a header block',
      [buildFrame(FrameType.headers, 0, 1), buildFrame(22, 0, 1)],
      protocol,
    ],
    ['§5.1 DATA on an idle stream', [dataFrame(1, 'a')], protocol],
    ['§5.1 RST_STREAM on an idle stream', [resetFrame(1)], protocol],
    ['§5.1 WINDOW_UPDATE on an idle stream', [windowUpdate(1, 5)], protocol],
    ['§5.1 DATA after the end of a request', [buildHeaders(1, endStream), dataFrame(1, 'a')], streamClosed],
    [
      '§5.1 HEADERS after the end of a request',
      [buildHeaders(1, endStream), buildHeaders(1, endStream, [])],
      streamClosed,
    ],
    ['§5.1.1 a request with an even stream id', [buildHeaders(2)], protocol],
    ['§6.1 DATA on stream 0', [dataFrame(0, 'a')], protocol],
    ['§6.1 more padding than data', [buildHeaders(1), dataFrame(1, '\x04abc', padded)], protocol],
    ['§6.1 padding without its length', [buildHeaders(1), dataFrame(1, '', padded)], protocol],
    ['§6.2 HEADERS on stream 0', [buildHeaders(0)], protocol],
    ['§6.3 PRIORITY on stream 0', [buildFrame(FrameType.priority, 0, 0, Buffer.alloc(5))], protocol],
    ['§6.3 PRIORITY of four bytes', [buildFrame(FrameType.priority, 0, 1, Buffer.alloc(4))], frameSize],
    ['§6.4 RST_STREAM on stream 0', [resetFrame(0)], protocol],
    [
      '§6.4 RST_STREAM of three bytes',
      [buildHeaders(1), buildFrame(FrameType.resetStream, 0, 1, Buffer.alloc(3))],
      frameSize,
    ],
    ['§6.5 SETTINGS on a stream', [buildFrame(FrameType.settings, 0, 1)], protocol],
    ['§6.5 SETTINGS of five bytes', [buildFrame(FrameType.settings, 0, 0, Buffer.alloc(5))], frameSize],
    [
      '§6.5 a SETTINGS acknowledgement with a payload',
      [buildFrame(FrameType.settings, ack, 0, Buffer.alloc(6))],
      frameSize,
    ],
    ['§6.5.2 ENABLE_PUSH that is neither 0 nor 1', [buildSettings([Setting.enablePush, 2])], protocol],
    [
      '§6.5.2 INITIAL_WINDOW_SIZE above the maximum',
      [buildSettings([Setting.initialWindowSize, 2 ** 31])],
      flowControl,
    ],
    ['§6.5.2 MAX_FRAME_SIZE below the minimum', [buildSettings([Setting.maxFrameSize, 16_383])], protocol],
    ['§6.5.2 MAX_FRAME_SIZE above the maximum', [buildSettings([Setting.maxFrameSize, 2 ** 24])], protocol],
    ['§6.6 PUSH_PROMISE from a client', [buildFrame(FrameType.pushPromise, endHeaders, 1, uint32(2))], protocol],
    ['§6.7 PING on a stream', [buildFrame(FrameType.ping, 0, 1, Buffer.alloc(8))], protocol],
    ['§6.7 PING of six bytes', [buildFrame(FrameType.ping, 0, 0, Buffer.alloc(6))], frameSize],
    ['§6.8 GOAWAY on a stream', [buildFrame(FrameType.goAway, 0, 1, Buffer.alloc(8))], protocol],
    ['§6.8 GOAWAY that is too short', [buildFrame(FrameType.goAway, 0, 0, Buffer.alloc(7))], frameSize],
    ['§6.9 WINDOW_UPDATE of zero for the connection', [windowUpdate(0, 0)], protocol],
    ['§6.9 WINDOW_UPDATE of zero for a stream', [buildHeaders(1), windowUpdate(1, 0)], protocol],
    ['§6.9 WINDOW_UPDATE of three bytes', [buildFrame(FrameType.windowUpdate, 0, 0, Buffer.alloc(3))], frameSize],
    ['§6.9.1 a connection window above 2^31 - 1', [windowUpdate(0, 2 ** 31 - 1)], flowControl],
    ['§6.9.1 a stream window above 2^31 - 1', [buildHeaders(1), windowUpdate(1, 2 ** 31 - 1)], flowControl],
    [
      '§6.9.2 SETTINGS that raise a stream window above 2^31 - 1',
      [buildHeaders(1), windowUpdate(1, 2 ** 31 - 65_536), buildSettings([Setting.initialWindowSize, 65_536])],
      flowControl,
    ],
    [
      '§6.10 CONTINUATION outside a header block',
      [buildHeaders(1), buildFrame(FrameType.continuation, endHeaders, 1)],
      protocol,
    ],
    [
      '§8.1 trailers that do not end the stream',
      [buildHeaders(1), buildHeaders(1, 0, [{ name: 'a', value: 'b' }])],
      protocol,
    ],
    [
      '§8.1 trailers with a :path field',
      [buildHeaders(1), buildHeaders(1, endStream, [{ name: ':path', value: '/' }])],
      protocol,
    ],
    ['§8.2.1 an uppercase header name', [encodeRequestWithFields({ name: 'Abc', value: '' })], protocol],
    ['§8.2.1 a line break in a value', [encodeRequestWithFields({ name: 'a', value: 'b\r\nc: d' })], protocol],
    [
      'RFC 7541 §2.3.3 an index beyond both tables',
      [buildFrame(FrameType.headers, endHeaders, 1, Buffer.of(0xff, 0))],
      compression,
    ],
    ['RFC 7541 §6.1 index 0', [buildFrame(FrameType.headers, endHeaders, 1, Buffer.of(0x80))], compression],
  ])('%s', (_name, parts, code) => {
    const connection = openTestConnection();
    expect(findGoAwayCode(connection.send(...parts))).toBe(code);
    // Later frames are ignored.
    const eventsBefore = [...connection.events];
    expect(connection.send(buildHeaders(99))).toEqual([]);
    expect(connection.events).toEqual(eventsBefore);
    expect(connection.socket.writableEnded).toBe(true);
    connection.socket.destroy();
  });
});

describe('the server keeps the connection open, but rejects a request', () => {
  const path = { name: ':path', value: '/' };
  test.each<[string, readonly HeaderField[]]>([
    ...PSEUDO_HEADER_NAMES.map((name): [string, readonly HeaderField[]] => [
      `§8.3.1 without ${name}`,
      REQUEST.filter((field) => field.name !== name),
    ]),
    ['§8.3.1 with an empty path', [...REQUEST.slice(0, 2), { name: ':path', value: '' }]],
    ['§8.3 with two paths', [...REQUEST, path]],
    ['§8.3 with a path after regular fields', [...REQUEST.slice(0, 2), { name: 'a', value: 'b' }, path]],
    ['§8.3 with the :status field of a response', [...REQUEST, { name: ':status', value: '200' }]],
    ['§8.3 with an unknown pseudo-header field', [...REQUEST, { name: ':unknown', value: '' }]],
    ['§8.2.2 with a connection-specific field', [...REQUEST, { name: 'connection', value: 'close' }]],
    ['§8.2.2 with a TE field other than "trailers"', [...REQUEST, { name: 'te', value: 'gzip' }]],
  ])('%s', (_name, fields) => {
    const connection = openTestConnection();
    const frames = connection.send(buildHeaders(1, endStream, fields), buildHeaders(3, endStream));
    expect(frames).toMatchObject([{ type: FrameType.resetStream, stream: 1, payload: uint32(protocol) }]);
    expect(connection.events).toEqual(['3 open /etcdserverpb.KV/Put', '3 end']);
  });
});

test.each(['http://127.0.0.1:2379', '#initially=[127.0.0.1:2379]', 'a b', ''])(
  'any authority is accepted, since etcd’s clients send arbitrary ones: %j',
  (value) => {
    const connection = openTestConnection();
    expect(connection.send(encodeRequestWithFields({ name: ':authority', value }))).toEqual([]);
    expect(connection.events).toEqual(['1 open /etcdserverpb.KV/Put', '1 end']);
  },
);

test('§5.1 frames that a client sends on a stream after the response has ended are ignored', () => {
  const connection = openTestConnection();
  connection.send(buildHeaders(1));
  connection.streams.get(1)?.end();
  expect(connection.read().map(({ type }) => type)).toEqual([FrameType.data, FrameType.resetStream]);
  expect(connection.send(dataFrame(1, 'late'), buildHeaders(1, endStream, []), buildHeaders(3))).toEqual([]);
  expect(connection.events).toEqual(['1 open /etcdserverpb.KV/Put', '1 close', '3 open /etcdserverpb.KV/Put']);
});

describe('§3.4 the connection preface', () => {
  test('may arrive byte by byte', () => {
    const connection = new TestConnection();
    for (const byte of Buffer.concat([PREFACE, buildSettings(), buildHeaders(1, endStream)])) {
      connection.send(Buffer.of(byte));
    }
    expect(connection.events).toEqual(['1 open /etcdserverpb.KV/Put', '1 end']);
  });

  test('is rejected as soon as its first bytes are wrong', () => {
    expect(findGoAwayCode(new TestConnection().send(toBuffer('GET / HTTP/1.1')))).toBe(protocol);
  });

  test('must be followed by SETTINGS', () => {
    expect(findGoAwayCode(new TestConnection().send(PREFACE, buildHeaders(1)))).toBe(protocol);
  });
});

test('§6.5.3 settings and pings are acknowledged in order', () => {
  const frames = openTestConnection().send(
    buildFrame(FrameType.ping, 0, 0, toBuffer('12345678')),
    buildSettings([Setting.maxConcurrentStreams, 1]),
    buildFrame(FrameType.ping, ack, 0, Buffer.alloc(8)),
  );
  expect(frames.map(({ type, flags }) => [type, flags])).toEqual([
    [FrameType.ping, ack],
    [FrameType.settings, ack],
  ]);
  expect(frames[0]?.payload.toString()).toBe('12345678');
});

test('§6.9 data is sent only when the flow-control window is positive, even if SETTINGS have made it negative', () => {
  const connection = openTestConnection();
  connection.send(buildSettings([Setting.initialWindowSize, 5]), buildHeaders(1, endStream));
  const stream = connection.streams.get(1);
  stream?.write(toBuffer('abcdefghijkl'));
  stream?.end();
  // Returns the payloads of the DATA frames that the server sends, joined by "|". A "." marks the end of the stream.
  const sendAndReadData = (...parts: readonly Buffer[]): string =>
    connection
      .send(...parts)
      .filter(({ type }) => type === FrameType.data)
      .map(({ payload, flags }) => payload.toString() + (flags === endStream ? '.' : ''))
      .join('|');
  expect(sendAndReadData()).toBe('abcde');
  expect(sendAndReadData(buildSettings([Setting.initialWindowSize, 2]))).toBe('');
  expect(sendAndReadData(windowUpdate(1, 3))).toBe('');
  expect(sendAndReadData(windowUpdate(1, 1))).toBe('f');
  expect(sendAndReadData(buildSettings([Setting.initialWindowSize, 100]))).toBe('ghijkl|.');
});

test.each(['write', 'end', 'reset'] as const)(
  'onDrained is called once the buffered data has been sent, and may then call %s()',
  (method) => {
    const connection = openTestConnection();
    connection.send(buildSettings([Setting.initialWindowSize, 5]), buildHeaders(1, endStream));
    const stream = defined(connection.streams.get(1), 'stream');
    let drainedCount = 0;
    stream.onDrained = () => {
      drainedCount += 1;
      if (method === 'write') stream.write(toBuffer('!'));
      else if (method === 'end') stream.end();
      else stream.reset(cancelled);
    };
    stream.write(toBuffer('12345'));
    expect(drainedCount).toBe(0);
    stream.write(toBuffer('6789'));
    if (method !== 'write') stream.end(encodeFields([{ name: 'a', value: 'b' }]));
    const types = connection.send(windowUpdate(1, 5)).map(({ type }) => type);
    const lastType = { write: FrameType.data, end: FrameType.headers, reset: FrameType.resetStream }[method];
    expect(types).toEqual([FrameType.data, FrameType.data, lastType]);
    expect(drainedCount).toBe(1);
  },
);

test('RFC 7541 §4.2 a smaller table size is acknowledged at the start of the next header block', () => {
  const connection = openTestConnection();
  connection.send(
    buildSettings([Setting.headerTableSize, 100]),
    buildHeaders(1, endStream),
    buildHeaders(3, endStream),
  );
  for (const id of [1, 3]) connection.streams.get(id)?.end(encodeFields([{ name: ':status', value: '200' }]));
  // 0x20 sets the size of the dynamic table to 0, and 0x88 is ":status: 200".
  expect(connection.read().map(({ payload }) => [...payload])).toEqual([[0x20, 0x88], [0x88]]);
});

test('§6.10 long header fields are split into HEADERS and CONTINUATION frames', () => {
  const connection = openTestConnection();
  connection.send(buildHeaders(1, endStream));
  const fields = encodeFields([{ name: 'a', value: 'x'.repeat(40_000) }]);
  connection.streams.get(1)?.end(fields);
  const frames = connection.read();
  expect(frames.map(({ type, flags }) => [type, flags])).toEqual([
    [FrameType.headers, endStream],
    [FrameType.continuation, 0],
    [FrameType.continuation, endHeaders],
  ]);
  expect(Buffer.concat(frames.map(({ payload }) => payload)).equals(fields)).toBe(true);
});

test('a large response is sent in pieces, interleaved with other responses', async () => {
  const connection = openTestConnection();
  connection.send(
    buildSettings([Setting.initialWindowSize, 2 ** 30]),
    windowUpdate(0, 2 ** 30),
    buildHeaders(1, endStream),
    buildHeaders(3, endStream),
  );
  const [largeStream, smallStream] = [connection.streams.get(1), connection.streams.get(3)];
  let drainedCount = 0;
  const writeMore = (): void => {
    drainedCount += 1;
    if (drainedCount < 3) largeStream?.write(Buffer.alloc(1_000_000));
  };
  if (largeStream !== undefined) largeStream.onDrained = writeMore;
  largeStream?.write(Buffer.alloc(5_000_000));
  smallStream?.write(Buffer.alloc(10));
  smallStream?.end();
  const bytesPerTurn: number[] = [];
  let turnsUntilSmallResponse = -1;
  for (let turn = 0; turn < 200; turn++) {
    const frames = connection.read();
    bytesPerTurn.push(frames.reduce((sum, { payload }) => sum + payload.length, 0));
    if (frames.some(({ stream }) => stream === 3)) turnsUntilSmallResponse = bytesPerTurn.length;
    await new Promise((resolve) => void setImmediate(resolve));
  }
  expect(Math.max(...bytesPerTurn)).toBeLessThan(300_000);
  // The total is the first 5 MB, two further writes of 1 MB, and the small response.
  expect(bytesPerTurn.reduce((sum, bytes) => sum + bytes)).toBe(7_000_010);
  // The small response is sent in the second event loop turn that has any output.
  expect(bytesPerTurn.slice(0, turnsUntilSmallResponse).filter((bytes) => bytes > 0)).toHaveLength(2);
});

describe('large payloads', () => {
  test('reach the socket uncopied, and count with their whole buffer until it has sent them', () => {
    const connection = openTestConnection({}, false);
    connection.send(buildHeaders(1));
    const write = vi.spyOn(connection.socket, 'write');
    const response = new Uint8Array(1_000_000).fill(7);
    defined(connection.streams.get(1), 'stream').write(response);

    // The window admits only the first frames, and the reset drops all others.
    connection.send(buildFrame(FrameType.resetStream, 0, 1, uint32(Http2Code.cancelled)));
    expect(write.mock.calls.filter(([chunk]) => isBytes(chunk) && chunk.buffer === response.buffer)).toHaveLength(4);
    expect(connection.server.unsentBytes).toBeGreaterThanOrEqual(response.length);

    // Later frames must not overwrite the headers that still wait in the socket.
    for (let i = 0; i < 10; i++) connection.send(buildFrame(FrameType.ping, 0, 0, Buffer.alloc(8)));
    for (let i = 0; i < write.mock.calls.length + 2; i++) connection.drain();
    const payloads = connection.read().flatMap(({ type, payload }) => (type === FrameType.data ? [payload] : []));
    expect(Buffer.concat(payloads).equals(response.subarray(0, 65_535))).toBe(true);
    expect(connection.server.unsentBytes).toBe(0);
  });

  test('count once, however many writes the windows of the client cut them into', () => {
    const connection = openTestConnection({}, false);
    connection.send(buildHeaders(1));
    const response = new Uint8Array(1_000_000);
    defined(connection.streams.get(1), 'stream').write(response);
    for (let i = 0; i < 40; i++) connection.send(windowUpdate(0, 4096), windowUpdate(1, 4096));
    expect(connection.server.unsentBytes).toBeLessThan(1.1 * response.length);

    connection.send(resetFrame(1));
    while (connection.socket.writableLength > 0) {
      expect(connection.server.unsentBytes).toBeGreaterThanOrEqual(response.length);
      connection.drain();
    }
    connection.drain();
    expect(connection.server.unsentBytes).toBe(0);
  });

  test.for([0, 1])('are joined from slices with %i bytes between them, and copied only if need be', (gapBytes) => {
    const received: Uint8Array[] = [];
    const onData = (chunk: Uint8Array): void => void received.push(chunk);
    const connection = openTestConnection({ onRequest: () => ({ ...IGNORE_STREAM, onData }) });
    connection.send(buildHeaders(1));
    const payload = Buffer.alloc(16_000, 'abc');
    const frame = buildFrame(FrameType.data, 0, 1, payload);
    const input = Buffer.alloc(frame.length + gapBytes);
    frame.copy(input, 0, 0, 4096);
    frame.copy(input, 4096 + gapBytes, 4096);

    connection.socket.emit('data', input.subarray(0, 4096));
    connection.socket.emit('data', input.subarray(4096 + gapBytes));
    expect(Buffer.concat(received).equals(payload)).toBe(true);
    expect(received[0]?.buffer === input.buffer).toBe(gapBytes === 0);
  });
});
