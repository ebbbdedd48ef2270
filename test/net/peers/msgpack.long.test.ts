/**
 * Tests the MessagePack frames between threads. Every kind of message must survive a round trip, and nothing malformed
 * may be accepted.
 */
import { Packr } from 'msgpackr/pack';
import { describe, expect, test } from 'vitest';
import { assert, defined } from '../../../src/lib/assert.ts';
import { toLatin1, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import { ENVELOPES_CODEC, envelope } from '../../../src/net/codec.ts';
import { packFrame, unpackFrame } from '../../../src/net/peers/msgpack.ts';
import { type Envelope, LIMITS } from '../../../src/net/protocol.ts';
import { encodeEntries, makeEntry } from '../../../src/raft/entry.ts';
import { generateValue } from '../../support/any-value.ts';

const plainPackr = new Packr({ useRecords: false });
const pack = (value: unknown): Uint8Array => new Uint8Array(plainPackr.pack(value));
const parseHex = (hex: string): Uint8Array => new Uint8Array(Buffer.from(hex.replaceAll(' ', ''), 'hex'));
const ENTRIES = [8, 9].map((index) => makeEntry({ index, term: 3, kind: 'command', payload: encodeUtf8('x') }));
const ACK: Envelope = { kind: 'snapshotAck', term: 1, transferId: 2, offset: 3 };

function describeKind(sample: Envelope): string {
  if (sample.kind === 'raft') return `raft ${sample.message.kind}`;
  if (sample.kind === 'forward') return `forward ${sample.request.kind}`;
  return sample.kind === 'forwardReply' ? `forwardReply ${sample.reply.kind}` : sample.kind;
}

const random = new Random('msgpack');
const SAMPLES = Array.from({ length: 2000 }, () => generateValue(envelope, random));
const SAMPLE_BY_KIND = new Map(SAMPLES.map((sample) => [describeKind(sample), sample]));

/** Yields mutations of a tuple. Each one replaces one item or changes the length of one array, at any depth. */
function* mutate(tuple: unknown): Generator {
  yield* [null, true, -1, 0, 0.5, 200, 2 ** 32, 2 ** 53, NaN, 1n, 2n ** 63n, [], Uint8Array.of(0xff)];
  if (!Array.isArray(tuple)) return;
  const items: readonly unknown[] = tuple;
  yield items.slice(0, -1);
  yield [...items, 0];
  for (const [index, item] of items.entries()) {
    for (const mutatedItem of mutate(item)) yield items.with(index, mutatedItem);
  }
}

describe('a frame', () => {
  test('round-trips every kind of message', () => {
    // 11 Raft messages, 7 requests, 7 replies, and 9 other envelopes.
    expect(SAMPLE_BY_KIND.size).toBe(34);
    for (const sample of SAMPLES) {
      const decoded = defined(unpackFrame(packFrame([sample])), describeKind(sample));
      expect(toLatin1(ENVELOPES_CODEC.encode(decoded))).toBe(toLatin1(ENVELOPES_CODEC.encode([sample])));
    }
    for (const sample of SAMPLE_BY_KIND.values()) {
      if (describeKind(sample) !== 'raft append') expect(unpackFrame(packFrame([sample]))).toStrictEqual([sample]);
    }
  });

  test('is standard MessagePack, and contains log entries in the same encoding as on disk', () => {
    expect(packFrame([ACK])).toEqual(parseHex('91 94 07 01 02 03'));
    const header = { from: 1, to: 2, term: 3, prev: { index: 7, term: 2 } };
    const message = { kind: 'append', ...header, entries: ENTRIES, commit: 6, round: 5 } as const;
    expect(plainPackr.unpack(packFrame([{ kind: 'raft', message }]))).toEqual([
      [1, [3, 1, 2, 3, [7, 2], encodeEntries(ENTRIES), 6, 5]],
    ]);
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
      expect(packFrame([ACK]).buffer.byteLength).toBe(6);
      expect(frame.buffer.byteLength).toBe(frame.length);
      const [decoded] = unpackFrame(frame) ?? [];
      assert(
        decoded?.kind === 'forward' && decoded.request.kind === 'write',
        'The decoded envelope is a forwarded write',
      );
      expect(Buffer.compare(decoded.request.command, command)).toBe(0);
      expect(decoded.request.command.buffer).toBe(frame.buffer);
    },
  );
});

describe.each([...SAMPLE_BY_KIND])('a frame with a message of the kind %s', (_, sample) => {
  const frame = packFrame([sample]);

  test('is rejected when it is truncated or has trailing bytes', () => {
    for (let length = 0; length < frame.length; length++) {
      expect(unpackFrame(frame.subarray(0, length))).toBeUndefined();
    }
    expect(unpackFrame(Uint8Array.of(...frame, 0))).toBeUndefined();
  });

  test('is accepted after a mutation only if it round-trips through the binary codec to the same bytes', () => {
    for (const tuple of mutate(plainPackr.unpack(frame))) {
      const mutatedFrame = pack(tuple);
      const decoded = unpackFrame(mutatedFrame);
      if (decoded === undefined) continue;
      const roundTripped = ENVELOPES_CODEC.decode(ENVELOPES_CODEC.encode(decoded));
      expect(toLatin1(packFrame(roundTripped))).toBe(toLatin1(mutatedFrame));
    }
  });

  test('never makes the decoder throw, whichever bytes are damaged', () => {
    for (let round = 0; round < 300; round++) {
      const damaged = frame.slice();
      for (let remaining = random.int(1, 3); remaining > 0; remaining--) {
        damaged[random.int(0, Math.min(frame.length - 1, 100))] = random.int(0, 255);
      }
      expect(() => unpackFrame(damaged)).not.toThrow();
    }
  });
});

/** Packs a forwarded read-only transaction with `depth` levels of nested transactions. */
function packNestedTransaction(depth: number): Uint8Array {
  // A transaction is its tag 0x13, followed by its compares, its success branch and its failure branch.
  let txn: unknown[] = [0x13, [], [], []];
  for (let level = 0; level < depth; level++) txn = [0x13, [], [txn], []];
  return pack([[9, 1, [3, txn, null]]]);
}

test('transactions may be nested only as deep as the schema allows', () => {
  expect(unpackFrame(packNestedTransaction(100))).toHaveLength(1);
  expect(unpackFrame(packNestedTransaction(200))).toBeUndefined();
});

// An envelope is an array that begins with its tag in codec.ts: 1 is `raft`, 4 `alarm`, 6 `snapshotPart` and 7
// `snapshotAck`.
test.each<[string, unknown]>([
  ['a value that is not bytes', [[7, 1, 2, 3]]],
  ['a frame in the binary format of codec.ts', ENVELOPES_CODEC.encode([ACK])],
  ['an unknown kind', pack([[11, 1, 2, 3]])],
  ['one bad message among good ones', pack([[7, 1, 2, 3], [7]])],
  ['a map', pack([{ 0: 7, 1: 1, 2: 2, 3: 3, length: 4 }])],
  ['text as a MessagePack string instead of bytes', pack([[4, 'why']])],
  ['malformed UTF-8', pack([[4, Uint8Array.of(0xc3)]])],
  ['text beyond its limit', pack([[4, new Uint8Array(1_000_000)]])],
  [
    'entries whose indexes do not follow the previous log index',
    pack([[1, [3, 1, 2, 3, [6, 2], encodeEntries(ENTRIES), 6, 5]]]),
  ],
  [
    'a snapshot part that extends beyond the end of its snapshot',
    pack([[6, 1, 1, [1, 1], 2, 0, 0, 0, new Uint8Array(3)]]),
  ],
  [
    'a snapshot part beyond its limit',
    pack([[6, 1, 1, [1, 1], 2 ** 31, 0, 0, 0, new Uint8Array(LIMITS.snapshotPartBytesMax + 1)]]),
  ],
  ['an array of four billion items', parseHex('dd ffffffff 00')],
  ['four gigabytes of bytes', parseHex('91 92 04 c6 ffffffff 00')],
  ['arrays nested a million deep', new Uint8Array(1_000_000).fill(0x91).fill(0, -1)],
  ['the record extension of msgpackr', new Uint8Array(new Packr({ useRecords: true }).pack([{ kind: 'alarm' }]))],
  // msgpackr would decode this frame to two valid messages.
  ['a reference to an earlier value', parseHex('92 d6 69 00000001 94 07 01 02 03 d6 70 00000001')],
  ['a timestamp', pack([[7, 1, 2, new Date(0)]])],
  ['an unknown extension', parseHex('91 d4 10 00')],
])('a frame is rejected for %s', (_, frame) => {
  expect(unpackFrame(frame)).toBeUndefined();
  expect(unpackFrame(packFrame([ACK]))).toEqual([ACK]);
});
