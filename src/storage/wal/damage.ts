/**
 * Salvages a write-ahead log that recovery rejects as damaged. It finds the intact records before the damage, and those after it,
 * which prove the damage and show how far the log went. A node may continue with the records before the damage only if it knows
 * how far its log went, and its peers have the lost entries (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based
 * Storage", FAST 2018).
 */
import { StorageError } from '../../lib/errors.ts';
import { getParentPath, readFile, replaceFile } from '../files.ts';
import type { FileSystem } from '../fs.ts';
import { rewriteAndTruncate, listSegmentNumbers } from './recovery.ts';
import {
  SEARCH_BYTES_MAX,
  SEGMENT_HEADER_BYTES,
  decodeSegmentHeader,
  findContentEnd,
  findRecord,
  classifyTail,
  scanSegment,
  formatSegmentName,
} from './segment.ts';
import type { WalRecord } from './segment.ts';

/** At most this many damaged segments are kept for manual inspection. The oldest are deleted first. */
const QUARANTINED_FILES_MAX = 8;

/** The position at which a damaged log is truncated. */
export interface TruncationPoint {
  readonly segment: number;
  /** The end of the last valid record. 0 means that the whole segment is removed. */
  readonly offset: number;
}

export interface WalDamage {
  readonly place: TruncationPoint;
  /** All records before the damage. */
  readonly before: readonly WalRecord[];
  /** The last records of the log. There is at least one, and no gap lies between or after them. */
  readonly newest: readonly WalRecord[];
}

/**
 * Examines a log that recovery has refused, and changes nothing.
 *
 * @returns undefined when no later record proves the damage, or when the last record may be damaged
 * @throws CorruptionError when a whole segment is missing, StorageError when the log cannot be read
 */
export function findDamage(fs: FileSystem, directory: string): WalDamage | undefined {
  const search = new DamageSearch();
  const numbers = listSegmentNumbers(fs, directory);
  const last = numbers.at(-1);
  for (const number of numbers) {
    const bytes = readFile(fs, `${directory}/${formatSegmentName(number)}`);
    if (!search.addSegment(number, bytes, number === last)) return undefined;
  }
  const { place, before, newest } = search;
  return place === undefined || newest.length === 0 ? undefined : { place, before, newest };
}

/**
 * Durably truncates the log at the truncation point, and moves the later segments to the quarantine directory, which this
 * function creates. The damaged segment is copied there if there is space. If a crash interrupts this call, repeating the call
 * completes it.
 */
export function quarantineDamage(
  fs: FileSystem,
  log: { readonly directory: string; readonly aside: string; readonly place: TruncationPoint },
): void {
  const { directory, aside, place } = log;
  fs.makeDirectory(aside);
  // The new directory is made durable first. Otherwise a power cut could lose it, along with everything moved there.
  fs.syncDirectory(getParentPath(aside));
  const name = formatSegmentName(place.segment);
  const path = `${directory}/${name}`;
  if (place.offset > 0) copyDamagedSegment(fs, log);
  // The segments are moved newest first, and each move is made durable before the next, so that a crash leaves no gap.
  const laterSegments = listSegmentNumbers(fs, directory).filter((number) =>
    place.offset > 0 ? number > place.segment : number >= place.segment,
  );
  for (const number of laterSegments.toReversed()) {
    fs.rename(`${directory}/${formatSegmentName(number)}`, `${aside}/${formatSegmentName(number)}`);
    fs.syncDirectory(aside);
    fs.syncDirectory(directory);
  }
  if (place.offset > 0) rewriteAndTruncate(fs, path, { from: place.offset, to: place.offset });
  for (const oldest of fs.list(aside).slice(0, -QUARANTINED_FILES_MAX)) fs.remove(`${aside}/${oldest}`);
  fs.syncDirectory(aside);
}

/** Copies the segment that is about to be truncated, for manual inspection. */
function copyDamagedSegment(
  fs: FileSystem,
  log: { readonly directory: string; readonly aside: string; readonly place: TruncationPoint },
): void {
  const name = formatSegmentName(log.place.segment);
  const bytes = readFile(fs, `${log.directory}/${name}`);
  if (bytes.length <= log.place.offset) return;
  try {
    replaceFile(fs, log.aside, name, [bytes]);
  } catch (error) {
    if (!(error instanceof StorageError) || !error.isResourceExhausted) throw error;
  }
}

/** Reads all segments, and keeps the records before the first gap and after the last one. */
class DamageSearch {
  place: TruncationPoint | undefined;
  readonly before: WalRecord[] = [];
  newest: WalRecord[] = [];
  #previous: { readonly number: number; readonly bytes: number } | undefined;
  readonly #budget = { bytesLeft: SEARCH_BYTES_MAX };

  /** Reads the next segment. Returns false if the log cannot be salvaged. */
  addSegment(number: number, bytes: Uint8Array, isLast: boolean): boolean {
    const header = decodeSegmentHeader(bytes, number);
    const previous = this.#previous;
    this.#previous = { number, bytes: bytes.length };
    if ('reason' in header) {
      if (!header.damaged) return false;
      // A segment whose creation was not completed never had a record.
      if (isLast && bytes.length <= SEGMENT_HEADER_BYTES) return true;
      this.#recordGap({ segment: number, offset: 0 });
    } else if (previous !== undefined && previous.bytes !== header.previousBytes) {
      // The previous segment is not the size that this header records. Damage can remove records from its end, but cannot add
      // any.
      if (previous.bytes > header.previousBytes && this.place === undefined) return false;
      this.#recordGap({ segment: previous.number, offset: previous.bytes });
    }
    return this.#addRecords(number, bytes, isLast);
  }

  #addRecords(number: number, bytes: Uint8Array, isLast: boolean): boolean {
    for (let start: number | undefined = SEGMENT_HEADER_BYTES; start !== undefined;) {
      const { records, end } = scanSegment(bytes, number, start);
      for (const record of records) (this.place === undefined ? this.before : this.newest).push(record);
      if (findContentEnd(bytes, end) === end) {
        this.#previous = { number, bytes: end };
        return true;
      }
      const verdict = this.place !== undefined || !isLast ? undefined : classifyTail(bytes, number, end);
      if (verdict === 'torn' || verdict?.isProven === false) return false;
      this.#recordGap({ segment: number, offset: end });
      start = findRecord(bytes, { segment: number, offset: end + 1, syncedMin: 0 }, this.#budget);
    }
    return this.#budget.bytesLeft >= 0;
  }

  #recordGap(place: TruncationPoint): void {
    this.place ??= place;
    this.newest = [];
  }
}
