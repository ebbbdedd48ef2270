/**
 * Tests the Protobuf messages between nodes against an independent implementation that knows only their .proto file.
 */

import protobuf from 'protobufjs';
import { describe, expect, test } from 'vitest';
import { defined } from '../../src/lib/assert.ts';
import { toLatin1 } from '../../src/lib/bytes.ts';
import { generateProtoFile } from '../../src/lib/codec/protobuf-text.ts';
import { createProtobufCodec, encodeInChunks } from '../../src/lib/codec/protobuf.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { ENVELOPES_CODEC, envelope } from '../../src/net/codec.ts';
import { RangeResponse } from '../../src/net/grpc/etcd-messages.ts';
import type { Envelope } from '../../src/net/protocol.ts';
import { generateValue } from '../support/any-value.ts';
import { scaleIterations } from '../support/iterations.ts';

const ownCodec = createProtobufCodec(envelope);
const protobufjsType = protobuf.parse(generateProtoFile('oxide_kv', 'Envelope', envelope)).root.lookupType('Envelope');

describe('the .proto file of the messages between nodes', () => {
  test('lets protobufjs decode what we encode', () => {
    const original: Envelope = {
      kind: 'raft',
      message: { kind: 'vote', from: 1, to: 2, term: 2 ** 40, isPreVote: true, last: { index: 7, term: 0 } },
    };
    const decoded = protobufjsType.toObject(protobufjsType.decode(ownCodec.encode(original)), {
      longs: Number,
    });
    expect(decoded).toEqual({
      raft: { message: { vote: { from: 1, to: 2, term: 2 ** 40, isPreVote: true, last: { index: 7 } } } },
    });
  });

  test('lets protobufjs re-encode every kind of message without losing a field', () => {
    const random = new Random('protobufjs');
    const kinds = new Set<unknown>();
    for (let remaining = scaleIterations(10_000); remaining > 0; remaining--) {
      const value = generateValue(envelope, random);
      kinds.add(value.kind);
      // Converting to a plain object drops any field that the .proto file does not declare.
      const decoded = protobufjsType.toObject(protobufjsType.decode(ownCodec.encode(value)));
      const reencoded = protobufjsType.encode(protobufjsType.fromObject(decoded)).finish();
      expect(toLatin1(ENVELOPES_CODEC.encode([ownCodec.decode(reencoded)]))).toBe(
        toLatin1(ENVELOPES_CODEC.encode([value])),
      );
    }
    expect(kinds.size).toBe(defined(protobufjsType.oneofs['kind'], 'union').fieldsArray.length);
  });
});

test('decoding a corrupted message throws nothing but an OxideError', () => {
  const random = new Random('broken envelopes');
  for (let remaining = scaleIterations(10_000); remaining > 0; remaining--) {
    const original = ownCodec.encode(generateValue(envelope, random));
    for (let attempt = 0; attempt < 10; attempt++) {
      const bytes = Uint8Array.from(original.subarray(0, random.int(1, 2_000)));
      for (let i = random.int(1, 4); i > 0; i--) {
        bytes[random.int(0, bytes.length - 1)] = random.int(0, random.pick([16, 255]));
      }
      try {
        ownCodec.decode(bytes);
      } catch (error) {
        if (!(error instanceof OxideError)) throw error;
      }
    }
  }
});

test('chunks contain the large values themselves, but no views of them, and outlast later messages', () => {
  const random = new Random('chunks');
  const generateBytes = (): Uint8Array => {
    const bytes = new Uint8Array(random.pick([2, 1000, 4095, 4096, 16_384, 70_000])).fill(random.int(1, 255));
    return bytes.subarray(random.int(0, 1));
  };
  const messages = Array.from({ length: 100 }, () => {
    const values = Array.from({ length: random.int(0, 20) }, generateBytes);
    return { values, chunks: encodeInChunks(RangeResponse, { kvs: values.map((value) => ({ value })) }, 5) };
  });

  for (const { values, chunks } of messages) {
    const { kvs } = RangeResponse.decode(Buffer.concat(chunks).subarray(5));
    expect(kvs.map(({ value }) => toLatin1(value))).toEqual(values.map(toLatin1));
    for (const value of values) expect(chunks.includes(value)).toBe(value.length >= 4096 && value.byteOffset === 0);
  }
});
