/**
 * Checks that the lines do not depend on how the stream is chunked, and that at most one unfinished line is buffered.
 */

import { describe, expect, test } from 'vitest';
import { LineSplitter } from '../../src/lib/line-splitter.ts';
import { Random } from '../../src/lib/random.ts';
import { LONG } from '../support/tags.ts';

const toBytes = (text: string): Uint8Array => Buffer.from(text, 'latin1');

function drain(splitter: LineSplitter): string[] {
  const lines: string[] = [];
  for (let line = splitter.next(); line !== undefined; line = splitter.next()) {
    lines.push(Buffer.from(line).toString('latin1'));
  }
  return lines;
}

describe('LineSplitter', () => {
  test('splits at LF and CR LF, and keeps an unfinished line', () => {
    const splitter = new LineSplitter(100);
    splitter.push(toBytes('a\r\n\nb\r\r\nc\rd'));
    expect(drain(splitter)).toEqual(['a', '', 'b\r']);
    expect(Buffer.from(splitter.unfinishedLine).toString()).toBe('c\rd');
    splitter.push(toBytes('\r'));
    expect(drain(splitter)).toEqual([]);
    splitter.push(toBytes('\ne\n'));
    expect(drain(splitter)).toEqual(['c\rd', 'e']);
    expect(splitter.unfinishedLine.length).toBe(0);
  });

  test('returns the same lines however the stream is chunked', () => {
    for (let seed = 1; seed <= 200; seed++) {
      const random = new Random(seed);
      const lines = Array.from({ length: random.int(0, 12) }, () =>
        'x'.repeat(random.chance(0.2) ? 0 : random.int(0, 700)),
      );
      const stream = toBytes(lines.map((line) => `${line}${random.chance(0.5) ? '\r\n' : '\n'}`).join(''));
      const splitter = new LineSplitter(700 + 1);
      const actual: string[] = [];
      for (let offset = 0; offset < stream.length;) {
        const end = offset + random.int(1, random.chance(0.5) ? 3 : 900);
        splitter.push(stream.subarray(offset, end));
        offset = end;
        // Sometimes the next chunk is pushed before all lines have been read.
        if (random.chance(0.8)) {
          actual.push(...drain(splitter));
        } else {
          const line = splitter.next();
          if (line !== undefined) actual.push(Buffer.from(line).toString('latin1'));
        }
      }
      actual.push(...drain(splitter));
      expect(actual, `seed ${seed}`).toEqual(lines);
      expect(splitter.hasOverflowed).toBe(false);
    }
  });

  test.each([1, 7, 64, 1000])(
    'overflows when a line exceeds the limit, and returns no further lines (chunks of %d bytes)',
    (chunkBytes) => {
      const splitter = new LineSplitter(100);
      const stream = toBytes(`${'a'.repeat(100)}\n${'b'.repeat(101)}\nc\n`);
      const actual: string[] = [];
      for (let offset = 0; offset < stream.length; offset += chunkBytes) {
        splitter.push(stream.subarray(offset, offset + chunkBytes));
        actual.push(...drain(splitter));
      }
      expect(actual).toEqual(['a'.repeat(100)]);
      expect(splitter.hasOverflowed).toBe(true);
      expect(splitter.unfinishedLine.length).toBe(0);
    },
  );

  test('takes linear time for an endless line that arrives byte by byte', LONG, () => {
    const splitter = new LineSplitter(1_572_864);
    const oneByte = Buffer.from('x');
    const buffers = new Set<ArrayBufferLike>();
    for (let i = 0; i < 1_572_864; i++) {
      splitter.push(oneByte);
      splitter.next();
      if (i % 16_384 === 0) buffers.add(splitter.unfinishedLine.buffer);
    }
    expect(splitter.hasOverflowed).toBe(false);
    splitter.push(oneByte);
    splitter.next();
    expect(splitter.hasOverflowed).toBe(true);
    // Each new buffer costs a copy of the line, so their number must be logarithmic.
    expect(buffers.size).toBeLessThan(Math.log2(1_572_864));
  });
});
