/**
 * Lists all versions of a store in revision order, for backups. Engines keep versions in key order, so the versions are
 * sorted first, in short steps.
 */

import { sortInSteps } from '../lib/sort-in-steps.ts';
import { type History, type Version, isTombstone, compareRevisions } from './version-engine.ts';

/**
 * Selects the versions that a compaction to `compactedRevision` keeps. The input must be in the order of
 * `compareVersions`.
 */
export class CompactionFilter {
  /** The number of keys seen so far whose newest version is not a tombstone. */
  keyCount = 0;
  readonly #compactedRevision: number;
  /** The key of the previous version. */
  #currentKey: string | undefined;
  /** Whether the remaining, older versions of the current key are dropped. */
  #dropsOlderVersions = false;

  constructor(compactedRevision: number) {
    this.#compactedRevision = compactedRevision;
  }

  /** Returns whether the compaction keeps this version. It must be called once for each version, in order. */
  shouldKeep(version: Version): boolean {
    if (version.key !== this.#currentKey) {
      this.#currentKey = version.key;
      this.#dropsOlderVersions = false;
      if (!isTombstone(version)) this.keyCount += 1;
    }

    if (this.#dropsOlderVersions) return false;
    this.#dropsOlderVersions = version.revision <= this.#compactedRevision;
    // The newest version at or below the compacted revision is kept, unless it is a tombstone.
    return !this.#dropsOlderVersions || !isTombstone(version);
  }
}

/**
 * Builds the history of an engine that holds all versions in memory. `batches` is the result of `MemoryEngine.freeze`.
 */
export function* buildHistoryInMemory(
  batches: Iterable<readonly Version[]>,
  compactedRevision: number,
): Generator<undefined, History> {
  const filter = new CompactionFilter(compactedRevision);
  const keptVersions: Version[] = [];
  for (const batch of batches) {
    for (const version of batch) if (filter.shouldKeep(version)) keptVersions.push(version);
    yield undefined;
  }

  const versions = yield* sortInSteps(keptVersions, compareRevisions);
  return { keyCount: filter.keyCount, versions: () => versions.values(), close: () => undefined };
}
