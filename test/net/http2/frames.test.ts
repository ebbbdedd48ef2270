/** Tests how a server responds to each kind of valid or invalid frame. The titles cite the sections of RFC 9113 and RFC 7541. */
import { describe, expect, test } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import { type HeaderField, Flag, FrameType, Http2Code, Setting } from '../../../src/net/http2/frames.ts';
import {
  Conversation,
  PREFACE,
  REQUEST,
  findEndCode,
  frame,
  openConversation,
  head,
  settings,
  uint32,
} from '../../support/http2-frames.ts';

const { endStream, endHeaders, padded, priority, ack } = Flag;
const text = (value: string): Buffer => Buffer.from(value);
const data = (stream: number, content: string, flags = 0): Buffer =>
  frame(FrameType.data, flags, stream, text(content));
const reset = (stream: number): Buffer =>
  frame(FrameType.resetStream, 0, stream, uint32(Http2Code.cancelled));
const widen = (stream: number, bytes: number): Buffer =>
  frame(FrameType.windowUpdate, 0, stream, uint32(bytes));
const first = REQUEST.map(({ name }) => name);

/** Encodes a request with unusual header fields. */
function encodeUnusualRequest(...fields: readonly HeaderField[]): Buffer {
  return head(1, endStream, [...REQUEST, ...fields]);
}

describe('keeps the connection open after', () => {
  test.each<[string, Buffer[], string[]]>([
    ['§4.1 a frame of unknown type, with unknown flags', [frame(22, 255, 7, text('?')), head(1)], ['1 open']],
    ['§4.1 a reserved bit', [frame(FrameType.ping, 0, 2 ** 31, Buffer.alloc(8)), head(1)], ['1 open']],
    [
      '§5.1 a priority of a stream that nobody has opened',
      [frame(FrameType.priority, 0, 9, Buffer.alloc(5)), head(1)],
      ['1 open'],
    ],
    [
      '§5.1 a window that is widened after the end of a request',
      [head(1, endStream), widen(1, 5)],
      ['1 open', '1 end'],
    ],
    [
      '§5.1 a window and a reset of a closed stream',
      [head(1), reset(1), widen(1, 5), reset(1)],
      ['1 open', '1 close'],
    ],
    ['§6.1 padded data', [head(1), data(1, '\x02abc\0\0', padded)], ['1 open', '1 data 3']],
    [
      '§6.1 data that are padding alone',
      [head(1), data(1, '\x02\0\0', padded), data(1, '', endStream)],
      ['1 open', '1 end'],
    ],
    [
      '§6.2 a padded head with a priority',
      [
        frame(
          FrameType.headers,
          endHeaders | padded | priority,
          1,
          Buffer.concat([text('\x01\0\0\0\0\0'), encodeFields(REQUEST), text('\0')]),
        ),
      ],
      ['1 open'],
    ],
    ['§6.5 a setting that nobody knows', [settings([99, 7]), head(1)], ['1 open']],
    [
      '§6.8 the farewell of a client',
      [head(1), frame(FrameType.goAway, 0, 0, Buffer.alloc(8)), data(1, 'abc')],
      ['1 open', '1 data 3'],
    ],
    [
      '§6.10 a head in three frames',
      [
        frame(FrameType.headers, endStream, 1, encodeFields(REQUEST.slice(0, 1))),
        frame(FrameType.continuation, 0, 1),
        frame(FrameType.continuation, endHeaders, 1, encodeFields(REQUEST.slice(1))),
      ],
      ['1 open', '1 end'],
    ],
    [
      '§8.1 trailers',
      [head(1), data(1, 'abc'), head(1, endStream, [{ name: 'a', value: 'b' }])],
      ['1 open', '1 data 3', '1 head a', '1 end'],
    ],
  ])('%s', (_name, parts, events) => {
    const conversation = openConversation();
    expect(findEndCode(conversation.send(...parts))).toBeUndefined();
    expect(conversation.events.map((event) => event.replace(/ \/.*/, ''))).toEqual(events);
  });
});

const { protocol, frameSize, flowControl, streamClosed, compression, cancelled } = Http2Code;

describe('ends the connection after', () => {
  test.each<[string, Buffer[], number]>([
    [
      '§4.2 a frame that is too large',
      [head(1), frame(FrameType.data, 0, 1, Buffer.alloc(16_385))],
      frameSize,
    ],
    ['§4.3 a header block that is interrupted', [frame(FrameType.headers, 0, 1), data(1, 'a')], protocol],
    ['§4.3 a header block of another stream in between', [frame(FrameType.headers, 0, 1), head(3)], protocol],
    [
      '§5.5 an unknown frame within a header block',
      [frame(FrameType.headers, 0, 1), frame(22, 0, 1)],
      protocol,
    ],
    ['§5.1 data on a stream that nobody has opened', [data(1, 'a')], protocol],
    ['§5.1 a reset of one', [reset(1)], protocol],
    ['§5.1 a window of one', [widen(1, 5)], protocol],
    ['§5.1 data after the end of a request', [head(1, endStream), data(1, 'a')], streamClosed],
    ['§5.1 a head after it', [head(1, endStream), head(1, endStream, [])], streamClosed],
    ['§5.1.1 a request with an even number', [head(2)], protocol],
    ['§6.1 data on no stream', [data(0, 'a')], protocol],
    ['§6.1 more padding than data', [head(1), data(1, '\x04abc', padded)], protocol],
    ['§6.1 padding without its length', [head(1), data(1, '', padded)], protocol],
    ['§6.2 a head on no stream', [head(0)], protocol],
    ['§6.3 a priority on no stream', [frame(FrameType.priority, 0, 0, Buffer.alloc(5))], protocol],
    ['§6.3 a priority of four bytes', [frame(FrameType.priority, 0, 1, Buffer.alloc(4))], frameSize],
    ['§6.4 a reset on no stream', [reset(0)], protocol],
    [
      '§6.4 a reset of three bytes',
      [head(1), frame(FrameType.resetStream, 0, 1, Buffer.alloc(3))],
      frameSize,
    ],
    ['§6.5 settings on a stream', [frame(FrameType.settings, 0, 1)], protocol],
    ['§6.5 five bytes of settings', [frame(FrameType.settings, 0, 0, Buffer.alloc(5))], frameSize],
    [
      '§6.5 an acknowledgement with settings',
      [frame(FrameType.settings, ack, 0, Buffer.alloc(6))],
      frameSize,
    ],
    ['§6.5.2 pushes that are neither on nor off', [settings([Setting.enablePush, 2])], protocol],
    ['§6.5.2 a window that is too large', [settings([Setting.initialWindowSize, 2 ** 31])], flowControl],
    ['§6.5.2 frames that are too small', [settings([Setting.maxFrameSize, 16_383])], protocol],
    ['§6.5.2 frames that are too large', [settings([Setting.maxFrameSize, 2 ** 24])], protocol],
    ['§6.6 a push', [frame(FrameType.pushPromise, endHeaders, 1, uint32(2))], protocol],
    ['§6.7 a ping on a stream', [frame(FrameType.ping, 0, 1, Buffer.alloc(8))], protocol],
    ['§6.7 a ping of six bytes', [frame(FrameType.ping, 0, 0, Buffer.alloc(6))], frameSize],
    ['§6.8 a farewell on a stream', [frame(FrameType.goAway, 0, 1, Buffer.alloc(8))], protocol],
    ['§6.8 a farewell that is too short', [frame(FrameType.goAway, 0, 0, Buffer.alloc(7))], frameSize],
    ['§6.9 a window that is widened by nothing', [widen(0, 0)], protocol],
    ['§6.9 that of a stream', [head(1), widen(1, 0)], protocol],
    ['§6.9 an update of three bytes', [frame(FrameType.windowUpdate, 0, 0, Buffer.alloc(3))], frameSize],
    ['§6.9.1 a window of more than 2^31 - 1', [widen(0, 2 ** 31 - 1)], flowControl],
    ['§6.9.1 that of a stream', [head(1), widen(1, 2 ** 31 - 1)], flowControl],
    [
      '§6.9.2 that of a stream, by settings',
      [head(1), widen(1, 2 ** 31 - 65_536), settings([Setting.initialWindowSize, 65_536])],
      flowControl,
    ],
    ['§6.10 a continuation of nothing', [head(1), frame(FrameType.continuation, endHeaders, 1)], protocol],
    ['§8.1 a second head that is not the last', [head(1), head(1, 0, [{ name: 'a', value: 'b' }])], protocol],
    ['§8.1 trailers with a path', [head(1), head(1, endStream, [{ name: ':path', value: '/' }])], protocol],
    ['§8.2.1 a name in capitals', [encodeUnusualRequest({ name: 'Abc', value: '' })], protocol],
    ['§8.2.1 a line break in a value', [encodeUnusualRequest({ name: 'a', value: 'b\r\nc: d' })], protocol],
    [
      '7541 §2.3.3 a field that no table has',
      [frame(FrameType.headers, endHeaders, 1, Buffer.of(0xff, 0))],
      compression,
    ],
    ['7541 §6.1 the field 0', [frame(FrameType.headers, endHeaders, 1, Buffer.of(0x80))], compression],
  ])('%s', (_name, parts, code) => {
    const conversation = openConversation();
    expect(findEndCode(conversation.send(...parts))).toBe(code);
    // Later frames are ignored.
    const before = [...conversation.events];
    expect(conversation.send(head(99))).toEqual([]);
    expect(conversation.events).toEqual(before);
    expect(conversation.socket.writableEnded).toBe(true);
    conversation.socket.destroy();
  });
});

describe('rejects only the request, and keeps the connection,', () => {
  const path = { name: ':path', value: '/' };
  test.each<[string, readonly HeaderField[]]>([
    ...first.map((name): [string, readonly HeaderField[]] => [
      `§8.3.1 without ${name}`,
      REQUEST.filter((field) => field.name !== name),
    ]),
    ['§8.3.1 with an empty path', [...REQUEST.slice(0, 2), { name: ':path', value: '' }]],
    ['§8.3 with two paths', [...REQUEST, path]],
    ['§8.3 with a path behind other fields', [...REQUEST.slice(0, 2), { name: 'a', value: 'b' }, path]],
    ['§8.3 with the status of an answer', [...REQUEST, { name: ':status', value: '200' }]],
    ['§8.3 with something unknown', [...REQUEST, { name: ':unknown', value: '' }]],
    ['§8.2.2 that speaks of the connection', [...REQUEST, { name: 'connection', value: 'close' }]],
    ['§8.2.2 that wants more than trailers', [...REQUEST, { name: 'te', value: 'gzip' }]],
  ])('%s', (_name, fields) => {
    const conversation = openConversation();
    const frames = conversation.send(head(1, endStream, fields), head(3, endStream));
    expect(frames).toMatchObject([{ type: FrameType.resetStream, stream: 1, payload: uint32(protocol) }]);
    expect(conversation.events).toEqual(['3 open /etcdserverpb.KV/Put', '3 end']);
  });
});

test.each(['http://127.0.0.1:2379', '#initially=[127.0.0.1:2379]', 'a b', ''])(
  'any authority is accepted, since etcd’s clients send arbitrary ones: %j',
  (value) => {
    const conversation = openConversation();
    expect(conversation.send(encodeUnusualRequest({ name: ':authority', value }))).toEqual([]);
    expect(conversation.events).toEqual(['1 open /etcdserverpb.KV/Put', '1 end']);
  },
);

test('§5.1 frames that a client sends after its response are ignored', () => {
  const conversation = openConversation();
  conversation.send(head(1));
  conversation.streams.get(1)?.end();
  expect(conversation.read().map(({ type }) => type)).toEqual([FrameType.data, FrameType.resetStream]);
  expect(conversation.send(data(1, 'late'), head(1, endStream, []), head(3))).toEqual([]);
  expect(conversation.events).toEqual([
    '1 open /etcdserverpb.KV/Put',
    '1 close',
    '3 open /etcdserverpb.KV/Put',
  ]);
});

describe('§3.4 the connection preface', () => {
  test('may arrive byte by byte', () => {
    const conversation = new Conversation();
    for (const byte of Buffer.concat([PREFACE, settings(), head(1, endStream)]))
      conversation.send(Buffer.of(byte));
    expect(conversation.events).toEqual(['1 open /etcdserverpb.KV/Put', '1 end']);
  });

  test('is validated from its first bytes on', () => {
    expect(findEndCode(new Conversation().send(text('GET / HTTP/1.1')))).toBe(protocol);
  });

  test('must be followed by SETTINGS', () => {
    expect(findEndCode(new Conversation().send(PREFACE, head(1)))).toBe(protocol);
  });
});

test('§6.5.3 settings and pings are acknowledged in order', () => {
  const frames = openConversation().send(
    frame(FrameType.ping, 0, 0, text('12345678')),
    settings([Setting.maxConcurrentStreams, 1]),
    frame(FrameType.ping, ack, 0, Buffer.alloc(8)),
  );
  expect(frames.map(({ type, flags }) => [type, flags])).toEqual([
    [FrameType.ping, ack],
    [FrameType.settings, ack],
  ]);
  expect(frames[0]?.payload.toString()).toBe('12345678');
});

test('§6.9 data waits for the window, even one that has shrunk below zero', () => {
  const conversation = openConversation();
  conversation.send(settings([Setting.initialWindowSize, 5]), head(1, endStream));
  const stream = conversation.streams.get(1);
  stream?.write(text('abcdefghijkl'));
  stream?.end();
  const sent = (...parts: readonly Buffer[]): string =>
    conversation
      .send(...parts)
      .filter(({ type }) => type === FrameType.data)
      .map(({ payload, flags }) => payload.toString() + (flags === endStream ? '.' : ''))
      .join('|');
  expect(sent()).toBe('abcde');
  expect(sent(settings([Setting.initialWindowSize, 2]))).toBe('');
  expect(sent(widen(1, 3))).toBe('');
  expect(sent(widen(1, 1))).toBe('f');
  expect(sent(settings([Setting.initialWindowSize, 100]))).toBe('ghijkl|.');
});

test.each(['write', 'end', 'reset'] as const)(
  'a listener is told when its data has been sent, and may then %s',
  (next) => {
    const conversation = openConversation();
    conversation.send(settings([Setting.initialWindowSize, 5]), head(1, endStream));
    const stream = defined(conversation.streams.get(1), 'stream');
    let count = 0;
    stream.onDrained = () => {
      count += 1;
      if (next === 'write') stream.write(text('!'));
      else if (next === 'end') stream.end();
      else stream.reset(cancelled);
    };
    stream.write(text('12345'));
    expect(count).toBe(0);
    stream.write(text('6789'));
    if (next !== 'write') stream.end(encodeFields([{ name: 'a', value: 'b' }]));
    const types = conversation.send(widen(1, 5)).map(({ type }) => type);
    const last = { write: FrameType.data, end: FrameType.headers, reset: FrameType.resetStream }[next];
    expect(types).toEqual([FrameType.data, FrameType.data, last]);
    expect(count).toBe(1);
  },
);

test('7541 §4.2 a smaller table is acknowledged before the next fields', () => {
  const conversation = openConversation();
  conversation.send(settings([Setting.headerTableSize, 100]), head(1, endStream), head(3, endStream));
  for (const id of [1, 3])
    conversation.streams.get(id)?.end(encodeFields([{ name: ':status', value: '200' }]));
  expect(conversation.read().map(({ payload }) => [...payload])).toEqual([[0x20, 0x88], [0x88]]);
});

test('§6.10 long header fields take several frames', () => {
  const conversation = openConversation();
  conversation.send(head(1, endStream));
  const fields = encodeFields([{ name: 'a', value: 'x'.repeat(40_000) }]);
  conversation.streams.get(1)?.end(fields);
  const frames = conversation.read();
  expect(frames.map(({ type, flags }) => [type, flags])).toEqual([
    [FrameType.headers, endStream],
    [FrameType.continuation, 0],
    [FrameType.continuation, endHeaders],
  ]);
  expect(Buffer.concat(frames.map(({ payload }) => payload)).equals(fields)).toBe(true);
});

test('a large response is sent in pieces, interleaved with other responses', async () => {
  const conversation = openConversation();
  conversation.send(
    settings([Setting.initialWindowSize, 2 ** 30]),
    widen(0, 2 ** 30),
    head(1, endStream),
    head(3, endStream),
  );
  const [large, small] = [conversation.streams.get(1), conversation.streams.get(3)];
  let drainedCount = 0;
  const more = (): void => {
    drainedCount += 1;
    if (drainedCount < 3) large?.write(Buffer.alloc(1_000_000));
  };
  if (large !== undefined) large.onDrained = more;
  large?.write(Buffer.alloc(5_000_000));
  small?.write(Buffer.alloc(10));
  small?.end();
  const pieces: number[] = [];
  let smallAt = -1;
  for (let turn = 0; turn < 200; turn++) {
    const frames = conversation.read();
    pieces.push(frames.reduce((sum, { payload }) => sum + payload.length, 0));
    if (frames.some(({ stream }) => stream === 3)) smallAt = pieces.length;
    await new Promise((resolve) => void setImmediate(resolve));
  }
  expect(Math.max(...pieces)).toBeLessThan(300_000);
  expect(pieces.reduce((sum, bytes) => sum + bytes)).toBe(7_000_010);
  expect(pieces.slice(0, smallAt).filter((bytes) => bytes > 0)).toHaveLength(2);
});
