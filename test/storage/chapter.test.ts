/** Compares the examples of src/storage/README.md with the files of a real node, and with a real LSM tree. */

import { mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Cluster } from '../../src/index.ts';
import { at } from '../../src/lib/assert.ts';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { ALL_KEYS } from '../../src/lib/key-range.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { DEFAULT_LSM_OPTIONS } from '../../src/storage/lsm/table-format.ts';
import { Tree } from '../../src/storage/lsm/tree.ts';
import type { Version, VersionEngine } from '../../src/storage/version-engine.ts';
import { recoverLog } from '../../src/storage/wal/recovery.ts';
import { scanSegment } from '../../src/storage/wal/segment.ts';
import { Wal } from '../../src/storage/wal/wal.ts';
import { finishCheckpoint } from '../support/checkpoints.ts';
import { sharedDirectory } from '../support/directories.ts';
import { findCodeBlocks, readPage } from '../support/readme.ts';
import { VersionWriter, finishBackgroundWork } from '../support/version-model.ts';
import { DIRECTORY, newDisk, openStore } from './lsm/lsm-support.ts';
import { newDisk as newWalDisk } from './wal/support.ts';

const PAGE = readPage('src/storage/README.md');
const RECORD_OFFSET = 74;

function readQuotation(tag: string): readonly string[] {
  return at(findCodeBlocks(tag, PAGE), 0).trimEnd().split('\n');
}

/** Returns the lines of a quotation without the explanations on their right. */
function readFirstColumn(tag: string): readonly string[] {
  return readQuotation(tag).map((line) => line.replace(/ {2}.*/, ''));
}

describe('the data directory', () => {
  const folder = sharedDirectory();
  const directory = join(folder, 'data', 'node-1');
  const record = Buffer.from(readFirstColumn('record').join('').replaceAll(' ', ''), 'hex');
  const recordEnd = RECORD_OFFSET + record.length;
  let cluster: Cluster;

  beforeAll(async () => {
    // With this timeout, a slow sync causes no second election, which would change the log.
    cluster = await Cluster.start({ nodes: 1, electionMs: 60_000, dataDir: join(folder, 'data') });
    await cluster.client().set('color', 'blue');
    await (await cluster.leader()).compact();
  });

  afterAll(() => cluster.stop());

  /** Returns the node's log with the tag of the quoted record, because that of the node is random. */
  function readSegment(): Buffer {
    const fs = newWalDisk();
    const { wal } = Wal.open({ fs, directory: 'wal', tag: record.readUInt32LE(13) });
    for (const { type, payload } of scanSegment(readFileSync(join(directory, 'wal', '000001.wal')), 1).records) {
      wal.append(type, [payload]);
      wal.sync();
    }
    return Buffer.from(fs.peekFile('wal/000001.wal'));
  }

  /** Recovers a copy of the log in which one bit of the quoted record is flipped. */
  function recoverWithFlippedBit(name: string, segment: Buffer): ReturnType<typeof recoverLog> {
    const copy = join(folder, name);
    segment.writeUInt8(segment.readUInt8(recordEnd - 1) ^ 1, recordEnd - 1);
    mkdirSync(copy);
    writeFileSync(join(copy, '000001.wal'), segment);
    return recoverLog(new NodeFileSystem(), copy);
  }

  test('has the listed files', () => {
    const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
    const files = names.filter((name) => !statSync(join(directory, name)).isDirectory());
    const maskedFiles = files.map((name) => name.replace(/^(LOCK\.|boot\.1\.0\.).*/, '$1…'));
    expect(maskedFiles.toSorted()).toEqual(readFirstColumn('directory'));
  });

  test('has the quoted line in its snapshot', () => {
    const snapshot = readFileSync(join(directory, 'snapshots', 'snapshot-00000000000000000003.jsonl'), 'utf8');
    expect(snapshot.split('\n')).toContain(at(readQuotation('snapshot'), 0));
  });

  test('has the quoted record in its log', () => {
    expect(readSegment().subarray(RECORD_OFFSET, recordEnd)).toEqual(record);
  });

  test('loses an invalid last record as a torn tail', () => {
    const { truncation } = recoverWithFlippedBit('torn', readSegment().subarray(0, recordEnd));
    expect(truncation).toMatchObject({ offset: RECORD_OFFSET });
  });

  test('is reported as corrupt if later records show that the invalid one was durable', () => {
    expect(() => recoverWithFlippedBit('corrupt', readSegment())).toThrow(readQuotation('corruption').join(' '));
  });
});

function formatVersions(versions: readonly Version[]): string {
  return versions.map(({ value, revision }) => `${value}@${revision}`).join(' ');
}

describe('the LSM tree', () => {
  const options = { ...DEFAULT_LSM_OPTIONS, level0CompactionTrigger: 2 };

  /** Describes the memtable, level 0 and level 1. The memtable has the versions that no table has. */
  function describeTree(fs: CrashFileSystem, engine: VersionEngine): readonly string[] {
    const tree = new Tree({ fs: fs.copy(), directory: DIRECTORY, options });
    const levels = tree.state.levels.map((tables) => tables.map(({ meta }) => [...tree.getTable(meta).scan()]));
    tree.close();

    const flushedRevision = Math.max(0, ...levels.flat(2).map(({ revision }) => revision));
    const memtable = [...engine.changes(ALL_KEYS, flushedRevision, Number.MAX_SAFE_INTEGER)];
    const levelTexts = levels.map((tables) => tables.map((table) => `[${formatVersions(table)}]`).join(' '));
    return [formatVersions(memtable), ...levelTexts.slice(0, 2)];
  }

  test('holds the versions that the chapter shows after each step', () => {
    const fs = newDisk();
    const store = openStore(fs, options);
    const { engine } = store;
    const writer = new VersionWriter([engine], 1);

    const set = (value: string): void => {
      writer.nextRevision();
      writer.put('color', encodeUtf8(value));
    };
    const flush = (): void => finishCheckpoint(store.beginCheckpoint({ index: writer.revision, term: 1 }, []));
    const compact = (): void => void finishBackgroundWork(engine);
    const discardHistory = (): void => {
      engine.compact(writer.revision);
      flush();
      compact();
    };
    const states = [() => set('blue'), flush, () => set('green'), flush, compact, discardHistory].map((runStep) => {
      runStep();
      return describeTree(fs, engine);
    });

    const [header = '', ...rows] = readQuotation('lsm');
    const columnStarts = ['memtable', 'level 0', 'level 1'].map((title) => header.indexOf(title));
    const splitRow = (row: string): readonly string[] =>
      columnStarts.map((start, column) => row.slice(start, columnStarts[column + 1]).trim());
    expect(rows.map(splitRow)).toEqual(states);
  });

  test('has the default limits that the chapter names', () => {
    expect(DEFAULT_LSM_OPTIONS).toMatchObject({ memtableBytesMax: 32 * 2 ** 20, level0CompactionTrigger: 4 });
  });
});
