/**
 * Helpers for the WAL tests. They create simulated disks, and write and read records whose payloads are short strings.
 */

import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import type { FileSystem } from '../../../src/storage/fs.ts';
import type { WalRecord } from '../../../src/storage/wal/segment.ts';
import { Wal } from '../../../src/storage/wal/wal.ts';
import type { OpenWalResult } from '../../../src/storage/wal/wal.ts';

export const TAG = 0x5eed_1234;

export function newDisk(): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory('wal');
  fs.syncDirectory('.');
  return fs;
}

export function openWal(fs: FileSystem, segmentBytesMax?: number): OpenWalResult {
  return Wal.open({ fs, tag: TAG, directory: 'wal', ...(segmentBytesMax === undefined ? {} : { segmentBytesMax }) });
}

/** Appends `text` as a record of type 1. */
export function appendText(wal: Wal, text: string): void {
  wal.append(1, [encodeUtf8(text)]);
}

export function decodeTexts(records: readonly WalRecord[]): readonly string[] {
  return records.map((record) => Buffer.from(record.payload).toString());
}

/** Opens and closes the log, and returns the texts of its records. */
export function recoverTexts(fs: FileSystem): readonly string[] {
  const { wal, records } = openWal(fs);
  wal.close();
  return decodeTexts(records);
}

/** Creates a disk with a durable segment file for each given name and its bytes. */
export function createDiskWithSegments(segments: Readonly<Record<string, Uint8Array>>): CrashFileSystem {
  const fs = newDisk();
  for (const [name, bytes] of Object.entries(segments)) fs.overwriteFile(`wal/${name}`, bytes);
  return fs;
}

/** Returns the bytes of a segment that was synced after each group of records. */
export function buildSegment(groups: readonly (readonly string[])[]): Uint8Array {
  const fs = newDisk();
  const { wal } = openWal(fs);
  for (const group of groups) {
    for (const text of group) appendText(wal, text);
    wal.sync();
  }
  wal.close();
  return fs.peekFile('wal/000001.wal');
}

/** Creates three segments with two records each: a1 b1, a2 b2, a3 b3. */
export function createThreeSegments(): CrashFileSystem {
  const fs = newDisk();
  const { wal } = openWal(fs);
  for (const number of [1, 2, 3]) {
    if (number > 1) wal.roll();
    appendText(wal, `a${number}`);
    wal.sync();
    appendText(wal, `b${number}`);
    wal.sync();
  }
  wal.close();
  return fs;
}
