/**
 * Salvages a write-ahead log that recovery rejects as damaged. It finds the intact records before and after the damage.
 * The records after the damage prove that it is not just a torn tail, and show where the log ended. A node may continue
 * with the records before the damage only if it knows where its log ended, and if its peers have the lost entries
 * (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).
 */

import { StorageError } from '../../lib/errors.ts';
import { getParentPath, readFile, replaceFile } from '../files.ts';
import type { FileSystem } from '../fs.ts';
import { recordNewestSegment } from './newest-segment.ts';
import { rewriteAndTruncate, listSegmentNumbers } from './recovery.ts';
import {
  type WalRecord,
  SEGMENT_HEADER_BYTES,
  decodeSegmentHeader,
  findContentEnd,
  findNextRecord,
  classifyTail,
  scanSegment,
  formatSegmentName,
} from './segment.ts';

/** At most this many damaged segments are kept for manual inspection. The oldest are deleted first. */
const QUARANTINED_FILES_MAX = 8;

/** The position at which a damaged log is truncated. */
export interface TruncationPoint {
  readonly segment: number;
  /** The end of the last valid record. 0 means that the whole segment is removed. */
  readonly offset: number;
}

export interface WalDamage {
  readonly truncationPoint: TruncationPoint;
  /** All records before the first damaged position. */
  readonly recordsBefore: readonly WalRecord[];
  /** The records after the last damaged position, up to the end of the log. There is at least one. */
  readonly recordsAfter: readonly WalRecord[];
}

/**
 * Examines a log that recovery has rejected, and changes nothing.
 *
 * @param tag the tag with which the log was written. It stands in for that of a damaged segment header.
 * @returns undefined if the log cannot be salvaged, because no later record proves that the damaged bytes were durable,
 *   or because the last record may be damaged too
 * @throws CorruptionError when a whole segment is missing, StorageError when the log cannot be read
 */
export function findDamage(fs: FileSystem, directory: string, tag: number): WalDamage | undefined {
  const search = new DamageSearch(tag);
  const numbers = listSegmentNumbers(fs, directory);
  const last = numbers.at(-1);
  for (const number of numbers) {
    const bytes = readFile(fs, `${directory}/${formatSegmentName(number)}`);
    const isSalvageable = search.addSegment(number, bytes, number === last);
    if (!isSalvageable) return undefined;
  }

  const { truncationPoint, recordsBefore, recordsAfter } = search;
  if (truncationPoint === undefined || recordsAfter.length === 0) return undefined;
  return { truncationPoint, recordsBefore, recordsAfter };
}

interface DamagedLog {
  readonly directory: string;
  readonly quarantineDirectory: string;
  readonly truncationPoint: TruncationPoint;
}

/**
 * Durably truncates the log at the truncation point, and moves the later segments to the quarantine directory, which
 * this function creates. The damaged segment is copied there if there is space. If a crash interrupts this call,
 * repeating the call completes it.
 */
export function quarantineDamage(fs: FileSystem, log: DamagedLog): void {
  const { directory, quarantineDirectory, truncationPoint } = log;
  fs.makeDirectory(quarantineDirectory);
  // The new directory is made durable first. Otherwise a power cut could lose it, along with everything moved there.
  fs.syncDirectory(getParentPath(quarantineDirectory));

  const name = formatSegmentName(truncationPoint.segment);
  const path = `${directory}/${name}`;
  if (truncationPoint.offset > 0) copyDamagedSegment(fs, log);

  // The marker moves back first. Otherwise the next start would miss the segments that are moved here.
  const numbers = listSegmentNumbers(fs, directory);
  const firstMoved = truncationPoint.offset > 0 ? truncationPoint.segment + 1 : truncationPoint.segment;
  recordNewestSegment(fs, directory, numbers.findLast((number) => number < firstMoved) ?? 0);

  // The segments are moved newest first, and each move is made durable before the next, so that a crash leaves no gap.
  const laterSegments = numbers.filter((number) => number >= firstMoved);
  for (const number of laterSegments.toReversed()) {
    fs.rename(`${directory}/${formatSegmentName(number)}`, `${quarantineDirectory}/${formatSegmentName(number)}`);
    fs.syncDirectory(quarantineDirectory);
    fs.syncDirectory(directory);
  }
  if (truncationPoint.offset > 0) {
    rewriteAndTruncate(fs, path, { from: truncationPoint.offset, to: truncationPoint.offset });
  }

  for (const oldest of fs.list(quarantineDirectory).slice(0, -QUARANTINED_FILES_MAX)) {
    fs.remove(`${quarantineDirectory}/${oldest}`);
  }
  fs.syncDirectory(quarantineDirectory);
}

/** Copies the segment that is about to be truncated, for manual inspection. */
function copyDamagedSegment(fs: FileSystem, log: DamagedLog): void {
  const name = formatSegmentName(log.truncationPoint.segment);
  const bytes = readFile(fs, `${log.directory}/${name}`);
  if (bytes.length <= log.truncationPoint.offset) return;

  try {
    replaceFile(fs, log.quarantineDirectory, name, [bytes]);
  } catch (error) {
    if (!(error instanceof StorageError) || !error.isResourceExhausted) throw error;
  }
}

/**
 * Reads all segments, and keeps the records before the first gap and after the last one. A gap is a damaged or missing
 * part.
 */
class DamageSearch {
  truncationPoint: TruncationPoint | undefined;
  readonly recordsBefore: WalRecord[] = [];
  recordsAfter: WalRecord[] = [];
  #previousSegment: { readonly number: number; readonly bytes: number } | undefined;
  /** The tag in the newest intact segment header. */
  #tag: number;

  constructor(tag: number) {
    this.#tag = tag;
  }

  /** Reads the next segment. Returns false if the log cannot be salvaged. */
  addSegment(number: number, bytes: Uint8Array, isLast: boolean): boolean {
    const header = decodeSegmentHeader(bytes, number);
    const previous = this.#previousSegment;
    this.#previousSegment = { number, bytes: bytes.length };

    if ('reason' in header) {
      if (!header.isDamaged) return false;
      // A segment whose creation was not completed never had a record.
      if (isLast && bytes.length <= SEGMENT_HEADER_BYTES) return true;
      this.#markGap({ segment: number, offset: 0 });
    } else if (previous !== undefined && previous.bytes !== header.previousSegmentBytes) {
      // The size of the previous segment differs from the size stored in this header. A segment that is too short has
      // lost records, which is a gap. Damage cannot add records, so a segment that is too long makes the log
      // unsalvageable, unless the log is truncated at earlier damage anyway.
      if (previous.bytes > header.previousSegmentBytes && this.truncationPoint === undefined) return false;
      this.#markGap({ segment: previous.number, offset: previous.bytes });
    }

    if ('tag' in header) this.#tag = header.tag;
    return this.#addRecords(number, bytes, isLast);
  }

  #addRecords(number: number, bytes: Uint8Array, isLast: boolean): boolean {
    for (let start: number | undefined = SEGMENT_HEADER_BYTES; start !== undefined;) {
      const { records, end } = scanSegment(bytes, number, start);
      const foundRecords = this.truncationPoint === undefined ? this.recordsBefore : this.recordsAfter;
      for (const record of records) foundRecords.push(record);
      if (findContentEnd(bytes, end) === end) {
        this.#previousSegment = { number, bytes: end };
        return true;
      }

      // Invalid bytes can be a torn write only if they are the first ones, and lie in the last segment.
      const mayBeTorn = this.truncationPoint === undefined && isLast;
      const invalidRecord = { segment: number, offset: end, tag: this.#tag };
      if (mayBeTorn && classifyTail(bytes, invalidRecord) === 'torn') return false;
      this.#markGap({ segment: number, offset: end });
      start = findNextRecord(bytes, invalidRecord);
    }
    return true;
  }

  #markGap(gapStart: TruncationPoint): void {
    this.truncationPoint ??= gapStart;
    this.recordsAfter = [];
  }
}
