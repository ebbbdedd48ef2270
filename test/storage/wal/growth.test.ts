/** Tests the preallocation of segment files. A preallocated file ends with zeros after its last record. */

import { describe, expect, test } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { concatBytes } from '../../../src/lib/bytes.ts';
import { findDamage } from '../../../src/storage/wal/damage.ts';
import { RECORD_HEADER_BYTES } from '../../../src/storage/wal/record.ts';
import { SEGMENT_HEADER_BYTES } from '../../../src/storage/wal/segment.ts';
import { crashWorstCase } from '../../support/disk-faults.ts';
import { LONG } from '../../support/tags.ts';
import {
  TAG,
  createDiskWithSegments,
  newDisk,
  openWal,
  appendText,
  recoverTexts,
  buildSegment,
  decodeTexts,
  createThreeSegments,
} from './support.ts';

const FIRST_SEGMENT = 'wal/000001.wal';

describe('segment preallocation', () => {
  test('the file is longer than its records, and is truncated after the last record when the log rolls', LONG, () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    const sizes = new Set<number>();
    for (let i = 0; i < 100; i++) {
      wal.append(1, [new Uint8Array(50_000).fill(7)]);
      const { length } = fs.peekFile(FIRST_SEGMENT);
      expect(length).toBeGreaterThanOrEqual(wal.bytes);
      expect(length - wal.bytes).toBeLessThanOrEqual(2 ** 20);
      sizes.add(length);
    }
    expect(sizes.size).toBeLessThan(12);
    expect(fs.usedBytes).toBe(wal.bytes);
    const { bytes } = wal;
    wal.roll();
    expect(crashWorstCase(fs).peekFile(FIRST_SEGMENT)).toHaveLength(bytes);
  });

  test('isSegmentFileCurrent detects a replacement by an older copy padded with zeros, even before the first append', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    appendText(wal, 'a');
    const copy = new Uint8Array(fs.peekFile(FIRST_SEGMENT));
    appendText(wal, 'b');
    wal.close();
    const reopenedWal = openWal(fs).wal;
    expect(reopenedWal.isSegmentFileCurrent).toBe(true);
    fs.rename(FIRST_SEGMENT, 'wal/aside');
    expect(() => reopenedWal.isSegmentFileCurrent).toThrow(/ENOENT/);
    fs.overwriteFile(FIRST_SEGMENT, concatBytes([copy, new Uint8Array(1000)]));
    expect(reopenedWal.isSegmentFileCurrent).toBe(false);
  });

  test('the file grows with each record if preallocation fails', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    fs.intercept = ({ kind }) => (kind === 'truncate' ? { kind: 'error', errno: 'ENOSPC' } : undefined);
    for (const text of ['a', 'b', 'c']) {
      appendText(wal, text);
      wal.sync();
      expect(fs.peekFile(FIRST_SEGMENT)).toHaveLength(wal.bytes);
    }
    wal.close();
    expect(recoverTexts(crashWorstCase(fs))).toEqual(['a', 'b', 'c']);
  });

  test('Wal.open() treats zeros after the last record as unused space, and truncates garbage', () => {
    const intactBytes = buildSegment([['a'], ['b']]);
    const garbage = Uint8Array.from({ length: 5000 }, (_, i) => (i * 167) & 0xff);
    for (const tail of [new Uint8Array(1), new Uint8Array(4096), garbage]) {
      for (const padding of [new Uint8Array(0), new Uint8Array(5000)]) {
        const fs = createDiskWithSegments({ '000001.wal': concatBytes([intactBytes, tail, padding]) });
        const { wal, records, truncation } = openWal(fs);
        expect(decodeTexts(records)).toEqual(['a', 'b']);
        expect(truncation).toEqual(
          tail === garbage ? { segment: 1, offset: intactBytes.length, bytes: tail.length } : undefined,
        );
        expect([wal.bytes, crashWorstCase(fs).peekFile(FIRST_SEGMENT)]).toEqual([intactBytes.length, intactBytes]);
      }
    }
  });

  test('in a finished segment, zeros in place of the last records are corruption, but zeros after them are unused space', () => {
    const fs = createThreeSegments();
    const intactBytes = fs.peekFile('wal/000002.wal');
    const secondRecordOffset = SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + 'a2'.length;
    for (const start of [SEGMENT_HEADER_BYTES, secondRecordOffset]) {
      fs.overwriteFile('wal/000002.wal', intactBytes.slice().fill(0, start));
      expect(() => openWal(fs)).toThrow(
        `"wal/000002.wal": damaged at offset ${start}: its size is ${start} bytes, expected ${intactBytes.length}`,
      );
    }
    fs.overwriteFile('wal/000002.wal', concatBytes([intactBytes, new Uint8Array(100)]));
    expect(recoverTexts(fs)).toHaveLength(6);
  });

  test('findDamage() continues past the trailing zeros of a segment, and does not mistake them for the newest record', () => {
    const fs = createThreeSegments();
    for (const name of ['000002.wal', '000003.wal']) {
      fs.overwriteFile(`wal/${name}`, concatBytes([fs.peekFile(`wal/${name}`), new Uint8Array(100)]));
    }
    const damaged = fs.peekFile(FIRST_SEGMENT);
    damaged.fill(0, SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + 'a1'.length);
    fs.overwriteFile(FIRST_SEGMENT, damaged);
    const { truncationPoint, recordsBefore, recordsAfter } = defined(findDamage(fs, 'wal', TAG), 'damage');
    expect([truncationPoint.segment, decodeTexts(recordsBefore), decodeTexts(recordsAfter)]).toEqual([
      1,
      ['a1'],
      ['a2', 'b2', 'a3', 'b3'],
    ]);
  });
});
