/** Tests how `IdleTimeout` detects a stalled or idle client from the byte counters of its socket. */

import { expect, test } from 'vitest';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { IdleTimeout } from '../../src/server/idle-timeout.ts';

/**
 * Runs the check every 10 ms for a client that neither reads nor writes. Returns the first state detected, and its
 * time.
 */
function detectIdleState(writableLengthAt: (nowMs: number) => number, untilMs: number): string | undefined {
  let nowMs = 0;
  const limits = { ...SERVER_LIMITS, writeStallMs: 100, idleMs: 500 };
  const socket = { bytesRead: 0, bytesWritten: 0, writableLength: 0 };
  const idleTimeout = new IdleTimeout(socket, { limits, nowMs: () => nowMs });
  for (; nowMs <= untilMs; nowMs += 10) {
    socket.writableLength = writableLengthAt(nowMs);
    socket.bytesWritten = socket.writableLength;
    const state = idleTimeout.check();
    if (state !== undefined) return `${state} at ${nowMs}`;
  }
  return undefined;
}

test('a client counts as stalled once it has left output unread for writeStallMs', () => {
  expect(detectIdleState((nowMs) => (nowMs < 400 ? 0 : 7), 1000)).toBe('stalled at 510');
});

test('a response that was just written does not count as a stall, even after a long idle period', () => {
  expect(detectIdleState((nowMs) => (nowMs === 400 ? 7 : 0), 490)).toBeUndefined();
});

test('a client is idle when there is no traffic in either direction', () => {
  expect(detectIdleState(() => 0, 1000)).toBe('idle at 510');
});
