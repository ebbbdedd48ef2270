/** Tests the MessagePack frames between threads. Every kind of message must survive a round trip. */

import { unpack } from 'msgpackr/unpack';
import { describe, expect, test } from 'vitest';
import { assert } from '../../../src/lib/assert.ts';
import { toLatin1, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import { ENVELOPES_CODEC, envelope } from '../../../src/net/codec.ts';
import { packFrame, unpackFrame } from '../../../src/net/peers/msgpack.ts';
import type { Envelope } from '../../../src/net/protocol.ts';
import { encodeEntries, encodeEntriesInParts, makeEntry } from '../../../src/raft/entry.ts';
import { generateValue } from '../../support/any-value.ts';

const ENTRIES = [8, 9].map((index) => makeEntry({ index, term: 3, kind: 'command', payload: encodeUtf8('x') }));
const APPEND = {
  kind: 'append',
  from: 1,
  to: 2,
  term: 3,
  prev: { index: 7, term: 2 },
  entries: ENTRIES,
  commit: 6,
  round: 5,
} as const;
const ACK: Envelope = { kind: 'snapshotAck', term: 1, transferId: 2, offset: 3 };

function describeKind(sample: Envelope): string {
  if (sample.kind === 'raft') return `raft ${sample.message.kind}`;
  if (sample.kind === 'forward') return `forward ${sample.request.kind}`;
  return sample.kind === 'forwardReply' ? `forwardReply ${sample.reply.kind}` : sample.kind;
}

const random = new Random('msgpack');
// Each node reports its own status, so no peer forwards that reply.
const SAMPLES = Array.from({ length: 2000 }, () => generateValue(envelope, random)).filter(
  (sample) => describeKind(sample) !== 'forwardReply status',
);
const SAMPLE_BY_KIND = new Map(SAMPLES.map((sample) => [describeKind(sample), sample]));

describe('a frame', () => {
  test('round-trips every kind of message', () => {
    // 11 Raft messages, 7 requests, 6 replies, and 9 other envelopes.
    expect(SAMPLE_BY_KIND.size).toBe(33);
    for (const sample of SAMPLES) {
      const decoded = unpackFrame(packFrame([sample]));
      expect(toLatin1(ENVELOPES_CODEC.encode(decoded))).toBe(toLatin1(ENVELOPES_CODEC.encode([sample])));
    }
    for (const sample of SAMPLE_BY_KIND.values()) {
      if (describeKind(sample) !== 'raft append') expect(unpackFrame(packFrame([sample]))).toStrictEqual([sample]);
    }
  });

  test('is standard MessagePack, and contains log entries in the same encoding as on disk', () => {
    const frame = packFrame([ACK, { kind: 'raft', message: APPEND }]);
    expect(unpack(frame)).toEqual([ACK, { ...APPEND, entries: encodeEntries(ENTRIES) }]);
  });

  test('delivers the entries of an append in one chunk, which is a view of the frame', () => {
    const frame = packFrame([{ kind: 'raft', message: APPEND }]);
    const [decoded] = unpackFrame(frame);
    assert(decoded?.kind === 'raft' && decoded.message.kind === 'append', 'The decoded envelope is an append');
    const parts = encodeEntriesInParts(decoded.message.entries);
    expect(parts.map(({ buffer }) => buffer === frame.buffer)).toEqual([true]);
  });

  test('does not depend on the frames before it', () => {
    const frames = SAMPLES.slice(0, 200).map((sample) => packFrame([sample]));
    const reversedFrames = SAMPLES.slice(0, 200)
      .toReversed()
      .map((sample) => packFrame([sample]));
    expect(reversedFrames.toReversed().map(toLatin1)).toEqual(frames.map(toLatin1));
  });

  test.each([10, 100_000, 1_100_000])(
    'with a payload of %i bytes has its own ArrayBuffer, which the next frame does not overwrite',
    (size) => {
      const command = new Uint8Array(size).fill(7);
      const frame = packFrame([{ kind: 'forward', id: 1, request: { kind: 'write', command } }]);
      expect(packFrame([ACK]).buffer.byteLength).toBeLessThan(100);
      expect(frame.buffer.byteLength).toBe(frame.length);
      const [decoded] = unpackFrame(frame);
      assert(
        decoded?.kind === 'forward' && decoded.request.kind === 'write',
        'The decoded envelope is a forwarded write',
      );
      expect(Buffer.compare(decoded.request.command, command)).toBe(0);
      expect(decoded.request.command.buffer).toBe(frame.buffer);
    },
  );
});
