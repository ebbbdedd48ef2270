/**
 * Helpers for the tests of the LSM tree. They create stores with very small or random size limits, and check which
 * files a store keeps.
 */

import { expect } from 'vitest';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import { runToEnd } from '../../../src/lib/run-to-end.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { runCompaction } from '../../../src/storage/lsm/compaction.ts';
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
  deliverChunks,
  getSourceIdentity,
  openSource,
  readChunks,
  saveCheckpoint,
  verifyIncoming,
} from '../../support/checkpoints.ts';
import { createDisk } from '../../support/disk-faults.ts';
import { removeOrphansClosingOnError } from '../../support/remove-orphans.ts';
import { FullHistoryEngine, VersionWriter, finishBackgroundWork } from '../../support/version-model.ts';

export const DIRECTORY = 'data/lsm';

/** With these sizes, a little data fills many tables on many levels. */
export const TINY_OPTIONS: LsmOptions = {
  ...DEFAULT_LSM_OPTIONS,
  memtableBytesMax: 4000,
  tableBytesMax: 600,
  blockBytes: 128,
  cacheBytesMax: 4096,
  level0CompactionTrigger: 2,
  level0TablesMax: 6,
  level1Bytes: 1500,
  levelSizeMultiplier: 3,
  openTablesMax: 3,
};

/** Generates options whose size limits range from extremely small to realistic. */
export function randomOptions(random: Random): LsmOptions {
  const level0CompactionTrigger = random.int(1, 4);
  return {
    memtableBytesMax: random.int(400, 40_000),
    tableBytesMax: random.int(1, 6000),
    blockBytes: random.int(64, 4096),
    bloomBitsPerKey: random.int(1, 12),
    cacheBytesMax: random.chance(0.3) ? 0 : random.int(0, 100_000),
    level0CompactionTrigger,
    level0TablesMax: level0CompactionTrigger + random.int(1, 5),
    level1Bytes: random.int(1, 10_000),
    levelSizeMultiplier: random.int(2, 10),
    openTablesMax: random.int(1, 10),
  };
}

export function newDisk(): CrashFileSystem {
  return createDisk('data');
}

export function openStore(fs: CrashFileSystem, options: LsmOptions = TINY_OPTIONS, compactor?: Compactor): LsmStore {
  return removeOrphansClosingOnError(openWithOrphans(fs, options, compactor));
}

/**
 * Opens a store without removing orphans (files that the manifest does not name). A node keeps these files until it has
 * checked the store against the log.
 */
export function openWithOrphans(
  fs: CrashFileSystem,
  options: LsmOptions = TINY_OPTIONS,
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

/** Maps the name of each file in the store's directory to its contents, as a Latin-1 string. */
export function captureFiles(fs: CrashFileSystem): ReadonlyMap<string, string> {
  return new Map(
    fs.list(DIRECTORY).map((name) => [name, Buffer.from(fs.peekFile(`${DIRECTORY}/${name}`)).toString('latin1')]),
  );
}

/** Lists the files that the directory should contain according to the manifest. The store must be closed. */
export function listExpectedFiles(fs: CrashFileSystem): readonly string[] {
  const manifest = new Manifest({ fs, directory: DIRECTORY });
  const { state, name } = manifest;
  manifest.close();
  const tableFiles = Array.from(iterateTables(state.levels), ({ meta }) => `${formatFileNumber(meta.fileNumber)}.sst`);
  const files = ['CURRENT', name, ...tableFiles];
  if (state.checkpoint !== undefined) files.push(`${formatFileNumber(state.checkpoint.fileNumber)}.state`);
  return files.toSorted();
}

/** Asserts that no file is missing or left over after the store was opened and closed. */
export function expectFilesMatchManifest(fs: CrashFileSystem): void {
  const actual = fs.list(DIRECTORY).filter((name) => !name.startsWith('incoming-'));
  const expected = listExpectedFiles(fs);
  const incomingCount = fs.list(DIRECTORY).length - actual.length;
  if (incomingCount === 0) expect(actual).toEqual(expected);
  else for (const name of expected) expect(actual).toContain(name);
}

/** Writes random puts and deletes to some keys, with ascending revisions. */
export function writeRandomVersions(
  writer: VersionWriter,
  random: Random,
  options: { readonly count: number; readonly keys?: number; readonly valueBytes?: number },
): void {
  const { count, keys = 100, valueBytes = 20 } = options;
  for (let i = 0; i < count; i++) {
    writer.nextRevision();
    const key = `key${String(random.int(0, keys - 1)).padStart(5, '0')}`;
    if (random.chance(0.2)) writer.delete(key);
    else writer.put(key, encodeUtf8('v'.repeat(random.int(0, valueBytes))));
  }
}

/** Simulates a compaction thread, whose jobs run only when the test says so. */
export class ManualCompactor implements Compactor {
  readonly #fs: CrashFileSystem;
  #pendingJobs: (() => void)[] = [];

  constructor(fs: CrashFileSystem) {
    this.#fs = fs;
  }

  get pendingJobCount(): number {
    return this.#pendingJobs.length;
  }

  run(...[job, onDone]: Parameters<Compactor['run']>): void {
    this.#pendingJobs.push(() => onDone(runToEnd(runCompaction(this.#fs, job))));
  }

  runPendingJobs(): void {
    const jobs = this.#pendingJobs;
    this.#pendingJobs = [];
    for (const run of jobs) run();
  }
}

/** Creates the metadata of a table, for tests that need no files. */
export function createTableMeta(number: number, overrides: Partial<TableMeta> = {}): TableMeta {
  return {
    fileNumber: number,
    bytes: 100,
    crc32: 0,
    firstKey: 'a',
    lastKey: 'z',
    revisionMin: number,
    revisionMax: number,
    versionCount: 10,
    obsoleteCount: 0,
    ...overrides,
  };
}

function formatFileNumber(number: number): string {
  return String(number).padStart(6, '0');
}

export type LsmStats = Extract<EngineStats, { readonly kind: 'lsm' }>;

export function getLsmStats(store: LsmStore): LsmStats {
  const { stats } = store.engine;
  return stats.kind === 'lsm' ? stats : expect.fail('the engine is not an LSM engine');
}

export function countTablesPerLevel(store: LsmStore): readonly number[] {
  return getLsmStats(store).levels.map((level) => level.tables);
}

/** Creates a store with tables on several levels, and a model with the same versions. */
export function createFilledStore(
  options: LsmOptions = TINY_OPTIONS,
  fixtureOptions: { readonly fs?: CrashFileSystem; readonly rounds?: number; readonly keys?: number } = {},
) {
  const { fs = newDisk(), rounds = 10, keys = 100 } = fixtureOptions;
  const store = openStore(fs, options);
  const model = new FullHistoryEngine();
  const writer = new VersionWriter([store.engine, model]);
  const random = new Random('grown');
  for (let index = 1; index <= rounds; index++) {
    writeRandomVersions(writer, random, { count: 60, keys });
    saveCheckpoint(store, { index, term: 1 }, [`state ${index}`]);
    finishBackgroundWork(store.engine);
  }
  return { fs, store, model, writer, random, index: rounds };
}

/** Sends the newest checkpoint of `sender` to `receiver`, and installs it there. */
export function transferCheckpoint(sender: LsmStore, receiver: LsmStore): void {
  const source = openSource(sender);
  const incoming = receiver.receive(getSourceIdentity(sender, source));
  deliverChunks(incoming, readChunks(source), new Random('way'));
  source.close();
  expect(verifyIncoming(incoming)).toBe('valid');
  receiver.install(incoming);
}
