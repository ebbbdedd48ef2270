import { describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { StorageError } from '../../src/lib/errors.ts';
import { ALL_KEYS } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { CheckpointWriter } from '../../src/storage/checkpoint.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { DIRECTORY, readContents, newDisk, saveCheckpoint, writeRandomVersions } from '../support/checkpoints.ts';
import { buildSnapshotBytes } from '../support/snapshots.ts';
import { LONG } from '../support/tags.ts';
import { LATEST_REVISION, VersionWriter, finishBackgroundWork } from '../support/version-model.ts';

function openStore(fs: CrashFileSystem): MemoryStore {
  return new MemoryStore({ fs, directory: DIRECTORY });
}

function getSnapshotPath(index: number): string {
  return `${DIRECTORY}/snapshot-${String(index).padStart(20, '0')}.jsonl`;
}

/** Creates a disk with one checkpoint that consists of these lines. */
function createDisk(index: number, lines: readonly string[], header: object = {}): CrashFileSystem {
  const fs = newDisk();
  fs.overwriteFile(getSnapshotPath(index), buildSnapshotBytes({ index, term: 1, stateLines: 0, ...header }, lines));
  return fs;
}

function formatLine(key: string, revision: number): string {
  return JSON.stringify({ key, value: '', revision, subRevision: 0, createRevision: 1, version: 1 });
}

describe('MemoryStore', () => {
  test('writes a human-readable file', () => {
    const fs = newDisk();
    const store = openStore(fs);
    const writer = new VersionWriter([store.engine]);
    writer.nextRevision();
    writer.put('color', encodeUtf8('blue'), -17n);
    writer.put('\xff', Uint8Array.of(0xfe));
    writer.nextRevision();
    writer.put('color', encodeUtf8('green "é"'));
    writer.delete('size');
    saveCheckpoint(store, { index: 3, term: 1, config: [1] }, ['{"sessions":0}']);
    expect(
      Buffer.from(fs.peekFile(getSnapshotPath(3)))
        .toString()
        .split('\n')
        .slice(0, -2),
    ).toEqual([
      '{"format":6,"stateLines":1,"index":3,"term":1,"config":[1]}',
      '{"sessions":0}',
      '{"key":"color","value":"green \\"é\\"","revision":2,"subRevision":0,"createRevision":1,"version":2}',
      '{"key":"color","value":"blue","revision":1,"subRevision":0,"createRevision":1,"version":1,"lease":"-17"}',
      '{"key":"size","deleted":true,"revision":2,"subRevision":1}',
      '{"key":{"base64":"/w=="},"value":{"base64":"/g=="},"revision":1,"subRevision":1,"createRevision":1,"version":1}',
    ]);
  });

  test('writes the same bytes for the same history, however far compaction has progressed', () => {
    const files = [false, true].map((shouldFinishCompaction) => {
      const fs = newDisk();
      const store = openStore(fs);
      writeRandomVersions(new VersionWriter([store.engine]), new Random('same'), 300);
      store.engine.compact(200);
      if (shouldFinishCompaction) finishBackgroundWork(store.engine);
      saveCheckpoint(store, { index: 3, term: 1 });
      return Buffer.from(fs.peekFile(getSnapshotPath(3))).toString();
    });
    expect(files[0]).toBe(files[1]);
  });

  test('rejects versions that are out of order or duplicated, and a header that does not match the lines', () => {
    for (const lines of [
      [formatLine('b', 1), formatLine('a', 2)],
      [formatLine('a', 1), formatLine('a', 2)],
      [formatLine('a', 2), formatLine('a', 2)],
    ]) {
      expect(() => openStore(createDisk(4, lines))).toThrow(/^Cannot restore checkpoint: line 2: it is out of order$/);
    }
    for (const header of [{ stateLines: 2 }, { stateLines: undefined }, { format: undefined }]) {
      expect(() => openStore(createDisk(4, [formatLine('a', 1)], header))).toThrow(/state line count$/);
    }
  });

  test('completes a checkpoint that has to skip many versions that were added after it began', LONG, () => {
    const fs = newDisk();
    const store = openStore(fs);
    const writer = new VersionWriter([store.engine]);
    const checkpoint = store.beginCheckpoint({ index: 1, term: 1 }, []);
    for (let i = 0; i < 20_000; i++) {
      writer.nextRevision();
      writer.put(String(i), encodeUtf8(''));
    }
    let stepCount = 1;
    while (!checkpoint.advance()) stepCount += 1;
    expect(stepCount).toBeGreaterThan(15);
    expect(readContents(openStore(fs)).readResults).toEqual([]);
  });

  test('a checkpoint that cannot begin on a full disk does not block compaction', () => {
    const fs = newDisk();
    const store = openStore(fs);
    writeRandomVersions(new VersionWriter([store.engine]), new Random('full'), 100);
    fs.intercept = () => ({ kind: 'error', errno: 'ENOSPC' });
    expect(() => store.beginCheckpoint({ index: 1, term: 1 }, [])).toThrow('ENOSPC');
    fs.intercept = undefined;
    store.engine.compact(100);
    finishBackgroundWork(store.engine);
    // At most one version remains for each of the 61 keys.
    expect(store.engine.versionCount).toBeLessThan(62);
    saveCheckpoint(store, { index: 1, term: 1 });
  });

  test('a checkpoint no longer blocks compaction once it is done, aborted or failed', () => {
    const fs = newDisk();
    const store = openStore(fs);
    const writer = new VersionWriter([store.engine]);
    const endCheckpointFunctions = [
      (checkpoint: CheckpointWriter) => checkpoint.abort(),
      (checkpoint: CheckpointWriter) => {
        fs.intercept = () => ({ kind: 'error', errno: 'ENOSPC' });
        expect(() => checkpoint.advance()).toThrow(StorageError);
        fs.intercept = undefined;
      },
      (checkpoint: CheckpointWriter) => {
        while (!checkpoint.advance());
      },
    ];
    for (const endCheckpoint of endCheckpointFunctions) {
      writeRandomVersions(writer, new Random('held'), 100);
      const checkpoint = store.beginCheckpoint({ index: 1, term: 1 }, []);
      store.engine.compact(writer.revision);
      finishBackgroundWork(store.engine);
      const versionsBefore = store.engine.versionCount;
      endCheckpoint(checkpoint);
      finishBackgroundWork(store.engine);
      expect(store.engine.versionCount).toBeLessThan(versionsBefore);
      expect(fs.openFileCount).toBe(0);
    }
  });

  test('beginCheckpoint() rejects a lower index, a concurrent checkpoint, and reserved header fields', () => {
    const store = openStore(newDisk());
    saveCheckpoint(store, { index: 5, term: 1 });
    expect(() => store.beginCheckpoint({ index: 4, term: 2 }, [])).toThrow('index must not decrease');
    expect(() => store.beginCheckpoint({ index: 6, term: 2, stateLines: 1 }, [])).toThrow(
      'The store adds these fields itself',
    );
    const checkpoint = store.beginCheckpoint({ index: 6, term: 2 }, []);
    expect(() => store.beginCheckpoint({ index: 7, term: 2 }, [])).toThrow('Another checkpoint');
    checkpoint.abort();
    expect(() => checkpoint.advance()).toThrow('Cannot continue');
    store.close();
  });

  test('close() aborts the checkpoint in progress, and leaves no file open', () => {
    const fs = newDisk();
    const store = openStore(fs);
    const checkpoint = store.beginCheckpoint({ index: 6, term: 2 }, ['x']);
    const scan = store.engine.scan(ALL_KEYS, LATEST_REVISION);
    checkpoint.advance();
    store.close();
    expect(fs.openFileCount).toBe(0);
    expect(scan.next().done).toBe(true);
    expect(openStore(fs).newestCheckpoint).toBeUndefined();
  });
});
