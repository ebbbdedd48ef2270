/**
 * The conformance suite for {@link CheckpointStore}. It runs on a simulated disk that loses unsynced writes. Each
 * implementation's test file runs this suite.
 */

import { describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { crc32 } from '../../src/lib/crc32.ts';
import { CorruptionError, StorageError } from '../../src/lib/errors.ts';
import { ALL_KEYS } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { CheckpointStore } from '../../src/storage/checkpoint.ts';
import { UNSYNCED_BYTES_MAX } from '../../src/storage/incoming-snapshot.ts';
import {
  DIRECTORY,
  type StoreFactory,
  readContents,
  copyDisk,
  deliverChunks,
  listFiles,
  getSourceIdentity,
  newDisk,
  openSource,
  readChunks,
  saveCheckpoint,
  writeRandomVersions,
  transfer,
  verifyIncoming,
} from '../support/checkpoints.ts';
import { crashWorstCase, failNthCall } from '../support/disk-faults.ts';
import { LATEST_REVISION, VersionWriter, collectResults, finishBackgroundWork } from '../support/version-model.ts';
import { describeCheckpointCrashes } from './checkpoint-crashes.ts';

/**
 * A checkpoint stores the serialized state machine as lines of text. These lines could confuse a line-based file
 * format, because they are blank or look like the file's own records.
 */
const STATE_LINES = ['', '{"key":"a","value":"b"}', '{"end":true,"lines":0,"crc32":"00000000"}', 'é\u2028', '  '];

export function describeCheckpointStore(name: string, createStore: StoreFactory): void {
  const open = (fs: CrashFileSystem, seed = 'sizes'): CheckpointStore => createStore(fs, DIRECTORY, new Random(seed));
  /** Reopens a store after the worst possible power cut. */
  const reopenAfterCrash = (fs: CrashFileSystem): CheckpointStore => open(crashWorstCase(fs));
  /** Creates a store with some history and a checkpoint at index 5. */
  const createStoreWithCheckpoint = (seed = 'written', fs: CrashFileSystem = newDisk()) => {
    const store = open(fs);
    const writer = new VersionWriter([store.engine]);
    writeRandomVersions(writer, new Random(seed), 200);
    saveCheckpoint(store, { index: 5, term: 1 }, ['first']);
    return { fs, store, writer };
  };

  describe(`CheckpointStore conformance: ${name}`, () => {
    test('a new store is empty', () => {
      const store = open(newDisk());
      expect(readContents(store)).toEqual({ newest: undefined, readResults: [] });
      store.close();
    });

    test('a checkpoint reads a large state in steps, and ignores what is applied between them', () => {
      const { fs, store, writer } = createStoreWithCheckpoint();
      const { readResults } = readContents(store);
      const state = Array.from({ length: 8 }, (_, i) => String(i).repeat(100_000));
      let readCount = 0;
      function* readLines(): Iterable<string> {
        for (const line of state) {
          readCount += 1;
          yield line;
        }
      }

      const meta = { index: 6, term: 1 };
      const checkpointWriter = store.beginCheckpoint(meta, readLines());
      writeRandomVersions(writer, new Random('later'), 20);
      store.engine.compact(writer.revision);
      for (let steps = 1; !checkpointWriter.advance(); steps++) {
        expect(readCount).toBeLessThanOrEqual(steps + 1);
        store.engine.doBackgroundWork();
      }

      const reopened = reopenAfterCrash(fs);
      finishBackgroundWork(reopened.engine);
      expect(readContents(reopened)).toEqual({ newest: { meta, state }, readResults });
    });

    test('a checkpoint is durable, and is recovered with all its metadata, state lines and versions', () => {
      const fs = newDisk();
      const store = open(fs);
      const { engine } = store;
      const writer = new VersionWriter([engine], 2 ** 40);
      writeRandomVersions(writer, new Random('whole'), 300);
      writer.nextRevision();
      writer.put('\xff', new Uint8Array(0), -(2n ** 63n));
      writer.put('large', new Uint8Array(2 ** 20).fill(0xfe), 2n ** 63n - 1n);
      const meta = { index: 12, term: 3, config: { voters: [1, 2], note: 'é', none: null } };
      saveCheckpoint(store, meta, STATE_LINES);
      const before = readContents(store);
      expect(before.newest).toEqual({ meta, state: STATE_LINES });
      expect(store.engine).toBe(engine);
      expect(readContents(reopenAfterCrash(fs))).toEqual(before);
    });

    test('a checkpoint of an empty store is recovered too', () => {
      const fs = newDisk();
      saveCheckpoint(open(fs), { index: 0, term: 0 });
      expect(readContents(reopenAfterCrash(fs))).toEqual({
        newest: { meta: { index: 0, term: 0 }, state: [] },
        readResults: [],
      });
    });

    test('writes after beginCheckpoint() are not in that checkpoint, but are in the engine and in the next checkpoint', () => {
      for (const lastIndex of [6, 7]) {
        const { fs, store, writer } = createStoreWithCheckpoint();
        let expected = collectResults(store.engine);
        const random = new Random('meanwhile');
        const checkpoint = store.beginCheckpoint({ index: 6, term: 1 }, ['six']);
        // Continue the current revision, and then write both existing and new keys.
        writer.put('later', encodeUtf8('x'));
        writeRandomVersions(writer, random, 100);
        for (let isDone = false; !isDone; isDone = checkpoint.advance()) writeRandomVersions(writer, random, 3);
        expect(store.engine.get('later', LATEST_REVISION)?.value).toBe('x');
        if (lastIndex === 7) {
          expected = collectResults(store.engine);
          saveCheckpoint(store, { index: 7, term: 1 }, ['six']);
        }
        const newest = { meta: { index: lastIndex, term: 1 }, state: ['six'] };
        expect(readContents(reopenAfterCrash(fs))).toEqual({ newest, readResults: expected });
      }
    });

    test('a compaction after beginCheckpoint() removes nothing from the checkpoint', () => {
      const { fs, store, writer } = createStoreWithCheckpoint();
      const compactedRevision = 120;
      store.engine.compact(compactedRevision);
      const before = collectResults(store.engine, compactedRevision);
      const checkpoint = store.beginCheckpoint({ index: 6, term: 1 }, []);
      store.engine.compact(writer.revision);
      finishBackgroundWork(store.engine);
      while (!checkpoint.advance()) finishBackgroundWork(store.engine);
      finishBackgroundWork(store.engine);
      expect(collectResults(reopenAfterCrash(fs).engine, compactedRevision)).toEqual(before);
    });

    test('a large checkpoint is written in many bounded steps', () => {
      const fs = newDisk();
      const store = open(fs);
      const writer = new VersionWriter([store.engine]);
      for (let i = 0; i < 15_000; i++) {
        writer.nextRevision();
        writer.put(`key ${String(i).padStart(8, '0')}`, new Uint8Array(100).fill(i));
      }
      const checkpoint = store.beginCheckpoint({ index: 9, term: 1 }, []);
      let largestStepBytes = 0;
      let stepCount = 1;
      for (let bytesBefore = fs.usedBytes; !checkpoint.advance(); bytesBefore = fs.usedBytes, stepCount++) {
        largestStepBytes = Math.max(largestStepBytes, fs.usedBytes - bytesBefore);
      }
      expect(stepCount).toBeGreaterThan(10);
      expect(largestStepBytes).toBeLessThan(3 * 2 ** 20);
      expect(Array.from(reopenAfterCrash(fs).engine.scan(ALL_KEYS, LATEST_REVISION)).length).toBe(15_000);
    });

    test('abort() keeps the previous checkpoint and all versions in the engine', () => {
      const { fs, store, writer } = createStoreWithCheckpoint();
      const firstContents = readContents(store);
      writeRandomVersions(writer, new Random('more'), 100);
      for (const advances of [0, 1, 2]) {
        const checkpoint = store.beginCheckpoint({ index: 6, term: 1 }, ['never']);
        writeRandomVersions(writer, new Random(advances), 10);
        let isDone = false;
        for (let i = 0; i < advances && !isDone; i++) isDone = checkpoint.advance();
        if (isDone) break;
        checkpoint.abort();
      }
      expect(store.newestCheckpoint).toEqual(firstContents.newest);
      const currentResults = collectResults(store.engine);
      saveCheckpoint(store, { index: 7, term: 1 }, ['seven']);
      expect(collectResults(store.engine)).toEqual(currentResults);
      expect(readContents(reopenAfterCrash(fs)).readResults).toEqual(currentResults);
    });

    test('the newest checkpoint can still be sent, whichever file system call fails while the next checkpoint is saved', () => {
      for (let nth = 1; nth <= 40; nth++) {
        const { fs, store } = createStoreWithCheckpoint();
        fs.intercept = failNthCall(fs.callCount + nth, { kind: 'error', errno: 'EMFILE' });
        try {
          saveCheckpoint(store, { index: 9, term: 1 }, ['second']);
        } catch (error) {
          expect(error).toBeInstanceOf(StorageError);
        }
        fs.intercept = undefined;
        const source = store.openSource();
        while (!source.verifyNext());
        source.close();
      }
    });

    test('a restart discards the versions that were written after the newest checkpoint', () => {
      const { fs, store, writer } = createStoreWithCheckpoint();
      const firstContents = readContents(store);
      writeRandomVersions(writer, new Random('lost'), 50);
      store.beginCheckpoint({ index: 6, term: 1 }, ['never']).advance();
      const reopenedStore = reopenAfterCrash(fs);
      expect(readContents(reopenedStore)).toEqual(firstContents);
      // Replaying the log writes the same versions again.
      writeRandomVersions(new VersionWriter([reopenedStore.engine], 200), new Random('lost'), 50);
      expect(collectResults(reopenedStore.engine).length).toBeGreaterThan(firstContents.readResults.length);
    });

    test('a snapshot source returns the same bytes on every read, each time in a new buffer', () => {
      const { store } = createStoreWithCheckpoint();
      const source = openSource(store);
      const chunks = readChunks(source);
      const originalBytes = Buffer.concat(chunks.map(([, bytes]) => bytes));
      expect(originalBytes.length).toBe(source.totalBytes);
      expect(crc32(originalBytes)).toBe(source.crc32);
      const random = new Random('source');
      for (let i = 0; i < 50; i++) {
        const offset = random.int(0, source.totalBytes - 1);
        const bytes = source.read(offset);
        expect(bytes.length).toBeGreaterThan(0);
        expect(Buffer.compare(bytes, originalBytes.subarray(offset, offset + bytes.length))).toBe(0);
        bytes.fill(0);
      }
      const second = openSource(store);
      expect([second.totalBytes, second.crc32]).toEqual([source.totalBytes, source.crc32]);
      expect(Buffer.concat(readChunks(second).map(([, bytes]) => bytes)).equals(originalBytes)).toBe(true);
      source.close();
      second.close();
    });

    test('a snapshot source stays readable until it is closed, despite later checkpoints', () => {
      const { store, writer } = createStoreWithCheckpoint();
      const firstContents = readContents(store);
      const meta = { ...store.newestCheckpoint?.meta };
      const source = openSource(store);
      const secondSource = store.openSource();
      for (let index = 6; index < 10; index++) {
        writeRandomVersions(writer, new Random(index), 100);
        store.engine.compact(writer.revision - 20);
        finishBackgroundWork(store.engine);
        saveCheckpoint(store, { index, term: 2 });
      }
      const target = open(newDisk());
      const incoming = target.receive({
        index: meta.index ?? 0,
        term: meta.term ?? 0,
        totalBytes: source.totalBytes,
        crc32: source.crc32,
      });
      deliverChunks(incoming, readChunks(source), new Random('old'));
      expect(verifyIncoming(incoming)).toBe('valid');
      target.install(incoming);
      expect(readContents(target)).toEqual(firstContents);
      while (!secondSource.verifyNext());
      expect(secondSource.crc32).toBe(source.crc32);
      source.close();
      secondSource.close();
    });

    test('a checkpoint is installed durably and unchanged, although the network drops and duplicates some of its chunks', () => {
      for (const seed of ['a', 'b', 'c']) {
        const { store } = createStoreWithCheckpoint(seed);
        const { fs, store: target, writer } = createStoreWithCheckpoint('another');
        writeRandomVersions(writer, new Random('unsaved'), 20);
        const random = new Random(seed);
        saveCheckpoint(store, { index: 9, term: 2, config: ['x'] }, STATE_LINES);
        const { engine } = target;
        const iterator = engine.scan(ALL_KEYS, LATEST_REVISION);
        iterator.next();
        const incoming = transfer(store, target, random);
        expect(incoming.meta).toEqual({ index: 9, term: 2, config: ['x'] });
        expect(target.install(incoming)).toEqual(store.newestCheckpoint);
        incoming.discard();
        incoming.close();
        expect(target.engine).toBe(engine);
        expect(iterator.next().done).toBe(true);
        expect(readContents(target)).toEqual(readContents(store));
        expect(readContents(reopenAfterCrash(fs))).toEqual(readContents(store));
      }
    });

    test('after install(), a store accepts writes and can send its next checkpoint to another store', () => {
      const { store } = createStoreWithCheckpoint();
      const { fs, store: target } = createStoreWithCheckpoint('another');
      saveCheckpoint(store, { index: 9, term: 2 });
      target.install(transfer(store, target, new Random(1)));
      for (const each of [store, target]) {
        writeRandomVersions(new VersionWriter([each.engine], 200), new Random('same'), 100);
      }
      expect(collectResults(target.engine)).toEqual(collectResults(store.engine));
      saveCheckpoint(target, { index: 11, term: 2 }, ['on']);
      store.install(transfer(target, store, new Random(2)));
      expect(readContents(store)).toEqual(readContents(target));
      expect(collectResults(reopenAfterCrash(fs).engine)).toEqual(collectResults(store.engine));
    });

    test('receiving resumes after a restart and after a power cut, and a partial checkpoint is never used', () => {
      const { store, writer } = createStoreWithCheckpoint();
      for (let i = 0; i < 30; i++) {
        writer.nextRevision();
        writer.put(`big ${i}`, new Uint8Array(400_000).fill(65));
      }
      saveCheckpoint(store, { index: 9, term: 2 }, ['big']);
      const source = openSource(store);
      const identity = getSourceIdentity(store, source);
      const chunks = readChunks(source);
      // The last UNSYNCED_BYTES_MAX bytes are not trusted after a crash, so the transfer must be longer than that.
      expect(source.totalBytes).toBeGreaterThan(1.1 * UNSYNCED_BYTES_MAX);
      let { fs, store: target } = createStoreWithCheckpoint('another');
      const firstContents = readContents(target);
      const random = new Random('receiving');
      for (const interruption of ['restart', 'cut'] as const) {
        const incoming = target.receive(identity);
        deliverChunks(incoming, chunks, random, 0.97 * identity.totalBytes);
        expect(incoming.isComplete).toBe(false);
        if (interruption === 'restart') incoming.close();
        target.close();
        if (interruption === 'cut') fs = fs.crash(random);
        target = open(fs);
        expect(readContents(target)).toEqual(firstContents);
        const resumed = target.receive(identity);
        expect(resumed.receivedBytes, interruption).toBeGreaterThan(0);
        resumed.close();
      }
      const incoming = target.receive(identity);
      deliverChunks(incoming, chunks, random);
      expect(verifyIncoming(incoming)).toBe('valid');
      expect(target.install(incoming)).toEqual(store.newestCheckpoint);
      expect(collectResults(reopenAfterCrash(fs).engine)).toEqual(collectResults(store.engine));
      source.close();
    });

    test('corruption in transit is detected before anything is installed', () => {
      const { store } = createStoreWithCheckpoint();
      saveCheckpoint(store, { index: 9, term: 2 }, ['sent']);
      const source = openSource(store);
      const identity = getSourceIdentity(store, source);
      const chunks = readChunks(source);
      const random = new Random('damage');
      const target = open(newDisk());
      for (let i = 0; i < 30; i++) {
        const incoming = target.receive(identity);
        const damagedByte = random.int(0, identity.totalBytes - 1);
        const damaged = chunks.map(([offset, bytes]) => {
          const copy = bytes.slice();
          const damageOffset = damagedByte - offset;
          if (damageOffset >= 0 && damageOffset < copy.length) {
            copy[damageOffset] = (copy[damageOffset] ?? 0) ^ (1 << random.int(0, 7));
          }
          return [offset, copy] as const;
        });
        deliverChunks(incoming, damaged, random);
        expect(verifyIncoming(incoming), `byte ${damagedByte}`).toBe('damaged');
        expect(() => target.install(incoming)).toThrow();
        incoming.discard();
      }
      for (const mismatch of [{ crc32: 1 }, { index: 10 }, { term: 3 }]) {
        const incoming = target.receive({ ...identity, ...mismatch });
        deliverChunks(incoming, chunks, random);
        expect(verifyIncoming(incoming)).toBe('damaged');
        incoming.discard();
      }
      expect(readContents(target)).toEqual({ newest: undefined, readResults: [] });
      source.close();
    });

    test('receive() deletes the files of an earlier, different transfer, and discard() frees the disk space', () => {
      const { store } = createStoreWithCheckpoint();
      saveCheckpoint(store, { index: 9, term: 2 });
      const source = openSource(store);
      const identity = getSourceIdentity(store, source);
      const chunks = readChunks(source);
      const fs = newDisk();
      const target = open(fs);
      const emptyBytes = fs.usedBytes;
      const first = target.receive(identity);
      deliverChunks(first, chunks, new Random('others'));
      expect(verifyIncoming(first)).toBe('valid');
      first.close();
      expect(fs.usedBytes).toBeGreaterThan(emptyBytes);
      const second = target.receive({ ...identity, crc32: 7 });
      expect(fs.usedBytes).toBe(emptyBytes);
      deliverChunks(second, chunks, new Random('others'));
      expect(verifyIncoming(second)).toBe('damaged');
      second.discard();
      second.discard();
      expect(fs.usedBytes).toBe(emptyBytes);
      source.close();
    });

    test('corruption on disk is either detected or harmless', () => {
      const random = new Random('rot');
      const { fs, store } = createStoreWithCheckpoint();
      saveCheckpoint(store, { index: 6, term: 1 }, ['six']);
      const expected = readContents(store);
      store.close();
      let errorCount = 0;
      for (let i = 0; i < 60; i++) {
        const files = listFiles(fs);
        const path = files[random.int(0, files.length - 1)] ?? expect.fail('no files');
        const originalBytes = fs.peekFile(path);
        if (originalBytes.length === 0) continue;
        const damaged = originalBytes.slice();
        const damageOffset = random.int(0, originalBytes.length - 1);
        damaged[damageOffset] = (damaged[damageOffset] ?? 0) ^ (1 << random.int(0, 7));
        fs.overwriteFile(path, damaged);
        try {
          const reopenedStore = open(copyDisk(fs));
          expect(readContents(reopenedStore), `${path}, byte ${damageOffset}`).toEqual(expected);
        } catch (error) {
          if (!(error instanceof CorruptionError || error instanceof StorageError)) throw error;
          errorCount += 1;
        }
        fs.overwriteFile(path, originalBytes);
      }
      expect(errorCount).toBeGreaterThan(10);
    });
  });

  describeCheckpointCrashes(name, createStore);
}
