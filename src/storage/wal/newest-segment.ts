/**
 * Records which segment of the log is the newest. A log whose newest segments were deleted is still a valid log, so
 * nothing in its own folder could show the loss. The number is therefore the name of an empty file beside that folder:
 *
 * ```text
 * newest-segment.2     the marker
 * wal/000001.wal
 * wal/000002.wal
 * ```
 *
 * The marker names a segment only after that segment is durable, and before its first record is written. A crash can
 * therefore leave a segment that is newer than the marker, but never a marker without its segment. Moving the marker
 * is a rename, which is atomic and needs no space on a full disk.
 */

import { getParentPath, syncDirectoryOrFail, withFile } from '../files.ts';
import type { FileSystem } from '../fs.ts';
import { SEGMENT_HEADER_BYTES, decodeSegmentHeader, formatSegmentName } from './segment.ts';

const MARKER_PREFIX = 'newest-segment.';
const MARKER_PATTERN = /^newest-segment\.(0|[1-9]\d{0,8})$/;

/** Returns the number of the segment that the log in `directory` must reach, or 0 if none is recorded. */
export function readNewestSegment(fs: FileSystem, directory: string): number {
  return Math.max(0, ...listMarkers(fs, directory));
}

/**
 * Durably records the newest segment of the log in `directory`, or 0 for a log without segments. After resource
 * exhaustion the call may be repeated.
 */
export function recordNewestSegment(fs: FileSystem, directory: string, segment: number): void {
  const parent = getParentPath(directory);
  const getPath = (number: number): string => `${parent}/${MARKER_PREFIX}${number}`;

  // There are several markers only if one directory was copied over another.
  const markers = listMarkers(fs, directory);
  if (markers.length === 0) fs.open(getPath(segment), 'create').close();
  for (const marker of markers) {
    if (marker !== segment) fs.rename(getPath(marker), getPath(segment));
  }
  syncDirectoryOrFail(fs, parent);
}

/** A segment that the log must have, but that was deleted or emptied. */
export interface LostSegment {
  readonly name: string;
  /** What is wrong with the file, such as "it is missing". */
  readonly reason: string;
}

/** Returns the segment that the marker names, if the log in `directory` has lost it. Changes nothing. */
export function findLostSegment(fs: FileSystem, directory: string): LostSegment | undefined {
  const segment = readNewestSegment(fs, directory);
  if (segment === 0) return undefined;

  const name = formatSegmentName(segment);
  const path = `${directory}/${name}`;
  if (!fs.exists(path)) return { name, reason: 'it is missing' };

  // Without the marker, such a file would pass for a segment whose creation a crash has interrupted.
  const bytes = withFile(fs, path, 'read', (file) => file.read(0, SEGMENT_HEADER_BYTES + 1));
  const hasOnlyInvalidHeader = bytes.length <= SEGMENT_HEADER_BYTES && 'reason' in decodeSegmentHeader(bytes, segment);
  return hasOnlyInvalidHeader ? { name, reason: `it is truncated to ${bytes.length} bytes` } : undefined;
}

function listMarkers(fs: FileSystem, directory: string): readonly number[] {
  return fs.list(getParentPath(directory)).flatMap((name) => {
    const digits = MARKER_PATTERN.exec(name)?.[1];
    return digits === undefined ? [] : [Number(digits)];
  });
}
