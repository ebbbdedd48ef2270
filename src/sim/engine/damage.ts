/**
 * Damages the disk of a stopped node: flips a bit that a checksum covers, removes files of the log, or truncates the
 * log, which no checksum can detect.
 */

import { at } from '../../lib/assert.ts';
import type { Random } from '../../lib/random.ts';
import { RECORD_HEADER_BYTES } from '../../storage/wal/record.ts';
import {
  SEGMENT_HEADER_BYTES,
  decodeSegmentHeader,
  scanSegment,
  parseSegmentNumber,
} from '../../storage/wal/segment.ts';
import type { CrashFileSystem } from './disk.ts';

/** {@link flipRecentBit} flips a bit in the last N bytes of the log, and picks N at random from this list. */
const TAIL_SIZES_BYTES: readonly number[] = [100, 400, 1500];

/**
 * Flips one bit in a file below `directory`. The last records of the log are never damaged. Recovery would treat damage
 * there as a torn write, because no later record proves that those bytes were durable.
 *
 * @param fs must not inject faults during this call
 * @returns a description of what was done
 */
export function flipBit(fs: CrashFileSystem, directory: string, random: Random): string {
  const files = listChecksummedFiles(fs, directory);
  if (files.length === 0) return 'found nothing to damage';
  const file = random.pick(files);
  return flipBitAt(fs, file, random.int(0, file.end - 1), random);
}

/** Like {@link flipBit}, but in the newest records of the log, which may be in several segments. */
export function flipRecentBit(fs: CrashFileSystem, directory: string, random: Random): string {
  const segments = listChecksummedFiles(fs, directory).filter(({ path }) => path.startsWith(`${directory}/wal/`));
  const totalBytes = segments.reduce((sum, { end }) => sum + end, 0);
  if (totalBytes === 0) return 'found nothing to damage';
  let offset = totalBytes - random.int(1, Math.min(totalBytes, random.pick(TAIL_SIZES_BYTES)));
  let i = 0;
  while (offset >= at(segments, i).end) offset -= at(segments, i++).end;
  return flipBitAt(fs, at(segments, i), offset, random);
}

/**
 * Flips a bit in the oldest table, which is the least likely to be read or compacted. Returns undefined if there is no
 * table. `isRepaired` tells whether the damaged file has left its place.
 */
export function flipTableBit(
  fs: CrashFileSystem,
  directory: string,
  random: Random,
): { readonly description: string; readonly isRepaired: () => boolean } | undefined {
  const table = listChecksummedFiles(fs, directory).find(({ path }) => path.endsWith('.sst'));
  if (table === undefined) return undefined;
  const description = flipBitAt(fs, table, random.int(0, table.end - 1), random);
  return { description, isRepaired: () => !fs.exists(table.path) };
}

function flipBitAt(fs: CrashFileSystem, { path, bytes }: DamageableFile, offset: number, random: Random): string {
  const bit = random.int(0, 7);
  const damaged = bytes.slice();
  damaged[offset] = at(bytes, offset) ^ (1 << bit);
  fs.overwriteFile(path, damaged);
  return `flipped bit ${bit} at offset ${offset} of "${path}"`;
}

/**
 * Removes some of the last records of the log below `directory`, so that the rest is still a valid log.
 *
 * @returns a description of what was done
 */
export function truncateLog(fs: CrashFileSystem, directory: string, random: Random): string {
  const name = fs.list(`${directory}/wal`).findLast((each) => parseSegmentNumber(each) !== undefined) ?? '';
  const path = `${directory}/wal/${name}`;
  const segmentNumber = parseSegmentNumber(name) ?? 0;
  const bytes = fs.peekFile(path);
  const { records } = scanSegment(bytes, segmentNumber);
  if (records.length < 2) return 'found nothing to cut';
  // The first record of a segment is kept, because it holds the state on which the other records depend.
  const keptRecords = records.slice(0, random.int(1, records.length - 1));
  const end = keptRecords.reduce(
    (sum, { payload }) => sum + RECORD_HEADER_BYTES + payload.length,
    SEGMENT_HEADER_BYTES,
  );
  fs.overwriteFile(path, bytes.slice(0, end));
  return `cut ${records.length - keptRecords.length} records off the end of "${path}"`;
}

/**
 * Deletes or empties the newest segment that has a record, or deletes that segment along with older ones.
 *
 * @returns a description of what was done
 */
export function removeSegments(fs: CrashFileSystem, directory: string, random: Random): string {
  const names = fs.list(`${directory}/wal`);
  const getPath = (name: string): string => `${directory}/wal/${name}`;
  const hasRecord = (name: string): boolean =>
    scanSegment(fs.peekFile(getPath(name)), parseSegmentNumber(name) ?? 0).records.length > 0;
  const newestIndex = names.findLastIndex(hasRecord);

  if (random.chance(0.3)) {
    const path = getPath(at(names, newestIndex));
    fs.overwriteFile(path, new Uint8Array());
    return `emptied "${path}"`;
  }

  const removedNames = names.slice(random.chance(0.5) ? newestIndex : random.int(0, newestIndex));
  for (const name of removedNames) fs.remove(getPath(name));
  return `deleted ${removedNames.join(', ')}`;
}

interface DamageableFile {
  readonly path: string;
  readonly bytes: Uint8Array;
  /** Only bytes before this offset may be damaged. */
  readonly end: number;
}

/** Lists the files in which checksums must detect every flipped bit. */
function listChecksummedFiles(fs: CrashFileSystem, directory: string): readonly DamageableFile[] {
  const listFiles = (name: string): readonly { readonly name: string; readonly path: string }[] => {
    const path = `${directory}/${name}`;
    return fs.exists(path) ? fs.list(path).map((each) => ({ name: each, path: `${path}/${each}` })) : [];
  };
  const segments = listFiles('wal').filter(({ name }) => parseSegmentNumber(name) !== undefined);
  const lastSegment = segments.at(-1);
  const targets = [...segments, ...listFiles('snapshots'), ...listFiles('lsm')].map((file): DamageableFile => {
    const bytes = fs.peekFile(file.path);
    const end = file === lastSegment ? findDurableEnd(bytes, parseSegmentNumber(file.name) ?? 0) : bytes.length;
    return { path: file.path, bytes, end };
  });
  return targets.filter(({ end }) => end > 0);
}

/** Returns the offset up to which the last segment is known to have been synced, according to its own records. */
function findDurableEnd(bytes: Uint8Array, segmentNumber: number): number {
  if (bytes.length < SEGMENT_HEADER_BYTES || 'reason' in decodeSegmentHeader(bytes, segmentNumber)) return 0;
  return scanSegment(bytes, segmentNumber).durableOffset;
}
