/** Tests sending checkpoints of the tree from one disk to another. */
import { describe, expect, test } from 'vitest';
import { CorruptionError, StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import {
  readContents,
  deliver,
  getSourceIdentity,
  openSource,
  readParts,
  save,
  verifyIncoming,
} from '../../support/checkpoints.ts';
import { LONG } from '../../support/long.ts';
import { VersionWriter, collectResults, finishWork } from '../../support/version-model.ts';
import {
  DIRECTORY,
  TINY,
  expectFilesMatchManifest,
  createFilledStore,
  newDisk,
  openStore,
  writeRandomVersions,
  countTablesPerLevel,
} from './lsm-support.ts';
import { nthCall } from '../../support/disk-faults.ts';

describe('sending and receiving', () => {
  test('files are received under their final names, so installing copies nothing and renames only CURRENT', () => {
    const from = createFilledStore(TINY, { rounds: 12, keys: 1000 }).store;
    const { fs, store } = createFilledStore(TINY, { rounds: 5 });
    const source = openSource(from);
    const incoming = store.receive(getSourceIdentity(from, source));
    deliver(incoming, readParts(source), new Random(1));
    source.close();
    expect(verifyIncoming(incoming)).toBe('valid');
    const written: string[] = [];
    fs.intercept = ({ kind, path }) => {
      if (kind === 'write' || kind === 'rename') written.push(`${kind} ${path.replace(/\d+/, 'n')}`);
      return undefined;
    };
    store.install(incoming);
    fs.intercept = undefined;
    expect(written).toEqual([
      'write data/lsm/MANIFEST-n',
      'write data/lsm/CURRENT.tmp',
      'rename data/lsm/CURRENT',
    ]);
    expect(countTablesPerLevel(store)).toEqual(countTablesPerLevel(from));
    expect(readContents(store)).toEqual(readContents(from));
    store.close();
    expectFilesMatchManifest(fs);
  });

  test('a source reads nothing up front, and detects damage before it sends the bytes', () => {
    const { fs, store } = createFilledStore();
    const right = openSource(store);
    const streamBytes = Buffer.concat(readParts(right).map(([, bytes]) => bytes));
    right.close();
    const reads = { count: 0 };
    fs.intercept = ({ kind }) => {
      if (kind === 'read') reads.count += 1;
      return undefined;
    };
    const source = openSource(store);
    expect([source.totalBytes, source.crc32]).toEqual([right.totalBytes, right.crc32]);
    expect(reads.count).toBe(0);
    const victim = fs.list(DIRECTORY).findLast((name) => name.endsWith('.sst')) ?? expect.fail();
    const bytes = fs.peekFile(`${DIRECTORY}/${victim}`);
    const damaged = bytes.slice();
    damaged[bytes.length - 1] = (damaged[bytes.length - 1] ?? 0) ^ 1;
    fs.overwriteFile(`${DIRECTORY}/${victim}`, damaged);
    let error: unknown;
    let sent = 0;
    try {
      for (const [offset, part] of readParts(source)) {
        expect(Buffer.compare(part, streamBytes.subarray(offset, offset + part.length))).toBe(0);
        sent += part.length;
      }
    } catch (caught) {
      error = caught;
    }
    expect(error).toBeInstanceOf(CorruptionError);
    expect(String(error)).toContain(`Cannot send "${DIRECTORY}/${victim}"`);
    expect(sent).toBeLessThan(streamBytes.length);
  });

  test('a source reads each file once when sending in order, and returns the same bytes again from any offset', () => {
    const { fs, store } = createFilledStore(TINY, { rounds: 12, keys: 1000 });
    const source = openSource(store);
    const reads: string[] = [];
    fs.intercept = ({ kind, path }) => {
      if (kind === 'read') reads.push(path);
      return undefined;
    };
    const streamBytes = Buffer.concat(readParts(source).map(([, bytes]) => bytes));
    fs.intercept = undefined;
    expect(reads.length).toBeGreaterThan(5);
    expect(new Set(reads).size).toBe(reads.length);
    const random = new Random(2);
    for (let i = 0; i < 500; i++) {
      const offset = random.int(0, streamBytes.length - 1);
      const bytes = source.read(offset);
      expect(bytes.length).toBeGreaterThan(0);
      expect(Buffer.compare(bytes, streamBytes.subarray(offset, offset + bytes.length))).toBe(0);
    }
    source.close();
    store.close();
  });

  test('a source does not send bytes that have changed since they were verified', () => {
    const { fs, store } = createFilledStore(TINY, { rounds: 12, keys: 1000 });
    const source = openSource(store);
    readParts(source);
    const victim = fs.list(DIRECTORY).find((name) => name.endsWith('.sst')) ?? expect.fail();
    const path = `${DIRECTORY}/${victim}`;
    const bytes = fs.peekFile(path).slice();
    bytes[100] = (bytes[100] ?? 0) ^ 1;
    fs.overwriteFile(path, bytes);
    expect(() => readParts(source)).toThrow(
      `Cannot send "${path}": the bytes from 0 on have changed since they were verified`,
    );
    source.close();
    store.close();
  });

  test('accepts a header that arrives in pieces', () => {
    const from = createFilledStore(TINY, { rounds: 12, keys: 1000 }).store;
    const source = openSource(from);
    const fs = newDisk();
    const store = openStore(fs);
    const incoming = store.receive(getSourceIdentity(from, source));
    const [[, first] = expect.fail(), ...rest] = readParts(source);
    expect(first.length).toBeGreaterThan(40);
    for (let offset = 0; offset < first.length; offset += 15) {
      expect(fs.list(DIRECTORY).filter((name) => name.endsWith('.header'))).toEqual([]);
      incoming.write(offset, first.subarray(offset, offset + 15));
      expect(incoming.receivedBytes).toBe(Math.min(offset + 15, first.length));
    }
    expect(fs.list(DIRECTORY).filter((name) => name.endsWith('.header'))).toHaveLength(1);
    for (const part of rest) incoming.write(...part);
    expect(verifyIncoming(incoming)).toBe('valid');
    store.install(incoming);
    expect(readContents(store)).toEqual(readContents(from));
  });

  test.each([
    ['nothing but zeros', (bytes: Uint8Array) => bytes.fill(0)],
    ['a header that claims to be huge', (bytes: Uint8Array) => bytes.fill(0xff, 12, 16)],
    ['a header that claims to be empty', (bytes: Uint8Array) => bytes.fill(0, 12, 16)],
  ])('%s is rejected, and leaves no files', (_name, spoil) => {
    const from = createFilledStore().store;
    const source = openSource(from);
    const fs = newDisk();
    const store = openStore(fs);
    const before = fs.list(DIRECTORY);
    const incoming = store.receive(getSourceIdentity(from, source));
    const parts = readParts(source).map(
      ([offset, bytes], i) => [offset, i === 0 ? spoil(bytes.slice()) : bytes] as const,
    );
    for (const [offset, bytes] of parts) incoming.write(offset, bytes);
    expect(incoming.isComplete).toBe(true);
    expect(incoming.verify().kind).toBe('damaged');
    incoming.discard();
    expect(fs.list(DIRECTORY)).toEqual(before);
  });

  test('received files that are damaged on disk before verification are reported as damaged', () => {
    const from = createFilledStore().store;
    const { fs, store } = createFilledStore(TINY, { rounds: 2 });
    const source = openSource(from);
    const before = new Set(fs.list(DIRECTORY));
    const incoming = store.receive(getSourceIdentity(from, source));
    deliver(incoming, readParts(source), new Random(1));
    const arrived = fs.list(DIRECTORY).filter((name) => !before.has(name) && name.endsWith('.sst'));
    expect(arrived.length).toBe(countTablesPerLevel(from).reduce((sum, count) => sum + count, 0));
    const victim = `${DIRECTORY}/${arrived[1] ?? ''}`;
    const bytes = fs.peekFile(victim);
    bytes[5] = (bytes[5] ?? 0) ^ 1;
    fs.overwriteFile(victim, bytes);
    expect(verifyIncoming(incoming)).toBe('damaged');
    incoming.discard();
    expect(new Set(fs.list(DIRECTORY))).toEqual(before);
  });

  test('a complete transfer survives a restart, and only its last file is received again', () => {
    const from = createFilledStore(TINY, { rounds: 12, keys: 1000 }).store;
    const source = openSource(from);
    const identity = getSourceIdentity(from, source);
    const fs = newDisk();
    let store = openStore(fs);
    const incoming = store.receive(identity);
    for (const [offset, bytes] of readParts(source)) incoming.write(offset, bytes);
    store.close();
    const numbered = (): number => fs.list(DIRECTORY).filter((name) => name.endsWith('.sst')).length;
    const arrived = numbered();
    store = openStore(fs);
    // The file numbers of the incoming checkpoint must not be reused in the meantime.
    writeRandomVersions(new VersionWriter([store.engine]), new Random('own'), { count: 50 });
    save(store, { index: 1, term: 1 });
    expect(numbered()).toBe(arrived + 1);
    const reopened = store.receive(identity);
    expect(reopened.receivedBytes).toBeGreaterThan(0.8 * identity.totalBytes);
    for (const [offset, bytes] of readParts(source)) reopened.write(offset, bytes);
    expect(verifyIncoming(reopened)).toBe('valid');
    store.install(reopened);
    expect(readContents(store)).toEqual(readContents(from));
    store.close();
    expectFilesMatchManifest(fs);
  });

  test('opening the store removes an incoming checkpoint that is not newer than its own', () => {
    const { store: from, fs: fromDisk } = createFilledStore(TINY, { rounds: 5 });
    const source = openSource(from);
    const { fs, store } = createFilledStore(TINY, { rounds: 4 });
    const incoming = store.receive(getSourceIdentity(from, source));
    for (const [offset, bytes] of readParts(source)) incoming.write(offset, bytes);
    incoming.close();
    save(store, { index: 5, term: 1 });
    store.close();
    openStore(fs).close();
    expect(fs.list(DIRECTORY).filter((name) => name.startsWith('incoming'))).toEqual([]);
    expectFilesMatchManifest(fs);
    expect(fromDisk.list(DIRECTORY).length).toBeGreaterThan(0);
  });

  test('a source keeps its files until it is closed', () => {
    const { fs, store, writer, random, index } = createFilledStore();
    const source = openSource(store);
    for (let i = 1; i < 8; i++) {
      writeRandomVersions(writer, random, { count: 60 });
      save(store, { index: index + i, term: 1 });
      finishWork(store.engine);
    }
    const held = fs.list(DIRECTORY).length;
    readParts(source);
    source.close();
    expect(fs.list(DIRECTORY).length).toBeLessThan(held);
    store.close();
    expectFilesMatchManifest(fs);
  });

  test('a source that is closed after its store leaves its files for the next opening to remove', () => {
    const { fs, store, writer, random, index } = createFilledStore();
    const source = openSource(store);
    writeRandomVersions(writer, random, { count: 60 });
    save(store, { index: index + 1, term: 1 });
    finishWork(store.engine);
    const last = readContents(store);
    store.close();
    const held = fs.list(DIRECTORY);
    source.close();
    expect(fs.list(DIRECTORY)).toEqual(held);
    const reopened = openStore(fs);
    expect(readContents(reopened)).toEqual(last);
    reopened.close();
    expect(fs.list(DIRECTORY).length).toBeLessThan(held.length);
    expectFilesMatchManifest(fs);
  });

  test(
    'after a failed installation the old tree is readable, and a restart finds the complete old or new tree',
    LONG,
    () => {
      const from = createFilledStore(TINY, { rounds: 12 }).store;
      for (let n = 1; n < 14; n++) {
        const { fs, store, model, index } = createFilledStore(TINY, { rounds: 3 });
        // Versions that are not in a checkpoint would be lost in the restart.
        save(store, { index: index + 1, term: 1 });
        const source = openSource(from);
        const incoming = store.receive(getSourceIdentity(from, source));
        for (const [offset, bytes] of readParts(source)) incoming.write(offset, bytes);
        source.close();
        expect(verifyIncoming(incoming)).toBe('valid');
        fs.intercept = nthCall(fs.callCount + n, { kind: 'error', errno: 'EIO' });
        let isInstalled = true;
        try {
          store.install(incoming);
        } catch (error) {
          expect(error).toBeInstanceOf(StorageError);
          isInstalled = false;
        }
        fs.intercept = undefined;
        expect(collectResults(store.engine)).toEqual(collectResults(isInstalled ? from.engine : model));
        store.close();
        const found = collectResults(openStore(fs.crash(new Random(n), 'worst')).engine);
        if (isInstalled) expect(found).toEqual(collectResults(from.engine));
        else expect([collectResults(model), collectResults(from.engine)]).toContainEqual(found);
      }
    },
  );
});
