/**
 * The simplest versioned engine, which scans a list from end to end. It is the reference for tests of the layers above
 * an engine.
 */

import { ALL_KEYS, type KeyRange } from '../../src/lib/key-range.ts';
import type { EngineStats, Version, VersionEngine, History } from '../../src/storage/version-engine.ts';

export class ModelEngine implements VersionEngine {
  readonly pressurePercent = 0;
  #versions: Version[] = [];
  #compactedRevision = 0;

  get stats(): EngineStats {
    return { kind: 'memory', versions: this.#versions.length, bytes: 0 };
  }

  get(key: string, revision: number): Version | undefined {
    return this.#versions.findLast((version) => version.key === key && version.revision <= revision);
  }

  put(version: Version): void {
    const last = this.#versions.at(-1);
    const isNewer =
      last === undefined ||
      version.revision > last.revision ||
      (version.revision === last.revision && version.subRevision > last.subRevision);
    if (!isNewer) throw new Error(`version ${version.revision}.${version.subRevision} is not above the last one`);
    if (this.get(version.key, version.revision)?.revision === version.revision) {
      throw new Error(`revision ${version.revision} changes ${version.key} twice`);
    }
    this.#versions.push(version);
  }

  scan(range: KeyRange, revision: number): IterableIterator<Version> {
    const newestByKey = new Map<string, Version>();
    for (const version of this.#versions) {
      if (version.revision <= revision && isInRange(range, version.key)) newestByKey.set(version.key, version);
    }
    return [...newestByKey.values()]
      .filter((version) => version.version > 0)
      .toSorted((a, b) => (a.key < b.key ? -1 : 1))
      .values();
  }

  changes(range: KeyRange, after: number, upTo: number): IterableIterator<Version> {
    return this.#versions
      .filter(({ key, revision }) => revision > after && revision <= upTo && isInRange(range, key))
      .toSorted((a, b) => (a.key === b.key ? b.revision - a.revision : a.key < b.key ? -1 : 1))
      .values();
  }

  *collectHistory(): Generator<undefined, History> {
    const versions = this.#versions.filter((each) => each.version > 0 || each.revision > this.#compactedRevision);
    const keyCount = Array.from(this.scan(ALL_KEYS, Infinity)).length;
    yield undefined;
    return { keyCount, versions: () => versions.values(), close: () => undefined };
  }

  /** Immediately drops every version that the compaction allows. */
  compact(revision: number): void {
    this.#compactedRevision = Math.max(this.#compactedRevision, revision);
    this.#versions = this.#versions.filter((version) => {
      if (version.revision > this.#compactedRevision) return true;
      const isKept = version.version > 0 || version.revision === this.#compactedRevision;
      return isKept && this.get(version.key, this.#compactedRevision) === version;
    });
  }

  doBackgroundWork(): boolean {
    return false;
  }

  /** All stored versions, in the order of their revisions. */
  get versions(): readonly Version[] {
    return this.#versions;
  }
}

function isInRange(range: KeyRange, key: string): boolean {
  return key >= range.start && (range.end === undefined || key < range.end);
}
