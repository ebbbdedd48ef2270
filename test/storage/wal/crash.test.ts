/** Tests power cuts at every call of short scenarios, and at random calls of long random scenarios. */
import { describe, expect, test } from 'vitest';

import { StorageError, getErrorCode } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { Wal } from '../../../src/storage/wal/wal.ts';
import type { CrashFileSystem, CallInterceptor } from '../../../src/sim/engine/disk.ts';
import { PowerCut } from '../../../src/sim/engine/disk.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { newDisk, openWal, put, recoverTexts, decodeTexts, crashWorstCase } from './support.ts';
import { nthCall } from '../../support/disk-faults.ts';

/** Runs `scenario` with the power cut at every call in turn, several times each, and hands each disk to `check`. */
function cutPowerAtEveryCall(
  setUp: () => CrashFileSystem,
  scenario: (fs: CrashFileSystem, reached: (step: string) => void) => void,
  check: (after: CrashFileSystem, step: string) => void,
): number {
  for (let n = 1; ; n++) {
    let isDone = false;
    for (let seed = 0; seed < 12; seed++) {
      const fs = setUp();
      let step = 'start';
      fs.intercept = nthCall(fs.callCount + n, { kind: 'powerCut' });
      try {
        scenario(fs, (reached) => (step = reached));
        isDone = true;
      } catch (error) {
        if (!(error instanceof PowerCut)) throw error;
      }
      check(fs.crash(new Random(`${n}/${seed}`), seed === 0 ? 'worst' : seed === 1 ? 'best' : 'any'), step);
    }
    if (isDone) return n - 1;
  }
}

/** Creates a log with one segment and two synced batches. */
function createTwoBatches(): CrashFileSystem {
  const fs = newDisk();
  const { wal } = openWal(fs);
  put(wal, 'a');
  wal.sync();
  put(wal, 'b');
  wal.sync();
  return fs.crash(new Random(0), 'best');
}

/** Creates a log with five segments of one record each. */
function createFiveSegments(): CrashFileSystem {
  const fs = newDisk();
  const { wal } = openWal(fs);
  for (const text of ['1', '2', '3', '4']) {
    put(wal, text);
    wal.roll();
  }
  put(wal, '5');
  wal.sync();
  return fs.crash(new Random(0), 'best');
}

describe('Wal, power cut at every call', () => {
  test('creating a log', () => {
    const cuts = cutPowerAtEveryCall(
      newDisk,
      (fs) => {
        const { wal } = openWal(fs);
        put(wal, 'a');
        wal.sync();
      },
      (after, step) => {
        expect(step).toBe('start');
        expect([[], ['a']]).toContainEqual(recoverTexts(after));
        expect(crashWorstCase(after).list('wal')).toEqual(['000001.wal']);
      },
    );
    expect(cuts).toBeGreaterThan(6);
  });

  test('roll(), rewriting the state and removeBefore() never lose synced data', () => {
    const allTexts = ['a', 'b', 'c', 'restated a+b+c'];
    const cuts = cutPowerAtEveryCall(
      createTwoBatches,
      (fs, reached) => {
        const { wal } = openWal(fs);
        put(wal, 'c');
        wal.roll();
        reached('rolled');
        put(wal, 'restated a+b+c');
        wal.sync();
        reached('restated');
        wal.removeBefore(2);
        reached('removed');
      },
      (after, step) => {
        const found = recoverTexts(after);
        const leastCount = step === 'start' ? 2 : step === 'rolled' ? 3 : 4;
        if (step === 'removed') expect(found).toEqual(['restated a+b+c']);
        else if (found.length === 1) expect([found, step]).toEqual([['restated a+b+c'], 'restated']);
        else {
          expect(found).toEqual(allTexts.slice(0, found.length));
          expect(found.length).toBeGreaterThanOrEqual(leastCount);
        }
        expect(recoverTexts(crashWorstCase(after))).toEqual(found);
      },
    );
    expect(cuts).toBeGreaterThan(12);
  });

  test.each([1, 40, 110])(
    'a record that a full disk tore after %i bytes does not reappear before a new segment',
    (bytes) => {
      for (const before of [[], ['c']]) {
        cutPowerAtEveryCall(
          createTwoBatches,
          (fs, reached) => {
            const { wal } = openWal(fs);
            for (const text of before) put(wal, text);
            wal.sync();
            const { intercept } = fs;
            const full = { kind: 'shortWrite', errno: 'ENOSPC', bytes } as const;
            fs.intercept = (call) => intercept?.(call) ?? (call.kind === 'write' ? full : undefined);
            try {
              put(wal, 'x'.repeat(100));
            } catch (error) {
              if (!(error instanceof StorageError)) throw error;
            }
            fs.intercept = intercept;
            reached('torn');
            wal.roll();
            put(wal, 'd');
            wal.sync();
            reached('synced');
          },
          (after, step) => {
            // A power cut during the append itself may leave all of its record.
            const allTexts = ['a', 'b', ...before, step === 'start' ? 'x'.repeat(100) : 'd'];
            const found = recoverTexts(after);
            expect(found).toEqual(
              allTexts.slice(0, step === 'synced' ? Infinity : Math.max(2, found.length)),
            );
          },
        );
      }
    },
  );

  test('removeBefore() over several segments leaves no gap', () => {
    cutPowerAtEveryCall(
      createFiveSegments,
      (fs) => openWal(fs).wal.removeBefore(5),
      (after) => {
        const found = recoverTexts(after);
        expect(['1', '2', '3', '4', '5'].slice(-found.length)).toEqual(found);
        expect(found.at(-1)).toBe('5');
      },
    );
  });

  test('a segment that was torn at creation and removed does not reappear after new records', () => {
    for (let seed = 0; seed < 100; seed++) {
      const before = createFiveSegments();
      before.overwriteFile('wal/000006.wal', new Uint8Array(3));
      const { wal } = openWal(before);
      put(wal, '6'.repeat(1000));
      const after = before.crash(new Random(`torn creation/${seed}`));
      expect([
        ['1', '2', '3', '4', '5'],
        ['1', '2', '3', '4', '5', '6'.repeat(1000)],
      ]).toContainEqual(recoverTexts(after));
    }
  });

  test('a new segment whose first sync failed can be reopened, even after further power cuts', () => {
    const cuts = cutPowerAtEveryCall(
      () => {
        const fs = createTwoBatches();
        const { wal } = openWal(fs);
        fs.intercept = ({ kind, path }) =>
          kind === 'sync' && path.endsWith('2.wal') ? { kind: 'dropPages', errno: 'EIO' } : undefined;
        expect(() => wal.roll()).toThrow(/EIO/);
        return fs;
      },
      (fs) => recoverTexts(fs),
      (after) => expect(recoverTexts(after)).toEqual(['a', 'b']),
    );
    expect(cuts).toBeGreaterThan(6);
  });

  test('an interrupted recovery finds the same records the next time', () => {
    for (let seed = 0; seed < scaleIterations(50); seed++) {
      const torn = (): CrashFileSystem => {
        const fs = createTwoBatches();
        const { wal } = openWal(fs);
        put(wal, 'c'.repeat(2000));
        put(wal, 'd'.repeat(2000));
        return fs.crash(new Random(`torn/${seed}`));
      };
      const expected = recoverTexts(torn());
      cutPowerAtEveryCall(
        torn,
        (fs) => recoverTexts(fs),
        (after) => expect(recoverTexts(after)).toEqual(expected),
      );
    }
  });
});

/** Drives one log through power cuts and failed syncs, and tracks which records it must contain. */
class Torture {
  readonly #random: Random;
  #fs = newDisk();
  #wal: Wal;
  /** The records that may be in the log, oldest first. */
  #expected: string[] = [];
  /** The number of expected records that are durable. */
  #durable = 0;
  /** The number of oldest records that may be missing, because their segments may have been removed. */
  #removable = 0;
  /** For each segment on disk, how many records of `#expected` came before it. */
  #starts = new Map<number, number>([[1, 0]]);
  #serial = 0;
  cuts = 0;
  torn = 0;

  constructor(seed: string) {
    this.#random = new Random(seed);
    this.#wal = this.#open();
  }

  run(rounds: number): void {
    for (let round = 0; round < rounds; round++) {
      this.#fs.intercept = this.#nextFault();
      try {
        for (let i = 0; i < 60; i++) this.#act();
      } catch (error) {
        if (!(error instanceof PowerCut)) this.#afterFailure();
      }
      this.#restart();
    }
  }

  #act(): void {
    const random = this.#random;
    if (random.chance(0.65)) {
      const text = `${this.#serial++}:`.padEnd(
        random.chance(0.1) ? random.int(500, 3000) : random.int(4, 60),
        '.',
      );
      this.#expected.push(text);
      put(this.#wal, text);
    } else if (this.#wal.shouldRoll() || random.chance(0.05)) {
      this.#wal.roll();
      this.#durable = this.#expected.length;
      this.#starts.set(this.#wal.segment, this.#durable);
    } else if (random.chance(0.1)) {
      this.#wal.sync();
      this.#durable = this.#expected.length;
      const to = random.int(this.#wal.firstSegment, this.#wal.segment);
      this.#removable = Math.max(this.#removable, this.#starts.get(to) ?? 0);
      this.#wal.removeBefore(to);
    } else {
      this.#wal.sync();
      this.#durable = this.#expected.length;
    }
  }

  #nextFault(): CallInterceptor {
    const faultCall = this.#fs.callCount + this.#random.int(1, 80);
    if (this.#random.chance(0.7)) return nthCall(faultCall, { kind: 'powerCut' });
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

  /** The power or a sync may also fail while the log is being opened. */
  #nextFaultOfOpening(): CallInterceptor | undefined {
    if (this.#random.chance(0.7)) return undefined;
    if (this.#random.chance(0.7))
      return nthCall(this.#fs.callCount + this.#random.int(1, 12), { kind: 'powerCut' });
    return (call) => (call.kind === 'sync' ? { kind: 'dropPages', errno: 'EIO' } : undefined);
  }

  /** Simulates a restart after a disk error without a power cut, so that the new process still sees the page cache. */
  #afterFailure(): void {
    this.#fs.intercept = undefined;
    try {
      this.#wal.close();
    } catch {
      // The log has already failed, so this error does not matter.
    }
  }

  #restart(): void {
    let isStanding = this.#random.chance(0.2);
    for (;;) {
      if (!isStanding || this.#random.chance(0.3)) {
        this.#fs = this.#fs.crash(this.#random);
        this.cuts += 1;
      }
      this.#fs.intercept = this.#nextFaultOfOpening();
      try {
        this.#wal = this.#open();
        return;
      } catch (error) {
        isStanding = !(error instanceof PowerCut);
        if (isStanding && !(error instanceof StorageError && getErrorCode(error.cause) === 'EIO'))
          throw error;
      }
    }
  }

  #open(): Wal {
    const { wal, records, truncation } = Wal.open({ fs: this.#fs, directory: 'wal', segmentBytesMax: 400 });
    if (truncation !== undefined) this.torn += 1;
    const found = decodeTexts(records);
    const missing = found[0] === undefined ? this.#expected.length : this.#expected.indexOf(found[0]);
    expect(missing).toBeGreaterThanOrEqual(0);
    if (found.length > 0) expect(missing).toBeLessThanOrEqual(this.#removable);
    expect(found).toEqual(this.#expected.slice(missing, missing + found.length));
    expect(
      found.length === 0 ? this.#durable <= this.#removable : missing + found.length >= this.#durable,
    ).toBe(true);
    // All recovered records are now durable, and the others must never reappear.
    this.#expected = [...found];
    this.#durable = found.length;
    this.#removable = 0;
    this.#starts = new Map();
    for (let n = wal.firstSegment; n <= wal.segment; n++) {
      this.#starts.set(n, records.filter((record) => record.segment < n).length);
    }
    return wal;
  }
}

describe('Wal, random power cuts and failed syncs', () => {
  test('every recovery finds all synced records in order, and truncated records never reappear', () => {
    let cuts = 0;
    let torn = 0;
    const runCount = scaleIterations(300);
    for (let seed = 0; seed < runCount; seed++) {
      const torture = new Torture(`torture/${seed}`);
      torture.run(12);
      cuts += torture.cuts;
      torn += torture.torn;
    }
    // The test is meaningless unless power cuts happen and leave torn tails.
    expect(cuts).toBeGreaterThan(10 * runCount);
    expect(torn).toBeGreaterThan(runCount / 2);
  });
});
