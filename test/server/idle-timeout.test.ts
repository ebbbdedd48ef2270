/** Tests when the counters of a socket mark a client as stalled or idle. */
import { expect, test } from 'vitest';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { IdleTimeout } from '../../src/server/idle-timeout.ts';

/** Checks a client that neither reads nor writes every 10 ms. Returns the first state detected, and its time. */
function detectIdleState(writableLengthAt: (nowMs: number) => number, untilMs: number): string | undefined {
  let nowMs = 0;
  const limits = { ...SERVER_LIMITS, writeStallMs: 100, idleMs: 500 };
  const socket = { bytesRead: 0, bytesWritten: 0, writableLength: 0 };
  const pace = new IdleTimeout(socket, { limits, nowMs: () => nowMs });
  for (; nowMs <= untilMs; nowMs += 10) {
    socket.writableLength = writableLengthAt(nowMs);
    socket.bytesWritten = socket.writableLength;
    const found = pace.check();
    if (found !== undefined) return `${found} at ${nowMs}`;
  }
  return undefined;
}

test('a client is stalled some time after output has begun to wait for it', () => {
  expect(detectIdleState((nowMs) => (nowMs < 400 ? 0 : 7), 1000)).toBe('stalled at 510');
});

test('a response that was just written does not count as a stall, even after a long silence', () => {
  expect(detectIdleState((nowMs) => (nowMs === 400 ? 7 : 0), 490)).toBeUndefined();
});

test('a client is silent when there is no traffic in either direction', () => {
  expect(detectIdleState(() => 0, 1000)).toBe('silent at 510');
});
