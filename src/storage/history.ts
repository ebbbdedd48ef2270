/**
 * Lists all versions of a store in revision order, for backups. Engines keep versions in key order, so the versions are sorted
 * first, in short steps.
 */
import { at } from '../lib/assert.ts';
import { type History, type Version, isTombstone, compareRevisions } from './version-engine.ts';

/** Sorting or merging this many items takes about a millisecond. */
const ITEMS_PER_STEP = 4096;

/** Sorts in short steps, with a bottom-up merge sort. It overwrites `items`, which serves as one of its two buffers. */
export function* sortInSteps<T>(items: T[], compare: (a: T, b: T) => number): Generator<undefined, readonly T[]> {
  let source = items;
  let target = [...items];
  for (let start = 0; start < items.length; start += ITEMS_PER_STEP) {
    const run = source.slice(start, start + ITEMS_PER_STEP).toSorted(compare);
    for (const [i, item] of run.entries()) source[start + i] = item;
    yield undefined;
  }
  for (let length = ITEMS_PER_STEP; length < items.length; length *= 2) {
    for (let start = 0; start < items.length; start += 2 * length)
      yield* mergeRuns(source, target, { start, middle: start + length, end: start + 2 * length }, compare);
    [source, target] = [target, source];
  }
  return source;
}

/** Merges two adjacent sorted runs. */
function* mergeRuns<T>(
  source: readonly T[],
  target: T[],
  { start, middle, end }: { readonly start: number; readonly middle: number; readonly end: number },
  compare: (a: T, b: T) => number,
): Generator<undefined, void> {
  let left = start;
  let right = middle;
  const endIndex = Math.min(end, source.length);
  for (let i = start; i < endIndex; i++) {
    const isFromLeft = right >= endIndex || (left < middle && compare(at(source, left), at(source, right)) <= 0);
    target[i] = at(source, isFromLeft ? left++ : right++);
    if ((i + 1) % ITEMS_PER_STEP === 0) yield undefined;
  }
}

/** Selects the versions that a compaction to `compactedRevision` keeps. The input must be in the order of `compareVersions`. */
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

/** Builds the history of an engine that holds all versions in memory. `batches` is the result of `MemoryEngine.freeze`. */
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
