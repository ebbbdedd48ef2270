/**
 * Helpers for the tests of SSTables. They create single versions and random runs (sorted sequences of versions), write
 * them to tables, and compute the expected results with a linear search.
 */

import type { Random } from '../../../src/lib/random.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { BlockCache } from '../../../src/storage/lsm/block-cache.ts';
import type { TableMeta } from '../../../src/storage/lsm/table-format.ts';
import { TableFileWriter } from '../../../src/storage/lsm/table-writer.ts';
import { Table } from '../../../src/storage/lsm/table.ts';
import type { Version } from '../../../src/storage/version-engine.ts';

/** Creates the version of a put. By default it is the put that created the key. */
export function put(
  key: string,
  revision: number,
  value: string = `${key}@${revision}`,
  overrides: Partial<Version> = {},
): Version {
  return {
    key,
    revision,
    subRevision: 0,
    createRevision: revision,
    version: 1,
    lease: 0n,
    value,
    ...overrides,
  };
}

export function tombstone(key: string, revision: number, subRevision = 0): Version {
  return { key, revision, subRevision, createRevision: 0, version: 0, lease: 0n, value: '' };
}

/** Sorts versions like a run: by key, and the newest version of each key first. */
export function compareRunOrder(a: Version, b: Version): number {
  if (a.key !== b.key) return a.key < b.key ? -1 : 1;
  return b.revision - a.revision;
}

/** Copies versions into an array of plain objects that `toEqual()` can compare. */
export function normalizeVersions(
  versions: Iterable<Version>,
): readonly (Omit<Version, 'value'> & { readonly value: string })[] {
  return [...versions].map((version) => ({
    ...version,
    value: Buffer.from(version.value).toString('latin1'),
  }));
}

/** Returns a random natural number below `limit`. */
export function randomBelow(random: Random, limit: number): number {
  return random.int(0, limit - 1);
}

/** Generates keys that often share a prefix or are prefixes of each other, with bytes from 0x00 to 0xff. */
export function randomKey(random: Random): string {
  const letters = ['\u0000', 'a', 'b', '\u007f', '\u0080', '\u00ff'];
  const prefix = random.chance(0.5) ? 'a-long-beginning-of-many-keys/' : '';
  let key = prefix;
  const length = randomBelow(random, 6);
  for (let i = 0; i < length; i++) key += letters[randomBelow(random, letters.length)] ?? '';
  return key;
}

/** Generates about `count` versions of random keys, in the order of a run. */
export function randomVersions(random: Random, count: number): readonly Version[] {
  const versions: Version[] = [];
  for (let i = 0; i < count; i++) {
    const key = randomKey(random);
    const scale = random.chance(0.1) ? 2 ** 40 : 1;
    const revision = (1 + i) * scale + randomBelow(random, scale);
    if (versions.some((other) => other.key === key && other.revision === revision)) continue;
    const subRevision = random.chance(0.2) ? randomBelow(random, 300) : 0;
    if (random.chance(0.2)) {
      versions.push(tombstone(key, revision, subRevision));
      continue;
    }
    const lease = random.chance(0.2) ? BigInt.asIntN(64, BigInt(randomBelow(random, 2 ** 31)) * -0x1_2345_6789n) : 0n;
    const isFirstVersion = random.chance(0.5);
    const value = random.chance(0.02) ? 'v'.repeat(5000) : 'v'.repeat(randomBelow(random, 40));
    versions.push(
      put(key, revision, value, {
        subRevision,
        lease,
        ...(isFirstVersion
          ? {}
          : {
              createRevision: 1 + randomBelow(random, Math.min(revision, 2 ** 31)),
              version: 2 + randomBelow(random, 500),
            }),
      }),
    );
  }
  return versions.toSorted(compareRunOrder);
}

export function createTableDisk(): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory('tables');
  return fs;
}

/** Writes a table with these versions, in the given order. */
export function writeVersions(
  fs: CrashFileSystem,
  versions: readonly Version[],
  options: { readonly number?: number; readonly blockBytes?: number } = {},
): TableMeta {
  const { number = 1, blockBytes = 512 } = options;
  const writer = new TableFileWriter({ fs, directory: 'tables', fileNumber: number, blockBytes, bloomBitsPerKey: 10 });
  for (const version of versions) writer.add(version);
  return writer.finish();
}

export function openTable(fs: CrashFileSystem, meta: TableMeta, cache: BlockCache = new BlockCache(2 ** 20)): Table {
  return new Table({ fs, directory: 'tables', meta, cache });
}

/** Computes the expected result of `Table.get` with a linear search. */
export function naiveGet(versions: readonly Version[], key: string, revision: number): Version | undefined {
  return versions.find((version) => version.key === key && version.revision <= revision);
}
