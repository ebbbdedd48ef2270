/** Tests that the ledger accepts the values that a correct store may hold, and reports all others. */

import { describe, expect, test } from 'vitest';
import { Ledger, buildValue } from './ledger.ts';

describe('checking a read against the ledger', () => {
  test('reports a lost write and a value that was rejected or never written, and accepts a write with an unknown outcome', () => {
    const ledger = new Ledger();
    for (const outcome of ['acknowledged', 'acknowledged', 'unknown', 'rejected'] as const) {
      ledger.finishWrite('k', ledger.beginWrite('k'), outcome);
    }
    const checkReadOf = (seq: number): string | undefined =>
      ledger.checkRead('k', buildValue('k', seq), ledger.getMinReadableSeq('k'));
    expect(checkReadOf(2)).toBeUndefined();
    expect(checkReadOf(3)).toBeUndefined();
    expect(checkReadOf(1)).toBe('k holds write 1, but write 2 was acknowledged');
    expect(checkReadOf(4)).toBe('k holds write 4, which was rejected');
    expect(checkReadOf(5)).toBe('k holds write 5, but only 4 writes were attempted');
    expect(ledger.checkRead('k', undefined, 2)).toBe('k is absent, but write 2 was acknowledged');
    expect(ledger.checkRead('k', 'x', 0)).toBe('k holds "x", which was never written to that key');
    expect(ledger.checkRead('other', undefined, 0)).toBeUndefined();
    expect(ledger.getLastSeqIfAcknowledged('k')).toBeUndefined();
    expect(ledger.totals).toEqual({ acknowledged: 2, unknown: 1, rejected: 1 });
  });
});
