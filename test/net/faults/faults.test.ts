/**
 * Tests the table of link faults, which treats each direction separately, is shared between threads, and is
 * deterministic for a seed.
 */

import { describe, expect, test } from 'vitest';
import { AssertionError } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { LinkFaultTable, LINK_NODE_ID_MAX } from '../../../src/net/faults/faults.ts';
import { LONG } from '../../support/tags.ts';

const HEALTHY = { blocked: false, loss: 0, delayMs: 0 };

describe('LinkTable', () => {
  test('has no faults on any link initially', LONG, () => {
    const links = new LinkFaultTable();
    const random = new Random(1);
    for (let from = 1; from <= LINK_NODE_ID_MAX; from++) {
      for (let to = 1; to <= LINK_NODE_ID_MAX; to++) {
        expect(links.sampleDelayMs(from, to, random)).toBe(0);
        expect(links.isBlocked(from, to)).toBe(false);
      }
    }
  });

  test('keeps the faults of each directed link separate', () => {
    const links = new LinkFaultTable();
    const random = new Random(1);
    for (let from = 1; from <= LINK_NODE_ID_MAX; from++) {
      for (let to = 1; to <= LINK_NODE_ID_MAX; to++) links.set(from, to, { ...HEALTHY, delayMs: from * 100 + to });
    }
    for (let from = 1; from <= LINK_NODE_ID_MAX; from++) {
      for (let to = 1; to <= LINK_NODE_ID_MAX; to++) {
        expect(links.sampleDelayMs(from, to, random)).toBe(from * 100 + to);
      }
    }
    links.set(1, 2, { ...HEALTHY, blocked: true });
    expect([links.isBlocked(1, 2), links.isBlocked(2, 1), links.isBlocked(1, 1)]).toEqual([true, false, false]);
  });

  test('blocking a link takes precedence over its delay, and healing the link removes both', () => {
    const links = new LinkFaultTable();
    const random = new Random(1);
    links.set(1, 2, { blocked: true, loss: 0.5, delayMs: 9 });
    expect(links.sampleDelayMs(1, 2, random)).toBe(Infinity);
    links.set(1, 2, HEALTHY);
    for (let i = 0; i < 100; i++) expect(links.sampleDelayMs(1, 2, random)).toBe(0);
  });

  test.each([0, 0.001, 0.3, 0.999, 1])('loses frames with probability %d', (loss) => {
    const links = new LinkFaultTable();
    const random = new Random(7);
    links.set(1, 2, { ...HEALTHY, loss });
    const count = 20_000;
    let lostCount = 0;
    for (let i = 0; i < count; i++) if (links.sampleDelayMs(1, 2, random) === Infinity) lostCount += 1;
    // Allow five standard deviations of the binomial distribution.
    const tolerance = 5 * Math.sqrt(count * loss * (1 - loss));
    expect(Math.abs(lostCount - count * loss)).toBeLessThanOrEqual(tolerance);
  });

  test('makes the same decisions for the same seed', () => {
    const links = new LinkFaultTable();
    links.set(1, 2, { ...HEALTHY, loss: 0.5 });
    const sampleDelays = (): readonly number[] => {
      const random = new Random('same');
      return Array.from({ length: 50 }, () => links.sampleDelayMs(1, 2, random));
    };
    expect(sampleDelays()).toEqual(sampleDelays());
  });

  test('shares changes immediately with another table that uses the same buffer', () => {
    const links = new LinkFaultTable();
    const shared = new LinkFaultTable(links.buffer);
    links.set(3, 4, { ...HEALTHY, blocked: true });
    expect(shared.isBlocked(3, 4)).toBe(true);
    expect(new LinkFaultTable().isBlocked(3, 4)).toBe(false);
  });

  test.each([
    [0, 1],
    [1, 0],
    [LINK_NODE_ID_MAX + 1, 1],
    [1, LINK_NODE_ID_MAX + 1],
  ])('has no link from %d to %d', (from, to) => {
    const links = new LinkFaultTable();
    expect(() => links.set(from, to, HEALTHY)).toThrow(AssertionError);
    expect(() => links.sampleDelayMs(from, to, new Random(1))).toThrow(AssertionError);
    expect(() => links.isBlocked(from, to)).toThrow(AssertionError);
  });

  test.each([{ loss: -0.1 }, { loss: 1.1 }, { loss: NaN }, { delayMs: -1 }])('rejects %o', (faults) => {
    expect(() => new LinkFaultTable().set(1, 2, { ...HEALTHY, ...faults })).toThrow(AssertionError);
  });
});
