/** Tests the line splitter with the input that costs it the most. */
import { describe, expect, test } from 'vitest';
import { LineSplitter } from '../../src/lib/line-splitter.ts';

describe('LineSplitter', () => {
  test('takes linear time for an endless line that arrives byte by byte', () => {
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
