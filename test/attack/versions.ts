/** Writes MVCC versions to a storage engine, and formats the contents of an engine as text for comparison. */

import { fromLatin1 } from '../../src/lib/bytes.ts';
import { crc32 } from '../../src/lib/crc32.ts';
import { Random } from '../../src/lib/random.ts';
import type { Checkpoint, CheckpointStore } from '../../src/storage/checkpoint.ts';
import type { Version, VersionEngine } from '../../src/storage/version-engine.ts';

const ALL_KEYS = { start: '', end: undefined };

function describeVersion({ key, revision, subRevision, createRevision, version, lease, value }: Version): string {
  return `${key}@${revision}.${subRevision}/${createRevision}.${version}.${lease}=${value.length}:${crc32(fromLatin1(value))}`;
}

/** Formats the key-values at `compactedRevision`, the changes since that revision, and the current key-values. */
export function formatReads(engine: VersionEngine, compactedRevision: number): string {
  const keyValues = Array.from(engine.scan(ALL_KEYS, Math.max(compactedRevision, 0)), describeVersion);
  const changes = Array.from(engine.changes(ALL_KEYS, compactedRevision, Number.MAX_SAFE_INTEGER), describeVersion);
  const currentKeyValues = Array.from(engine.scan(ALL_KEYS, Number.MAX_SAFE_INTEGER), describeVersion);
  return [...keyValues, '|', ...changes, '|', ...currentKeyValues].join(' ');
}

/**
 * Formats the contents of a store whose newest checkpoint is `checkpoint`. The first line of the checkpoint's state
 * holds the compacted revision.
 */
export function formatContents(
  store: CheckpointStore,
  checkpoint: Checkpoint | undefined = store.newestCheckpoint,
): string {
  const compactedRevision = Number(checkpoint?.state[0] ?? '0');
  return `${JSON.stringify(checkpoint ?? 'nothing')} ${formatReads(store.engine, compactedRevision)}`;
}

/** Writes `count` random versions. A higher `batch` number gives higher revisions. */
export function writeVersionBatch(engine: VersionEngine, batch: number, count = 12): void {
  const random = new Random(`round ${batch}`);
  const liveKeys = new Map<string, { readonly createRevision: number; readonly version: number }>();
  for (let i = 1; i <= count; i++) {
    const revision = batch * 1000 + i;
    const key = `k${random.int(0, 8)}`;
    if (random.chance(0.2)) {
      liveKeys.delete(key);
      engine.put({ key, revision, subRevision: 0, createRevision: 0, version: 0, lease: 0n, value: '' });
      continue;
    }
    const { createRevision, version } = liveKeys.get(key) ?? { createRevision: revision, version: 0 };
    liveKeys.set(key, { createRevision, version: version + 1 });
    const value = 'v'.repeat(random.int(0, 40));
    engine.put({ key, revision, subRevision: 0, createRevision, version: version + 1, lease: 0n, value });
  }
}
