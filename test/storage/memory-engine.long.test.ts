/** Tests that the memory engine can be frozen while it changes, and that it frees the memory of dropped versions. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import {
  type FullHistoryEngine,
  VersionWriter,
  describeVersion,
  finishBackgroundWork,
} from '../support/version-model.ts';
import { createFilledEngine, listRetainedWithTombstones } from './memory-engine-support.ts';

/**
 * Returns the versions that a compaction to `compactedRevision` must keep, sorted by key and then from newest to
 * oldest.
 */
function listRetained(model: FullHistoryEngine, compactedRevision: number): readonly string[] {
  return listRetainedWithTombstones(model, compactedRevision)
    .filter(({ revision, version }) => revision >= compactedRevision || version > 0)
    .map(describeVersion);
}

describe('MemoryEngine', () => {
  test('freeze() yields the versions that a compaction would keep, even if versions are added and dropped during the iteration', () => {
    for (const compactedRevision of [0, 3000, 10_000]) {
      const { engine, model } = createFilledEngine('frozen', 10_000);
      const expected = listRetained(model, compactedRevision);
      engine.compact(compactedRevision);
      const writer = new VersionWriter([engine], 10_000);
      const actual: string[] = [];
      for (const versions of engine.freeze()) {
        actual.push(...versions.map(describeVersion));
        writer.nextRevision();
        writer.put(String(writer.revision % 150), encodeUtf8('later'));
        engine.compact(writer.revision);
        engine.doBackgroundWork();
      }
      expect(actual).toEqual(expected);
    }
  });

  test('frees the memory of dropped versions', () => {
    setFlagsFromString('--expose-gc');
    const collectGarbage: unknown = runInNewContext('gc');
    if (typeof collectGarbage !== 'function') throw new Error('gc() is not exposed');
    const measureUsedMb = (): number => {
      collectGarbage();
      const { heapUsed, external } = process.memoryUsage();
      return (heapUsed + external) / 1e6;
    };
    const engine = new MemoryEngine();
    for (let revision = 1; revision <= 100; revision++) {
      // `repeat` is avoided, because its strings would share memory.
      const value = Buffer.alloc(1_000_000, revision).toString('latin1');
      engine.put({ key: 'k', revision, subRevision: 0, createRevision: 1, version: revision, lease: 0n, value });
    }
    // Only the decrease is measured, because the garbage of other tests may be collected at any time.
    const usedMbBeforeCompaction = measureUsedMb();
    engine.compact(100);
    finishBackgroundWork(engine);
    expect(usedMbBeforeCompaction - measureUsedMb()).toBeGreaterThan(90);
    expect(engine.versionCount).toBe(1);
  });
});
