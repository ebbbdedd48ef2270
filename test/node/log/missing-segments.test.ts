/** Checks that a log notices the loss of its segments, and that no crash or full disk looks like such a loss. */

import { describe, expect, test } from 'vitest';
import { CorruptionError, DiskDamageError, StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { type CrashFileSystem, type Fault, PowerCut } from '../../../src/sim/engine/disk.ts';
import { failNthCall } from '../../support/disk-faults.ts';
import { CONFIG, append, createDisk, createWrite, formatLog, openReplica, recover } from './log-store-fixture.ts';

/** Each write begins a new segment. */
const SEGMENT_BYTES = 50;
const VOTE = { term: 7, vote: 3, commit: 0 };

/** Creates a log whose first segment has three entries, and whose second has only a vote. */
function createLog(): CrashFileSystem {
  const fs = createDisk();
  const { store } = openReplica(fs, SEGMENT_BYTES);
  append(store, 1, 1, 3);
  store.write(createWrite({ hardState: VOTE }));
  store.close();
  return fs;
}

describe('a log that has lost a segment', () => {
  test.each([
    [0, 'it is truncated to 0 bytes'],
    [23, 'it is truncated to 23 bytes'],
    [undefined, 'it is missing'],
  ])('is refused, and not offered for repair, if the newest has %s bytes left', (bytes, reason) => {
    const fs = createLog();
    const path = 'data/wal/000002.wal';
    if (bytes === undefined) fs.remove(path);
    else fs.overwriteFile(path, fs.peekFile(path).slice(0, bytes));
    const names = fs.list('data/wal');

    expect(() => recover(fs)).toThrow(`Cannot open "${path}", the newest segment of the log: ${reason}`);
    expect(() => recover(fs)).toThrow(CorruptionError);
    expect(() => recover(fs)).not.toThrow(DiskDamageError);
    expect(fs.list('data/wal')).toEqual(names);
  });

  test('is refused if the remaining segment holds only a vote', () => {
    const fs = createLog();
    fs.remove('data/wal/000001.wal');
    expect(() => recover(fs)).toThrow('the log begins after 3, but the newest snapshot ends at 0');
  });

  test('is refused if the marker was lost earlier, because a start replaces it', () => {
    const fs = createLog();
    fs.remove('data/newest-segment.2');
    expect(recover(fs).hardState).toEqual(VOTE);
    fs.remove('data/wal/000002.wal');
    expect(() => recover(fs)).toThrow('it is missing');
  });
});

test.each<Fault>([{ kind: 'powerCut' }, { kind: 'error', errno: 'ENOSPC' }, { kind: 'error', errno: 'EMFILE' }])(
  'after $kind $errno at any call of a roll and a removal, the log opens, and notices each missing segment',
  (fault) => {
    for (let call = 1, isDone = false; !isDone; call++) {
      const fs = createDisk();
      const { store } = openReplica(fs, SEGMENT_BYTES);
      append(store, 1, 1, 3);
      store.saveSnapshot({ index: 3, term: 1 }, CONFIG, []);

      const failingCall = fs.callCount + call;
      fs.intercept = failNthCall(failingCall, fault);
      let acknowledged: readonly string[] = [];
      try {
        append(store, 1, 4, 4);
        acknowledged = ['4@1'];
        store.compact(3);
      } catch (error) {
        if (!(error instanceof PowerCut || error instanceof StorageError)) throw error;
      }
      isDone = fs.callCount < failingCall;
      fs.intercept = undefined;

      for (const mode of ['keepAll', 'loseAll', 'random'] as const) {
        const crashed = fs.crash(new Random(call), mode);
        const expectNothingLost = (disk: CrashFileSystem): void => {
          const recovered = recover(disk);
          expect(recovered.hardState, `call ${call}`).toMatchObject({ term: 1, vote: 2 });
          expect(formatLog(recovered), `call ${call}`).toEqual(expect.arrayContaining([...acknowledged]));
        };

        for (const name of crashed.list('data/wal')) {
          const damaged = crashed.copy();
          damaged.remove(`data/wal/${name}`);
          try {
            expectNothingLost(damaged);
          } catch (error) {
            if (!(error instanceof CorruptionError)) throw error;
          }
        }
        expectNothingLost(crashed);
      }
    }
  },
);
