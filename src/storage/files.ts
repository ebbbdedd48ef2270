/** Reads and durably replaces whole files. */

import { decodeUtf8 } from '../lib/bytes.ts';
import { CorruptionError, StorageError, getExhaustedResource } from '../lib/errors.ts';
import { runToEnd } from '../lib/run-to-end.ts';
import type { File, FileSystem } from './fs.ts';

/** The name suffix of unfinished files. A node may remove such files whenever it starts. */
export const TEMPORARY_SUFFIX = '.tmp';

/** Opens a file, passes it to `callback`, and closes it afterwards. */
export function withFile<T>(
  fs: FileSystem,
  path: string,
  mode: Parameters<FileSystem['open']>[1],
  callback: (file: File) => T,
): T {
  const file = fs.open(path, mode);
  try {
    return callback(file);
  } finally {
    file.close();
  }
}

export function readFile(fs: FileSystem, path: string): Uint8Array {
  return withFile(fs, path, 'read', (file) => file.read(0, file.size()));
}

export function readFileSize(fs: FileSystem, path: string): number {
  return withFile(fs, path, 'read', (file) => file.size());
}

/** Reads a small text file. Throws {@link CorruptionError} if it is not UTF-8. */
export function readTextFile(fs: FileSystem, path: string): string {
  const text = decodeUtf8(readFile(fs, path));
  if (text === undefined) throw new CorruptionError(`Cannot read "${path}": it is not UTF-8 text`);
  return text;
}

/** A large file is synced at this interval, so that its final sync is short. */
const SYNC_INTERVAL_BYTES = 1024 * 1024;

/**
 * Creates or replaces `directory/name` atomically, so that a crash leaves the old file or the complete new one. The
 * file is durable on return.
 */
export function replaceFile(fs: FileSystem, directory: string, name: string, chunks: Iterable<Uint8Array>): void {
  runToEnd(replaceInSteps(fs, directory, name, chunks));
}

/** Works like {@link replaceFile}, but writes one chunk per step. The first step only creates the temporary file. */
export function* replaceInSteps(
  fs: FileSystem,
  directory: string,
  name: string,
  chunks: Iterable<Uint8Array>,
): Generator<undefined, number> {
  const temporaryPath = `${directory}/${name}${TEMPORARY_SUFFIX}`;
  if (fs.exists(temporaryPath)) fs.remove(temporaryPath);
  const file = fs.open(temporaryPath, 'create');

  let offset = 0;
  let syncedOffset = 0;
  let isWritten = false;
  try {
    yield undefined;
    for (const chunk of chunks) {
      if (chunk.length > 0) file.write(chunk, offset);
      offset += chunk.length;
      if (offset - syncedOffset >= SYNC_INTERVAL_BYTES) {
        file.sync();
        syncedOffset = offset;
      }
      yield undefined;
    }
    file.sync();
    yield undefined;
    isWritten = true;
  } finally {
    if (!isWritten) discardUnfinishedFile(fs, file, temporaryPath);
  }

  file.close();
  fs.rename(temporaryPath, `${directory}/${name}`);
  fs.syncDirectory(directory);
  return offset;
}

/** Removes an unfinished file. Errors are ignored, so that they do not hide the error that interrupted the write. */
export function discardUnfinishedFile(fs: FileSystem, file: Pick<File, 'close'>, path: string): void {
  try {
    file.close();
    fs.remove(path);
  } catch {
    // The next start removes the leftover.
  }
}

/** Removes an unreferenced file, if it exists. If that fails, the next start removes the file. */
export function removeQuietly(fs: FileSystem, path: string): void {
  try {
    if (fs.exists(path)) fs.remove(path);
  } catch (error) {
    if (!(error instanceof StorageError)) throw error;
  }
}

/**
 * Syncs a directory, and makes sure that callers do not retry a failed sync. Callers retry if the cause of an error is
 * resource exhaustion, so the error is rethrown without its cause. Only a lack of file descriptors keeps its cause,
 * because the sync has not begun in that case.
 */
export function syncDirectoryOrFail(fs: FileSystem, directory: string): void {
  try {
    fs.syncDirectory(directory);
  } catch (error) {
    const isPermanent = error instanceof StorageError && getExhaustedResource(error) !== 'descriptors';
    throw isPermanent ? new StorageError(error.message) : error;
  }
}

/**
 * Wraps a file system so that `intercept` runs in place of every sync, of a file or a directory. It receives the real
 * sync, and the path of the file, which is undefined for a directory.
 */
export function interceptSyncs(fs: FileSystem, intercept: (sync: () => void, filePath?: string) => void): FileSystem {
  return {
    open: (path, mode) => {
      const file = fs.open(path, mode);
      if (mode === 'read') return file;
      return {
        write: (bytes, offset) => file.write(bytes, offset),
        read: (offset, length, buffer) => file.read(offset, length, buffer),
        size: () => file.size(),
        truncate: (size) => file.truncate(size),
        sync: () => intercept(() => file.sync(), path),
        close: () => file.close(),
      };
    },
    exists: (path) => fs.exists(path),
    list: (directory) => fs.list(directory),
    makeDirectory: (path) => fs.makeDirectory(path),
    rename: (from, to) => fs.rename(from, to),
    remove: (path) => fs.remove(path),
    freeBytes: (path) => fs.freeBytes(path),
    syncDirectory: (path) => intercept(() => fs.syncDirectory(path)),
  };
}

/** Returns the free space on the disk of a directory, or Infinity if the file system does not report it. */
export function readFreeBytes(fs: FileSystem, directory: string): number {
  try {
    return fs.freeBytes(directory);
  } catch (error) {
    if (!(error instanceof StorageError)) throw error;
    return Infinity;
  }
}

export function getParentPath(path: string): string {
  const trimmed = path.replace(/\/+$/, '');
  const slash = trimmed.lastIndexOf('/');
  if (slash < 0) return trimmed === '' && path !== '' ? '/' : '.';
  return slash === 0 ? '/' : trimmed.slice(0, slash);
}

/** Formats the reason for rejecting an undamaged file that has an older or newer format. */
export function describeOtherFormat(foundFormat: number, supportedFormat: number): string {
  const prefix = `it has format ${foundFormat}`;
  return foundFormat > supportedFormat
    ? `${prefix}, but this program supports only formats up to ${supportedFormat}; upgrade oxide-kv`
    : `${prefix} of an older oxide-kv, and this one needs format ${supportedFormat}; choose another directory`;
}

/**
 * An older or newer build wrote the data directory. This is not damage, so nothing in it may be repaired or discarded.
 */
export class OtherFormatError extends StorageError {
  /** @param reason the text from {@link describeOtherFormat} */
  constructor(path: string, reason: string) {
    super(`Cannot read "${path}": ${reason}`);
  }
}

/**
 * Runs a read that only serves to detect another format. Returns undefined if it fails for any other reason.
 *
 * @throws OtherFormatError
 */
export function probeFormat<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof OtherFormatError) throw error;
    return undefined;
  }
}
