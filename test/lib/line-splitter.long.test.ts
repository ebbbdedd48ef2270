/** Tests the line splitter with the input that costs it the most. */
import { describe, expect, test } from 'vitest';
import { LineSplitter } from '../../src/lib/line-splitter.ts';

describe('LineSplitter', () => {
  test('takes linear time for an endless line that arrives byte by byte', () => {
    const splitter = new LineSplitter(1_572_864);
    const oneByte = Buffer.from('x');
    const startedMs = performance.now();
    for (let i = 0; i < 1_572_864; i++) {
      splitter.push(oneByte);
      splitter.next();
    }
    expect(splitter.hasOverflowed).toBe(false);
    splitter.push(oneByte);
    splitter.next();
    expect(splitter.hasOverflowed).toBe(true);
    expect(performance.now() - startedMs).toBeLessThan(10_000);
  });
});
