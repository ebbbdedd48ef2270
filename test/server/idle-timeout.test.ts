/** When a client counts as stalled or silent, by what its socket tells. */
import { expect, test } from 'vitest';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { Pace } from '../../src/server/idle-timeout.ts';

/** A client that reads and says nothing, seen every 10 ms. @returns what was found, and when first */
function paceOf(writableLengthAt: (nowMs: number) => number, untilMs: number): string | undefined {
  let nowMs = 0;
  const limits = { ...SERVER_LIMITS, writeStallMs: 100, idleMs: 500 };
  const socket = { bytesRead: 0, bytesWritten: 0, writableLength: 0 };
  const pace = new Pace(socket, { limits, nowMs: () => nowMs });
  for (; nowMs <= untilMs; nowMs += 10) {
    socket.writableLength = writableLengthAt(nowMs);
    socket.bytesWritten = socket.writableLength;
    const found = pace.look();
    if (found !== undefined) return `${found} at ${nowMs}`;
  }
  return undefined;
}

test('a client is stalled some time after something has begun to wait for it', () => {
  expect(paceOf((nowMs) => (nowMs < 400 ? 0 : 7), 1000)).toBe('stalled at 510');
});

test('an answer that is just on its way is no reason, however long nothing was said before', () => {
  expect(paceOf((nowMs) => (nowMs === 400 ? 7 : 0), 490)).toBeUndefined();
});

test('a client is silent when nothing goes either way', () => {
  expect(paceOf(() => 0, 1000)).toBe('silent at 510');
});
