/**
 * Reads and atomically writes small JSON files that are protected by a checksum. Such a file has one line. Its last
 * field, called the trailer, is the CRC-32 of all bytes before that field:
 *
 * `{"format":9,…,"crc32":"1a2b3c4d"}`
 */

import { toLatin1, decodeUtf8, encodeUtf8, formatHex32 } from '../lib/bytes.ts';
import { CorruptionError } from '../lib/errors.ts';
import { type Validator, tryValidate, expectObject, parseJson } from '../lib/validate.ts';
import { crc32 } from './checksum.ts';
import { OtherFormatError, describeOtherFormat, readFile, replaceFile } from './files.ts';
import type { FileSystem } from './fs.ts';

export const JSON_FILE_FORMAT = 9;
const TRAILER_PATTERN = /^,"crc32":"([0-9a-f]{8})"\}\n$/;
const TRAILER_LENGTH = ',"crc32":"00000000"}\n'.length;

/** Writes `fields` to `directory/name`, atomically and durably. */
export function writeChecksummedJson(
  fs: FileSystem,
  directory: string,
  name: string,
  fields: Readonly<Record<string, unknown>>,
): void {
  const unclosedJson = JSON.stringify({ format: JSON_FILE_FORMAT, ...fields }).slice(0, -1);
  const trailer = `,"crc32":"${formatHex32(crc32(encodeUtf8(unclosedJson)))}"}\n`;
  replaceFile(fs, directory, name, [encodeUtf8(unclosedJson), encodeUtf8(trailer)]);
}

/**
 * Reads a file that {@link writeChecksummedJson} wrote, and validates its fields.
 *
 * @throws CorruptionError if the file is damaged, StorageError if it has another format
 */
export function readChecksummedJson<T>(fs: FileSystem, path: string, validate: Validator<T>): T {
  const bytes = readFile(fs, path);
  const trailerOffset = bytes.length - TRAILER_LENGTH;
  const trailer = toLatin1(bytes.subarray(Math.max(0, trailerOffset)));
  const [, expectedChecksum] = TRAILER_PATTERN.exec(trailer) ?? [];

  // The checksum is verified first, because the fields of a damaged file cannot be trusted.
  if (expectedChecksum !== undefined) {
    const actual = formatHex32(crc32(bytes.subarray(0, trailerOffset)));
    if (actual !== expectedChecksum) {
      throw createCorruptionError(path, `checksum is ${actual}, expected ${expectedChecksum}`);
    }
  }

  const text = decodeUtf8(bytes);
  if (text === undefined) throw createCorruptionError(path, 'it is not UTF-8 text');
  const parsedObject = tryValidate(expectObject, parseJson(text));
  if (parsedObject === undefined) throw createCorruptionError(path, 'it is not a JSON object');

  // Another format may have another trailer, so the format is reported before a missing checksum.
  const { format, crc32: _, ...fields } = parsedObject;
  if (typeof format === 'number' && format !== JSON_FILE_FORMAT) {
    throw new OtherFormatError(path, describeOtherFormat(format, JSON_FILE_FORMAT));
  }
  if (expectedChecksum === undefined || format !== JSON_FILE_FORMAT) {
    throw createCorruptionError(path, 'it does not end with its checksum');
  }

  try {
    return validate(fields, 'it');
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    throw createCorruptionError(path, error.message);
  }
}

function createCorruptionError(path: string, reason: string): CorruptionError {
  return new CorruptionError(`Cannot read "${path}": ${reason}`);
}
