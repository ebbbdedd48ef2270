/** A torn tail is cut, and damage is found and salvaged, whatever the size and the contents of the record. */

import { describe, expect, test } from 'vitest';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { findDamage } from '../../../src/storage/wal/damage.ts';
import { RECORD_HEADER_BYTES, RecordEncoder } from '../../../src/storage/wal/record.ts';
import { SEGMENT_HEADER_BYTES } from '../../../src/storage/wal/segment.ts';
import { LONG } from '../../support/tags.ts';
import { TAG, appendText, createDiskWithSegments, decodeTexts, newDisk, openWal, recoverTexts } from './support.ts';

const LARGE_OFFSET = SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + 'first'.length;
const PAYLOAD_OFFSET = LARGE_OFFSET + RECORD_HEADER_BYTES;
const ENTRY_COUNT = 5000;
const ENTRY_BYTES = 200;
const PAYLOAD_BYTES = ENTRY_COUNT * ENTRY_BYTES;

/** Each function returns the entry that begins at an offset of the segment. */
const CONTENTS: Readonly<Record<string, (offset: number) => Uint8Array>> = {
  'numbers that could be lengths and offsets': (offset) =>
    new Uint8Array(new Uint32Array(ENTRY_BYTES / 4).fill(Math.min(offset, 0x4_0400)).buffer),
  'records that a client has made for their position': (offset) => {
    const fields = { segment: 1, offset, type: 1, syncedOffset: offset, tag: TAG + 1 };
    return new RecordEncoder().encode(fields, [new Uint8Array(ENTRY_BYTES - RECORD_HEADER_BYTES).fill(1)]);
  },
};

/** The parts of the large record that a power cut loses, or that the disk damages. */
const HOLES = [
  { name: 'its header', start: LARGE_OFFSET, end: PAYLOAD_OFFSET },
  { name: 'a page in its middle', start: 409_600, end: 413_696 },
  { name: 'its last tenth', start: PAYLOAD_OFFSET + 0.9 * PAYLOAD_BYTES, end: PAYLOAD_OFFSET + PAYLOAD_BYTES },
];

describe.each(Object.entries(CONTENTS))('a record with thousands of %s', LONG, (_, createEntry) => {
  const entries = Array.from({ length: ENTRY_COUNT }, (__, i) => createEntry(PAYLOAD_OFFSET + i * ENTRY_BYTES));

  function writeSegment(laterText?: string): Uint8Array {
    const fs = newDisk();
    const { wal } = openWal(fs);
    appendText(wal, 'first');
    wal.sync();
    wal.append(1, entries);
    wal.sync();
    if (laterText !== undefined) appendText(wal, laterText);
    wal.close();
    return fs.peekFile('wal/000001.wal').slice();
  }

  test.each(HOLES)('is cut off if it is the last and lacks $name', ({ start, end }) => {
    const fs = createDiskWithSegments({ '000001.wal': writeSegment().fill(0, start, end) });
    expect(recoverTexts(fs)).toEqual(['first']);
  });

  // The later record is large too, so that a search which skips long records misses it.
  test.each(HOLES)('is salvaged if a record follows and it lacks $name', ({ start, end }) => {
    const laterText = 'later'.repeat(2000);
    const fs = createDiskWithSegments({ '000001.wal': writeSegment(laterText).fill(0, start, end) });
    expect(() => openWal(fs)).toThrow(CorruptionError);

    const damage = findDamage(fs, 'wal', TAG);
    expect(damage?.truncationPoint).toEqual({ segment: 1, offset: LARGE_OFFSET });
    expect(decodeTexts(damage?.recordsAfter ?? [])).toEqual([laterText]);
  });

  test('is salvaged if the first sector of the segment is lost', () => {
    const fs = createDiskWithSegments({ '000001.wal': writeSegment('later').fill(0, 0, 512) });
    expect(decodeTexts(findDamage(fs, 'wal', TAG)?.recordsAfter ?? [])).toEqual(['later']);
  });
});
