/** Helpers for the tests of the memory engine. */
import { ALL_KEYS } from '../../src/lib/key-range.ts';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { Random } from '../../src/lib/random.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import type { Version } from '../../src/storage/version-engine.ts';
import { FullHistoryEngine, LATEST_REVISION, VersionWriter } from '../support/version-model.ts';

/** Creates an engine with random versions, and a model with the same versions. */
export function createFilledEngine(seed: string, count: number): { engine: MemoryEngine; model: FullHistoryEngine } {
  const engine = new MemoryEngine();
  const model = new FullHistoryEngine();
  const writer = new VersionWriter([engine, model]);
  const random = new Random(seed);
  for (let i = 0; i < count; i++) {
    writer.nextRevision();
    const key = String(random.int(0, 99));
    if (random.chance(0.3)) writer.delete(key);
    else writer.put(key, encodeUtf8(String(i)));
  }
  return { engine, model };
}

/**
 * Works like `listRetained`, but also includes a compacted tombstone if its key has a newer version. The engine drops
 * such a tombstone only when the compacted revision reaches that newer version.
 */
export function listRetainedWithTombstones(model: FullHistoryEngine, compactedRevision: number): readonly Version[] {
  const retained: Version[] = [];
  let newerVersion: Version | undefined;
  for (const version of model.changes(ALL_KEYS, 0, LATEST_REVISION)) {
    if (newerVersion?.key !== version.key) newerVersion = undefined;
    const isSuperseded = newerVersion !== undefined && newerVersion.revision <= compactedRevision;
    if (!isSuperseded && (newerVersion !== undefined || version.revision >= compactedRevision || version.version > 0)) {
      retained.push(version);
    }
    newerVersion = version;
  }
  return retained;
}
