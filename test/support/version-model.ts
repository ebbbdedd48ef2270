/**
 * An obviously correct versioned engine, and random scenarios that run against two engines at once. Both engines must
 * give the same result for every query.
 */

import { expect } from 'vitest';
import { fromLatin1, toLatin1 } from '../../src/lib/bytes.ts';
import { crc32 } from '../../src/lib/crc32.ts';
import { ALL_KEYS, type KeyRange } from '../../src/lib/key-range.ts';
import type { Random } from '../../src/lib/random.ts';
import {
  type EngineStats,
  type Version,
  type VersionEngine,
  type History,
  compareRevisions,
} from '../../src/storage/version-engine.ts';

/** A revision that is higher than every real one, so that a read at it sees the newest data. */
export const LATEST_REVISION: number = Number.MAX_SAFE_INTEGER;

/** An engine, with hooks into the store that owns it. */
export interface EngineUnderTest {
  readonly engine: VersionEngine;
  /**
   * Does background work that must not affect any result, such as a flush, one step of a checkpoint, or finishing a
   * compaction job.
   */
  readonly doBackgroundWork: () => void;
  readonly close: () => void;
}

/** `random` chooses sizes and other settings that may vary. */
export type EngineFactory = (random: Random) => EngineUnderTest;

/** Keeps every version that was ever put, in the order of their revisions. */
export class FullHistoryEngine implements VersionEngine {
  readonly pressurePercent: number = 0;
  readonly versions: Version[] = [];

  get(key: string, revision: number): Version | undefined {
    return this.versions.findLast((version) => version.key === key && version.revision <= revision);
  }
  put(version: Version): void {
    this.versions.push(version);
  }
  scan(range: KeyRange, revision: number): IterableIterator<Version> {
    const newestByKey = new Map<string, Version>();
    for (const version of this.versions) {
      if (isInRange(range, version.key) && version.revision <= revision) newestByKey.set(version.key, version);
    }
    return [...newestByKey.values()]
      .filter((version) => version.version > 0)
      .toSorted(compareKeys)
      .values();
  }
  changes(range: KeyRange, after: number, upTo: number): IterableIterator<Version> {
    return this.versions
      .filter(({ key, revision }) => isInRange(range, key) && revision > after && revision <= upTo)
      .toSorted((a, b) => compareKeys(a, b) || b.revision - a.revision)
      .values();
  }
  *collectHistory(compactedRevision: number): Generator<undefined, History> {
    const liveAtCompactedRevision = new Set(this.scan(ALL_KEYS, compactedRevision));
    const versions = this.versions.filter(
      (version) => version.revision > compactedRevision || liveAtCompactedRevision.has(version),
    );
    const keyCount = Array.from(this.scan(ALL_KEYS, LATEST_REVISION)).length;
    yield undefined;
    return { keyCount, versions: () => versions.values(), close: () => undefined };
  }
  compact(): void {}
  doBackgroundWork(): boolean {
    return false;
  }
  get stats(): EngineStats {
    return { kind: 'memory', versions: this.versions.length, bytes: 0 };
  }
}

function isInRange(range: KeyRange, key: string): boolean {
  return key >= range.start && (range.end === undefined || key < range.end);
}

function compareKeys(a: Version, b: Version): number {
  if (a.key === b.key) return 0;
  return a.key < b.key ? -1 : 1;
}

/** Formats a version as one line, so that versions can be compared as strings. */
export function describeVersion(version: Version | undefined): string {
  if (version === undefined) return 'nothing';
  const { key, revision, subRevision, createRevision, value, lease } = version;
  const name = Buffer.from(key, 'latin1').toString('hex');
  const valueText = `value ${value.length}:${crc32(fromLatin1(value))}`;
  return `${name}@${revision}.${subRevision} created ${createRevision} version ${version.version} lease ${lease} ${valueText}`;
}

/** Collects everything that can be read from an engine, from `compactedRevision` on. */
export function collectResults(engine: VersionEngine, compactedRevision = 0): readonly string[] {
  return [
    ...Array.from(
      engine.scan(ALL_KEYS, compactedRevision),
      (version) => `at ${compactedRevision}: ${describeVersion(version)}`,
    ),
    ...Array.from(engine.changes(ALL_KEYS, Math.max(0, compactedRevision - 1), LATEST_REVISION), describeVersion),
    ...Array.from(engine.scan(ALL_KEYS, LATEST_REVISION), (version) => `now: ${describeVersion(version)}`),
    ...readHistory(engine, compactedRevision),
  ];
}

/** Reads the whole history. Checks that a second pass over it yields the same versions. */
export function readHistory(engine: VersionEngine, compactedRevision: number): readonly string[] {
  const steps = engine.collectHistory(compactedRevision);
  for (;;) {
    const { done, value: history } = steps.next();
    if (done !== true) continue;
    const versions = Array.from(history.versions(), describeVersion);
    expect(Array.from(history.versions(), describeVersion)).toEqual(versions);
    history.close();
    return versions.map((version) => `of ${history.keyCount} keys: ${version}`);
  }
}

/** Calls {@link VersionEngine.doBackgroundWork} until nothing is left to do, and returns the number of calls. */
export function finishBackgroundWork(engine: VersionEngine): number {
  for (let callCount = 1; callCount < 1_000_000; callCount++) if (!engine.doBackgroundWork()) return callCount;
  return expect.fail('doBackgroundWork() never finishes');
}

/** Writes versions as a state machine does, keeping track of the history of each key. */
export class VersionWriter {
  readonly #liveKeys: Map<string, { readonly createRevision: number; readonly version: number }> = new Map();
  readonly #engines: readonly VersionEngine[];
  revision: number;
  #subRevision = -1;

  constructor(engines: readonly VersionEngine[], revision = 0) {
    this.#engines = engines;
    this.revision = revision;
  }

  nextRevision(increment = 1): void {
    this.revision += increment;
    this.#subRevision = -1;
  }

  put(key: string, value: Uint8Array, lease = 0n): Version {
    const { createRevision, version } = this.#liveKeys.get(key) ?? { createRevision: this.revision, version: 0 };
    this.#liveKeys.set(key, { createRevision, version: version + 1 });
    return this.#add({ key, createRevision, version: version + 1, lease, value: toLatin1(value) });
  }

  delete(key: string): Version {
    this.#liveKeys.delete(key);
    return this.#add({ key, createRevision: 0, version: 0, lease: 0n, value: '' });
  }

  #add(fields: Omit<Version, 'revision' | 'subRevision'>): Version {
    this.#subRevision += 1;
    const version = { ...fields, revision: this.revision, subRevision: this.#subRevision };
    for (const engine of this.#engines) engine.put(version);
    return version;
  }
}

const LEASES = [0n, 0n, 0n, 1n, -1n, 2n ** 63n - 1n, -(2n ** 63n)];
/** Some scenarios start just below the limits of 32-bit integers and of safe integers. */
const FIRST_REVISIONS = [0, 0, 0, 2 ** 31 - 50, 2 ** 32 - 50, 2 ** 53 - 100_000];
const ALPHABETS = ['\0\xff', '\0a\xff', 'ab', '0123456789', '\x7f\x80'].map((text) => text.split(''));
const OPEN_ITERATORS_MAX = 6;

/**
 * Two iterators, one from each engine, that must yield the same versions even if a compaction happens while they are
 * open.
 */
interface IteratorPair {
  readonly description: string;
  readonly a: IterableIterator<Version>;
  readonly b: IterableIterator<Version>;
}

export class RandomScenario {
  readonly #a: EngineUnderTest;
  readonly #b: EngineUnderTest;
  readonly #random: Random;
  readonly #keys: readonly string[];
  readonly #writer: VersionWriter;
  readonly #tombstoneChance: number;
  readonly #keysPerRevisionMax: number;
  readonly #revisionStepMax: number;
  readonly #valueBytesMax: number;
  /** The weight of each action, indexed by its case in `#runRandomAction`. */
  readonly #actionWeights: readonly number[];
  #openIterators: IteratorPair[] = [];
  #compactedRevision: number;

  constructor(a: EngineUnderTest, b: EngineUnderTest, random: Random) {
    this.#a = a;
    this.#b = b;
    this.#random = random;
    const alphabet = pick(random, ALPHABETS);
    const keyBytesMax = random.int(1, 5);
    const keyCount = pick(random, [1, 5, 40, 300]);
    this.#keys = Array.from({ length: keyCount }, () =>
      Array.from({ length: random.int(1, keyBytesMax) }, () => pick(random, alphabet)).join(''),
    );
    this.#tombstoneChance = pick(random, [0, 0.1, 0.5, 0.9]);
    this.#keysPerRevisionMax = pick(random, [1, 3, 20]);
    this.#revisionStepMax = pick(random, [1, 1, 5]);
    this.#valueBytesMax = pick(random, [0, 10, 10, 500]);
    this.#actionWeights = Array.from({ length: 8 }, () => pick(random, [0, 1, 1, 4]));
    const firstRevision = pick(random, FIRST_REVISIONS);
    this.#compactedRevision = 0;
    this.#writer = new VersionWriter([a.engine, b.engine], firstRevision);
  }

  /** Runs the scenario, and fails at the first result that differs. Returns the number of results compared. */
  run(steps: number): number {
    let resultCount = 0;
    for (let step = 0; step < steps; step++) {
      if (this.#random.chance(0.5)) this.#write();
      else resultCount += this.#runRandomAction();
    }
    for (const pair of this.#openIterators) resultCount += this.#compareNext(pair, Infinity);
    finishBackgroundWork(this.#a.engine);
    finishBackgroundWork(this.#b.engine);
    const finalResults = collectResults(this.#a.engine, this.#compactedRevision);
    expect(finalResults).toEqual(collectResults(this.#b.engine, this.#compactedRevision));
    for (const key of this.#keys) this.#compareGet(key);
    return resultCount + finalResults.length;
  }

  #write(): void {
    this.#writer.nextRevision(this.#random.int(1, this.#revisionStepMax));
    const keys = new Set(Array.from({ length: this.#random.int(1, this.#keysPerRevisionMax) }, () => this.#pickKey()));
    for (const key of keys) {
      if (this.#random.chance(this.#tombstoneChance)) {
        this.#writer.delete(key);
      } else {
        const value = new Uint8Array(this.#random.int(0, this.#valueBytesMax)).fill(this.#random.int(0, 255));
        this.#writer.put(key, value, pick(this.#random, LEASES));
      }
    }
  }

  #runRandomAction(): number {
    switch (this.#chooseAction()) {
      case 0:
        return this.#compareGet(this.#pickKey());
      case 1: {
        const pair = this.#openScan();
        const resultCount = this.#compareNext(pair, this.#random.chance(0.3) ? this.#random.int(0, 10) : Infinity);
        pair.a.return?.();
        pair.b.return?.();
        return resultCount;
      }
      case 2:
        return this.#keepOpen(this.#openScan());
      case 3:
        return this.#keepOpen(this.#openChanges());
      case 4: {
        const pair = this.#openIterators[this.#random.int(0, this.#openIterators.length - 1)];
        return pair === undefined ? 0 : this.#compareNext(pair, this.#random.int(1, 20));
      }
      case 5: {
        const revision = this.#pickRevision();
        this.#a.engine.compact(revision);
        this.#b.engine.compact(revision);
        this.#compactedRevision = Math.max(this.#compactedRevision, revision);
        return 0;
      }
      case 6:
        for (let i = this.#random.int(1, 5); i > 0; i--) {
          this.#a.engine.doBackgroundWork();
          this.#b.engine.doBackgroundWork();
        }
        return 0;
      default:
        this.#a.doBackgroundWork();
        this.#b.doBackgroundWork();
        return 0;
    }
  }

  #compareGet(key: string): number {
    const revision = this.#random.chance(0.2) ? LATEST_REVISION : this.#pickRevision();
    const [a, b] = [this.#a, this.#b].map(({ engine }) => {
      const version = engine.get(key, revision);
      // An engine may or may not have dropped a compacted tombstone, so such a tombstone counts as no version.
      const mayBeGone = version?.version === 0 && version.revision <= this.#compactedRevision;
      return describeVersion(mayBeGone ? undefined : version);
    });
    if (a !== b) expect.fail(`get(${JSON.stringify(key)}, ${revision}) is ${a}, expected ${b}`);
    return 1;
  }

  #openScan(): IteratorPair {
    const range = this.#pickRange();
    const revision = this.#pickRevision();
    return {
      description: `scan(${JSON.stringify(range)}, ${revision})`,
      a: this.#a.engine.scan(range, revision),
      b: this.#b.engine.scan(range, revision),
    };
  }

  #openChanges(): IteratorPair {
    const range = this.#pickRange();
    const after = this.#pickRevision();
    const upTo = Math.max(after, this.#pickRevision());
    const byRevision = this.#random.chance(0.5) ? this.#a.engine.changesByRevision?.(range, after, upTo) : undefined;
    if (byRevision !== undefined) {
      return {
        description: `changesByRevision(${JSON.stringify(range)}, ${after}, ${upTo})`,
        a: byRevision,
        b: [...this.#b.engine.changes(range, after, upTo)].toSorted(compareRevisions).values(),
      };
    }

    return {
      description: `changes(${JSON.stringify(range)}, ${after}, ${upTo})`,
      a: this.#a.engine.changes(range, after, upTo),
      b: this.#b.engine.changes(range, after, upTo),
    };
  }

  #keepOpen(pair: IteratorPair): number {
    this.#openIterators.push(pair);
    const oldest = this.#openIterators.length > OPEN_ITERATORS_MAX ? this.#openIterators.shift() : undefined;
    if (oldest === undefined) return 0;
    const resultCount = this.#compareNext(oldest, this.#random.chance(0.5) ? Infinity : 3);
    oldest.a.return?.();
    oldest.b.return?.();
    return resultCount;
  }

  /** Compares up to `limit` further versions of both iterators, and returns the number of results compared. */
  #compareNext({ description, a, b }: IteratorPair, limit: number): number {
    for (let i = 0; i < limit; i++) {
      const resultA = a.next();
      const resultB = b.next();
      const [left, right] = [resultA, resultB].map((result) =>
        result.done === true ? 'the end' : describeVersion(result.value),
      );
      if (left !== right) expect.fail(`${description} gives ${left}, expected ${right}`);
      if (resultA.done === true) return i + 1;
    }
    return limit;
  }

  #chooseAction(): number {
    let remainingWeight = this.#random.int(
      0,
      this.#actionWeights.reduce((sum, weight) => sum + weight, 0),
    );
    for (const [i, weight] of this.#actionWeights.entries()) {
      remainingWeight -= weight;
      if (remainingWeight < 0) return i;
    }
    return 0;
  }

  #pickKey(): string {
    return pick(this.#random, this.#keys);
  }

  /** Picks a revision that may be read. */
  #pickRevision(): number {
    const now = this.#writer.revision;
    if (this.#random.chance(0.4)) return now;
    // Pick a recent revision. A scenario may start at a huge revision, so a uniform pick would almost always find no
    // data.
    return Math.max(this.#compactedRevision, now - this.#random.int(0, 200));
  }

  #pickRange(): KeyRange {
    if (this.#random.chance(0.3)) return ALL_KEYS;
    const end = this.#random.chance(0.3) ? undefined : this.#pickKey();
    return { start: this.#random.chance(0.3) ? '' : this.#pickKey(), end };
  }
}

function pick<T>(random: Random, items: readonly T[]): T {
  const item = items[random.int(0, items.length - 1)];
  return item ?? expect.fail('Nothing to pick from');
}
