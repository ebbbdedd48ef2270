/** Compares merging, visibility and compaction filtering with naive implementations that see all versions at once. */

import { describe, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { mergeRuns, filterVisible, dropCompacted } from '../../../src/storage/lsm/merge.ts';
import type { Run } from '../../../src/storage/lsm/table-format.ts';
import { writeTables } from '../../../src/storage/lsm/table-writer.ts';
import { type Version, isTombstone } from '../../../src/storage/version-engine.ts';
import { createTableDisk, randomBelow, compareRunOrder, put, tombstone } from './table-support.ts';

/** A run (a sorted sequence of versions) that records how far it was read and whether it was closed. */
class TrackedRun implements Run {
  readonly #versions: Iterator<Version>;
  readCount = 0;
  isClosed = false;

  constructor(versions: readonly Version[]) {
    this.#versions = versions.values();
  }

  [Symbol.iterator](): Run {
    return this;
  }

  next(): IteratorResult<Version> {
    this.readCount++;
    return this.#versions.next();
  }

  return(): IteratorResult<Version> {
    this.isClosed = true;
    return { done: true, value: undefined };
  }
}

/** Generates many versions of a few keys, and distributes them over a few runs. Some versions go into two runs. */
function generateRuns(random: Random): {
  readonly all: readonly Version[];
  readonly runs: readonly (readonly Version[])[];
} {
  const all: Version[] = [];
  const runs: Version[][] = Array.from({ length: randomBelow(random, 7) }, () => []);
  const count = runs.length === 0 ? 0 : randomBelow(random, 60);
  for (let revision = 1; revision <= count; revision++) {
    const key = `k${randomBelow(random, 12)}`;
    const version = random.chance(0.3) ? tombstone(key, revision) : put(key, revision);
    all.push(version);
    at(runs, randomBelow(random, runs.length)).push(version);
    if (random.chance(0.1)) {
      const other = at(runs, randomBelow(random, runs.length));
      if (!other.includes(version)) other.push(version);
    }
  }
  return { all: all.toSorted(compareRunOrder), runs: runs.map((run) => run.toSorted(compareRunOrder)) };
}

function filterVisibleNaively(all: readonly Version[], revision: number): readonly Version[] {
  return all.filter(
    (version) =>
      !isTombstone(version) &&
      version.revision <= revision &&
      !all.some(
        (other) => other.key === version.key && other.revision <= revision && other.revision > version.revision,
      ),
  );
}

function dropCompactedNaively(
  all: readonly Version[],
  compactedRevision: number,
  isDeepest: boolean,
): readonly Version[] {
  return all.filter((version) => {
    if (version.revision > compactedRevision) return true;
    const isShadowed = all.some(
      (other) => other.key === version.key && other.revision <= compactedRevision && other.revision > version.revision,
    );
    return !isShadowed && !(isDeepest && isTombstone(version) && version.revision < compactedRevision);
  });
}

describe('mergeRuns()', () => {
  test('yields the versions of all runs in order, each once', () => {
    for (let seed = 1; seed <= 600; seed++) {
      const { all, runs } = generateRuns(new Random(seed));
      expect([...mergeRuns(runs.map((run) => run.values()))], `seed ${seed}`).toEqual(all);
    }
  });

  test('takes a duplicate version from the first run that has it', () => {
    const [newer, older] = [put('a', 1, 'newer'), put('a', 1, 'older')];
    expect([...mergeRuns([[newer].values(), [older].values()])]).toEqual([newer]);
    expect([...mergeRuns([[older].values(), [newer].values()])]).toEqual([older]);
  });

  test('reads from the runs lazily', () => {
    const runs = [new TrackedRun([put('a', 1), put('c', 3)]), new TrackedRun([put('b', 2), put('d', 4)])];
    const merged = mergeRuns(runs);
    merged.next();
    expect(runs.map(({ readCount }) => readCount)).toEqual([1, 1]);
    merged.next();
    expect(runs.map(({ readCount }) => readCount)).toEqual([2, 1]);
  });

  test('closing the merged iterator closes all runs, and it yields nothing more', () => {
    const runs = [new TrackedRun([put('a', 1), put('c', 3)]), new TrackedRun([put('b', 2)]), new TrackedRun([])];
    const merged = mergeRuns(runs);
    merged.next();
    merged.return?.();
    expect(runs.map(({ isClosed }) => isClosed)).toEqual([true, true, true]);
    expect(merged.next().done).toBe(true);
  });

  test('closes all runs when one of them throws', () => {
    const healthyRun = new TrackedRun([put('b', 2)]);
    const failingRun: Run = {
      next: () => {
        throw new Error('the disk is gone');
      },
      [Symbol.iterator]: () => failingRun,
    };
    expect(() => mergeRuns([healthyRun, failingRun]).next()).toThrow('the disk is gone');
    expect(healthyRun.isClosed).toBe(true);
  });
});

describe('filterVisible()', () => {
  test("yields each key's newest version at or below the revision, unless it is a tombstone", () => {
    for (let seed = 1; seed <= 600; seed++) {
      const random = new Random(seed);
      const { all } = generateRuns(random);
      const revision = randomBelow(random, 64);
      const expected = filterVisibleNaively(all, revision);
      expect([...filterVisible(all.values(), revision)], `seed ${seed}`).toEqual(expected);
    }
  });

  test('closing the iterator closes the underlying run', () => {
    const inner = new TrackedRun([put('a', 2), put('b', 1)]);
    const visible = filterVisible(inner, 9);
    visible.next();
    visible.return?.();
    expect(inner.isClosed).toBe(true);
  });
});

describe('dropCompacted()', () => {
  test('keeps the versions above the compacted revision, and the newest one at or below it unless that is an older tombstone at the deepest level', () => {
    for (let seed = 1; seed <= 600; seed++) {
      const random = new Random(seed);
      const { all } = generateRuns(random);
      const compactedRevision = randomBelow(random, 64);
      for (const isDeepest of [false, true]) {
        const kept = [...dropCompacted(all.values(), compactedRevision, isDeepest)];
        expect(kept, `seed ${seed}`).toEqual(dropCompactedNaively(all, compactedRevision, isDeepest));
      }
    }
  });

  test('does not change the result of any read at or above the compacted revision', () => {
    for (let seed = 1; seed <= 200; seed++) {
      const random = new Random(seed);
      const { all } = generateRuns(random);
      const compactedRevision = randomBelow(random, 64);
      const kept = [...dropCompacted(all.values(), compactedRevision, random.chance(0.5))];
      for (let revision = compactedRevision; revision < 64; revision += 7) {
        expect(filterVisibleNaively(kept, revision), `seed ${seed}`).toEqual(filterVisibleNaively(all, revision));
      }
    }
  });

  test.each([
    { count: 20, valueBytes: 1_000_000, readsPerStepMax: 2 },
    { count: 20_000, valueBytes: 0, readsPerStepMax: 2100 },
  ])('lets a merge pause while it drops values of $valueBytes bytes', ({ count, valueBytes, readsPerStepMax }) => {
    const value = 'v'.repeat(valueBytes);
    const run = new TrackedRun(Array.from({ length: count }, (_, i) => put('a', count - i, value)));
    const files = { directory: 'tables', firstNumber: 1, lastNumber: 1, tableBytesMax: Infinity };
    const settings = { ...files, blockBytes: 512, bloomBitsPerKey: 10 };
    const steps = writeTables(createTableDisk(), dropCompacted(run, count, true), settings);

    let step = steps.next();
    for (; step.done !== true; step = steps.next()) {
      expect(run.readCount).toBeLessThanOrEqual(readsPerStepMax);
      run.readCount = 0;
    }
    expect(run.readCount).toBeLessThanOrEqual(readsPerStepMax);
    expect(step.value).toMatchObject([{ versionCount: 1 }]);
  });

  test('closing the iterator closes the underlying run', () => {
    const inner = new TrackedRun([put('a', 2), put('b', 1)]);
    const kept = dropCompacted(inner, 1, true);
    kept.next();
    kept.return?.();
    expect(inner.isClosed).toBe(true);
  });
});
