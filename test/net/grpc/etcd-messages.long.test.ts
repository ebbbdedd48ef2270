/**
 * Tests that etcd's messages have etcd's Protobuf and JSON encodings, survive a round trip, and withstand hostile
 * input.
 */

import { describe, expect, test } from 'vitest';
import type { JsonCodec } from '../../../src/lib/codec/json.ts';
import type { ProtobufCodec } from '../../../src/lib/codec/protobuf.ts';
import type { SchemaNode } from '../../../src/lib/codec/schema-node.ts';
import { OxideError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import * as messages from '../../../src/net/grpc/etcd-messages.ts';
import { generateValue } from '../../support/any-value.ts';
import { scaleIterations } from '../../support/iterations.ts';

type AnyMessage = SchemaNode & ProtobufCodec<unknown> & JsonCodec<unknown>;
const ALL_MESSAGES: readonly AnyMessage[] = Object.values(messages);
const {
  Compare,
  HashKVResponse,
  LeaseGrantRequest,
  PutRequest,
  RangeRequest,
  StatusResponse,
  TxnRequest,
  WatchCreateRequest,
  WatchResponse,
} = messages;

const toHex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const fromHex = (digits: string): Uint8Array => Buffer.from(digits.replaceAll(' ', ''), 'hex');

describe('in Protobuf', () => {
  test('fields have etcd’s numbers and wire types', () => {
    const put = { key: 'foo', value: 'bar', lease: -2n, prev_kv: true };
    expect(toHex(PutRequest.encode(put))).toBe('0a03666f6f120362617218feffffffffffffffff012001');
    expect(toHex(Compare.encode({ target: 'VALUE', range_end: 'b' }))).toBe('100382040162');
    expect(toHex(WatchResponse.encode({ watch_id: -1, events: [{ type: 'DELETE' }] }))).toBe(
      '10ffffffffffffffffff015a020801',
    );
  });

  test('encode() can reserve space in front of a message, and does not overwrite the results of earlier calls', () => {
    // The second argument reserves five bytes, which is the size of the prefix of a gRPC message.
    const parts = Array.from({ length: 2_000 }, (_, i) => PutRequest.encode({ key: `key ${i}` }, 5));
    for (const [i, part] of parts.entries()) {
      expect(toHex(part.subarray(0, 5))).toBe('0000000000');
      expect(PutRequest.decode(part.subarray(5)).key).toBe(`key ${i}`);
    }
    const large = '\x07'.repeat(1_500_000);
    const { value } = PutRequest.decode(PutRequest.encode({ key: 'a', value: large }));
    expect(value === large).toBe(true);
  });

  test('missing fields are zero, unknown fields are skipped, and the last duplicate wins', () => {
    const zero = { TTL: 0, ID: 0n };
    expect(LeaseGrantRequest.decode(fromHex(''))).toEqual(zero);
    expect(LeaseGrantRequest.decode(fromHex('1801 21 0102030405060708 2a03010203 35 01020304'))).toEqual(zero);
    expect(LeaseGrantRequest.decode(fromHex('0801 0802'))).toEqual({ TTL: 2, ID: 0n });
  });

  test('a repeated enum may be packed or unpacked, and may have unknown values', () => {
    for (const bytes of ['2a03 00 01 07', '2800 2801 2807', '2800 2a02 01 07']) {
      expect(WatchCreateRequest.decode(fromHex(bytes)).filters).toEqual(['NOPUT', 'NODELETE', 7]);
    }
    expect(RangeRequest.decode(fromHex('2809')).sort_order).toBe(9);
    // The varint is 2^63 + 9. An enum has only 32 bits, so the value is truncated to 9.
    const { sort_order: truncatedOrder } = RangeRequest.decode(fromHex('28 89808080808080808001'));
    expect(toHex(RangeRequest.encode({ sort_order: truncatedOrder }))).toBe('2809');
  });

  test('an unsafe integer is clamped to the safe range, while an id keeps all its bits', () => {
    const maxInt64 = 'ffffffffffffffff7f';
    expect(LeaseGrantRequest.decode(fromHex(`08${maxInt64} 10${maxInt64}`))).toEqual({
      TTL: Number.MAX_SAFE_INTEGER,
      ID: 2n ** 63n - 1n,
    });
    expect(LeaseGrantRequest.decode(fromHex('08 80808080808080808001')).TTL).toBe(-Number.MAX_SAFE_INTEGER);
  });
});

describe('in JSON', () => {
  test('64-bit integers are strings, bytes are base64, enums are names, and zeros are omitted', () => {
    expect(HashKVResponse.toJson({ hash: 7, compact_revision: -1, header: { revision: 0 } })).toEqual({
      header: {},
      hash: 7,
      compact_revision: '-1',
    });
    const status = { leader: 2n ** 64n - 1n, errors: [], version: '3.5.21', isLearner: false };
    expect(StatusResponse.toJson(status)).toEqual({ version: '3.5.21', leader: '18446744073709551615' });
    expect(RangeRequest.toJson({ key: 'ÿ', sort_target: 'MOD', sort_order: 'NONE' })).toEqual({
      key: '/w==',
      sort_target: 'MOD',
    });
  });

  test('accepts both spellings of a field, integers with or without quotes, and enums by number', () => {
    const expected = RangeRequest.decode(RangeRequest.encode({ range_end: 'b', limit: 5, sort_order: 'DESCEND' }));
    expect(RangeRequest.fromJson({ range_end: 'Yg==', limit: '5', sort_order: 'DESCEND' })).toEqual(expected);
    expect(RangeRequest.fromJson({ rangeEnd: 'Yg', limit: 5, sortOrder: 2, key: null, x: 1 })).toEqual(expected);
  });

  test.each([
    [{ ID: 2 ** 53 }, 'ID is 9007199254740992, expected an integer, in quotes if it is above 2^53'],
    [{ ID: '9223372036854775808' }, 'ID is "9223372036854775808", expected a valid value'],
    [{ TTL: 1.5 }, 'TTL is 1.5, expected an integer, in quotes if it is above 2^53'],
    [{ TTL: '' }, 'TTL is "", expected an integer, in quotes if it is above 2^53'],
    [[], 'the message is a list, expected an object'],
    [null, 'the message is null, expected an object'],
  ])('%j is rejected', (json, expectedMessage) => {
    expect(() => LeaseGrantRequest.fromJson(json)).toThrow(new OxideError('bad_request', expectedMessage));
  });

  test('base64 may have line breaks', () => {
    expect(PutRequest.fromJson({ value: 'YW\r\nFh\nYQ==\n' })).toMatchObject({ value: 'aaaa' });
  });

  test.each(['a', 'Y Q=', 'YQ==YQ==', 'ä'])('%j is not valid base64', (value) => {
    expect(() => PutRequest.fromJson({ value })).toThrow('expected base64');
  });
});

/** Runs a check on random values of random messages. */
function checkRandomValues(
  seed: string,
  iterations: number,
  check: (message: AnyMessage, value: object, random: Random) => void,
): void {
  const random = new Random(seed);
  for (let remaining = scaleIterations(iterations); remaining > 0; remaining--) {
    const message = random.pick(ALL_MESSAGES);
    check(message, Object(generateValue(message, random)), random);
  }
}

/**
 * Returns the result of `read`, or undefined if it throws `bad_request`. Other errors fail the test, because they would
 * crash a node.
 */
function tryRead(read: () => unknown): unknown {
  try {
    return read();
  } catch (error) {
    if (error instanceof OxideError && error.code === 'bad_request') return undefined;
    throw error;
  }
}

describe('with random values', () => {
  test('every message survives a round trip through Protobuf and JSON', () => {
    checkRandomValues('round trip', 10_000, (message, value) => {
      const bytes = message.encode(value);
      expect(message.decode(bytes)).toEqual(value);
      const json: unknown = JSON.parse(JSON.stringify(message.toJson(value)));
      expect(toHex(message.encode(Object(message.fromJson(json))))).toBe(toHex(bytes));
    });
  });

  test('corrupted Protobuf is rejected, or decodes to a value that can be encoded', () => {
    checkRandomValues('broken bytes', 25_000, (message, value, random) => {
      const original = message.encode(value);
      for (let attempt = 0; attempt < 10; attempt++) {
        const bytes = Uint8Array.from(original.subarray(0, random.int(1, 400)));
        for (let i = random.int(1, 4); i > 0 && bytes.length > 0; i--) {
          bytes[random.int(0, bytes.length - 1)] = random.int(0, random.pick([16, 255]));
        }
        const decoded = tryRead(() => message.decode(bytes));
        if (decoded !== undefined) message.decode(message.encode(Object(decoded)));
      }
    });
  });

  test('corrupted JSON is rejected, or decodes to a value that can be encoded', () => {
    checkRandomValues('broken JSON', 25_000, (message, value, random) => {
      const original = message.toJson(value);
      for (let attempt = 0; attempt < 10; attempt++) {
        const json = corruptJson(original, random);
        const decoded = tryRead(() => message.fromJson(json));
        if (decoded !== undefined) message.fromJson(message.toJson(Object(decoded)));
      }
    });
  });

  test('the depth of nesting is limited', () => {
    let bytes = new Uint8Array(0);
    let json: unknown = {};
    for (let depth = 0; depth < 2_000; depth++) {
      json = { success: [{ request_txn: json }] };
      // The tag 0x12 is the field `success`, and 0x22 is `request_txn`.
      bytes = Buffer.concat([encodeDelimited(0x12, encodeDelimited(0x22, bytes))]);
    }
    expect(() => TxnRequest.decode(bytes)).toThrow('nested deeper than 128');
    expect(() => TxnRequest.fromJson(json)).toThrow('no more than 128 levels');
  });
});

/** Encodes a length-delimited Protobuf field. The length is a varint that is padded to three bytes. */
function encodeDelimited(tag: number, content: Uint8Array): Uint8Array {
  const { length } = content;
  return Buffer.concat([
    Uint8Array.of(tag, (length & 0x7f) | 0x80, ((length >> 7) & 0x7f) | 0x80, length >> 14),
    content,
  ]);
}

const UNEXPECTED_VALUES: readonly unknown[] = [
  null,
  true,
  -1,
  0.5,
  2 ** 32,
  2 ** 53,
  1e300,
  [],
  {},
  [null],
  { key: 1 },
  '',
  '-',
  '0x1',
  '1e3',
  'YQ',
  '=',
  '9'.repeat(20),
  '-9223372036854775809',
  '\ud800',
  'NONE',
  '__proto__',
];

/** Returns a copy of `json` in which some values are replaced by unexpected ones. */
function corruptJson(json: unknown, random: Random): unknown {
  if (random.chance(0.15)) return random.pick(UNEXPECTED_VALUES);
  if (Array.isArray(json)) return json.map((each) => corruptJson(each, random));
  if (typeof json !== 'object' || json === null) return json;
  return Object.fromEntries(Object.entries(json).map(([name, value]) => [name, corruptJson(value, random)]));
}
