/** Tests the LSM store as a whole: which files it keeps, when it deletes them, and which errors it reports. */

import { describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { CorruptionError, StorageError } from '../../../src/lib/errors.ts';
import { ALL_KEYS } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { formatManifestName } from '../../../src/storage/lsm/file-names.ts';
import { readManifest } from '../../../src/storage/lsm/manifest.ts';
import { readContents, saveCheckpoint } from '../../support/checkpoints.ts';
import { crashWorstCase } from '../../support/disk-faults.ts';
import { getStride } from '../../support/iterations.ts';
import {
  FullHistoryEngine,
  LATEST_REVISION,
  VersionWriter,
  collectResults,
  describeVersion,
  finishBackgroundWork,
} from '../../support/version-model.ts';
import {
  DIRECTORY,
  ManualCompactor,
  TINY_OPTIONS,
  expectFilesMatchManifest,
  createFilledStore,
  captureFiles,
  transferCheckpoint,
  newDisk,
  openStore,
  openWithOrphans,
  writeRandomVersions,
  getLsmStats,
  countTablesPerLevel,
} from './lsm-support.ts';

describe('LsmStore', () => {
  test('the directory matches the manifest, and reopening changes nothing', () => {
    const { fs, store } = createFilledStore();
    const contents = readContents(store);
    store.close();
    expectFilesMatchManifest(fs);
    const filesBefore = captureFiles(fs);
    for (let i = 0; i < 3; i++) {
      const reopenedStore = openStore(fs);
      expect(readContents(reopenedStore)).toEqual(contents);
      reopenedStore.close();
      expect(captureFiles(fs)).toEqual(filesBefore);
    }
    expect(fs.openFileCount).toBe(0);
  });

  test('opening removes temporary files and files that the manifest does not name, and rejects unrelated files', () => {
    const { fs, store } = createFilledStore();
    store.close();
    const filesBefore = captureFiles(fs);
    for (const name of [
      '000900.sst',
      '000901.state',
      'MANIFEST-000099',
      'CURRENT.tmp',
      'incoming-x.part',
      '.DS_Store',
    ]) {
      fs.overwriteFile(`${DIRECTORY}/${name}`, encodeUtf8('left over'));
    }
    openStore(fs).close();
    expect(captureFiles(fs)).toEqual(new Map([['.DS_Store', 'left over'], ...filesBefore]));
    fs.overwriteFile(`${DIRECTORY}/notes.txt`, encodeUtf8('mine'));
    expect(() => openStore(fs)).toThrow(
      new StorageError('Cannot open tree "data/lsm": "notes.txt" does not belong there; move it away'),
    );
  });

  test.each([
    ['removeOrphans() is called', (fs: CrashFileSystem) => openStore(fs).close()],
    [
      'something is written',
      (fs: CrashFileSystem) => {
        const store = openWithOrphans(fs);
        saveCheckpoint(store, { index: 9, term: 9 });
        store.close();
      },
    ],
  ])('files that the manifest no longer names are kept until %s', (_, action) => {
    const fs = newDisk();
    const store = openStore(fs, { ...TINY_OPTIONS, level0CompactionTrigger: 100, level0TablesMax: 200 });
    const writer = new VersionWriter([store.engine]);
    for (let index = 1; index <= 3; index++) {
      writeRandomVersions(writer, new Random(index), { count: 20 });
      saveCheckpoint(store, { index, term: 1 });
    }
    store.close();
    const { number, firstRecordBytes } = readManifest({ fs, directory: DIRECTORY }) ?? expect.fail();
    const path = `${DIRECTORY}/${formatManifestName(number)}`;
    const files = fs.list(DIRECTORY).filter((name) => /sst|state/.test(name));
    expect(files.length).toBeGreaterThan(3);
    // Truncating the manifest to its first record leaves a valid manifest that describes an empty tree, so all files
    // become orphans.
    fs.overwriteFile(path, fs.peekFile(path).slice(0, firstRecordBytes));
    openWithOrphans(fs).close();
    expect(fs.list(DIRECTORY)).toEqual(expect.arrayContaining(files));
    action(fs);
    expectFilesMatchManifest(fs);
    expect(fs.list(DIRECTORY)).not.toContain(files[0]);
  });

  test('opening fails if a table or the state file is missing', () => {
    const { fs, store } = createFilledStore();
    store.close();
    const names = fs.list(DIRECTORY).filter((file) => /sst|state/.test(file));
    expect(names).toEqual(expect.arrayContaining([expect.stringContaining('sst'), expect.stringContaining('state')]));
    for (const name of names) {
      const crashedFs = fs.crash(new Random(0), 'keepAll');
      crashedFs.remove(`${DIRECTORY}/${name}`);
      expect(() => openStore(crashedFs)).toThrow(`Cannot open "${DIRECTORY}/${name}": it is missing`);
    }
  });

  test('opening the store does not read any table', () => {
    const { fs, store } = createFilledStore();
    store.close();
    // Tables are opened to check their sizes, which takes no longer for a large table than for a small one.
    const readPaths = new Set<string>();
    fs.intercept = ({ kind, path }) => {
      if (kind === 'read') readPaths.add(path.replace(/\d+/, 'n'));
      return undefined;
    };
    openStore(fs);
    expect([...readPaths]).toEqual(['data/lsm/CURRENT', 'data/lsm/MANIFEST-n', 'data/lsm/n.state']);
  });

  test('detects a flipped bit in a state file', () => {
    const fs = newDisk();
    const store = openStore(fs);
    saveCheckpoint(store, { index: 7, term: 2 }, ['{"a":1}', 'é']);
    store.close();
    const name = fs.list(DIRECTORY).find((file) => file.endsWith('.state')) ?? expect.fail();
    const bytes = fs.peekFile(`${DIRECTORY}/${name}`);
    for (let bit = 0; bit < bytes.length * 8; bit += getStride()) {
      const flipped = bytes.slice();
      flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      fs.overwriteFile(`${DIRECTORY}/${name}`, flipped);
      expect(() => openStore(fs), `bit ${bit}`).toThrow(CorruptionError);
    }
    for (let length = 0; length < bytes.length; length++) {
      fs.overwriteFile(`${DIRECTORY}/${name}`, bytes.slice(0, length));
      expect(() => openStore(fs), `length ${length}`).toThrow(CorruptionError);
    }
  });

  test('detects a valid state file that belongs to another checkpoint', () => {
    const fs = newDisk();
    const store = openStore(fs);
    saveCheckpoint(store, { index: 7, term: 2 }, ['first']);
    const findStateFile = (): string => fs.list(DIRECTORY).find((file) => file.endsWith('.state')) ?? expect.fail();
    const firstStateBytes = fs.peekFile(`${DIRECTORY}/${findStateFile()}`);
    store.close();
    const otherFs = newDisk();
    const otherStore = openStore(otherFs);
    saveCheckpoint(otherStore, { index: 7, term: 2 }, ['other']);
    otherStore.close();
    otherFs.overwriteFile(`${DIRECTORY}/${findStateFile()}`, firstStateBytes);
    expect(() => openStore(otherFs)).toThrow('its size or checksum is not the expected one');
  });
});

/**
 * Creates a store whose puts and deletes are all flushed, and compacts its history up to its last revision. If
 * `shouldSaveCompactedRevision` is true, a checkpoint then makes the new compacted revision durable.
 */
function createCompactedStore(shouldSaveCompactedRevision: boolean) {
  const { store, writer, model, fs, index } = createFilledStore(TINY_OPTIONS, { keys: 30 });
  for (let key = 0; key < 30; key += 2) {
    writer.nextRevision();
    writer.delete(`key${String(key).padStart(5, '0')}`);
  }
  const countVersions = (): number => [...store.engine.changes(ALL_KEYS, 0, LATEST_REVISION)].length;
  saveCheckpoint(store, { index: index + 1, term: 1 });
  store.engine.compact(writer.revision);
  if (shouldSaveCompactedRevision) saveCheckpoint(store, { index: index + 2, term: 1 });
  const countBeforeWork = countVersions();
  finishBackgroundWork(store.engine);
  return { fs, store, writer, model, countBeforeWork, countVersions };
}

describe('history', () => {
  test('is dropped in the background once it is below the compacted revision, along with deleted keys', () => {
    const { store, writer, model, countVersions, fs } = createCompactedStore(true);
    // History in level 0 is dropped by the next compaction of that level.
    for (let i = 0; i < TINY_OPTIONS.level0CompactionTrigger; i++) {
      writer.nextRevision();
      writer.put(`zz${i}`, encodeUtf8('x'));
      saveCheckpoint(store, { index: 100 + i, term: 1 });
    }
    finishBackgroundWork(store.engine);
    const liveVersions = [...model.scan(ALL_KEYS, LATEST_REVISION)];
    // The deletion at the compacted revision itself stays, because a watch may begin there.
    expect(countVersions()).toBe(liveVersions.length + 1);
    expect(collectResults(store.engine, writer.revision)).toEqual(collectResults(model, writer.revision));
    store.close();
    expectFilesMatchManifest(fs);
  });

  test('is kept until a checkpoint has saved the new compacted revision, because a restart would revert to the old one', () => {
    const { store, fs, countBeforeWork, countVersions } = createCompactedStore(false);
    expect(countVersions()).toBe(countBeforeWork);
    const results = collectResults(store.engine);
    store.close();
    expect(collectResults(openStore(fs).engine)).toEqual(results);
  });

  test('is dropped from a memtable during its flush if it is below the compacted revision', () => {
    const fs = newDisk();
    const store = openStore(fs, { ...TINY_OPTIONS, memtableBytesMax: 1_000_000 });
    const writer = new VersionWriter([store.engine]);
    for (let i = 0; i < 500; i++) {
      writer.nextRevision();
      writer.put('hot', encodeUtf8(String(i)));
    }
    store.engine.compact(490);
    saveCheckpoint(store, { index: 1, term: 1 });
    // The revisions 490 to 500 remain.
    expect([...store.engine.changes(ALL_KEYS, 0, LATEST_REVISION)].length).toBe(11);
    expect(store.engine.get('hot', 490)?.revision).toBe(490);
  });
});

describe('back-pressure', () => {
  test('a full memtable makes a checkpoint due, and the write pressure rises to 100% as the memtable or level 0 grows', () => {
    const store = openStore(newDisk());
    const writer = new VersionWriter([store.engine]);
    const fillMemtable = (bytes: number): void => {
      while (getLsmStats(store).memtableBytes < bytes) {
        writer.nextRevision();
        writer.put(`k${writer.revision}`, encodeUtf8('v'));
      }
    };
    fillMemtable(TINY_OPTIONS.memtableBytesMax - 400);
    expect([store.isCheckpointDue, store.engine.pressurePercent]).toEqual([false, 0]);
    fillMemtable(TINY_OPTIONS.memtableBytesMax);
    expect([store.isCheckpointDue, store.engine.pressurePercent]).toEqual([true, 0]);
    fillMemtable(1.7 * TINY_OPTIONS.memtableBytesMax);
    expect(store.engine.pressurePercent).toBeGreaterThanOrEqual(16);
    expect(store.engine.pressurePercent).toBeLessThan(40);
    fillMemtable(2 * TINY_OPTIONS.memtableBytesMax);
    expect([store.isCheckpointDue, store.engine.pressurePercent]).toEqual([true, 100]);
    const pressures: number[] = [];
    for (let index = 1; index <= TINY_OPTIONS.level0TablesMax; index++) {
      pressures.push(store.engine.pressurePercent);
      const checkpoint = store.beginCheckpoint({ index, term: 1 }, []);
      while (!checkpoint.advance());
      expect(store.isCheckpointDue).toBe(false);
      writer.nextRevision();
      writer.put('more', encodeUtf8('x'));
    }
    expect(countTablesPerLevel(store)[0]).toBe(TINY_OPTIONS.level0TablesMax);
    const [fullMemtablePressure, ...level0Pressures] = pressures;
    expect([fullMemtablePressure, store.engine.pressurePercent]).toEqual([100, 100]);
    expect(level0Pressures, 'pressure with 1 to 5 tables in level 0').toEqual([0, 0, 0, 0, 25]);
    finishBackgroundWork(store.engine);
    expect(store.engine.pressurePercent).toBe(0);
  });

  test('a step of a checkpoint syncs at most once, so that a node on a slow disk reads its input in between', () => {
    const fs = newDisk();
    const store = openStore(fs);
    writeRandomVersions(new VersionWriter([store.engine]), new Random('a'), { count: 100 });
    const checkpoint = store.beginCheckpoint({ index: 1, term: 1 }, ['x']);
    const syncsPerStep: number[] = [];
    let syncCount = 0;
    fs.intercept = ({ kind }) => void (syncCount += kind === 'sync' || kind === 'syncDirectory' ? 1 : 0);
    for (let isDone = false; !isDone; syncCount = 0) {
      isDone = checkpoint.advance();
      syncsPerStep.push(syncCount);
    }
    expect(syncsPerStep.filter((count) => count > 0)).toEqual([1, 1, 1, 1]);
  });

  test('a put beyond the memtable limit blocks until the flush is done', () => {
    const fs = newDisk();
    const store = openStore(fs);
    const model = new FullHistoryEngine();
    const writer = new VersionWriter([store.engine, model]);
    writeRandomVersions(writer, new Random('a'), { count: 100 });
    const resultsAtCheckpoint = collectResults(store.engine);
    const checkpoint = store.beginCheckpoint({ index: 1, term: 1 }, ['x']);
    expect(getLsmStats(store).flushingBytes).toBeGreaterThan(0);
    expect(store.newestCheckpoint).toBeUndefined();
    while (getLsmStats(store).flushingBytes > 0) writeRandomVersions(writer, new Random('b'), { count: 1 });
    expect(getLsmStats(store).memtableBytes).toBeGreaterThanOrEqual(2 * TINY_OPTIONS.memtableBytesMax);
    expect(store.newestCheckpoint?.meta.index).toBe(1);
    expect(checkpoint.advance()).toBe(true);
    expect(collectResults(store.engine)).toEqual(collectResults(model));
    expect(collectResults(openStore(crashWorstCase(fs)).engine)).toEqual(resultsAtCheckpoint);
  });

  test('if a put forces a flush and that flush fails, the put succeeds and the checkpoint writer throws the error', () => {
    const fs = newDisk();
    const store = openStore(fs);
    const model = new FullHistoryEngine();
    const writer = new VersionWriter([store.engine, model]);
    writeRandomVersions(writer, new Random('a'), { count: 100 });
    const checkpoint = store.beginCheckpoint({ index: 1, term: 1 }, []);
    fs.intercept = ({ kind }) => (kind === 'create' ? { kind: 'error', errno: 'EIO' } : undefined);
    writeRandomVersions(writer, new Random('b'), { count: 100 });
    fs.intercept = undefined;
    expect(() => checkpoint.advance()).toThrow(StorageError);
    expect(() => checkpoint.advance()).toThrow(StorageError);
    expect([store.isCheckpointDue, store.engine.pressurePercent]).toEqual([true, 100]);
    expect(collectResults(store.engine)).toEqual(collectResults(model));
    saveCheckpoint(store, { index: 2, term: 1 });
    expect(getLsmStats(store)).toMatchObject({ memtableBytes: 0, flushingBytes: 0 });
    expect(collectResults(openStore(crashWorstCase(fs)).engine)).toEqual(collectResults(model));
  });

  test('puts must come in revision order, even across flushes and restarts', () => {
    const { fs, store, writer } = createFilledStore();
    const staleVersion = { key: 'x', subRevision: 0, createRevision: 1, version: 1, lease: 0n, value: '' };
    expect(() => store.engine.put({ ...staleVersion, revision: writer.revision - 1 })).toThrow('in revision order');
    store.close();
    const reopenedStore = openStore(fs);
    expect(() => reopenedStore.engine.put({ ...staleVersion, revision: writer.revision - 1 })).toThrow(
      'in revision order',
    );
  });
});

describe('compaction', () => {
  test('is aborted on a full disk and retried later, without losing data or leaving files', () => {
    const { fs, store, model, writer, index } = createFilledStore(
      { ...TINY_OPTIONS, level0CompactionTrigger: 5 },
      { rounds: 4 },
    );
    writeRandomVersions(writer, new Random('more'), { count: 60 });
    saveCheckpoint(store, { index: index + 1, term: 1 });
    const filesBefore = fs.list(DIRECTORY);
    fs.capacityBytes = fs.usedBytes + 500;
    let calls = 0;
    while (getLsmStats(store).compacting !== 'waiting for space on the disk') {
      store.engine.doBackgroundWork();
      expect((calls += 1)).toBeLessThan(1000);
    }
    expect(fs.list(DIRECTORY)).toEqual(filesBefore);
    // After a failure, the compaction is retried only after 64 calls of `doBackgroundWork()`.
    for (let i = 0; i < 63; i++) expect(store.engine.doBackgroundWork()).toBe(false);
    // `collectResults()` reads the history, which is sorted in temporary files and so needs free space.
    fs.capacityBytes = Infinity;
    expect(collectResults(store.engine)).toEqual(collectResults(model));
    const compactionsBefore = getLsmStats(store).compactionsDone;
    for (let i = 0; i < 200; i++) store.engine.doBackgroundWork();
    expect(getLsmStats(store).compactionsDone).toBeGreaterThan(compactionsBefore);
    expect(countTablesPerLevel(store)[0]).toBe(0);
    expect(collectResults(store.engine)).toEqual(collectResults(model));
    store.close();
    expectFilesMatchManifest(fs);
  });

  test('names a damaged table in its error, and keeps the file', () => {
    const { fs, store, index, writer } = createFilledStore(
      { ...TINY_OPTIONS, level0CompactionTrigger: 3, cacheBytesMax: 0 },
      { rounds: 2 },
    );
    const damagedName = fs.list(DIRECTORY).findLast((name) => name.endsWith('.sst')) ?? expect.fail();
    const bytes = fs.peekFile(`${DIRECTORY}/${damagedName}`);
    bytes[40] = (bytes[40] ?? 0) ^ 4;
    writeRandomVersions(writer, new Random('more'), { count: 60 });
    saveCheckpoint(store, { index: index + 1, term: 1 });
    store.close();
    fs.overwriteFile(`${DIRECTORY}/${damagedName}`, bytes);
    const reopenedStore = openStore(fs, { ...TINY_OPTIONS, level0CompactionTrigger: 3 });
    const filesBefore = fs.list(DIRECTORY);
    const expectedMessage = new RegExp(
      `Cannot compact table ${Number(damagedName.slice(0, 6))}: .*"${DIRECTORY}/${damagedName}" at offset 0`,
    );
    for (let i = 0; i < 2; i++) {
      expect(() => finishBackgroundWork(reopenedStore.engine)).toThrow(CorruptionError);
      expect(() => finishBackgroundWork(reopenedStore.engine)).toThrow(expectedMessage);
    }
    expect(fs.list(DIRECTORY)).toEqual(filesBefore);
  });

  test('does not delete the tables that an open iterator reads until the iterator is done', () => {
    const { fs, store, writer, model, random, index } = createFilledStore();
    const revision = writer.revision;
    const expected = Array.from(model.scan(ALL_KEYS, revision), describeVersion);
    const iterator = store.engine.scan(ALL_KEYS, revision);
    const first = iterator.next();
    for (let i = 1; i < 10; i++) {
      writeRandomVersions(writer, random, { count: 60 });
      saveCheckpoint(store, { index: index + i, term: 1 });
      finishBackgroundWork(store.engine);
    }
    const fileCountWhileOpen = fs.list(DIRECTORY).length;
    expect([describeVersion(first.value), ...Array.from(iterator, describeVersion)]).toEqual(expected);
    expect(fs.list(DIRECTORY).length).toBeLessThan(fileCountWhileOpen);
    store.close();
    expectFilesMatchManifest(fs);
  });

  test('deletes the files that were both created and superseded while an older checkpoint is open for sending', () => {
    const { fs, store, writer, random, index } = createFilledStore();
    const initialFiles = fs.list(DIRECTORY);
    const source = store.openSource();
    for (let i = 1; i <= 20; i++) {
      writeRandomVersions(writer, random, { count: 60 });
      saveCheckpoint(store, { index: index + i, term: 1 });
      finishBackgroundWork(store.engine);
    }
    const tableCount = countTablesPerLevel(store).reduce((sum, count) => sum + count, 0);
    const addedFiles = fs.list(DIRECTORY).filter((name) => !initialFiles.includes(name));
    // The only new files are the current tables, the current state file, and a rewritten manifest.
    expect(addedFiles.length).toBeLessThanOrEqual(tableCount + 2);
    for (let offset = 0; offset < source.totalBytes;) offset += source.read(offset).length;
    source.close();
    store.close();
    expectFilesMatchManifest(fs);
  });

  test('with a background compactor, doBackgroundWork() returns false while the job runs, and commits the result once the job has finished', () => {
    const fs = newDisk();
    const compactor = new ManualCompactor(fs);
    const store = openStore(fs, TINY_OPTIONS, compactor);
    const model = new FullHistoryEngine();
    const writer = new VersionWriter([store.engine, model]);
    for (let index = 1; index <= 4; index++) {
      writeRandomVersions(writer, new Random(index), { count: 60 });
      saveCheckpoint(store, { index, term: 1 });
    }
    expect([store.engine.doBackgroundWork(), compactor.pendingJobCount]).toEqual([false, 1]);
    expect(getLsmStats(store).compacting).toBe('L0 2 → L1');
    expect([store.engine.doBackgroundWork(), countTablesPerLevel(store)[0]]).toEqual([false, 4]);
    compactor.runPendingJobs();
    expect([store.engine.doBackgroundWork(), countTablesPerLevel(store)[0]]).toEqual([true, 2]);
    expect(collectResults(store.engine)).toEqual(collectResults(model));
    store.close();
    expectFilesMatchManifest(fs);
  });

  test('with a background compactor, a job that finishes after the tree was replaced or closed changes nothing and leaves no files', () => {
    for (const kind of ['install', 'close'] as const) {
      const fs = newDisk();
      const compactor = new ManualCompactor(fs);
      const store = openStore(fs, TINY_OPTIONS, compactor);
      const writer = new VersionWriter([store.engine]);
      for (let index = 1; index <= 2; index++) {
        writeRandomVersions(writer, new Random(index), { count: 60 });
        saveCheckpoint(store, { index, term: 1 });
      }
      store.engine.doBackgroundWork();
      const sender = createFilledStore(TINY_OPTIONS, { rounds: 5 }).store;
      if (kind === 'install') transferCheckpoint(sender, store);
      else store.close();
      compactor.runPendingJobs();
      if (kind === 'install') {
        finishBackgroundWork(store.engine);
        expect(readContents(store)).toEqual(readContents(sender));
        store.close();
      }
      expectFilesMatchManifest(fs);
    }
  });

  test('with a background compactor, a job that has finished but is not committed when the tree is closed leaves no files', () => {
    const fs = newDisk();
    const compactor = new ManualCompactor(fs);
    const store = openStore(fs, TINY_OPTIONS, compactor);
    const writer = new VersionWriter([store.engine]);
    for (let index = 1; index <= 2; index++) {
      writeRandomVersions(writer, new Random(index), { count: 60 });
      saveCheckpoint(store, { index, term: 1 });
    }
    store.engine.doBackgroundWork();
    const fileCount = fs.list(DIRECTORY).length;
    compactor.runPendingJobs();
    expect(fs.list(DIRECTORY).length).toBeGreaterThan(fileCount);

    store.close();
    expectFilesMatchManifest(fs);
  });

  test('with a background compactor, the file numbers reserved for a job are not reused after a restart', () => {
    const fs = newDisk();
    const compactor = new ManualCompactor(fs);
    let store = openStore(fs, TINY_OPTIONS, compactor);
    let writer = new VersionWriter([store.engine]);
    for (let index = 1; index <= 2; index++) {
      writeRandomVersions(writer, new Random(index), { count: 60 });
      saveCheckpoint(store, { index, term: 1 });
    }
    store.engine.doBackgroundWork();
    // The job is still running when the store is reopened, and finishes while the new store is in use.
    const revision = writer.revision;
    store = openStore(fs);
    const fileCountBefore = fs.list(DIRECTORY).length;
    compactor.runPendingJobs();
    expect(fs.list(DIRECTORY).length).toBeGreaterThan(fileCountBefore);
    writer = new VersionWriter([store.engine], revision);
    for (let index = 3; index < 8; index++) {
      writeRandomVersions(writer, new Random(index), { count: 60 });
      saveCheckpoint(store, { index, term: 1 });
      finishBackgroundWork(store.engine);
    }
    const contents = readContents(store);
    store.close();
    const reopenedStore = openStore(fs);
    expect(readContents(reopenedStore)).toEqual(contents);
    reopenedStore.close();
    expectFilesMatchManifest(fs);
  });
});
