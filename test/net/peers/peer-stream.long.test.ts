/**
 * Fuzzes the input of a `PeerCall`, the gRPC stream between two nodes. It must never throw, since an exception would
 * end the node's thread.
 */

import { Duplex } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { LEASES_MAX, RANGE_BYTES_MAX, type QueryResult } from '../../../src/kv/operation.ts';
import { KEY_VALUE_OVERHEAD_BYTES } from '../../../src/kv/range.ts';
import { at } from '../../../src/lib/assert.ts';
import { crc32 } from '../../../src/lib/crc32.ts';
import { Random } from '../../../src/lib/random.ts';
import { ENVELOPES_CODEC, envelope } from '../../../src/net/codec.ts';
import { PREFIX_BYTES, writePrefix } from '../../../src/net/grpc/grpc-frames.ts';
import { Flag, FrameType } from '../../../src/net/http2/frames.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import { BATCH_ITEMS_MAX, countItems, decodeBatch } from '../../../src/net/peers/peer-messages.ts';
import { PeerCall } from '../../../src/net/peers/peer-stream.ts';
import type { Envelope } from '../../../src/net/protocol.ts';
import { generateValue } from '../../support/any-value.ts';
import { PREFACE, buildFrame, buildSettings } from '../../support/http2-frames.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { encodeJoinedBatch } from './peer-frames.ts';

const OWN_HANDSHAKE = { protocolVersion: 5, id: 1, runId: 5, version: '0.9.0' };
/** The checksum takes one byte for its tag and five for its value. */
const CHECKSUM_BYTES = 6;

/** Recomputes the checksum of a damaged message. */
function fixChecksum(message: Uint8Array): Uint8Array {
  const start = PREFIX_BYTES + CHECKSUM_BYTES;
  let remainingBits = crc32(message, start);
  for (let i = 1; i < CHECKSUM_BYTES; i++, remainingBits = Math.floor(remainingBits / 0x80)) {
    message[PREFIX_BYTES + i] = (remainingBits % 0x80) | (i < CHECKSUM_BYTES - 1 ? 0x80 : 0);
  }
  return message;
}

function corruptBytes(random: Random, bytes: Uint8Array, start: number): void {
  for (let i = random.int(1, 3); i > 0 && bytes.length > start; i--) {
    bytes[random.int(start, bytes.length - 1)] = random.int(0, random.pick([16, 255]));
  }
}

/**
 * Feeds corrupted input to the server or client end of a `PeerCall`, and returns the number of batches that it
 * accepted.
 */
function feedCorruptedInput(random: Random, role: 'server' | 'client', batches: readonly Uint8Array[]): number {
  const socket = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
  let acceptedCount = 0;
  const call = new PeerCall(Object.assign(socket, { bytesRead: 1 }), role, {
    onHandshake: (peer) => {
      if (role === 'server') call.sendHandshake(OWN_HANDSHAKE);
      return peer !== undefined && random.chance(0.95);
    },
    onReceive: (envelopes) => {
      acceptedCount += 1;
      call.send(envelopes);
    },
  });
  if (role === 'client') call.sendHandshake(OWN_HANDSHAKE);
  const pseudoHeaders = role === 'server' ? { ':method': 'POST', ':scheme': 'http' } : { ':status': '200' };
  const headers = {
    ...pseudoHeaders,
    ':path': '/oxide_kv.Peers/Stream',
    'oxide-kv-peer': `4 2 ${random.int(0, 9)} 0.9.0`,
  };
  const fields = Object.entries(headers).flatMap(([name, value]) =>
    role === 'client' && name === ':path' ? [] : [{ name, value }],
  );
  const frames = [buildSettings(), buildFrame(FrameType.headers, Flag.endHeaders, 1, encodeFields(fields))];
  for (const batch of batches) {
    const message = Uint8Array.from(batch);
    if (random.chance(0.5)) {
      corruptBytes(random, message, PREFIX_BYTES + CHECKSUM_BYTES);
      fixChecksum(message);
    }
    if (random.chance(0.1)) writePrefix(message, random.pick([0, 3, message.length, 2 ** 31]));
    frames.push(buildFrame(FrameType.data, random.chance(0.05) ? Flag.endStream : 0, 1, message));
  }
  const bytes = Buffer.concat(role === 'server' ? [PREFACE, ...frames] : frames);
  if (random.chance(0.3)) corruptBytes(random, bytes, 0);
  const splitOffset = random.int(0, bytes.length);
  for (const part of [bytes.subarray(0, splitOffset), bytes.subarray(splitOffset)]) socket.emit('data', part);
  socket.destroy();
  return acceptedCount;
}

describe('PeerCall', () => {
  test.each(['server', 'client'] as const)('a %s never throws on corrupted input', async (role) => {
    const random = new Random(`broken calls of a ${role}`);
    const batches = Array.from({ length: 200 }, () => encodeJoinedBatch([generateValue(envelope, random)])).filter(
      ({ length }) => length < 5_000,
    );
    const rounds = scaleIterations(40_000);
    let acceptedCount = 0;
    for (let round = 0; round < rounds; round++) {
      acceptedCount += feedCorruptedInput(random, role, [
        random.pick(batches),
        random.pick(batches),
        random.pick(batches),
      ]);
      // Deferred callbacks must get a chance to run too.
      if (round % 100 === 0) await new Promise((resolve) => void setImmediate(resolve));
    }
    // Each round sends three batches. The fuzzing is useful only if some are accepted and some are rejected.
    expect(acceptedCount).toBeGreaterThan(rounds / 2);
    expect(acceptedCount).toBeLessThan(2.5 * rounds);
  });
});

const createReply = (id: number, result: QueryResult): Envelope => ({
  kind: 'forwardReply',
  id,
  reply: { kind: 'read', index: 1, result, confirmedBy: 'none' },
});
const createLeaseReply = (id: number, keyCount: number): Envelope => {
  const lease = { grantedTtlSeconds: 1, remainingMs: 1, keys: Array<string>(keyCount).fill('k') };
  return createReply(id, { kind: 'leaseTimeToLive', revision: 1, id: 1n, lease });
};
const decodeAgain = (envelopes: readonly Envelope[]): readonly Envelope[] | undefined =>
  decodeBatch(encodeJoinedBatch(envelopes).subarray(PREFIX_BYTES));

/** Creates a batch that exceeds the limit by `extraCount` items. */
const createBatch = (extraCount: number): readonly Envelope[] =>
  [0, extraCount].map((count) => createLeaseReply(1, BATCH_ITEMS_MAX / 2 - 1 + count));

describe('the limit on the items of a batch', () => {
  test('is exact, and covers all lists together', () => {
    expect(countItems(createBatch(0))).toBe(BATCH_ITEMS_MAX);
    expect(decodeAgain(createBatch(0))?.length).toBe(2);
    expect(decodeAgain(createBatch(1))?.length).toBeUndefined();
  });

  test('lets a burst of the largest replies through', async () => {
    const keyValue = { key: 'k', value: new Uint8Array(0), createRevision: 1, modRevision: 1, version: 1, lease: 0n };
    const keyValues = Array.from({ length: RANGE_BYTES_MAX / KEY_VALUE_OVERHEAD_BYTES }, () => keyValue);
    const burst = [
      // Each key of a lease counts as its length plus 32 bytes.
      createLeaseReply(1, RANGE_BYTES_MAX / 32),
      createLeaseReply(2, RANGE_BYTES_MAX / 32),
      createReply(3, { kind: 'range', revision: 1, keyValues, more: false, count: keyValues.length }),
      createReply(4, { kind: 'leases', revision: 1, ids: Array<bigint>(LEASES_MAX).fill(1n) }),
    ];
    const sockets = [1, 0].map(
      (other): Duplex =>
        new Duplex({
          read: () => undefined,
          write(chunk: Uint8Array, _encoding, done) {
            const copy = Buffer.from(chunk);
            setImmediate(() => sockets[other]?.push(copy));
            done();
          },
        }),
    );
    const received: Envelope[] = [];
    const createCall = (index: number, role: 'server' | 'client'): PeerCall =>
      new PeerCall(Object.assign(at(sockets, index), { bytesRead: 1 }), role, {
        onHandshake: () => true,
        onReceive: (envelopes) => void received.push(...envelopes),
      });
    createCall(0, 'server');
    const client = createCall(1, 'client');
    client.sendHandshake(OWN_HANDSHAKE);
    const random = new Random('hello');
    const samples = Array.from({ length: 200 }, () => generateValue(envelope, random));
    client.send(samples.filter(({ kind }) => kind === 'hello').slice(0, 1));
    client.send(burst);
    await expect.poll(() => received.length === 5 || at(sockets, 0).destroyed, { timeout: 120_000 }).toBe(true);
    expect(received.slice(1).map(countItems)).toEqual(burst.map(countItems));
    for (const socket of sockets) socket.destroy();
  });
});

describe('a batch', () => {
  test('decodes to what was sent, and is rejected if it was damaged', () => {
    const random = new Random('batches');
    for (let remaining = scaleIterations(5_000); remaining > 0; remaining--) {
      const envelopes = [generateValue(envelope, random), generateValue(envelope, random)];
      const message = Uint8Array.from(encodeJoinedBatch(envelopes).subarray(PREFIX_BYTES));
      const decoded = decodeBatch(message);
      expect(decoded && ENVELOPES_CODEC.encode(decoded)).toEqual(ENVELOPES_CODEC.encode(envelopes));
      const bit = random.int(0, 8 * message.length - 1);
      message[bit >> 3] = (message[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expect(decodeBatch(message)).toBeUndefined();
    }
  });

  test('without envelopes is a valid ping, with or without a checksum', () => {
    expect(decodeBatch(encodeJoinedBatch([]).subarray(PREFIX_BYTES))).toEqual([]);
    expect(decodeBatch(new Uint8Array(0))).toEqual([]);
  });
});
