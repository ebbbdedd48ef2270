/**
 * Tests that the write-ahead log survives a power cut at every file system call of short scenarios, and at random calls
 * of long random scenarios.
 */

import { describe, expect, test } from 'vitest';
import { StorageError, getErrorCode } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import type { CrashFileSystem, CallInterceptor } from '../../../src/sim/engine/disk.ts';
import { PowerCut } from '../../../src/sim/engine/disk.ts';
import { Wal } from '../../../src/storage/wal/wal.ts';
import { crashWorstCase, failNthCall } from '../../support/disk-faults.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { TAG, newDisk, openWal, appendText, recoverTexts, decodeTexts } from './support.ts';

/**
 * Runs `scenario` with a power cut at each file system call in turn, several times for each call. `check` receives the
 * disk after the power cut, and the last step that the scenario reported with `markStep`. Returns the number of calls
 * that were tested.
 */
function cutPowerAtEveryCall(
  setUp: () => CrashFileSystem,
  scenario: (fs: CrashFileSystem, markStep: (step: string) => void) => void,
  check: (crashedFs: CrashFileSystem, step: string) => void,
): number {
  for (let n = 1; ; n++) {
    let isDone = false;
    for (let seed = 0; seed < 12; seed++) {
      const fs = setUp();
      let step = 'start';
      fs.intercept = failNthCall(fs.callCount + n, { kind: 'powerCut' });
      try {
        scenario(fs, (name) => (step = name));
        isDone = true;
      } catch (error) {
        if (!(error instanceof PowerCut)) throw error;
      }
      check(fs.crash(new Random(`${n}/${seed}`), seed === 0 ? 'loseAll' : seed === 1 ? 'keepAll' : 'random'), step);
    }
    if (isDone) return n - 1;
  }
}

/** Creates a log with one segment and the records "a" and "b", each synced separately. */
function createLogWithTwoRecords(): CrashFileSystem {
  const fs = newDisk();
  const { wal } = openWal(fs);
  appendText(wal, 'a');
  wal.sync();
  appendText(wal, 'b');
  wal.sync();
  return fs.crash(new Random(0), 'keepAll');
}

/** Creates a log with five segments of one record each. */
function createLogWithFiveSegments(): CrashFileSystem {
  const fs = newDisk();
  const { wal } = openWal(fs);
  for (const text of ['1', '2', '3', '4']) {
    appendText(wal, text);
    wal.roll();
  }
  appendText(wal, '5');
  wal.sync();
  return fs.crash(new Random(0), 'keepAll');
}

describe('Wal, power cut at every call', () => {
  test('a new log is recovered either empty or with its first record', () => {
    const powerCuts = cutPowerAtEveryCall(
      newDisk,
      (fs, markStep) => {
        const { wal } = openWal(fs);
        appendText(wal, 'a');
        wal.sync();
        markStep('synced');
      },
      (crashedFs, step) => {
        expect(step === 'synced' ? [['a']] : [[], ['a']]).toContainEqual(recoverTexts(crashedFs));
        expect(crashWorstCase(crashedFs).list('wal')).toEqual(['000001.wal']);
      },
    );
    expect(powerCuts).toBeGreaterThan(6);
  });

  test('no synced data is lost while the log rolls to a new segment, writes a summary of the old records, and removes the old segment', () => {
    const allTexts = ['a', 'b', 'c', 'summary of a+b+c'];
    const powerCuts = cutPowerAtEveryCall(
      createLogWithTwoRecords,
      (fs, markStep) => {
        const { wal } = openWal(fs);
        appendText(wal, 'c');
        wal.roll();
        markStep('rolled');
        appendText(wal, 'summary of a+b+c');
        wal.sync();
        markStep('summarized');
        wal.removeBefore(2);
        markStep('removed');
      },
      (crashedFs, step) => {
        const found = recoverTexts(crashedFs);
        const minCount = step === 'start' ? 2 : step === 'rolled' ? 3 : 4;
        if (step === 'removed') {
          expect(found).toEqual(['summary of a+b+c']);
        } else if (found.length === 1) {
          expect([found, step]).toEqual([['summary of a+b+c'], 'summarized']);
        } else {
          expect(found).toEqual(allTexts.slice(0, found.length));
          expect(found.length).toBeGreaterThanOrEqual(minCount);
        }
        expect(recoverTexts(crashWorstCase(crashedFs))).toEqual(found);
      },
    );
    expect(powerCuts).toBeGreaterThan(12);
  });

  test.each([1, 40, 110])(
    'a record that a full disk cut off after %i bytes does not reappear after the log rolls to a new segment',
    (bytes) => {
      for (const earlierTexts of [[], ['c']]) {
        cutPowerAtEveryCall(
          createLogWithTwoRecords,
          (fs, markStep) => {
            const { wal } = openWal(fs);
            for (const text of earlierTexts) appendText(wal, text);
            wal.sync();
            const { intercept } = fs;
            const diskFull = { kind: 'shortWrite', errno: 'ENOSPC', bytes } as const;
            fs.intercept = (call) => intercept?.(call) ?? (call.kind === 'write' ? diskFull : undefined);
            try {
              appendText(wal, 'x'.repeat(100));
            } catch (error) {
              if (!(error instanceof StorageError)) throw error;
            }
            fs.intercept = intercept;
            markStep('torn');
            wal.roll();
            appendText(wal, 'd');
            wal.sync();
            markStep('synced');
          },
          (crashedFs, step) => {
            // If the power is cut during the append itself, the whole record may survive.
            const allTexts = ['a', 'b', ...earlierTexts, step === 'start' ? 'x'.repeat(100) : 'd'];
            const found = recoverTexts(crashedFs);
            expect(found).toEqual(allTexts.slice(0, step === 'synced' ? Infinity : Math.max(2, found.length)));
          },
        );
      }
    },
  );

  test('removeBefore() over several segments leaves no gap', () => {
    cutPowerAtEveryCall(
      createLogWithFiveSegments,
      (fs) => openWal(fs).wal.removeBefore(5),
      (crashedFs) => {
        const found = recoverTexts(crashedFs);
        expect(['1', '2', '3', '4', '5'].slice(-found.length)).toEqual(found);
        expect(found.at(-1)).toBe('5');
      },
    );
  });

  test('after recovery removes a segment whose header is torn, further appends and a power cut do not bring the segment back', () => {
    for (let seed = 0; seed < 100; seed++) {
      const fs = createLogWithFiveSegments();
      fs.overwriteFile('wal/000006.wal', new Uint8Array(3));
      const { wal } = openWal(fs);
      appendText(wal, '6'.repeat(1000));
      const crashedFs = fs.crash(new Random(`torn creation/${seed}`));
      expect([
        ['1', '2', '3', '4', '5'],
        ['1', '2', '3', '4', '5', '6'.repeat(1000)],
      ]).toContainEqual(recoverTexts(crashedFs));
    }
  });

  test('a new segment whose first sync failed can be reopened, even after further power cuts', () => {
    const powerCuts = cutPowerAtEveryCall(
      () => {
        const fs = createLogWithTwoRecords();
        const { wal } = openWal(fs);
        fs.intercept = ({ kind, path }) =>
          kind === 'sync' && path.endsWith('2.wal') ? { kind: 'dropPages', errno: 'EIO' } : undefined;
        expect(() => wal.roll()).toThrow(/EIO/);
        return fs;
      },
      (fs) => recoverTexts(fs),
      (crashedFs) => expect(recoverTexts(crashedFs)).toEqual(['a', 'b']),
    );
    expect(powerCuts).toBeGreaterThan(6);
  });

  test('recovery finds the same records even if an earlier recovery was interrupted', () => {
    for (let seed = 0; seed < scaleIterations(50); seed++) {
      const createTornLog = (): CrashFileSystem => {
        const fs = createLogWithTwoRecords();
        const { wal } = openWal(fs);
        appendText(wal, 'c'.repeat(2000));
        appendText(wal, 'd'.repeat(2000));
        return fs.crash(new Random(`torn/${seed}`));
      };
      const expected = recoverTexts(createTornLog());
      cutPowerAtEveryCall(
        createTornLog,
        (fs) => recoverTexts(fs),
        (crashedFs) => expect(recoverTexts(crashedFs)).toEqual(expected),
      );
    }
  });
});

/** Drives one log through power cuts and failed syncs, and tracks which records it must contain. */
class WalStressTest {
  readonly #random: Random;
  #fs = newDisk();
  #wal: Wal;
  /** The records that may be in the log, oldest first. */
  #expectedTexts: string[] = [];
  /** The number of expected records that are durable. */
  #durableCount = 0;
  /** The number of oldest records that may be missing, because their segments may have been removed. */
  #removableCount = 0;
  /** For each segment on disk, how many records of `#expectedTexts` came before it. */
  #segmentStarts = new Map<number, number>([[1, 0]]);
  #nextRecordNumber = 0;
  powerCuts = 0;
  tornTails = 0;

  constructor(seed: string) {
    this.#random = new Random(seed);
    this.#wal = this.#open();
  }

  run(rounds: number): void {
    for (let round = 0; round < rounds; round++) {
      this.#fs.intercept = this.#generateFault();
      try {
        for (let i = 0; i < 60; i++) this.#runRandomOperation();
      } catch (error) {
        if (error instanceof StorageError && /EIO|ENOSPC/.test(error.message)) this.#closeAfterFailure();
        else if (!(error instanceof PowerCut)) throw error;
      }
      this.#restart();
    }
  }

  #runRandomOperation(): void {
    const random = this.#random;
    if (random.chance(0.65)) {
      const text = `${this.#nextRecordNumber++}:`.padEnd(
        random.chance(0.1) ? random.int(500, 3000) : random.int(4, 60),
        '.',
      );
      this.#expectedTexts.push(text);
      appendText(this.#wal, text);
    } else if (this.#wal.shouldRoll() || random.chance(0.05)) {
      this.#wal.roll();
      this.#durableCount = this.#expectedTexts.length;
      this.#segmentStarts.set(this.#wal.currentSegment, this.#durableCount);
    } else if (random.chance(0.1)) {
      this.#wal.sync();
      this.#durableCount = this.#expectedTexts.length;
      const firstKeptSegment = random.int(this.#wal.firstSegment, this.#wal.currentSegment);
      this.#removableCount = Math.max(this.#removableCount, this.#segmentStarts.get(firstKeptSegment) ?? 0);
      this.#wal.removeBefore(firstKeptSegment);
    } else {
      this.#wal.sync();
      this.#durableCount = this.#expectedTexts.length;
    }
  }

  #generateFault(): CallInterceptor {
    const faultCall = this.#fs.callCount + this.#random.int(1, 80);
    if (this.#random.chance(0.7)) return failNthCall(faultCall, { kind: 'powerCut' });
    if (this.#random.chance(0.4)) {
      // A full disk may accept part of a record, and may even fail to truncate the file.
      const bytes = this.#random.int(0, 60);
      const kinds = this.#random.pick([['write'], ['truncate'], ['write', 'truncate']]);
      return (call) => {
        if (call.number < faultCall || !kinds.includes(call.kind)) return undefined;
        return call.kind === 'write'
          ? { kind: 'shortWrite', errno: 'ENOSPC', bytes }
          : { kind: 'error', errno: 'ENOSPC' };
      };
    }
    return (call) =>
      call.number >= faultCall && call.kind === 'sync' ? { kind: 'dropPages', errno: 'EIO' } : undefined;
  }

  /** Sometimes returns an interceptor that cuts the power or fails the syncs while the log is being opened. */
  #generateOpenFault(): CallInterceptor | undefined {
    if (this.#random.chance(0.7)) return undefined;
    if (this.#random.chance(0.7)) {
      return failNthCall(this.#fs.callCount + this.#random.int(1, 12), { kind: 'powerCut' });
    }
    return (call) => (call.kind === 'sync' ? { kind: 'dropPages', errno: 'EIO' } : undefined);
  }

  /** Closes the log after a disk error. The power stays on, so the page cache survives. */
  #closeAfterFailure(): void {
    this.#fs.intercept = undefined;
    try {
      this.#wal.close();
    } catch {
      // The log has already failed, so this error does not matter.
    }
  }

  #restart(): void {
    let isPowerOn = this.#random.chance(0.2);
    for (;;) {
      if (!isPowerOn || this.#random.chance(0.3)) {
        this.#fs = this.#fs.crash(this.#random);
        this.powerCuts += 1;
      }
      this.#fs.intercept = this.#generateOpenFault();
      try {
        this.#wal = this.#open();
        return;
      } catch (error) {
        isPowerOn = !(error instanceof PowerCut);
        if (isPowerOn && !(error instanceof StorageError && getErrorCode(error.cause) === 'EIO')) throw error;
      }
    }
  }

  #open(): Wal {
    const { wal, records, truncation } = Wal.open({ fs: this.#fs, tag: TAG, directory: 'wal', segmentBytesMax: 400 });
    if (truncation !== undefined) this.tornTails += 1;
    const recovered = decodeTexts(records);
    const skippedCount =
      recovered[0] === undefined ? this.#expectedTexts.length : this.#expectedTexts.indexOf(recovered[0]);
    expect(skippedCount).toBeGreaterThanOrEqual(0);
    if (recovered.length > 0) expect(skippedCount).toBeLessThanOrEqual(this.#removableCount);
    expect(recovered).toEqual(this.#expectedTexts.slice(skippedCount, skippedCount + recovered.length));
    expect(
      recovered.length === 0
        ? this.#durableCount <= this.#removableCount
        : skippedCount + recovered.length >= this.#durableCount,
    ).toBe(true);
    // All recovered records are now durable, and the others must never reappear.
    this.#expectedTexts = [...recovered];
    this.#durableCount = recovered.length;
    this.#removableCount = 0;
    this.#segmentStarts = new Map();
    for (let n = wal.firstSegment; n <= wal.currentSegment; n++) {
      this.#segmentStarts.set(n, records.filter((record) => record.segment < n).length);
    }
    return wal;
  }
}

describe('Wal, random power cuts and failed syncs', () => {
  test('every recovery finds all synced records in order, and truncated records never reappear', () => {
    let powerCuts = 0;
    let tornTails = 0;
    const runCount = scaleIterations(300);
    for (let seed = 0; seed < runCount; seed++) {
      const stressTest = new WalStressTest(`torture/${seed}`);
      stressTest.run(12);
      powerCuts += stressTest.powerCuts;
      tornTails += stressTest.tornTails;
    }
    // The test is meaningless unless power cuts happen and leave torn tails.
    expect(powerCuts).toBeGreaterThan(10 * runCount);
    expect(tornTails).toBeGreaterThan(runCount / 2);
  });
});
