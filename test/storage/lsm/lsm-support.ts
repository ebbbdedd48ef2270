/** Helpers for the tests of the tree, including unusual size options and checks of its directory. */
import { expect } from 'vitest';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { runCompactionToEnd } from '../../../src/storage/lsm/compaction.ts';
import { iterateTables } from '../../../src/storage/lsm/levels.ts';
import { LsmStore } from '../../../src/storage/lsm/lsm-store.ts';
import { Manifest } from '../../../src/storage/lsm/manifest.ts';
import {
  DEFAULT_LSM_OPTIONS,
  type Compactor,
  type LsmOptions,
  type TableMeta,
} from '../../../src/storage/lsm/table-format.ts';
import type { EngineStats } from '../../../src/storage/version-engine.ts';
import {
  deliver,
  getSourceIdentity,
  openSource,
  readParts,
  save,
  verifyIncoming,
} from '../../support/checkpoints.ts';
import { tidyStore } from '../../support/tidy-store.ts';
import { ModelEngine, VersionWriter, finishWork } from '../../support/version-model.ts';

export const DIRECTORY = 'data/lsm';

/** With these sizes, a little data fills many tables on many levels. */
export const TINY: LsmOptions = {
  ...DEFAULT_LSM_OPTIONS,
  memtableBytesMax: 4000,
  tableBytesMax: 600,
  blockBytes: 128,
  cacheBytesMax: 4096,
  level0Tables: 2,
  level0TablesMax: 6,
  level1Bytes: 1500,
  levelFactor: 3,
  openTablesMax: 3,
};

/** Generates sizes that range from extreme to realistic. */
export function randomOptions(random: Random): LsmOptions {
  const level0Tables = random.int(1, 4);
  return {
    memtableBytesMax: random.int(400, 40_000),
    tableBytesMax: random.int(1, 6000),
    blockBytes: random.int(64, 4096),
    bloomBitsPerKey: random.int(1, 12),
    cacheBytesMax: random.chance(0.3) ? 0 : random.int(0, 100_000),
    level0Tables,
    level0TablesMax: level0Tables + random.int(1, 5),
    level1Bytes: random.int(1, 10_000),
    levelFactor: random.int(2, 10),
    openTablesMax: random.int(1, 10),
  };
}

export function newDisk(): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory('data');
  fs.syncDirectory('.');
  return fs;
}

export function openStore(fs: CrashFileSystem, options: LsmOptions = TINY, compactor?: Compactor): LsmStore {
  return tidyStore(openWithOrphans(fs, options, compactor));
}

/** Opens a store without removing its orphans, as a node does before it has checked the store against the log. */
export function openWithOrphans(
  fs: CrashFileSystem,
  options: LsmOptions = TINY,
  compactor?: Compactor,
): LsmStore {
  return new LsmStore({
    fs,
    directory: DIRECTORY,
    options,
    manifestEditBytesMax: 2000,
    ...(compactor !== undefined && { compactor }),
  });
}

export function captureImage(fs: CrashFileSystem): ReadonlyMap<string, string> {
  return new Map(
    fs
      .list(DIRECTORY)
      .map((name) => [name, Buffer.from(fs.peekFile(`${DIRECTORY}/${name}`)).toString('latin1')]),
  );
}

/** Lists the files that the manifest allows in the directory. The store must be closed. */
export function listExpectedFiles(fs: CrashFileSystem): readonly string[] {
  const manifest = new Manifest({ fs, directory: DIRECTORY });
  const { state, name } = manifest;
  manifest.close();
  const numbers = Array.from(iterateTables(state.levels), ({ meta }) => `${pad(meta.number)}.sst`);
  const files = ['CURRENT', name, ...numbers];
  if (state.checkpoint !== undefined) files.push(`${pad(state.checkpoint.number)}.state`);
  return files.toSorted();
}

/** Asserts that no file is missing or left over after the store was opened and closed. */
export function expectFilesMatchManifest(fs: CrashFileSystem): void {
  const present = fs.list(DIRECTORY).filter((name) => !name.startsWith('incoming-'));
  const expected = listExpectedFiles(fs);
  const arrivals = fs.list(DIRECTORY).length - present.length;
  if (arrivals === 0) expect(present).toEqual(expected);
  else for (const name of expected) expect(present).toContain(name);
}

/** Writes random puts and deletes to some keys, with ascending revisions. */
export function writeRandomVersions(
  writer: VersionWriter,
  random: Random,
  how: { readonly count: number; readonly keys?: number; readonly valueBytes?: number },
): void {
  const { count, keys = 100, valueBytes = 20 } = how;
  for (let i = 0; i < count; i++) {
    writer.next();
    const key = `key${String(random.int(0, keys - 1)).padStart(5, '0')}`;
    if (random.chance(0.2)) writer.delete(key);
    else writer.put(key, encodeUtf8('v'.repeat(random.int(0, valueBytes))));
  }
}

/** Simulates a compaction thread, whose jobs run only when the test says so. */
export class ManualCompactor implements Compactor {
  readonly #fs: CrashFileSystem;
  #waiting: (() => void)[] = [];

  constructor(fs: CrashFileSystem) {
    this.#fs = fs;
  }

  get count(): number {
    return this.#waiting.length;
  }

  run(...[job, done]: Parameters<Compactor['run']>): void {
    this.#waiting.push(() => done(runCompactionToEnd(this.#fs, job)));
  }

  finish(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const run of waiting) run();
  }
}

/** Creates the description of a table, for tests that need no files. */
export function createTableMeta(number: number, more: Partial<TableMeta> = {}): TableMeta {
  return {
    number,
    bytes: 100,
    crc32: 0,
    first: 'a',
    last: 'z',
    revisionMin: number,
    revisionMax: number,
    versions: 10,
    obsolete: 0,
    ...more,
  };
}

function pad(number: number): string {
  return String(number).padStart(6, '0');
}

export type LsmStats = Extract<EngineStats, { readonly kind: 'lsm' }>;

export function getLsmStats(store: LsmStore): LsmStats {
  const { stats } = store.engine;
  return stats.kind === 'lsm' ? stats : expect.fail('not a tree');
}

export function countTablesPerLevel(store: LsmStore): readonly number[] {
  return getLsmStats(store).levels.map((level) => level.tables);
}

/** Creates a store with tables on several levels, and a model with the same versions. */
export function createFilledStore(
  options: LsmOptions = TINY,
  how: { readonly fs?: CrashFileSystem; readonly rounds?: number; readonly keys?: number } = {},
) {
  const { fs = newDisk(), rounds = 10, keys = 100 } = how;
  const store = openStore(fs, options);
  const model = new ModelEngine();
  const writer = new VersionWriter([store.engine, model]);
  const random = new Random('grown');
  for (let index = 1; index <= rounds; index++) {
    writeRandomVersions(writer, random, { count: 60, keys });
    save(store, { index, term: 1 }, [`state ${index}`]);
    finishWork(store.engine);
  }
  return { fs, store, model, writer, random, index: rounds };
}

/** Sends a checkpoint and installs it. */
export function install(from: LsmStore, to: LsmStore): void {
  const source = openSource(from);
  const incoming = to.receive(getSourceIdentity(from, source));
  deliver(incoming, readParts(source), new Random('way'));
  source.close();
  expect(verifyIncoming(incoming)).toBe('valid');
  to.install(incoming);
}
