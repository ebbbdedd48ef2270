/**
 * Checks that each start of a node adds a boot id to the data directory, even if the disk is full or the power fails.
 * Peers use the boot ids to detect a node that runs on an old copy of its directory.
 */

import { describe, expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { BootIds, readBootIds } from '../../../src/node/peers/boot-ids.ts';
import { createDisk } from '../../support/disk-faults.ts';
import { LONG } from '../../support/tags.ts';

const MINUTE_MS = 60_000;

describe('BootIds', () => {
  test('durably adds a boot id at each start', () => {
    let fs = createDisk('data');
    expect(readBootIds(fs, 'data')).toEqual([]);
    for (const runId of [30, 20, 10]) {
      expect(new BootIds(fs, 'data', runId).all.at(-1)).toMatchObject({ progressCounter: 0, runId });
      fs = fs.crash(new Random(runId), 'loseAll');
    }
    // A boot id is stored as the name of a file: boot.BOOT_COUNT.PROGRESS_COUNTER.RUN_ID.
    expect(fs.list('data')).toEqual(['boot.1.0.30', 'boot.2.0.20', 'boot.3.0.10']);
    expect(readBootIds(fs, 'data').map(({ bootCount }) => bootCount)).toEqual([1, 2, 3]);
  });

  test('keeps the last 64 boot ids', () => {
    const fs = createDisk('data');
    for (let runId = 1; runId <= 100; runId++) expect(new BootIds(fs, 'data', runId).all.at(-1)?.runId).toBe(runId);
    const { all } = new BootIds(fs, 'data', 101);
    expect(all.map(({ bootCount }) => bootCount)).toEqual(Array.from({ length: 64 }, (_, i) => i + 38));
    expect(readBootIds(fs, 'data')).toEqual(all);
  });

  test('renames the file of the oldest boot id if the disk is too full to create a new file', () => {
    const fs = createDisk('data');
    for (const runId of [1, 2]) expect(new BootIds(fs, 'data', runId).all).toHaveLength(runId);
    fs.intercept = ({ kind }) => (kind === 'create' ? { kind: 'error', errno: 'ENOSPC' } : undefined);
    expect(new BootIds(fs, 'data', 3).all.map(({ runId }) => runId)).toEqual([2, 3]);
    expect(readBootIds(fs, 'data').map(({ runId }) => runId)).toEqual([2, 3]);
  });

  test('increments the progress counter of the boot id every five minutes, but only while the log grows', () => {
    const fs = createDisk('data');
    const bootIds = new BootIds(fs, 'data', 7);
    const incrementAgeIfDue = (nowMs: number, lastIndex: number): boolean => {
      const isDue = bootIds.shouldIncrementCounter(nowMs, lastIndex);
      if (isDue) bootIds.incrementCounter(nowMs, lastIndex);
      return isDue;
    };
    expect(incrementAgeIfDue(0, 10)).toBe(false);
    expect(incrementAgeIfDue(4 * MINUTE_MS, 20)).toBe(false);
    expect(incrementAgeIfDue(5 * MINUTE_MS, 20)).toBe(true);
    expect(incrementAgeIfDue(11 * MINUTE_MS, 20)).toBe(false);
    expect(incrementAgeIfDue(12 * MINUTE_MS, 21)).toBe(true);
    expect(bootIds.all).toEqual([{ bootCount: 1, progressCounter: 2, runId: 7 }]);
    expect(readBootIds(fs, 'data')).toEqual(bootIds.all);
  });

  test('never loses a boot id once the constructor has returned, whenever the power is cut', LONG, () => {
    for (let seed = 0; seed < 300; seed++) {
      const random = new Random(seed);
      let fs = createDisk('data');
      const returnedRuns: number[] = [];
      for (let runId = 1; runId <= 4; runId++) {
        const powerCutCallNumber = fs.callCount + random.int(1, 6);
        fs.intercept = (call) => (call.number === powerCutCallNumber ? { kind: 'powerCut' } : undefined);
        try {
          const { all } = new BootIds(fs, 'data', runId);
          expect(
            all.map((bootId) => bootId.runId),
            `seed ${seed}`,
          ).toEqual(expect.arrayContaining(returnedRuns));
          returnedRuns.push(runId);
        } catch (error) {
          expect(error).toMatchObject({ name: 'PowerCut' });
        }
        fs = fs.crash(random, 'random');
      }
    }
  });
});
