/** Makes each file system call of a workload fail in turn, and checks that the log loses nothing that was synced. */

import { describe, expect, test } from 'vitest';
import { StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import type { HardState } from '../../../src/raft/messages.ts';
import { type CrashFileSystem, type Fault, PowerCut } from '../../../src/sim/engine/disk.ts';
import { failNthCall } from '../../support/disk-faults.ts';
import {
  CONFIG,
  createDisk,
  type RecoveredState,
  openReplica,
  recover,
  createEntries,
  createWrite,
  append,
  formatLog,
} from './log-store-fixture.ts';

/** A workload for the log, which tracks what the log has reported as durable. */
class Workload {
  readonly fs: CrashFileSystem;
  durableEntries: readonly string[] = [];
  durableHardState: HardState = { term: 0, vote: 0, commit: 0 };
  snapshotIndex = 0;

  constructor(fs: CrashFileSystem) {
    this.fs = fs;
  }

  /** Appends, truncates, saves snapshots and compacts. A write counts as durable once its sync has returned. */
  run(): void {
    const { store } = openReplica(this.fs, 300);
    let writtenEntries: readonly string[] = [];
    const syncAndRecord = (hardState: HardState): void => {
      store.sync();
      this.durableEntries = writtenEntries;
      this.durableHardState = hardState;
    };
    for (let round = 1; round <= 12; round++) {
      const hardState = { term: round, vote: 1, commit: 0 };
      const lastIndex = Number(writtenEntries.at(-1)?.split('@')[0] ?? this.snapshotIndex);
      // Every fourth round overwrites the last two entries.
      const after = round % 4 === 0 ? lastIndex - 2 : lastIndex;
      const newEntries = createEntries(round, after + 1, after + 4);
      store.write(createWrite({ hardState, append: { after, entries: newEntries } }));
      writtenEntries = [
        ...writtenEntries.filter((name) => Number(name.split('@')[0]) <= after),
        ...newEntries.map(({ index, term }) => `${index}@${term}`),
      ];
      syncAndRecord(hardState);
      if (round % 5 !== 0) continue;
      const index = after - 1;
      const term = Number(writtenEntries.find((name) => name.startsWith(`${index}@`))?.split('@')[1]);
      store.saveSnapshot({ index, term }, CONFIG, ['{"a":1}']);
      this.snapshotIndex = index;
      this.durableEntries = writtenEntries.filter((name) => Number(name.split('@')[0]) > index);
      store.compact(Math.max(0, index - 2));
      writtenEntries = this.durableEntries;
    }
  }

  /** Checks that the recovered log has exactly the entries, the term and the vote that were reported as durable. */
  check(recovered: RecoveredState): void {
    expect(recovered.base.index).toBeGreaterThanOrEqual(this.snapshotIndex);
    const recoveredEntries = formatLog(recovered);
    const { index } = recovered.base;
    const expectedEntries = this.durableEntries.filter((name) => Number(name.split('@')[0]) > index);
    // The last write may have reached the disk although its sync did not return. It may have truncated durable entries,
    // so only the term is checked in that case.
    if (recovered.hardState.term > this.durableHardState.term) {
      expect(recovered.hardState.term).toBe(this.durableHardState.term + 1);
      return;
    }
    expect(recoveredEntries).toEqual(expectedEntries);
    expect(recovered.hardState).toMatchObject({
      term: this.durableHardState.term,
      vote: this.durableHardState.vote,
    });
  }
}

describe('LogStore when a file system call fails', () => {
  const callCount = ((): number => {
    const workload = new Workload(createDisk());
    const callsBefore = workload.fs.callCount;
    workload.run();
    return workload.fs.callCount - callsBefore;
  })();

  const faults: readonly Fault[] = [
    { kind: 'error', errno: 'ENOSPC' },
    { kind: 'error', errno: 'EIO' },
    { kind: 'shortWrite', errno: 'ENOSPC', bytes: 7 },
    { kind: 'dropPages', errno: 'EIO' },
  ];

  test.each(faults)('reports the error, and loses nothing that was synced: $kind $errno', (fault) => {
    let failureCount = 0;
    for (let callNumber = 1; callNumber <= callCount; callNumber++) {
      const workload = new Workload(createDisk());
      const callsBefore = workload.fs.callCount;
      workload.fs.intercept = (fsCall) => {
        if (fsCall.number !== callsBefore + callNumber) return undefined;
        if (fault.kind === 'dropPages' && fsCall.kind !== 'sync') return undefined;
        return fault.kind === 'shortWrite' && fsCall.kind !== 'write' ? undefined : fault;
      };
      try {
        workload.run();
      } catch (error) {
        expect(error, `call ${callNumber}`).toBeInstanceOf(StorageError);
        failureCount += 1;
      }
      workload.fs.intercept = undefined;
      const disk = callNumber % 2 === 0 ? workload.fs.crash(new Random(callNumber)) : workload.fs;
      workload.check(recover(disk));
      // A second recovery must succeed too.
      workload.check(recover(disk));
    }
    expect(failureCount).toBeGreaterThan(10);
  });

  test('loses nothing that was synced when the power fails', () => {
    for (let callNumber = 1; callNumber <= callCount; callNumber++) {
      const workload = new Workload(createDisk());
      workload.fs.intercept = failNthCall(workload.fs.callCount + callNumber, { kind: 'powerCut' });
      expect(() => workload.run(), `call ${callNumber}`).toThrow(PowerCut);
      for (let seed = 1; seed <= 3; seed++) workload.check(recover(workload.fs.crash(new Random(seed))));
    }
  });

  test('fails every operation after a failed sync, although the next sync would succeed', () => {
    const fs = createDisk();
    const { store } = openReplica(fs);
    append(store, 1, 1, 3);
    fs.intercept = (call) => (call.kind === 'sync' ? { kind: 'dropPages', errno: 'EIO' } : undefined);
    expect(() => append(store, 1, 4, 4)).toThrow(StorageError);
    fs.intercept = undefined;
    const callsBefore = fs.callCount;
    expect(() => store.sync()).toThrow('it failed before and is not trusted');
    expect(() => append(store, 1, 5, 5)).toThrow('it failed before and is not trusted');
    expect(fs.callCount).toBe(callsBefore);
  });
});
