/** Tests that a large write is joined once on its way from a client's socket to the peers and the log. */

import { Duplex } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { at } from '../../src/lib/assert.ts';
import { concatBytes, countBytes } from '../../src/lib/bytes.ts';
import { Random } from '../../src/lib/random.ts';
import { MessageSplitter, PREFIX_BYTES, encodeRequestHeaders, writePrefix } from '../../src/net/grpc/grpc-frames.ts';
import { Http2Connection } from '../../src/net/http2/connection.ts';
import { Flag, FrameType } from '../../src/net/http2/frames.ts';
import { encodeBatch } from '../../src/net/peers/peer-messages.ts';
import { encodeWrite } from '../../src/node/log/log-replay.ts';
import { makeCommands } from '../../src/raft/entry.ts';
import { PREFACE, buildFrame, buildSettings } from '../support/http2-frames.ts';

const random = new Random('large messages');

function generateBytes(length: number): Uint8Array {
  return Uint8Array.from({ length }, () => random.int(0, 255));
}

function addPrefix(message: Uint8Array): Uint8Array {
  const prefix = new Uint8Array(PREFIX_BYTES);
  writePrefix(prefix, message.length);
  return concatBytes([prefix, message]);
}

/** Returns views of `bytes`, whose lengths `chooseLength` gives. */
function split(bytes: Uint8Array, chooseLength: () => number): readonly Buffer[] {
  const parts: Buffer[] = [];
  for (let start = 0; start < bytes.length; start += at(parts, parts.length - 1).length) {
    parts.push(Buffer.from(bytes.buffer, bytes.byteOffset + start, Math.min(chooseLength(), bytes.length - start)));
  }
  return parts;
}

describe('an HTTP/2 connection', () => {
  const body = generateBytes(2 ** 16);
  const input = concatBytes([
    PREFACE,
    buildSettings(),
    buildFrame(FrameType.headers, Flag.endHeaders, 1, encodeRequestHeaders('/etcdserverpb.KV/Put')),
    ...split(body, () => 16_384).map((payload) => buildFrame(FrameType.data, 0, 1, payload)),
  ]);

  /** Each read gets a buffer of its own, and arrives in slices. Returns the parts of the body that lie in no read. */
  function findCopiedParts(chooseReadBytes: () => number): readonly Uint8Array[] {
    const parts: Uint8Array[] = [];
    const socket = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
    const listener = { onData: (part: Uint8Array) => void parts.push(part), onEnd: () => {}, onClose: () => {} };
    const connection = new Http2Connection(socket, { role: 'server', onRequest: () => listener });
    const reads = split(input, chooseReadBytes).map((read) => new Uint8Array(read));
    for (const slice of reads.flatMap((read) => split(read, () => 4096))) socket.emit('data', slice);

    expect(Buffer.compare(concatBytes(parts), body)).toBe(0);
    expect(connection.partialFrameId).toBeUndefined();
    return parts.filter((part) => !reads.some(({ buffer }) => buffer === part.buffer));
  }

  test('copies only the frames that cross two reads', () => {
    expect(findCopiedParts(() => 40_000)).toHaveLength(1);
  });

  test.each([3, 40, 20_000])('reads the same body from reads of up to %i bytes', (bytesMax) => {
    expect(findCopiedParts(() => random.int(1, bytesMax)).length).toBeGreaterThan(0);
  });
});

describe('MessageSplitter', () => {
  test.each([1, 7, 5000])('finds the messages in chunks of up to %i bytes', (bytesMax) => {
    const messages = [0, 1, 0, 4, 5, 6, 3000, 0, 20].map(generateBytes);
    const received: Uint8Array[] = [];
    const splitter = new MessageSplitter(3000, (message) => received.push(new Uint8Array(message)));
    const chunks = split(concatBytes(messages.map(addPrefix)), () => random.int(1, bytesMax));

    expect(chunks.reduce((count, chunk) => count + splitter.push(chunk), 0)).toBe(messages.length);
    expect(received).toEqual(messages);
    expect(splitter.pendingBytes).toBe(0);
  });

  // A connection delivers the remaining frames of a read even after its socket has been destroyed.
  test.each([1, 2, 3, 4, 5])('ignores what follows an invalid prefix that is split after %i bytes', (offset) => {
    const received: Uint8Array[] = [];
    const splitter = new MessageSplitter(100, (message) => received.push(message));
    const prefix = Uint8Array.of(0, 255, 255, 255, 255);
    const pushPrefix = (): number => splitter.push(prefix.subarray(0, offset)) + splitter.push(prefix.subarray(offset));
    expect(pushPrefix).toThrow('larger than max');

    expect(splitter.push(addPrefix(Uint8Array.of(1)))).toBe(0);
    expect(received).toEqual([]);
  });

  test('joins a message without the ones after it, so that its receiver need not copy it again', () => {
    const bufferSizes: number[] = [];
    const splitter = new MessageSplitter(100_000, ({ buffer }) => bufferSizes.push(buffer.byteLength));
    const message = addPrefix(generateBytes(100_000));
    for (const chunk of split(concatBytes([message, message]), () => 16_384)) splitter.push(chunk);
    expect(bufferSizes).toEqual([message.length, message.length]);
  });

  test('allocates nothing for bytes that have only been announced', () => {
    const start = addPrefix(new Uint8Array(1_500_000)).subarray(0, 100_000);
    const splitters = Array.from({ length: 100 }, () => new MessageSplitter(Infinity, () => undefined));
    const bytesBefore = process.memoryUsage().arrayBuffers;
    for (const splitter of splitters) for (const chunk of split(start, () => 16_384)) splitter.push(chunk);

    const pendingBytes = splitters.reduce((sum, splitter) => sum + splitter.pendingBytes, 0);
    expect(process.memoryUsage().arrayBuffers - bytesBefore).toBeLessThan(1.1 * pendingBytes);
  });
});

describe('large entries', () => {
  const first = makeCommands(1, 1, [generateBytes(50_000), generateBytes(50_000)]);
  const second = makeCommands(1, 3, [generateBytes(50_000)]);

  function countBytesInPlace(parts: readonly Uint8Array[]): number {
    const buffers = new Set([...first, ...second].map(({ chunk }) => chunk.buffer));
    return countBytes(parts.filter(({ buffer }) => buffers.has(buffer)));
  }

  test('are sent to a peer without a copy, if they were proposed together', () => {
    const prev = { index: 0, term: 0 };
    const message = { kind: 'append', from: 1, to: 2, term: 1, prev, entries: first, commit: 0, round: 1 } as const;
    expect(countBytesInPlace(encodeBatch([{ kind: 'raft', message }]))).toBeGreaterThan(100_000);
  });

  test('reach the log without being joined', () => {
    const parts = encodeWrite({ term: 1, vote: 0, commit: 0 }, { after: 0, entries: [...first, ...second] });
    expect(countBytesInPlace(parts)).toBeGreaterThan(150_000);
  });
});
