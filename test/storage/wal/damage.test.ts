/** Tests which records can be salvaged from a damaged log, and how the log is truncated so that it opens again. */

import { describe, expect, test } from 'vitest';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { PowerCut } from '../../../src/sim/engine/disk.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { findDamage, quarantineDamage } from '../../../src/storage/wal/damage.ts';
import type { TruncationPoint } from '../../../src/storage/wal/damage.ts';
import { RECORD_HEADER_BYTES } from '../../../src/storage/wal/record.ts';
import { SEGMENT_HEADER_BYTES } from '../../../src/storage/wal/segment.ts';
import { crashWorstCase, failNthCall } from '../../support/disk-faults.ts';
import { TAG, newDisk, openWal, appendText, recoverTexts, decodeTexts } from './support.ts';

/**
 * Creates three segments with the records a1 b1 c1, a2 b2 c2 and a3 b3 c3. Returns the disk and the offset of each
 * record.
 */
function createLogWithThreeSegments(): {
  readonly fs: CrashFileSystem;
  readonly offsets: ReadonlyMap<string, number>;
} {
  const fs = newDisk();
  const { wal } = openWal(fs);
  const offsets = new Map<string, number>();
  let earlierSegmentBytes = 0;
  for (const number of [1, 2, 3]) {
    if (number > 1) {
      earlierSegmentBytes = wal.bytes;
      wal.roll();
    }
    for (const letter of 'abc') {
      offsets.set(`${letter}${number}`, wal.bytes - earlierSegmentBytes);
      appendText(wal, `${letter}${number}`);
      wal.sync();
    }
  }
  wal.close();
  return { fs, offsets };
}

function flipBit(fs: CrashFileSystem, path: string, offset: number): void {
  const bytes = fs.peekFile(path);
  bytes[offset] = (bytes[offset] ?? 0) ^ 4;
  fs.overwriteFile(path, bytes);
}

/** Summarizes the records before and after the damage, or returns undefined if the log cannot be salvaged. */
function summarizeDamage(fs: CrashFileSystem): unknown {
  const damage = findDamage(fs, 'wal', TAG);
  return damage === undefined
    ? undefined
    : [damage.truncationPoint, decodeTexts(damage.recordsBefore), decodeTexts(damage.recordsAfter)];
}

const createQuarantineOptions = (
  truncationPoint: TruncationPoint,
): {
  readonly directory: string;
  readonly quarantineDirectory: string;
  readonly truncationPoint: TruncationPoint;
} => ({
  directory: 'wal',
  quarantineDirectory: 'damaged',
  truncationPoint,
});

describe('findDamage()', () => {
  test('returns the records before and after a damaged record, within a segment and across segments', () => {
    const { fs, offsets } = createLogWithThreeSegments();
    const offset = offsets.get('b2') ?? 0;
    flipBit(fs, 'wal/000002.wal', offset + RECORD_HEADER_BYTES);
    expect(() => openWal(fs)).toThrow(CorruptionError);
    expect(summarizeDamage(fs)).toEqual([{ segment: 2, offset }, ['a1', 'b1', 'c1', 'a2'], ['c2', 'a3', 'b3', 'c3']]);
  });

  test('with several damaged records, returns the records before the first and those after the last', () => {
    const { fs, offsets } = createLogWithThreeSegments();
    const offset = offsets.get('b1') ?? 0;
    flipBit(fs, 'wal/000001.wal', offset + RECORD_HEADER_BYTES);
    flipBit(fs, 'wal/000003.wal', (offsets.get('a3') ?? 0) + RECORD_HEADER_BYTES);
    expect(summarizeDamage(fs)).toEqual([{ segment: 1, offset }, ['a1'], ['b3', 'c3']]);
  });

  test('treats the records behind a damaged segment header as records after the damage', () => {
    const { fs } = createLogWithThreeSegments();
    flipBit(fs, 'wal/000002.wal', 3);
    expect(summarizeDamage(fs)).toEqual([
      { segment: 2, offset: 0 },
      ['a1', 'b1', 'c1'],
      ['a2', 'b2', 'c2', 'a3', 'b3', 'c3'],
    ]);
  });

  test('notices records that are missing at the end of a segment', () => {
    const { fs, offsets } = createLogWithThreeSegments();
    const offset = offsets.get('c2') ?? 0;
    fs.overwriteFile('wal/000002.wal', fs.peekFile('wal/000002.wal').slice(0, offset));
    expect(summarizeDamage(fs)).toEqual([{ segment: 2, offset }, ['a1', 'b1', 'c1', 'a2', 'b2'], ['a3', 'b3', 'c3']]);
  });

  test('returns undefined when the newest record may be damaged', () => {
    for (const damageKind of ['lastRecord', 'trailingBytes', 'headerOnly']) {
      const { fs, offsets } = createLogWithThreeSegments();
      flipBit(fs, 'wal/000003.wal', (offsets.get('a3') ?? 0) + RECORD_HEADER_BYTES);
      if (damageKind === 'lastRecord') flipBit(fs, 'wal/000003.wal', (offsets.get('c3') ?? 0) + RECORD_HEADER_BYTES);
      const bytes = fs.peekFile('wal/000003.wal');
      if (damageKind === 'trailingBytes') fs.overwriteFile('wal/000003.wal', Uint8Array.from([...bytes, 1, 2, 3]));
      if (damageKind === 'headerOnly') {
        flipBit(fs, 'wal/000002.wal', (offsets.get('c2') ?? 0) + RECORD_HEADER_BYTES);
        fs.overwriteFile('wal/000003.wal', bytes.slice(0, SEGMENT_HEADER_BYTES));
      }
      expect(() => openWal(fs), damageKind).toThrow(CorruptionError);
      expect(summarizeDamage(fs), damageKind).toBeUndefined();
    }
  });

  test('returns undefined for a log that is intact or only has a torn tail', () => {
    const { fs, offsets } = createLogWithThreeSegments();
    expect(summarizeDamage(fs)).toBeUndefined();
    flipBit(fs, 'wal/000003.wal', (offsets.get('c3') ?? 0) + RECORD_HEADER_BYTES);
    expect(summarizeDamage(fs)).toBeUndefined();
    expect(recoverTexts(fs)).toHaveLength(8);
  });

  test('after a bit flip anywhere before the last record, the log can be truncated and opened, unless the flip makes a segment header unusable', () => {
    const { fs: intactDisk, offsets } = createLogWithThreeSegments();
    const allTexts = recoverTexts(intactDisk);
    for (const name of ['000001.wal', '000002.wal', '000003.wal']) {
      const size = intactDisk.peekFile(`wal/${name}`).length;
      const end = name === '000003.wal' ? (offsets.get('c3') ?? 0) : size;
      for (let offset = 0; offset < end; offset++) {
        const fs = crashWorstCase(createLogWithThreeSegments().fs);
        flipBit(fs, `wal/${name}`, offset);
        const damage = findDamage(fs, 'wal', TAG);
        if (damage === undefined) {
          // Salvaging may fail only for a flip in a segment header, which can change the format, the segment number or
          // a size.
          expect(offset, `${name} at ${offset}`).toBeLessThan(SEGMENT_HEADER_BYTES);
          continue;
        }
        expect(decodeTexts(damage.recordsAfter).at(-1)).toBe('c3');
        const textsBefore = decodeTexts(damage.recordsBefore);
        quarantineDamage(fs, createQuarantineOptions(damage.truncationPoint));
        expect(recoverTexts(fs), `${name} at ${offset}`).toEqual(textsBefore);
        expect(allTexts.slice(0, textsBefore.length)).toEqual(textsBefore);
      }
    }
  });
});

describe('quarantineDamage()', () => {
  test('keeps at most eight segments in the quarantine directory', () => {
    const { fs } = createLogWithThreeSegments();
    fs.makeDirectory('damaged');
    for (let number = 1; number <= 9; number++) fs.overwriteFile(`damaged/00000${number}.wal`, new Uint8Array(1));
    const originalBytes = fs.peekFile('wal/000002.wal');
    quarantineDamage(fs, createQuarantineOptions({ segment: 2, offset: 40 }));
    expect(fs.list('wal')).toEqual(['000001.wal', '000002.wal']);
    expect(fs.peekFile('wal/000002.wal')).toEqual(originalBytes.slice(0, 40));
    expect(fs.list('damaged')).toHaveLength(8);
    expect(fs.peekFile('damaged/000002.wal')).toEqual(originalBytes);
  });

  test('truncates the log even if there is no space to copy the damaged segment', () => {
    const { fs } = createLogWithThreeSegments();
    fs.capacityBytes = fs.usedBytes;
    quarantineDamage(fs, createQuarantineOptions({ segment: 2, offset: 43 }));
    expect(fs.peekFile('wal/000002.wal')).toHaveLength(43);
  });

  test('can be completed by a second call after a power cut at any point', () => {
    // Offset 43 is the end of the first record: a segment header of 24 bytes, a record header of 17, and the payload
    // "a2".
    const truncationPoint = { segment: 2, offset: 43 };
    for (const offset of [0, 43]) {
      for (let n = 1; ; n++) {
        const { fs } = createLogWithThreeSegments();
        fs.intercept = failNthCall(fs.callCount + n, { kind: 'powerCut' });
        try {
          quarantineDamage(fs, createQuarantineOptions({ ...truncationPoint, offset }));
          expect(n).toBeGreaterThan(5);
          break;
        } catch (error) {
          expect(error).toBeInstanceOf(PowerCut);
        }
        const crashedFs = fs.crash(new Random(n));
        quarantineDamage(crashedFs, createQuarantineOptions({ ...truncationPoint, offset }));
        const { wal, records } = openWal(crashedFs);
        expect(decodeTexts(records)).toEqual(offset === 0 ? ['a1', 'b1', 'c1'] : ['a1', 'b1', 'c1', 'a2']);
        wal.close();
      }
    }
  });
});
