/**
 * Recovery of the write-ahead log: reads all records, truncates a torn tail, and fails on corruption. It is idempotent,
 * even if a crash interrupts it.
 */

import { at } from '../../lib/assert.ts';
import { CorruptionError, DiskDamageError, StorageError } from '../../lib/errors.ts';
import { readFile, withFile } from '../files.ts';
import type { FileSystem } from '../fs.ts';
import { findLostSegment } from './newest-segment.ts';
import { type SegmentProblem, type WalRecord, readSegment, formatSegmentName, parseSegmentNumber } from './segment.ts';

/** Describes a torn tail that recovery truncated. Its bytes had never become durable. */
export interface WalTruncation {
  readonly segment: number;
  /** The new end of the segment. It is 0 if the segment was removed because its creation had not been completed. */
  readonly offset: number;
  /** The number of bytes removed. */
  readonly bytes: number;
}

export interface SegmentFile {
  readonly number: number;
  /** The offset at which the segment's last record ends. */
  readonly bytes: number;
}

interface RecoveredLog {
  /** The segments on disk, oldest first, with consecutive numbers. The list is empty for a new log. */
  readonly segments: readonly SegmentFile[];
  readonly records: readonly WalRecord[];
  readonly truncation: WalTruncation | undefined;
  /** The tag of the last segment, or undefined for a new log. */
  readonly tag: number | undefined;
}

/** Recovers the log in `directory`. The whole log is durable on return. */
export function recoverLog(fs: FileSystem, directory: string): RecoveredLog {
  // Directory entries that were created or removed just before a crash may not be durable yet.
  fs.syncDirectory(directory);
  const numbers = listSegmentNumbers(fs, directory);

  // This is not a `DiskDamageError`, which peers may repair. The newest segment holds the node's term and vote and the
  // end of its log, so a node without it does not even know what it has lost.
  const lost = findLostSegment(fs, directory);
  if (lost !== undefined) {
    throw new CorruptionError(`Cannot open "${directory}/${lost.name}", the newest segment of the log: ${lost.reason}`);
  }

  const segments: SegmentFile[] = [];
  const records: WalRecord[] = [];
  let truncation: WalTruncation | undefined;
  let tag: number | undefined;
  for (const number of numbers) {
    const path = getSegmentPath(directory, number);
    const bytes = readFile(fs, path);
    const isLast = number === numbers.at(-1);
    const segment = readSegment(bytes, number, { previous: segments.at(-1), isLast });
    const [problem] = segment.problems;
    if (problem !== undefined) throw createProblemError(directory, problem);

    if (segment.isTorn) truncation = { segment: number, offset: segment.end, bytes: segment.bytes - segment.end };
    if (segment.end === 0) {
      // Even the header is torn, so the crash interrupted the creation of this segment.
      fs.remove(path);
      fs.syncDirectory(directory);
      break;
    }

    if (isLast) rewriteAndTruncate(fs, path, { from: segment.durableOffset, to: segment.end });
    for (const record of segment.records) records.push(record);
    segments.push({ number, bytes: segment.end });
    ({ tag } = segment);
  }
  return { segments, records, truncation, tag };
}

/**
 * Truncates the file at offset `to`, and makes the new size and the bytes between `from` and `to` durable. Those bytes
 * are rewritten first. After a failed sync the operating system may mark unwritten pages as clean (Rebello et al., "Can
 * Applications Recover from fsync Failures?", 2020), so a sync alone would do nothing. The bytes do not change, so a
 * power cut during the rewrite does no harm.
 */
export function rewriteAndTruncate(
  fs: FileSystem,
  path: string,
  { from, to }: { readonly from: number; readonly to: number },
): void {
  withFile(fs, path, 'readWrite', (file) => {
    if (to > from) file.write(file.read(from, to - from), from);

    // A failed sync may also have lost an earlier truncation, and the removed bytes would then reappear after new
    // records. So the truncation must be repeated. Truncating to the current size would do nothing, so the file first
    // grows by one byte.
    //
    // The file is synced before it grows. Otherwise a power cut could leave a torn segment header followed by that
    // byte, and recovery treats an invalid header as damage if any byte follows it.
    if (file.size() === to) {
      file.sync();
      file.truncate(to + 1);
    }
    file.truncate(to);
    file.sync();
  });
}

/**
 * Lists the segment numbers in ascending order. Throws if a segment is missing, or if the directory has a foreign file.
 */
export function listSegmentNumbers(fs: FileSystem, directory: string): readonly number[] {
  const numbers: number[] = [];
  for (const name of fs.list(directory)) {
    if (name.startsWith('.')) continue; // Hidden files such as .DS_Store are ignored.
    const number = parseSegmentNumber(name);
    if (number === undefined) {
      throw new StorageError(`Cannot open log "${directory}": "${name}" does not belong there; move it away`);
    }
    numbers.push(number);
  }

  numbers.sort((a, b) => a - b);
  for (let i = 1; i < numbers.length; i++) {
    const expected = at(numbers, i - 1) + 1;
    if (at(numbers, i) !== expected) {
      throw new CorruptionError(`Cannot open log "${directory}": segment "${formatSegmentName(expected)}" is missing`);
    }
  }
  return numbers;
}

function getSegmentPath(directory: string, number: number): string {
  return `${directory}/${formatSegmentName(number)}`;
}

/**
 * Creates the error for a problem in a segment. Another format is not reported as damage, because the segment is
 * intact.
 */
function createProblemError(directory: string, { segment, offset, reason, isOtherFormat }: SegmentProblem): Error {
  const prefix = `Cannot open segment "${getSegmentPath(directory, segment)}"`;
  if (isOtherFormat) return new StorageError(`${prefix}: ${reason}`);
  return new DiskDamageError(`${prefix}: damaged at offset ${offset}: ${reason}`);
}
