/** Tests known attacks on HTTP/2 servers. Each attack must hit a limit, and must not affect other connections. */

import { describe, expect, test, vi } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { Flag, FrameType, Http2Code, Setting } from '../../../src/net/http2/frames.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import {
  type TestConnection,
  REQUEST,
  findGoAwayCode,
  buildFrame,
  openTestConnection,
  buildHeaders,
  buildSettings,
  uint32,
} from '../../support/http2-frames.ts';

const { enhanceYourCalm, cancelled, refusedStream } = Http2Code;
const { endHeaders, endStream } = Flag;
const ping = buildFrame(FrameType.ping, 0, 0, Buffer.alloc(8));
const windowUpdate = buildFrame(FrameType.windowUpdate, 0, 0, uint32(1));
const RESPONSE = encodeFields([{ name: ':status', value: '200' }]);

/** `flood()` sends this many frames at a time. */
const BATCH_SIZE = 50;

/**
 * Sends a frame repeatedly, at most `countMax` times. Returns how many were sent before the connection ended, and the
 * GOAWAY code.
 */
function flood(
  connection: TestConnection,
  countMax: number,
  createFrame: (i: number) => Buffer,
): readonly [count: number, code: number | undefined] {
  for (let i = 0; i < countMax; i += BATCH_SIZE) {
    const batch = Array.from({ length: BATCH_SIZE }, (_, k) => createFrame(i + k));
    const code = findGoAwayCode(connection.send(...batch));
    if (code !== undefined) return [i + BATCH_SIZE, code];
  }
  return [countMax, undefined];
}

describe('a flood of frames', () => {
  test('of settings visits the open streams only if their windows change, and then only a few times', () => {
    const connection = openTestConnection();
    connection.send(...Array.from({ length: 10_000 }, (_, i) => buildHeaders(1 + 2 * i)));
    const adjustWindow = vi.spyOn(defined(connection.streams.get(1), 'first stream'), 'adjustWindow');
    connection.send(buildSettings(), buildSettings([Setting.initialWindowSize, 65_535]));
    expect(adjustWindow).not.toHaveBeenCalled();

    const startMs = performance.now();
    const [, code] = flood(connection, 200, (i) => buildSettings([Setting.initialWindowSize, i]));
    const elapsedSeconds = (performance.now() - startMs) / 1000;
    expect(code).toBe(enhanceYourCalm);
    // The budget allows nine changes, and is refilled once by the time before the flood, and then by one each second.
    expect(adjustWindow.mock.calls.length).toBeLessThan(20 + elapsedSeconds);
  });

  test.each<[string, number, (i: number) => Buffer]>([
    ['pings (CVE-2019-9512)', 10_000, () => ping],
    ['settings (CVE-2019-9515)', 100, () => buildSettings()],
    ['empty data (CVE-2019-9518)', 10_000, () => buildFrame(FrameType.data, 0, 1)],
    ['priorities (CVE-2019-9513)', 10_000, () => buildFrame(FrameType.priority, 0, 1, Buffer.alloc(5))],
    ['window updates of one byte', 10_000, () => windowUpdate],
    ['frames of unknown types', 10_000, () => buildFrame(99, 0, 1)],
    [
      'resets (CVE-2023-44487)',
      2_000,
      (i) =>
        Buffer.concat([buildHeaders(3 + 2 * i), buildFrame(FrameType.resetStream, 0, 3 + 2 * i, uint32(cancelled))]),
    ],
  ])('closes the connection: %s', (_name, budget, createFrame) => {
    const startMs = performance.now();
    const connection = openTestConnection();
    connection.send(buildHeaders(1));
    const [sentCount, code] = flood(connection, 50 * budget, createFrame);
    expect(code).toBe(enhanceYourCalm);
    expect(sentCount).toBeGreaterThan(budget * 0.9);
    // The server allows `budget` such frames at once, and one more for each millisecond that passes.
    expect(sentCount).toBeLessThan(budget + BATCH_SIZE + performance.now() - startMs);
    expect(connection.events).toContain('1 close');
  });

  test('does not close the connection if it only cancels calls that already have a response, such as watches', () => {
    const connection = openTestConnection();
    const ids = Array.from({ length: 10_000 }, (_, i) => 1 + 2 * i);
    connection.send(...ids.map((id) => buildHeaders(id)));
    for (const stream of connection.streams.values()) stream.sendHeaders(RESPONSE);
    const resets = ids.map((id) => buildFrame(FrameType.resetStream, 0, id, uint32(cancelled)));
    expect(findGoAwayCode(connection.send(...resets))).toBeUndefined();
    expect(connection.events.at(-1)).toBe('19999 close');
  });

  test('does not close the connection if responses are sent meanwhile, since each response raises the allowed number of frames', () => {
    const connection = openTestConnection();
    const [, code] = flood(connection, 8000, (i) => {
      if (i % BATCH_SIZE === 0) for (const stream of connection.streams.values()) stream.end(RESPONSE);
      return Buffer.concat([buildHeaders(1 + 2 * i, endStream), ping, ping, windowUpdate]);
    });
    expect(code).toBeUndefined();
  });
});

describe('a request that provokes the server into resetting its stream', () => {
  test.each<[string, Buffer]>([
    ['a window update of zero', buildFrame(FrameType.windowUpdate, 0, 1, uint32(0))],
    ['a window that is too large', buildFrame(FrameType.windowUpdate, 0, 1, uint32(2 ** 31 - 1))],
    ['data after the end of the stream', buildFrame(FrameType.data, 0, 1, Buffer.alloc(1))],
    ['a PRIORITY frame that is too short', buildFrame(FrameType.priority, 0, 1, Buffer.alloc(4))],
  ])('cannot bypass the rate limit on stream resets (CVE-2025-8671): %s', (_name, invalidFrame) => {
    // The server closes the connection instead of resetting the stream.
    expect(findGoAwayCode(openTestConnection().send(buildHeaders(1, endStream), invalidFrame))).toBeDefined();
  });

  test('counts towards the rate limit on stream resets if it is malformed', () => {
    const [, code] = flood(openTestConnection(), 50_000, (i) => buildHeaders(1 + 2 * i, endStream, []));
    expect(code).toBe(enhanceYourCalm);
  });
});

describe('header fields', () => {
  test('cannot be extended forever with CONTINUATION frames (CVE-2024-27316)', () => {
    const connection = openTestConnection();
    connection.send(buildFrame(FrameType.headers, 0, 1, encodeFields(REQUEST)));
    const field = encodeFields([{ name: 'a', value: 'x'.repeat(1000) }]);
    const [count, code] = flood(connection, 1000, () => buildFrame(FrameType.continuation, 0, 1, field));
    // The second batch exceeds the limit of 64 KiB of header fields.
    expect([count, code]).toEqual([2 * BATCH_SIZE, enhanceYourCalm]);
  });

  test('cannot be extended forever with empty CONTINUATION frames', () => {
    const connection = openTestConnection();
    connection.send(buildFrame(FrameType.headers, 0, 1));
    expect(flood(connection, 1000, () => buildFrame(FrameType.continuation, 0, 1))[1]).toBe(enhanceYourCalm);
  });

  test('cannot be amplified by short references to a large field', () => {
    const connection = openTestConnection();
    // The block adds a field of 4,000 bytes to the table, and then refers to it with one byte each time.
    const largeField = Buffer.concat([Buffer.of(0x40, 1, 97, 0x7f, 0xa1, 0x1e), Buffer.alloc(4000, 'x')]);
    const bomb = Buffer.concat([largeField, Buffer.alloc(10_000, 0x80 | 62)]);
    expect(findGoAwayCode(connection.send(buildFrame(FrameType.headers, endHeaders, 1, bomb)))).toBe(enhanceYourCalm);
  });
});

describe('a client that reads nothing', () => {
  test('makes the server buffer only the responses, which `unsentBytes` reports, until the client resets the stream', () => {
    const connection = openTestConnection();
    connection.send(buildSettings([Setting.initialWindowSize, 0]), buildHeaders(1, endStream));
    const stream = connection.streams.get(1);
    stream?.write(Buffer.alloc(1_000_000));
    stream?.write(Buffer.alloc(500_000));
    expect(connection.read()).toEqual([]);
    expect([stream?.unsentBytes, connection.server.unsentBytes]).toEqual([1_500_000, 1_500_000]);
    connection.send(buildFrame(FrameType.resetStream, 0, 1, uint32(cancelled)));
    expect(connection.server.unsentBytes).toBe(0);
  });

  test('causes at most one chunk of a response to be buffered in the socket', () => {
    const connection = openTestConnection({}, false);
    connection.drain();
    connection.send(
      buildSettings([Setting.initialWindowSize, 2 ** 31 - 1]),
      buildFrame(FrameType.windowUpdate, 0, 0, uint32(2 ** 30)),
      buildHeaders(1, endStream),
    );
    connection.streams.get(1)?.write(Buffer.alloc(50_000_000));
    connection.server.flush();
    expect(connection.socket.writableLength).toBeLessThan(300_000);
  });

  test('cannot make small responses pile up', () => {
    const connection = openTestConnection({}, false);
    connection.send(buildSettings([Setting.initialWindowSize, 1_000_000]));
    // Each request gets response headers, which are not subject to flow control.
    const fields = encodeFields([{ name: 'a', value: 'x'.repeat(16_000) }]);
    const [, code] = flood(connection, 2000, (i) => {
      if (i % BATCH_SIZE === 0) for (const stream of connection.streams.values()) stream.end(fields);
      return buildHeaders(1 + 2 * i, endStream);
    });
    expect(connection.socket.writableLength).toBeLessThan(18_000_000);
    expect(connection.events.at(-1)).toContain('close');
    expect(code).toBeUndefined();
    connection.socket.destroy();
  });
});

test('streams above the limit get REFUSED_STREAM, so that a client may retry', () => {
  const connection = openTestConnection();
  // The limit is 10,000 open streams.
  connection.send(...Array.from({ length: 10_000 }, (_, i) => buildHeaders(1 + 2 * i)));
  expect(connection.send(buildHeaders(20_001))).toMatchObject([
    { type: FrameType.resetStream, payload: uint32(refusedStream) },
  ]);
  connection.streams.get(1)?.reset(cancelled);
  connection.send(buildHeaders(20_003));
  expect(connection.events.at(-1)).toMatch(/^20003 open/);
});

test('a stream that exceeds its flow-control window closes the connection', () => {
  const connection = openTestConnection();
  connection.send(buildHeaders(1), buildHeaders(3));
  connection.streams.get(1)?.pause();
  // The client sends one byte more than the window of 4 MiB.
  const parts = Array.from({ length: 256 }, () => buildFrame(FrameType.data, 0, 1, Buffer.alloc(16_384)));
  expect(findGoAwayCode(connection.send(...parts))).toBeUndefined();
  expect(findGoAwayCode(connection.send(buildFrame(FrameType.data, 0, 1, Buffer.alloc(1))))).toBe(
    Http2Code.flowControl,
  );
});
