import { describe, expect, test } from 'vitest';
import { concatBytes, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { crc32 } from '../../../src/lib/crc32.ts';
import { CorruptionError, StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { RECORD_HEADER_BYTES } from '../../../src/storage/wal/record.ts';
import { SEGMENT_HEADER_BYTES, encodeSegmentHeader } from '../../../src/storage/wal/segment.ts';
import type { Wal } from '../../../src/storage/wal/wal.ts';
import { crashWorstCase, failNthCall } from '../../support/disk-faults.ts';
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

function flipBit(bytes: Uint8Array, bit: number): Uint8Array {
  const copy = bytes.slice();
  copy[bit >> 3] = (copy[bit >> 3] ?? 0) ^ (1 << (bit & 7));
  return copy;
}

/** Asserts that every method throws an error that names the first failure. */
function expectFailedLog(wal: Wal): void {
  for (const call of [() => appendText(wal, 'x'), () => wal.sync(), () => wal.roll(), () => wal.removeBefore(1)]) {
    expect(call).toThrow(StorageError);
    expect(call).toThrow(/failed before and is not trusted: Cannot .* "wal\/000001.wal": E/);
  }
}

describe('Wal', () => {
  test('Wal.open() creates a log that is durable at once', () => {
    const fs = newDisk();
    const { wal, records, truncation } = openWal(fs);
    expect([records, truncation, wal.currentSegment, wal.firstSegment, wal.bytes]).toEqual([
      [],
      undefined,
      1,
      1,
      SEGMENT_HEADER_BYTES,
    ]);
    expect(crashWorstCase(fs).list('wal')).toEqual(['000001.wal']);
  });

  test('append() preserves the type, concatenates the payload parts, and makes one write call per record', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    let writes = 0;
    fs.intercept = (call) => {
      if (call.kind === 'write') writes += 1;
      return undefined;
    };
    wal.append(255, [encodeUtf8('one'), new Uint8Array(0), encodeUtf8('two')]);
    wal.append(1, []);
    wal.append(2, [new Uint8Array(3_000_000).fill(9)]);
    expect(writes).toBe(3);
    wal.close();
    const { records } = openWal(fs);
    expect(records.map(({ segment, type }) => [segment, type])).toEqual([
      [1, 255],
      [1, 1],
      [1, 2],
    ]);
    expect(decodeTexts(records.slice(0, 2))).toEqual(['onetwo', '']);
    expect(records[2]?.payload.length).toBe(3_000_000);
    expect(records[2]?.payload.every((byte) => byte === 9)).toBe(true);
    expect(wal.bytes).toBe(fs.peekFile(FIRST_SEGMENT).length);
  });

  test('sync() makes records durable with one sync call, or none when there is nothing new', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    let syncs = 0;
    fs.intercept = (call) => {
      if (call.kind === 'sync') syncs += 1;
      return undefined;
    };
    appendText(wal, 'a');
    appendText(wal, 'b');
    expect(wal.isDirty).toBe(true);
    wal.sync();
    wal.sync();
    expect([syncs, wal.isDirty]).toEqual([1, false]);
    appendText(wal, 'lost');
    expect(recoverTexts(crashWorstCase(fs))).toEqual(['a', 'b']);
  });

  test('append() continues at the end of a reopened log', () => {
    const fs = newDisk();
    for (const text of ['a', 'b', 'c']) {
      const { wal } = openWal(fs);
      appendText(wal, text);
      wal.close();
    }
    expect(recoverTexts(fs)).toEqual(['a', 'b', 'c']);
    expect(fs.openFileCount).toBe(0);
  });

  test('shouldRoll() returns true when the segment is full, and roll() starts the next segment', () => {
    const fs = newDisk();
    const { wal } = openWal(fs, 100);
    appendText(wal, 'x'.repeat(50));
    expect(wal.shouldRoll()).toBe(false);
    appendText(wal, 'y');
    expect(wal.shouldRoll()).toBe(true);
    wal.roll();
    expect([wal.currentSegment, wal.firstSegment, wal.shouldRoll()]).toEqual([2, 1, false]);
    appendText(wal, 'z');
    wal.roll();
    appendText(wal, 'last');
    wal.sync();
    expect(decodeTexts(openWal(crashWorstCase(fs)).records)).toEqual(['x'.repeat(50), 'y', 'z', 'last']);
  });

  test('removeBefore() durably deletes the older segments, and updates `bytes`', () => {
    const fs = createThreeSegments();
    const { wal } = openWal(fs);
    const bytesBefore = wal.bytes;
    wal.removeBefore(1);
    expect(wal.bytes).toBe(bytesBefore);
    wal.removeBefore(3);
    expect([wal.firstSegment, wal.bytes]).toEqual([3, fs.peekFile('wal/000003.wal').length]);
    wal.close();
    const crashedFs = crashWorstCase(fs);
    expect(crashedFs.list('wal')).toEqual(['000003.wal']);
    expect(recoverTexts(crashedFs)).toEqual(['a3', 'b3']);
    expect(() => openWal(crashedFs).wal.removeBefore(4)).toThrow(/current segment/);
  });

  test('segments beyond 999999 keep their order', () => {
    const fs = newDisk();
    let { wal } = openWal(fs);
    appendText(wal, 'old');
    wal.close();
    // This simulates a log that has run for years, and whose first million segments are gone.
    fs.remove(FIRST_SEGMENT);
    fs.rename('newest-segment.1', 'newest-segment.999999');
    fs.overwriteFile('wal/999999.wal', encodeSegmentHeader(999_999, 0, TAG));
    ({ wal } = openWal(fs));
    appendText(wal, 'a');
    wal.roll();
    appendText(wal, 'b');
    wal.close();
    expect(fs.list('wal')).toEqual(['1000000.wal', '999999.wal']);
    expect(recoverTexts(fs)).toEqual(['a', 'b']);
  });
});

describe('Wal.open() and torn tails', () => {
  test('Wal.open() truncates a tail that is torn at any byte of the last record', () => {
    const intactBytes = buildSegment([['first', 'second'], ['the last one']]);
    const start = intactBytes.length - RECORD_HEADER_BYTES - 'the last one'.length;
    for (let length = start + 1; length < intactBytes.length; length++) {
      const fs = createDiskWithSegments({ '000001.wal': intactBytes.slice(0, length) });
      const { wal, records, truncation } = openWal(fs);
      expect(decodeTexts(records)).toEqual(['first', 'second']);
      const tornBytes = intactBytes.subarray(start, length).findLastIndex((byte) => byte !== 0) + 1;
      expect(truncation).toEqual({ segment: 1, offset: start, bytes: tornBytes });
      appendText(wal, 'next');
      wal.sync();
      expect(recoverTexts(crashWorstCase(fs))).toEqual(['first', 'second', 'next']);
    }
  });

  test('Wal.open() keeps a prefix of the records when the last segment is truncated at any length', () => {
    const intactBytes = buildSegment([['a'], ['bb'], ['ccc']]);
    const recordEnds = [SEGMENT_HEADER_BYTES];
    for (const text of ['a', 'bb', 'ccc']) {
      recordEnds.push((recordEnds.at(-1) ?? 0) + RECORD_HEADER_BYTES + text.length);
    }
    for (let length = 0; length <= intactBytes.length; length++) {
      const fs = createDiskWithSegments({ '000001.wal': intactBytes.slice(0, length) });
      const { wal, records, truncation } = openWal(fs);
      const keptCount = recordEnds.filter((end) => end <= length).length - 1;
      expect(decodeTexts(records)).toEqual(['a', 'bb', 'ccc'].slice(0, Math.max(0, keptCount)));
      expect(truncation === undefined).toBe(recordEnds.includes(length));
      appendText(wal, 'next');
      wal.close();
      expect(recoverTexts(fs)).toEqual([...decodeTexts(records), 'next']);
    }
  });

  test('Wal.open() truncates at a hole in the unsynced tail although a later record survived (etcd 6378)', () => {
    const intactBytes = buildSegment([['synced'], ['lost one', 'survivor']]);
    const holeOffset = SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + 'synced'.length;
    const bytesWithHole = intactBytes.slice().fill(0, holeOffset, holeOffset + RECORD_HEADER_BYTES + 'lost one'.length);
    const fs = createDiskWithSegments({ '000001.wal': bytesWithHole });
    const { wal, records, truncation } = openWal(fs);
    expect(decodeTexts(records)).toEqual(['synced']);
    expect(truncation).toEqual({ segment: 1, offset: holeOffset, bytes: intactBytes.length - holeOffset });
    // The surviving record must not reappear after a new record that has the length of the lost one.
    appendText(wal, 'new one!');
    wal.sync();
    expect(recoverTexts(crashWorstCase(fs))).toEqual(['synced', 'new one!']);
  });

  test('Wal.open() reports a hole as damage when a later record proves that it was durable', () => {
    const intactBytes = buildSegment([['synced'], ['lost one', 'survivor'], ['witness']]);
    const holeOffset = SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + 'synced'.length;
    const bytesWithHole = intactBytes.slice().fill(0, holeOffset, holeOffset + RECORD_HEADER_BYTES + 'lost one'.length);
    const witnessOffset = intactBytes.length - RECORD_HEADER_BYTES - 'witness'.length;
    const fs = createDiskWithSegments({ '000001.wal': bytesWithHole });
    expect(() => openWal(fs)).toThrow(CorruptionError);
    expect(() => openWal(fs)).toThrow(
      new RegExp(
        `^Cannot open segment "wal/000001.wal": damaged at offset ${holeOffset}: checksum is .*; the record at offset ${witnessOffset} shows that it was durable$`,
      ),
    );
    expect(fs.peekFile(FIRST_SEGMENT)).toEqual(bytesWithHole);
  });

  test('records inside a payload are not mistaken for log records, even when the outer record is torn', () => {
    // The payload is a copy of another segment. Its records must not count as proof that the damaged outer record was
    // durable.
    const inner = buildSegment([['x'], ['y'], ['z']]);
    const fs = newDisk();
    const { wal } = openWal(fs);
    appendText(wal, 'a');
    wal.sync();
    wal.append(1, [inner.subarray(SEGMENT_HEADER_BYTES), inner]);
    wal.sync();
    wal.close();
    const bytes = fs.peekFile(FIRST_SEGMENT);
    const damaged = bytes.slice();
    damaged[SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + 1] = 0; // This damages the length of the outer record.
    expect(decodeTexts(openWal(createDiskWithSegments({ '000001.wal': damaged })).records)).toEqual(['a']);
  });

  test('a segment that was torn during its creation is removed, and appends go to the previous segment', () => {
    const fs = createThreeSegments();
    const header = encodeSegmentHeader(4, fs.peekFile('wal/000003.wal').length, TAG);
    for (let length = 0; length < header.length; length++) {
      for (const tail of [
        header.slice(0, length),
        concatBytes([header.slice(0, length), new Uint8Array(24 - length)]),
      ]) {
        const disk = createThreeSegments();
        disk.overwriteFile('wal/000004.wal', tail);
        const { wal, truncation } = openWal(disk);
        expect(wal.currentSegment).toBe(3);
        expect(truncation).toEqual({ segment: 4, offset: 0, bytes: tail.length });
        appendText(wal, 'c3');
        wal.roll();
        appendText(wal, 'a4');
        wal.close();
        expect(recoverTexts(crashWorstCase(disk))).toEqual(['a1', 'b1', 'a2', 'b2', 'a3', 'b3', 'c3', 'a4']);
      }
    }
  });

  test('opening a repaired log a second time changes nothing', () => {
    const fs = createDiskWithSegments({ '000001.wal': buildSegment([['a'], ['b']]).slice(0, -1) });
    expect(recoverTexts(fs)).toEqual(['a']);
    const image = fs.peekFile(FIRST_SEGMENT);
    expect(recoverTexts(fs)).toEqual(['a']);
    expect(fs.peekFile(FIRST_SEGMENT)).toEqual(image);
    expect(fs.hasPendingChanges).toBe(false);
  });
});

describe('Wal.open() and damage', () => {
  test('every single-bit flip before the last record is corruption, and a flip in the last record drops only that record', () => {
    const allTexts = ['one', 'two', 'three', 'four', 'last'];
    const intactBytes = buildSegment([['one', 'two'], ['three'], ['four'], ['last']]);
    const lastStart = intactBytes.length - RECORD_HEADER_BYTES - 'last'.length;
    for (let bit = 0; bit < intactBytes.length * 8; bit++) {
      const fs = createDiskWithSegments({ '000001.wal': flipBit(intactBytes, bit) });
      if (bit >> 3 < lastStart) {
        expect(() => openWal(fs), `bit ${bit}`).toThrow(CorruptionError);
      } else {
        const { records, truncation } = openWal(fs);
        expect(decodeTexts(records), `bit ${bit}`).toEqual(allTexts.slice(0, -1));
        expect(truncation?.offset).toBe(lastStart);
      }
    }
  });

  test('a segment other than the last is corrupt after any single-bit flip', () => {
    const fs = createThreeSegments();
    const names = ['000001.wal', '000002.wal'];
    for (const name of names) {
      const intactBytes = fs.peekFile(`wal/${name}`);
      for (let bit = 0; bit < intactBytes.length * 8; bit++) {
        fs.overwriteFile(`wal/${name}`, flipBit(intactBytes, bit));
        expect(() => openWal(fs), `${name} bit ${bit}`).toThrow(CorruptionError);
      }
      fs.overwriteFile(`wal/${name}`, intactBytes);
    }
    expect(recoverTexts(fs)).toHaveLength(6);
  });

  test('a segment other than the last is corrupt if it is truncated at any length or has extra bytes', () => {
    const fs = createThreeSegments();
    const intactBytes = fs.peekFile('wal/000002.wal');
    for (let length = 0; length < intactBytes.length; length++) {
      fs.overwriteFile('wal/000002.wal', intactBytes.slice(0, length));
      expect(() => openWal(fs), `length ${length}`).toThrow(CorruptionError);
    }
    fs.overwriteFile('wal/000002.wal', concatBytes([intactBytes, Uint8Array.of(0, 1)]));
    expect(() => openWal(fs)).toThrow(/"wal\/000002.wal": damaged at offset/);
  });

  test('a missing segment is corruption', () => {
    const fs = createThreeSegments();
    fs.remove('wal/000002.wal');
    expect(() => openWal(fs)).toThrow(CorruptionError);
    expect(() => openWal(fs)).toThrow(/segment "000002.wal" is missing/);
  });

  test('a segment whose file name has the wrong number is corrupt', () => {
    const fs = createThreeSegments();
    fs.overwriteFile('wal/000004.wal', fs.peekFile('wal/000003.wal'));
    expect(() => openWal(fs)).toThrow(/"wal\/000004.wal": damaged at offset 0: its header names segment 3/);
  });

  test('a record copied from another segment is invalid', () => {
    const fs = createThreeSegments();
    const bytes = fs.peekFile('wal/000003.wal');
    bytes.set(fs.peekFile('wal/000002.wal').subarray(SEGMENT_HEADER_BYTES), SEGMENT_HEADER_BYTES);
    fs.overwriteFile('wal/000003.wal', bytes);
    const { records, truncation } = openWal(fs);
    expect(decodeTexts(records)).toEqual(['a1', 'b1', 'a2', 'b2']);
    expect(truncation).toEqual({
      segment: 3,
      offset: SEGMENT_HEADER_BYTES,
      bytes: bytes.length - SEGMENT_HEADER_BYTES,
    });
  });

  test('a torn header in the only segment, number 5, is corruption, because a crash during its creation would have left segment 4', () => {
    const fs = createDiskWithSegments({ '000005.wal': new Uint8Array(3) });
    expect(() => openWal(fs)).toThrow(CorruptionError);
    expect(fs.list('wal')).toEqual(['000005.wal']);
  });

  test('a newer format and a foreign file are rejected with specific errors', () => {
    const header = encodeSegmentHeader(1, 0, TAG);
    const view = new DataView(header.buffer);
    // The format version is at offset 8 of the header, and the checksum is at offset 20.
    view.setUint32(8, 5, true);
    view.setUint32(20, crc32(header, 0, 20), true);
    expect(() => openWal(createDiskWithSegments({ '000001.wal': header }))).toThrow(
      /it has format 5, but this program supports only formats up to 4; upgrade oxide-kv$/,
    );
    for (const name of ['000001.wal.bak', '1.wal', '0000001.wal', '000000.wal', 'notes']) {
      const fs = createDiskWithSegments({ [name]: new Uint8Array(0) });
      expect(() => openWal(fs), name).toThrow(StorageError);
      expect(fs.list('wal')).toEqual([name]);
    }
    expect(recoverTexts(createDiskWithSegments({ '.DS_Store': encodeUtf8('x') }))).toEqual([]);
  });

  test('garbage in place of the only segment is corruption, and is not touched', () => {
    for (let seed = 1; seed < 50; seed++) {
      const bytes = Uint8Array.from({ length: 24 + seed }, (_, i) => Math.imul(i + seed, 0x9e3779b9) >>> 24);
      const fs = createDiskWithSegments({ '000001.wal': bytes });
      expect(() => openWal(fs)).toThrow(CorruptionError);
      expect(fs.peekFile(FIRST_SEGMENT)).toEqual(bytes);
    }
  });
});

describe('Wal and a failing disk', () => {
  test('a failed sync is permanent, and is never retried', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    appendText(wal, 'durable');
    wal.sync();
    appendText(wal, 'dropped');
    fs.intercept = (call) => (call.kind === 'sync' ? { kind: 'dropPages', errno: 'EIO' } : undefined);
    expect(() => wal.sync()).toThrow('Cannot sync "wal/000001.wal": EIO: i/o error');
    fs.intercept = undefined;
    const calls = fs.callCount;
    expectFailedLog(wal);
    wal.close();
    expect(fs.callCount).toBe(calls);
    expect(fs.openFileCount).toBe(0);
  });

  test('after a failed sync, reopening makes the recovered records durable although the kernel discarded the write', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    appendText(wal, 'durable');
    wal.sync();
    appendText(wal, 'dropped');
    // The first sync created the segment, and the second made "durable" durable.
    fs.intercept = failNthCall(3, { kind: 'dropPages', errno: 'EIO' }, 'sync');
    expect(() => wal.sync()).toThrow(/EIO/);
    wal.close();
    const reopened = openWal(fs);
    expect(decodeTexts(reopened.records)).toEqual(['durable', 'dropped']);
    appendText(reopened.wal, 'later');
    reopened.wal.sync();
    expect(recoverTexts(crashWorstCase(fs))).toEqual(['durable', 'dropped', 'later']);
  });

  test('append() on a full disk removes its partial record, and the log continues when there is space', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    appendText(wal, 'synced');
    wal.sync();
    appendText(wal, 'not synced');
    const { bytes } = wal;
    fs.capacityBytes = bytes + 10;
    for (let tries = 0; tries < 3; tries++) {
      expect(() => appendText(wal, 'does not fit')).toThrow(/Cannot write "wal\/000001.wal": ENOSPC/);
      expect([fs.peekFile(FIRST_SEGMENT).length, wal.bytes, wal.hasFailed]).toEqual([bytes, bytes, false]);
    }
    expect(() => appendText(wal, 'does not fit')).toThrow(expect.objectContaining({ isResourceExhausted: true }));
    wal.sync();
    expect(recoverTexts(crashWorstCase(fs))).toEqual(['synced', 'not synced']);
  });

  test('an append that is retried after a full disk leaves exactly one record', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    appendText(wal, 'fits');
    fs.capacityBytes = wal.bytes + 20;
    expect(() => appendText(wal, 'does not')).toThrow(/ENOSPC/);
    fs.capacityBytes = Infinity;
    appendText(wal, 'fits now');
    wal.sync();
    expect(recoverTexts(crashWorstCase(fs))).toEqual(['fits', 'fits now']);
  });

  test.each(['append', 'roll', 'close'] as const)(
    'a partial record that cannot be truncated at once is truncated by the next %s()',
    (nextCall) => {
      const fs = newDisk();
      const { wal } = openWal(fs);
      appendText(wal, 'a');
      fs.intercept = ({ kind }) => {
        if (kind === 'write') return { kind: 'shortWrite', errno: 'ENOMEM', bytes: 10 };
        return kind === 'truncate' ? { kind: 'error', errno: 'ENOMEM' } : undefined;
      };
      for (let tries = 0; tries < 2; tries++) expect(() => appendText(wal, 'b')).toThrow(/ENOMEM/);
      expect(wal.hasFailed).toBe(false);
      fs.intercept = undefined;
      if (nextCall === 'roll') wal.roll();
      if (nextCall !== 'close') appendText(wal, 'c');
      wal.close();
      expect(recoverTexts(crashWorstCase(fs))).toEqual(nextCall === 'close' ? ['a'] : ['a', 'c']);
    },
  );

  test('a full disk during a sync is a permanent failure', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    appendText(wal, 'a');
    fs.intercept = (call) => (call.kind === 'sync' ? { kind: 'error', errno: 'ENOSPC' } : undefined);
    expect(() => wal.sync()).toThrow(/ENOSPC/);
    fs.intercept = undefined;
    expect(wal.hasFailed).toBe(true);
    expectFailedLog(wal);
  });

  test('roll() on a full disk leaves the log unchanged, and can be retried', () => {
    for (const kind of ['create', 'write'] as const) {
      const fs = newDisk();
      const { wal } = openWal(fs);
      appendText(wal, 'a');
      fs.intercept = (call) => (call.kind === kind ? { kind: 'error', errno: 'ENOSPC' } : undefined);
      expect(() => wal.roll(), kind).toThrow(/ENOSPC/);
      fs.intercept = undefined;
      expect([wal.currentSegment, wal.hasFailed, fs.list('wal')]).toEqual([1, false, ['000001.wal']]);
      appendText(wal, 'b');
      wal.roll();
      appendText(wal, 'c');
      wal.close();
      expect(fs.openFileCount).toBe(0);
      expect(recoverTexts(crashWorstCase(fs))).toEqual(['a', 'b', 'c']);
    }
  });

  test.each([['create', 'syncDirectory'], ['syncDirectory']] as const)(
    'roll() can be retried after %s fails with EMFILE, and a power cut does not bring back the incomplete segment',
    (...kinds) => {
      const fs = newDisk();
      const { wal } = openWal(fs);
      appendText(wal, 'a');
      fs.intercept = ({ kind }) =>
        kinds.some((failingKind) => failingKind === kind) ? { kind: 'error', errno: 'EMFILE' } : undefined;
      expect(() => wal.roll()).toThrow(expect.objectContaining({ isResourceExhausted: true }));
      // roll() has removed the half-created next segment, but cannot make that removal durable. Until it can, nothing
      // may be appended to the current segment.
      expect(() => appendText(wal, 'too early')).toThrow(/EMFILE/);
      expect(wal.hasFailed).toBe(false);
      fs.intercept = undefined;
      appendText(wal, 'b');
      wal.sync();
      expect(recoverTexts(fs.crash(new Random(1), 'keepAll'))).toEqual(['a', 'b']);
    },
  );

  test('removeBefore() can be retried when no file descriptor was free', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    for (const text of ['a', 'b', 'c']) {
      appendText(wal, text);
      wal.roll();
    }
    fs.intercept = (call) => (call.kind === 'syncDirectory' ? { kind: 'error', errno: 'EMFILE' } : undefined);
    expect(() => wal.removeBefore(3)).toThrow(expect.objectContaining({ isResourceExhausted: true }));
    fs.intercept = undefined;
    wal.removeBefore(3);
    expect([wal.firstSegment, wal.hasFailed]).toEqual([3, false]);
    appendText(wal, 'd');
    wal.sync();
    expect(recoverTexts(crashWorstCase(fs))).toEqual(['c', 'd']);
  });

  test('a failure of roll() other than resource exhaustion is permanent, but the log can be reopened', () => {
    for (const kind of ['create', 'write', 'sync', 'syncDirectory'] as const) {
      const fs = newDisk();
      const { wal } = openWal(fs);
      appendText(wal, 'a');
      wal.sync();
      const errno = kind === 'create' || kind === 'write' ? 'EIO' : 'ENOSPC';
      fs.intercept = (call) => (call.kind === kind ? { kind: 'error', errno } : undefined);
      expect(() => wal.roll(), kind).toThrow(errno);
      fs.intercept = undefined;
      expect(() => appendText(wal, 'b')).toThrow(/not trusted/);
      wal.close();
      expect(fs.openFileCount).toBe(0);
      const reopened = openWal(fs);
      appendText(reopened.wal, 'b');
      reopened.wal.close();
      expect(recoverTexts(crashWorstCase(fs))).toEqual(['a', 'b']);
    }
  });

  test('close() reports a failed sync, and still closes the file', () => {
    const fs = newDisk();
    const { wal } = openWal(fs);
    appendText(wal, 'a');
    fs.intercept = (call) => (call.kind === 'sync' ? { kind: 'error', errno: 'EIO' } : undefined);
    expect(() => wal.close()).toThrow(/EIO/);
    wal.close();
    expect(fs.openFileCount).toBe(0);
    expect(() => appendText(wal, 'b')).toThrow(/closed/);
  });

  test('Wal.open() leaves no file open when any call fails, and succeeds later', () => {
    const intactBytes = buildSegment([['a'], ['b']]).slice(0, -1);
    for (let n = 1; ; n++) {
      const fs = createDiskWithSegments({ '000001.wal': intactBytes });
      fs.intercept = failNthCall(fs.callCount + n, { kind: 'error', errno: 'EIO' });
      let isOpened = false;
      try {
        openWal(fs).wal.close();
        isOpened = true;
      } catch (error) {
        expect(error).toBeInstanceOf(StorageError);
      }
      fs.intercept = undefined;
      expect(fs.openFileCount).toBe(0);
      expect(recoverTexts(fs)).toEqual(['a']);
      if (isOpened) {
        expect(n, 'the number of calls that were made to fail').toBeGreaterThan(3);
        break;
      }
      expect(n).toBeLessThan(20);
    }
  });
});
