/** Tests compaction with enough data to fill several levels. */

import { describe, expect, test } from 'vitest';
import { LATEST_REVISION, collectResults, describeVersion } from '../../support/version-model.ts';
import { TINY_OPTIONS, createFilledStore, getLsmStats, countTablesPerLevel } from './lsm-support.ts';

describe('LsmStore', () => {
  test('data moves down the levels, and each level is within its size limit once compaction is done', () => {
    const { store, model } = createFilledStore(TINY_OPTIONS, { rounds: 20, keys: 1000 });
    const tableCounts = countTablesPerLevel(store);
    expect(tableCounts.filter((count) => count > 0).length).toBeGreaterThan(2);
    expect(tableCounts[0]).toBeLessThan(TINY_OPTIONS.level0CompactionTrigger);
    const { levels: levelStats, compactionsDone, flushesDone, compacting } = getLsmStats(store);
    expect(levelStats[1]?.bytes).toBeLessThanOrEqual(TINY_OPTIONS.level1Bytes);
    expect(levelStats[2]?.bytes).toBeLessThanOrEqual(TINY_OPTIONS.level1Bytes * TINY_OPTIONS.levelSizeMultiplier);
    expect(compactionsDone).toBeGreaterThan(10);
    expect([flushesDone, compacting]).toEqual([20, undefined]);
    expect(collectResults(store.engine)).toEqual(collectResults(model));
    for (let key = 0; key < 1000; key += 7) {
      const name = `key${String(key).padStart(5, '0')}`;
      for (const revision of [300, 600, 1000, LATEST_REVISION]) {
        expect(describeVersion(store.engine.get(name, revision))).toBe(describeVersion(model.get(name, revision)));
      }
    }
  });
});
