/** Checks that a replica recovers everything that it wrote and synced, after a crash, a power cut or a disk fault. */

import { describe, expect, test } from 'vitest';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { CorruptionError, StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { toPlainConfig } from '../../../src/raft/membership.ts';
import type { LogPosition } from '../../../src/raft/messages.ts';
import { type CrashFileSystem, type Fault, PowerCut } from '../../../src/sim/engine/disk.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { crashWorstCase, failNthCall } from '../../support/disk-faults.ts';
import { deliverSnapshot, buildSnapshotBytes } from '../../support/snapshots.ts';
import { LONG } from '../../support/tags.ts';
import {
  CONFIG,
  HARD_STATE,
  createDisk,
  type Replica,
  openReplica,
  recover,
  createEntries,
  createWrite,
  append,
  formatLog,
} from './log-store-fixture.ts';

/** The serialized state of a state machine that has applied nothing. */
const EMPTY_STATE = [...new StateMachine(new MemoryEngine()).captureStateLines()];

/** Formats the entries `from` to `to` of a term as `formatLog()` does. */
function formatRange(term: number, from: number, to: number): readonly string[] {
  return createEntries(term, from, to).map(({ index }) => `${index}@${term}`);
}

/** Installs a peer's snapshot of an empty state machine, and returns its serialized state. */
function installSnapshot({ checkpoints }: Replica, { index, term }: LogPosition): readonly string[] | undefined {
  const bytes = buildSnapshotBytes({ index, term, config: toPlainConfig(CONFIG) }, EMPTY_STATE);
  const machine = new StateMachine(checkpoints.engine);
  checkpoints.install(deliverSnapshot(checkpoints, { index, term }, bytes), machine);
  return checkpoints.stateLines;
}

describe('LogStore', () => {
  test('opens an empty directory as an empty log', () => {
    const { store, recovered } = openReplica(createDisk());
    expect(recovered).toEqual({
      hardState: { term: 0, vote: 0, commit: 0 },
      base: { index: 0, term: 0 },
      entries: [],
      snapshot: undefined,
      tornWrite: undefined,
    });
    expect(store.snapshotIndex).toBe(0);
  });

  test('keeps the synced hard state and entries after a power cut, and loses what was not synced', () => {
    const fs = createDisk();
    const { store } = openReplica(fs);
    append(store, 1, 1, 3, { term: 1, vote: 3, commit: 0 });
    store.write(createWrite({ hardState: { term: 4, vote: 2, commit: 3 } }));
    store.sync();
    store.write(createWrite({ append: { after: 3, entries: createEntries(4, 4, 4) } }));
    const recovered = recover(crashWorstCase(fs));
    expect(recovered.hardState).toEqual({ term: 4, vote: 2, commit: 3 });
    expect(formatLog(recovered)).toEqual(formatRange(1, 1, 3));
  });

  test('keeps the previous hard state if a write contains only entries', () => {
    const fs = createDisk();
    const { store } = openReplica(fs);
    store.write(createWrite({ hardState: { term: 7, vote: 3, commit: 0 } }));
    store.write(createWrite({ append: { after: 0, entries: createEntries(7, 1, 1) } }));
    store.sync();
    expect(recover(crashWorstCase(fs)).hardState).toEqual({ term: 7, vote: 3, commit: 0 });
  });

  test('does not bring back a suffix that was replaced', () => {
    const fs = createDisk();
    const { store } = openReplica(fs);
    append(store, 1, 1, 5);
    append(store, 2, 3, 4, { term: 2, vote: 1, commit: 0 });
    expect(formatLog(recover(crashWorstCase(fs)))).toEqual(['1@1', '2@1', '3@2', '4@2']);
  });

  test('does not bring back a suffix that was truncated without replacement', () => {
    const fs = createDisk();
    const { store } = openReplica(fs);
    append(store, 1, 1, 5);
    store.write(createWrite({ append: { after: 2, entries: [] } }));
    store.sync();
    expect(formatLog(recover(crashWorstCase(fs)))).toEqual(['1@1', '2@1']);
  });

  test('repeats the hard state in each new segment, so that the last segment and a snapshot suffice for recovery', () => {
    const fs = createDisk();
    const { store } = openReplica(fs, 300);
    for (let i = 1; i <= 40; i++) append(store, 1, i, i, { term: 1, vote: 2, commit: i - 1 });
    expect(fs.list('data/wal').length).toBeGreaterThan(5);
    store.saveSnapshot({ index: 40, term: 1 }, CONFIG, []);
    store.compact(40);
    expect(fs.list('data/wal')).toHaveLength(1);
    const recovered = recover(crashWorstCase(fs));
    expect(recovered.hardState).toEqual({ term: 1, vote: 2, commit: 40 });
    expect(recovered.base).toEqual({ index: 40, term: 1 });
    expect(formatLog(recovered)).toEqual([]);
  });

  test('compaction removes only segments that a snapshot covers completely', LONG, () => {
    for (let compactIndex = 0; compactIndex <= 30; compactIndex++) {
      const fs = createDisk();
      const { store } = openReplica(fs, 300);
      for (let i = 1; i <= 40; i++) append(store, 1, i, i);
      store.saveSnapshot({ index: 30, term: 1 }, CONFIG, []);
      const bytesBefore = store.walBytes;
      store.compact(compactIndex);
      if (compactIndex === 30) expect(store.walBytes).toBeLessThan(bytesBefore / 2);
      const { store: reopened, recovered } = openReplica(crashWorstCase(fs));
      expect(formatLog(recovered)).toEqual(formatRange(1, 31, 40));
      expect(reopened.snapshotIndex).toBe(30);
      // The next entry is appended after the recovered ones.
      append(reopened, 1, 41, 41);
    }
  });

  test('compaction removes one segment at a time, oldest first, and continues after a restart', () => {
    const fs = createDisk();
    const { store } = openReplica(fs, 300);
    for (let i = 1; i <= 100; i++) append(store, 1, i, i);
    store.saveSnapshot({ index: 90, term: 1 }, CONFIG, []);
    const segmentsBefore = fs.list('data/wal');
    expect(segmentsBefore.length).toBeGreaterThan(15);
    expect(store.compactOneSegment(90)).toBe(true);
    expect(fs.list('data/wal')).toEqual(segmentsBefore.slice(1));
    const crashedDisk = crashWorstCase(fs);
    const { store: reopened, recovered } = openReplica(crashedDisk, 300);
    expect(formatLog(recovered)).toEqual(formatRange(1, 91, 100));
    expect(reopened.compactOneSegment(90)).toBe(true);
    reopened.compact(90);
    expect(crashedDisk.list('data/wal').length).toBeLessThan(segmentsBefore.length / 2);
    expect(formatLog(recover(crashWorstCase(crashedDisk)))).toEqual(formatRange(1, 91, 100));
  });

  test('compaction after a truncation keeps the earlier entries that are still needed', () => {
    const fs = createDisk();
    const { store } = openReplica(fs, 300);
    for (let i = 1; i <= 20; i++) append(store, 1, i, i);
    append(store, 2, 11, 11, { term: 2, vote: 1, commit: 0 });
    for (let i = 12; i <= 25; i++) append(store, 2, i, i, { term: 2, vote: 1, commit: 0 });
    store.saveSnapshot({ index: 9, term: 1 }, CONFIG, []);
    store.compact(9);
    expect(formatLog(recover(crashWorstCase(fs)))).toEqual(['10@1', ...formatRange(2, 11, 25)]);
  });

  test('a later segment may replace a suffix that begins in a deleted segment', () => {
    const fs = createDisk();
    const { store } = openReplica(fs, 100);
    append(store, 1, 1, 15);
    append(store, 1, 16, 16);
    append(store, 2, 15, 18, { term: 2, vote: 1, commit: 14 });
    store.saveSnapshot({ index: 17, term: 2 }, CONFIG, []);
    store.compact(15);
    expect(fs.list('data/wal')[0]).toBe('000002.wal');
    expect(formatLog(recover(crashWorstCase(fs)))).toEqual(['18@2']);
  });

  test.each([
    ['a crash', true],
    ['a full disk', false],
  ])('compaction keeps the term and the vote, even if the newest segment has no record after %s', (_, isCrash) => {
    let fs = createDisk();
    let { store } = openReplica(fs, 100);
    const hardState = { term: 7, vote: 3, commit: 0 };
    append(store, 1, 1, 5, hardState);
    fs.intercept = ({ kind, path }) => {
      const isRecord = kind === 'write' && path.endsWith('2.wal') && fs.peekFile(path).length > 0;
      if (!isRecord) return undefined;
      return isCrash ? { kind: 'powerCut' } : { kind: 'error', errno: 'ENOSPC' };
    };
    expect(() => append(store, 1, 6, 6, hardState)).toThrow();
    if (isCrash) {
      fs = crashWorstCase(fs);
      ({ store } = openReplica(fs, 100));
    }
    expect(fs.list('data/wal')).toHaveLength(2);
    store.saveSnapshot({ index: 5, term: 1 }, CONFIG, []);
    store.compact(5);
    fs.intercept = undefined;
    expect(recover(crashWorstCase(fs)).hardState).toEqual({ ...hardState, commit: 5 });
  });

  test.each<Fault>([{ kind: 'powerCut' }, { kind: 'error', errno: 'ENOSPC' }])(
    'never recovers a commit index without the entries that it covers: $kind at any file system call',
    (fault) => {
      let recoveredCommit = 0;
      for (let call = 1; recoveredCommit < 8; call++) {
        const fs = createDisk();
        const { store } = openReplica(fs, 100);
        append(store, 1, 1, 8, { term: 1, vote: 2, commit: 5 });
        // The next leader replaces the uncommitted entries. This write begins a new segment.
        fs.intercept = failNthCall(fs.callCount + call, fault);
        try {
          append(store, 2, 6, 8, { term: 2, vote: 3, commit: 8 });
        } catch (error) {
          if (!(error instanceof PowerCut || error instanceof StorageError)) throw error;
        }
        fs.intercept = undefined;
        const recovered = recover(fs.crash(new Random(call), 'keepAll'));
        const { commit } = recovered.hardState;
        expect(formatLog(recovered).slice(0, commit)).toEqual([...formatRange(1, 1, 5), ...formatRange(2, 6, commit)]);
        recoveredCommit = commit;
      }
    },
  );

  test('refuses to compact beyond the snapshot, or to save a snapshot at a lower index', () => {
    const { store } = openReplica(createDisk());
    append(store, 1, 1, 5);
    store.saveSnapshot({ index: 3, term: 1 }, CONFIG, []);
    expect(() => store.compact(4)).toThrow('A checkpoint must cover');
    expect(() => store.saveSnapshot({ index: 2, term: 1 }, CONFIG, [])).toThrow('index must not decrease');
  });

  test.each([
    { keepLog: true, expectedLog: ['4@1', '5@1', '6@1'] },
    { keepLog: false, expectedLog: ['4@1'] },
  ])(
    'resets the log to begin after an installed snapshot, and keeps the later entries only with keepLog (keepLog: $keepLog)',
    ({ keepLog, expectedLog }) => {
      const fs = createDisk();
      const { store } = openReplica(fs);
      append(store, 1, 1, 6);
      const position = { index: 3, term: 1 };
      expect(installSnapshot(store, position)).toEqual(EMPTY_STATE);
      store.write(createWrite({ snapshot: { position, keepLog }, hardState: { ...HARD_STATE, commit: 3 } }));
      if (!keepLog) store.write(createWrite({ append: { after: 3, entries: createEntries(1, 4, 4) } }));
      store.sync();
      const recovered = recover(crashWorstCase(fs));
      expect(recovered.snapshot?.meta).toMatchObject(position);
      expect(formatLog(recovered)).toEqual(expectedLog);
    },
  );

  test('a log that was reset to a snapshot is still recovered correctly after more segments are written', () => {
    const fs = createDisk();
    const { store } = openReplica(fs, 300);
    append(store, 1, 1, 6);
    const position = { index: 100, term: 3 };
    installSnapshot(store, position);
    const hardState = { term: 3, vote: 0, commit: 100 };
    store.write(createWrite({ snapshot: { position, keepLog: false }, hardState }));
    for (let i = 101; i <= 130; i++) append(store, 3, i, i, hardState);
    store.compact(100);
    expect(formatLog(recover(crashWorstCase(fs)))).toEqual(formatRange(3, 101, 130));
  });

  describe('a crash after a snapshot is installed, but before the log records the installation', () => {
    const position = { index: 100, term: 3 };
    const hardState = { term: 3, vote: 0, commit: 100 };

    test.each([
      { name: 'the snapshot is ahead of the log', term: 1, lastIndex: 50 },
      { name: 'the snapshot conflicts with the log', term: 2, lastIndex: 120 },
    ])('resets the log if $name, and the reset survives another crash', ({ term, lastIndex }) => {
      const fs = createDisk();
      const first = openReplica(fs).store;
      append(first, term, 1, lastIndex, { term, vote: 0, commit: 10 });
      installSnapshot(first, position);
      const disk = crashWorstCase(fs);
      const second = openReplica(disk);
      expect(formatLog(second.recovered)).toEqual([]);
      expect(second.recovered.base).toEqual(position);
      expect(second.recovered.hardState).toEqual(hardState);
      append(second.store, 3, 101, 105, hardState);
      expect(formatLog(recover(crashWorstCase(disk)))).toEqual(formatRange(3, 101, 105));
    });

    test('keeps the later entries if the snapshot matches the log', () => {
      const fs = createDisk();
      const { store } = openReplica(fs);
      append(store, 3, 1, 120, { term: 3, vote: 1, commit: 10 });
      installSnapshot(store, position);
      const recovered = recover(crashWorstCase(fs));
      expect(recovered.hardState).toEqual({ term: 3, vote: 1, commit: 100 });
      expect(formatLog(recovered)).toEqual(formatRange(3, 101, 120));
    });

    test('clears the vote if the term of the snapshot is later than the stored term', () => {
      const fs = createDisk();
      const { store } = openReplica(fs);
      append(store, 1, 1, 5, { term: 1, vote: 2, commit: 0 });
      installSnapshot(store, position);
      expect(recover(crashWorstCase(fs)).hardState).toEqual(hardState);
    });
  });

  test('rejects a log that begins after the newest snapshot', () => {
    const fs = createDisk();
    const { store } = openReplica(fs, 300);
    for (let i = 1; i <= 40; i++) append(store, 1, i, i);
    store.saveSnapshot({ index: 30, term: 1 }, CONFIG, []);
    store.compact(30);
    store.close();
    for (const name of fs.list('data/snapshots')) fs.remove(`data/snapshots/${name}`);
    expect(() => openReplica(fs)).toThrow(CorruptionError);
    expect(() => openReplica(fs)).toThrow(/the log begins after \d+, but the newest snapshot ends at 0/);
  });

  test('does not report corruption if a delayed write appends entries that a snapshot already covers', () => {
    const fs = createDisk();
    const { store } = openReplica(fs, 100);
    append(store, 1, 1, 15);
    // The peers persisted entries 16 to 18 first, so this node applied them and saved a snapshot before its own write
    // finished.
    store.saveSnapshot({ index: 18, term: 1 }, CONFIG, []);
    append(store, 1, 16, 20);
    append(store, 1, 21, 21);
    expect(formatLog(recover(crashWorstCase(fs)))).toEqual(formatRange(1, 19, 21));
    const secondDisk = createDisk();
    const { store: secondStore } = openReplica(secondDisk, 100);
    append(secondStore, 1, 1, 15);
    secondStore.saveSnapshot({ index: 18, term: 1 }, CONFIG, []);
    append(secondStore, 1, 16, 17);
    append(secondStore, 1, 18, 19);
    expect(formatLog(recover(crashWorstCase(secondDisk)))).toEqual(formatRange(1, 19, 19));
  });

  test('rejects a gap between entries', () => {
    const fs = createDisk();
    const { store } = openReplica(fs);
    append(store, 1, 1, 3);
    append(store, 1, 5, 6);
    store.close();
    expect(() => openReplica(fs)).toThrow(CorruptionError);
    expect(() => openReplica(fs)).toThrow('entries are missing before 5');
  });

  test('recovers the same log when it is opened twice', LONG, () => {
    const fs = createDisk();
    const { store } = openReplica(fs, 300);
    for (let i = 1; i <= 30; i++) append(store, 1, i, i);
    store.saveSnapshot({ index: 12, term: 1 }, CONFIG, ['{"a":1}']);
    store.compact(9);
    store.write(createWrite({ append: { after: 30, entries: createEntries(1, 31, 31) } }));
    for (let seed = 1; seed <= 30; seed++) {
      const disk = copyWithTornTail(fs, seed);
      const firstRecovery = recover(disk);
      const secondRecovery = recover(disk);
      expect({ ...secondRecovery, tornWrite: firstRecovery.tornWrite }).toEqual(firstRecovery);
      expect(secondRecovery.tornWrite).toBeUndefined();
    }
  });
});

/**
 * Returns a copy of the disk whose last segment has lost up to 40 bytes, as after a torn write. The original is
 * unchanged.
 */
function copyWithTornTail(fs: CrashFileSystem, seed: number): CrashFileSystem {
  const copy = createDisk();
  for (const directory of ['data/wal', 'data/snapshots']) {
    for (const name of fs.list(directory)) {
      copy.overwriteFile(`${directory}/${name}`, fs.peekFile(`${directory}/${name}`));
    }
  }
  const random = new Random(seed);
  const lastSegment = copy.list('data/wal').at(-1);
  if (lastSegment === undefined) return copy;
  const path = `data/wal/${lastSegment}`;
  const bytes = copy.peekFile(path);
  copy.overwriteFile(path, bytes.subarray(0, bytes.length - random.int(0, 40)));
  return copy;
}
