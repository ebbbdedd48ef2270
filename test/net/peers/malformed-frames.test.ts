/** Checks that frames which no encoder would produce are rejected, each for the right reason. */

import { describe, expect, it } from 'vitest';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { BinaryWriter } from '../../../src/lib/codec/reader-writer.ts';
import { ENVELOPES_CODEC } from '../../../src/net/codec.ts';
import { makeEntry } from '../../../src/raft/entry.ts';

/** The first byte of a frame of envelopes. */
const ENVELOPES_TAG = 0x21;
const NO_BYTES = new Uint8Array(0);
const ENTRY = makeEntry({ term: 4, index: 11, kind: 'noop', payload: NO_BYTES });
const TAIL = encodeUtf8('tail');

/** A raw field is a number, a string, bytes, or the length of a list. */
type RawField = number | string | Uint8Array | { readonly count: number };

/** Encodes a frame of one envelope from raw fields, as a careless or hostile peer would. */
function encodeRawFrame(...fields: readonly RawField[]): Uint8Array {
  const writer = new BinaryWriter();
  writer.byte(ENVELOPES_TAG);
  writer.count(1);
  for (const field of fields) {
    if (typeof field === 'number') writer.natural(field);
    else if (typeof field === 'string') writer.text(field);
    else if (field instanceof Uint8Array) writer.bytes(field);
    else writer.count(field.count);
  }
  return writer.finish();
}

describe('ENVELOPES_CODEC with handwritten frames', () => {
  // The first number is the tag of the envelope in codec.ts: 1 is `raft`, 2 `hello`, 6 `snapshotPart`, 8 `snapshotEnd`,
  // 9 `forward` and 10 `forwardReply`. In a `raft` envelope, the second number is the tag of the message: 2 is
  // `voteReply`, 3 `append`, 6 `heartbeat` and 7 `heartbeatReply`. In `forward` and `forwardReply`, the third number is
  // the tag of the request or reply: 1 is `write`, and 8 `error`. The last column is the reason for the rejection. The
  // next test has valid versions of these frames.
  it.each<[string, readonly RawField[], string]>([
    ['no fields', [], 'too many items (1)'],
    ['an unknown envelope', [99, 1, 2, 3], 'kind is 0x63'],
    ['an unknown message', [1, 99, 0, 1, 2, 5], 'kind is 0x63'],
    ['a missing field', [1, 6, 1, 2, 5, 9], 'an unterminated number'],
    ['an extra field', [1, 6, 1, 2, 5, 9, 4, 0], 'unexpected trailing bytes'],
    ['a boolean that is neither 0 nor 1', [1, 2, 1, 2, 5, 0, 2], 'flags are 0x2'],
    ['an unknown optional field', [1, 7, 2, 1, 2, 5, 4], 'flags are 0x2'],
    [
      'bytes that are not log entries',
      [1, 3, 1, 2, 5, 10, 4, encodeUtf8('nothing'), 9, 3],
      'the log entries are malformed',
    ],
    ['entries whose indexes do not continue from `prev`', [1, 3, 1, 2, 5, 9, 4, ENTRY.encoded, 9, 3], 'follow prev'],
    ['a length that exceeds the remaining bytes', [9, 1, 1, 0, { count: 5 }, 1, 2, 3, 4], 'too many items (5)'],
    ['an unknown error code', [10, 1, 8, 0, 99, ''], 'an unknown enum value'],
    ['a part that extends beyond the end of its snapshot', [6, 5, 3, 100, 4, 4, 0, 1, 0, TAIL], 'beyond totalBytes'],
    [
      'an empty part at an offset beyond the end of its snapshot',
      [6, 5, 3, 100, 4, 4, 0, 5, 0, NO_BYTES],
      'beyond totalBytes',
    ],
    ['an unknown outcome of a snapshot transfer', [8, 5, 3, 4], 'an unknown enum value'],
    ['fewer initial members than their count announces', [2, 0, 'c', { count: 3 }, 1, 2], 'too many items (3)'],
    [
      'a list that announces four billion items',
      [2, 0, 'c', { count: 0xffff_ffff }, 1, 2],
      'too many items (4294967295)',
    ],
  ])('rejects %s', (_, fields, reason) => {
    const frame = encodeRawFrame(...fields);
    expect(ENVELOPES_CODEC.decodeIfValid(frame)).toBeUndefined();
    expect(() => ENVELOPES_CODEC.decode(frame)).toThrow(reason);
  });

  it('accepts valid versions of the frames above', () => {
    expect(ENVELOPES_CODEC.decode(encodeRawFrame(1, 6, 1, 2, 5, 9, 4))).toHaveLength(1);
    expect(ENVELOPES_CODEC.decode(encodeRawFrame(1, 7, 0, 1, 2, 5, 4))).toHaveLength(1);
    expect(ENVELOPES_CODEC.decode(encodeRawFrame(1, 2, 1, 2, 5, 1, 1))).toHaveLength(1);
    expect(ENVELOPES_CODEC.decode(encodeRawFrame(1, 3, 1, 2, 5, 10, 4, ENTRY.encoded, 9, 3))).toHaveLength(1);
    expect(ENVELOPES_CODEC.decode(encodeRawFrame(6, 5, 3, 100, 4, 4, 0, 0, 0, TAIL))).toHaveLength(1);
    expect(ENVELOPES_CODEC.decode(encodeRawFrame(8, 5, 3, 3))).toHaveLength(1);
    expect(ENVELOPES_CODEC.decode(encodeRawFrame(9, 1, 1, 0, { count: 4 }, 1, 2, 3, 4))).toHaveLength(1);
    expect(ENVELOPES_CODEC.decode(encodeRawFrame(10, 1, 8, 0, 0, ''))).toHaveLength(1);
  });

  // A frame is its tag, the number of envelopes in four bytes, and the envelopes. The bytes 8,
  // 5, 3, 3 are a valid `snapshotEnd` envelope.
  it.each<[string, readonly number[], string]>([
    ['an empty frame', [], 'an unterminated number'],
    ['a frame that ends after its tag', [ENVELOPES_TAG], 'cut short'],
    ['a frame with the tag of another protocol version', [0x31, 0, 0, 0, 0], '49 is out of range'],
    ['a trailing byte after the list', [ENVELOPES_TAG, 0, 0, 0, 0, 0], 'unexpected trailing bytes'],
    [
      'a frame that announces four billion envelopes',
      [ENVELOPES_TAG, 0xff, 0xff, 0xff, 0xff],
      'too many items (4294967295)',
    ],
    ['a varint that is longer than necessary', [ENVELOPES_TAG, 1, 0, 0, 0, 8, 0x85, 0, 3, 3], 'shortest form'],
    [
      'a varint with too many continuation bytes',
      [ENVELOPES_TAG, 1, 0, 0, 0, 8, ...Array<number>(9).fill(0x85), 3, 3],
      'an unterminated number',
    ],
    [
      'an unsafe integer',
      [ENVELOPES_TAG, 1, 0, 0, 0, 8, ...Array<number>(7).fill(0x80), 0x10, 3, 3],
      '9007199254740992 is out of range',
    ],
  ])('rejects %s', (_, raw, reason) => {
    expect(ENVELOPES_CODEC.decode(Uint8Array.of(ENVELOPES_TAG, 1, 0, 0, 0, 8, 5, 3, 3))).toHaveLength(1);
    expect(ENVELOPES_CODEC.decodeIfValid(Uint8Array.from(raw))).toBeUndefined();
    expect(() => ENVELOPES_CODEC.decode(Uint8Array.from(raw))).toThrow(reason);
  });
});
