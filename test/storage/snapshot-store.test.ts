import { describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { CorruptionError, StorageError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { type CrashFileSystem, PowerCut } from '../../src/sim/engine/disk.ts';
import { StepwiseCheckpointWriter } from '../../src/storage/checkpoint-steps.ts';
import { formatIncomingName } from '../../src/storage/incoming-snapshot.ts';
import type { SnapshotFields } from '../../src/storage/snapshot-file.ts';
import { SnapshotStore } from '../../src/storage/snapshot-store.ts';
import { crashWorstCase, createDisk, failNthCall } from '../support/disk-faults.ts';
import { deliverSnapshot, buildSnapshotBytes } from '../support/snapshots.ts';
import { LONG } from '../support/tags.ts';

const DIRECTORY = 'snapshots';

function openStore(fs: CrashFileSystem): SnapshotStore {
  return new SnapshotStore({ fs, directory: DIRECTORY });
}

function save(store: SnapshotStore, meta: SnapshotFields, lines: readonly string[]): void {
  const writer = new StepwiseCheckpointWriter(store.save(meta, lines));
  while (!writer.advance());
}

/** Verifies and reads the newest snapshot, or returns undefined if there is none. */
function readNewest(
  store: SnapshotStore,
): { readonly meta: SnapshotFields; readonly lines: readonly string[] } | undefined {
  const index = store.listIndexes().at(-1);
  const file = index === undefined ? undefined : store.open(index);
  if (file === undefined) return undefined;
  try {
    while (!file.verifyNext());
    return { meta: file.meta, lines: [...file.lines()] };
  } finally {
    file.close();
  }
}

function getSnapshotPath(index: number): string {
  return `${DIRECTORY}/snapshot-${String(index).padStart(20, '0')}.jsonl`;
}

describe('SnapshotStore', () => {
  test('an empty store has no snapshot', () => {
    const store = openStore(createDisk(DIRECTORY));
    expect([readNewest(store), store.listIndexes(), store.open(1)]).toEqual([undefined, [], undefined]);
  });

  test('open() leaves no file open when it fails', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    save(store, { index: 1, term: 1 }, []);
    fs.intercept = failNthCall(1, { kind: 'error', errno: 'EIO' }, 'size');
    expect(() => store.open(1)).toThrow(StorageError);
    expect(fs.openFileCount).toBe(0);
  });

  test('save() writes a durable, human-readable file that reads back unchanged', () => {
    const fs = createDisk(DIRECTORY);
    const lines = ['{"key":"é\u2028\\n"}', '', '  ', '{"end":true,"lines":0,"crc32":"00000000"}'];
    save(openStore(fs), { index: 12, term: 3, sessions: [1, { id: 2 }] }, lines);
    const crashedFs = crashWorstCase(fs);
    expect(readNewest(openStore(crashedFs))).toEqual({
      meta: { index: 12, term: 3, sessions: [1, { id: 2 }] },
      lines,
    });
    const text = Buffer.from(crashedFs.peekFile(getSnapshotPath(12))).toString();
    expect(text).toMatch(
      /^\{"format":6,"stateLines":4,"index":12,"term":3,"sessions":\[1,\{"id":2\}\]\}\n.*\n\{"end":true,"lines":4,"crc32":"[0-9a-f]{8}"\}\n$/s,
    );
  });

  test('save() handles zero lines, and writes many lines in chunks', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    save(store, { index: 1, term: 1 }, []);
    expect(readNewest(store)?.lines).toEqual([]);
    const lines = Array.from({ length: 30_000 }, (_, i) => `{"k":"${i}"}`);
    let writes = 0;
    fs.intercept = (call) => {
      if (call.kind === 'write') writes += 1;
      return undefined;
    };
    save(store, { index: 2, term: 1 }, lines);
    expect(readNewest(store)?.lines.join('\n') === lines.join('\n')).toBe(true);
    const size = fs.peekFile(getSnapshotPath(2)).length;
    expect(writes).toBe(Math.ceil(size / 65_536) + 1);
  });

  test('save() writes in steps, keeps the old snapshot current until the last step, and can be aborted', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    save(store, { index: 1, term: 1 }, ['old']);
    const lines = Array.from({ length: 30_000 }, (_, i) => `{"k":"${i}"}`);
    const abortedWriter = new StepwiseCheckpointWriter(store.save({ index: 2, term: 1 }, lines));
    expect([abortedWriter.advance(), abortedWriter.advance()]).toEqual([false, false]);
    abortedWriter.abort();
    expect(store.listIndexes()).toEqual([1]);
    expect(fs.openFileCount).toBe(0);
    const writer = new StepwiseCheckpointWriter(store.save({ index: 3, term: 1 }, lines));
    let steps = 1;
    for (; !writer.advance(); steps++) expect(readNewest(store)?.lines).toEqual(['old']);
    expect(steps).toBeGreaterThan(5);
    expect(readNewest(openStore(crashWorstCase(fs)))?.lines.length).toBe(30_000);
  });

  test('save() syncs the file and its directory in separate steps', () => {
    const fs = createDisk(DIRECTORY);
    const writer = new StepwiseCheckpointWriter(openStore(fs).save({ index: 1, term: 1 }, ['line']));
    const stepsThatSync: number[] = [];
    let step = 0;
    fs.intercept = ({ kind }) => void (kind.startsWith('sync') && stepsThatSync.push(step));
    while (!writer.advance()) step += 1;
    expect(stepsThatSync).toEqual([step - 1, step]);
  });

  test('save() rejects a line that contains a newline or a lone surrogate', () => {
    const store = openStore(createDisk(DIRECTORY));
    for (const line of ['a\nb', '\ud800']) {
      expect(() => save(store, { index: 1, term: 1 }, [line])).toThrow(/snapshot line/);
    }
    expect(readNewest(store)).toBeUndefined();
  });

  test('save() keeps only the snapshot with the highest index, and compares indexes as numbers', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    for (const index of [9, 10, 100, 1_000_000]) save(store, { index, term: 1 }, [`at ${index}`]);
    expect(store.listIndexes()).toEqual([1_000_000]);
    expect(readNewest(store)?.lines).toEqual(['at 1000000']);
    save(store, { index: 1_000_000, term: 2 }, ['again']);
    expect(readNewest(store)).toEqual({ meta: { index: 1_000_000, term: 2 }, lines: ['again'] });
  });

  test('save() leaves the old snapshot or the new one after a power cut at any call', LONG, () => {
    let powerCuts = 0;
    for (let n = 1; ; n++) {
      let isDone = false;
      for (let seed = 0; seed < 12; seed++) {
        const fs = createDisk(DIRECTORY);
        const store = openStore(fs);
        save(store, { index: 1, term: 1 }, ['first']);
        save(store, { index: 5, term: 1 }, ['old']);
        fs.intercept = failNthCall(fs.callCount + n, { kind: 'powerCut' });
        let isSaved = false;
        try {
          save(store, { index: 9, term: 2 }, ['n'.repeat(100_000), 'e', 'w']);
          isSaved = isDone = true;
        } catch (error) {
          expect(error).toBeInstanceOf(PowerCut);
          powerCuts += 1;
        }
        const crashedFs = fs.crash(new Random(`${n}/${seed}`));
        const index = readNewest(openStore(crashedFs))?.meta.index;
        expect(isSaved ? [9] : [5, 9]).toContain(index);
        expect(crashedFs.list(DIRECTORY).filter((name) => name.endsWith('.tmp'))).toEqual([]);
        // The recovered snapshot is durable.
        expect(readNewest(openStore(crashWorstCase(crashedFs)))?.meta.index).toBe(index);
      }
      if (isDone) break;
    }
    // Saving makes more than 7 file system calls, and each is tested with 12 seeds.
    expect(powerCuts).toBeGreaterThan(12 * 7);
  });

  test('save() throws when any call fails, and leaves the old snapshot or the new one', () => {
    for (let n = 1; ; n++) {
      const fs = createDisk(DIRECTORY);
      const store = openStore(fs);
      save(store, { index: 5, term: 1 }, ['old']);
      fs.intercept = failNthCall(fs.callCount + n, { kind: 'error', errno: 'ENOSPC' });
      let isSaved = false;
      try {
        save(store, { index: 9, term: 2 }, ['new']);
        isSaved = true;
      } catch (error) {
        expect(error).toBeInstanceOf(StorageError);
      }
      fs.intercept = undefined;
      expect(fs.openFileCount).toBe(0);
      const snapshot = readNewest(openStore(fs));
      expect(isSaved ? [9] : [5, 9]).toContain(snapshot?.meta.index);
      // The snapshot that a store returns is durable, even if the save that wrote it failed at its last call.
      const crashedFs = crashWorstCase(fs);
      expect(readNewest(openStore(crashedFs))).toEqual(snapshot);
      save(openStore(crashedFs), { index: 10, term: 2 }, ['later']);
      expect(readNewest(openStore(crashWorstCase(crashedFs)))?.lines).toEqual(['later']);
      if (isSaved) {
        expect(n, 'the number of calls that were made to fail').toBeGreaterThan(3);
        break;
      }
      expect(n).toBeLessThan(20);
    }
  });

  test('reports every single-bit flip and every truncation of the newest snapshot as corruption', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    save(store, { index: 5, term: 1 }, ['old']);
    save(store, { index: 9, term: 2 }, ['{"k":"a"}', '{"k":"b"}']);
    const intactBytes = fs.peekFile(getSnapshotPath(9));
    for (let bit = 0; bit < intactBytes.length * 8; bit++) {
      const damaged = intactBytes.slice();
      damaged[bit >> 3] = (damaged[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      fs.overwriteFile(getSnapshotPath(9), damaged);
      expect(() => readNewest(store), `bit ${bit}`).toThrow(CorruptionError);
    }
    for (let length = 0; length < intactBytes.length; length++) {
      fs.overwriteFile(getSnapshotPath(9), intactBytes.slice(0, length));
      expect(() => readNewest(store), `length ${length}`).toThrow(
        /^Cannot open snapshot "snapshots\/snapshot-0+9.jsonl": /,
      );
    }
    fs.overwriteFile(getSnapshotPath(9), Buffer.concat([intactBytes, encodeUtf8('\n')]));
    expect(() => readNewest(store)).toThrow(CorruptionError);
  });

  test('rejects a snapshot whose file name has the wrong index, and an unknown file', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    save(store, { index: 5, term: 1 }, ['x']);
    fs.overwriteFile(getSnapshotPath(6), fs.peekFile(getSnapshotPath(5)));
    expect(() => readNewest(store)).toThrow(/snapshot-0+6.jsonl": its header has the unexpected index 5$/);
    fs.remove(getSnapshotPath(6));
    fs.overwriteFile(`${DIRECTORY}/notes.txt`, encodeUtf8('x'));
    expect(() => readNewest(store)).toThrow(/"notes.txt" does not belong there/);
  });

  test('opening a store removes leftover temporary files', () => {
    const fs = createDisk(DIRECTORY);
    fs.overwriteFile(`${getSnapshotPath(7)}.tmp`, encodeUtf8('{"index":7'));
    expect(readNewest(openStore(fs))).toBeUndefined();
    expect(fs.list(DIRECTORY)).toEqual([]);
  });

  test('install() durably installs a snapshot from another store, and preserves unknown header fields', () => {
    const bytes = buildSnapshotBytes({ index: 9, term: 2, config: [1, 2, 3] }, ['a', 'b']);
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    save(store, { index: 5, term: 1 }, ['old']);
    const file = store.install(deliverSnapshot(store, { index: 9, term: 2 }, bytes));
    expect([...file.lines()]).toEqual(['a', 'b']);
    file.close();
    const snapshot = readNewest(openStore(crashWorstCase(fs)));
    expect(snapshot).toEqual({ meta: { index: 9, term: 2, config: [1, 2, 3] }, lines: ['a', 'b'] });
    expect(fs.openFileCount).toBe(0);
  });

  test('install() rejects a snapshot that is not completely verified', () => {
    const bytes = buildSnapshotBytes({ index: 9, term: 2 }, ['a', 'b']).slice();
    bytes[20] = (bytes[20] ?? 0) ^ 1;
    const store = openStore(createDisk(DIRECTORY));
    const incoming = deliverSnapshot(store, { index: 9, term: 2 }, bytes);
    expect(() => store.install(incoming)).toThrow('Only a verified snapshot can be installed');
    expect(readNewest(store)).toBeUndefined();
  });

  test('install() leaves the old snapshot or the new one after a power cut or an error at any call', () => {
    const bytes = buildSnapshotBytes({ index: 9, term: 2 }, ['n'.repeat(100_000), 'e', 'w']);
    for (const fault of [{ kind: 'powerCut' }, { kind: 'error', errno: 'EIO' }] as const) {
      let failures = 0;
      for (let n = 1, isDone = false; !isDone; n++) {
        const fs = createDisk(DIRECTORY);
        const store = openStore(fs);
        save(store, { index: 5, term: 1 }, ['old']);
        fs.intercept = failNthCall(fs.callCount + n, fault);
        try {
          store.install(deliverSnapshot(store, { index: 9, term: 2 }, bytes)).close();
          isDone = true;
        } catch (error) {
          expect(error).toBeInstanceOf(fault.kind === 'error' ? StorageError : PowerCut);
          failures += 1;
        }
        fs.intercept = undefined;
        const snapshot = readNewest(openStore(fault.kind === 'error' ? fs : fs.crash(new Random(n))));
        expect(isDone ? [9] : [5, 9]).toContain(snapshot?.meta.index);
      }
      expect(failures).toBeGreaterThan(7);
    }
  });

  test('install() can be retried after the disk was full', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    save(store, { index: 5, term: 1 }, ['old']);
    const incoming = deliverSnapshot(store, { index: 9, term: 2 }, buildSnapshotBytes({ index: 9, term: 2 }, ['new']));
    fs.intercept = ({ kind }) => (kind === 'rename' ? { kind: 'error', errno: 'ENOSPC' } : undefined);
    expect(() => store.install(incoming)).toThrow('ENOSPC');
    fs.intercept = undefined;
    store.install(incoming).close();
    expect(store.listIndexes()).toEqual([9]);
    expect(readNewest(openStore(crashWorstCase(fs)))?.lines).toEqual(['new']);
  });

  test('an old snapshot that cannot be removed is removed when the next one is saved', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    save(store, { index: 5, term: 1 }, ['old']);
    fs.intercept = ({ kind }) => (kind === 'remove' ? { kind: 'error', errno: 'EIO' } : undefined);
    save(store, { index: 9, term: 2 }, ['new']);
    expect(store.listIndexes()).toEqual([5, 9]);
    fs.intercept = undefined;
    save(store, { index: 10, term: 2 }, ['newer']);
    expect(store.listIndexes()).toEqual([10]);
  });

  test('explains why it rejects a snapshot with a newer format', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    fs.overwriteFile(getSnapshotPath(9), buildSnapshotBytes({ index: 9, term: 2, format: 7, more: true }, ['a']));
    expect(() => readNewest(store)).toThrow(StorageError);
    expect(() => readNewest(store)).toThrow(
      /^Cannot open snapshot ".*9.jsonl": it has format 7, but this program supports only formats up to 6; upgrade oxide-kv$/,
    );
  });

  test('a partly received snapshot survives a restart, and is removed once a snapshot with the same or a higher index is saved', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    const names = [3, 7].map((index) => formatIncomingName({ index, term: 1, totalBytes: 9, crc32: 1 }));
    for (const name of names) fs.overwriteFile(`${DIRECTORY}/${name}`, encodeUtf8('x'));
    expect(store.listIndexes()).toEqual([]);
    save(store, { index: 5, term: 1 }, []);
    expect(fs.list(DIRECTORY).filter((name) => name.endsWith('.part'))).toEqual(names.slice(1));
    openStore(fs);
    expect(fs.list(DIRECTORY).filter((name) => name.endsWith('.part'))).toEqual(names.slice(1));
    save(store, { index: 7, term: 1 }, []);
    expect(fs.list(DIRECTORY).filter((name) => name.endsWith('.part'))).toEqual([]);
  });

  test('receive() removes the files of other partly received snapshots', () => {
    const fs = createDisk(DIRECTORY);
    const store = openStore(fs);
    const identity = { index: 3, term: 1, totalBytes: 9, crc32: 1 };
    const firstIncoming = store.receive(identity);
    firstIncoming.close();
    const secondIncoming = store.receive({ ...identity, crc32: 2 });
    expect(fs.list(DIRECTORY).map((name) => `${DIRECTORY}/${name}`)).toEqual([secondIncoming.path]);
  });
});
