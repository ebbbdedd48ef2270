/**
 * Reads and atomically writes small JSON files that are protected by a checksum. Such a file has one line. Its last field, called
 * the seal, is the CRC-32 of all bytes before that field:
 *
 * `{"format":3,…,"crc32":"1a2b3c4d"}`
 */
import { toLatin1, decodeUtf8, encodeUtf8 } from '../lib/bytes.ts';
import { crc32 } from './checksum.ts';
import { CorruptionError, StorageError } from '../lib/errors.ts';
import { type Validator, tryValidate, expectObject, parseJson } from '../lib/validate.ts';
import { describeNewerFormat, readFile, replaceFile } from './files.ts';
import type { FileSystem } from './fs.ts';
import { formatHex32 } from './wal/record.ts';

export const SEALED_FORMAT = 3;
const SEAL_PATTERN = /^,"crc32":"([0-9a-f]{8})"\}\n$/;
const SEAL_LENGTH = ',"crc32":"00000000"}\n'.length;

/** Writes `fields` to `directory/name`, atomically and durably. */
export function writeSealedJson(
  fs: FileSystem,
  directory: string,
  name: string,
  fields: Readonly<Record<string, unknown>>,
): void {
  const unclosedJson = JSON.stringify({ format: SEALED_FORMAT, ...fields }).slice(0, -1);
  const seal = `,"crc32":"${formatHex32(crc32(encodeUtf8(unclosedJson)))}"}\n`;
  replaceFile(fs, directory, name, [encodeUtf8(unclosedJson), encodeUtf8(seal)]);
}

/**
 * Reads a file that {@link writeSealedJson} wrote, and validates its fields.
 *
 * @throws CorruptionError if the file is damaged, StorageError if it has a newer format
 */
export function readSealedJson<T>(fs: FileSystem, path: string, validate: Validator<T>): T {
  const bytes = readFile(fs, path);
  const sealOffset = bytes.length - SEAL_LENGTH;
  const [, expectedChecksum] = SEAL_PATTERN.exec(toLatin1(bytes.subarray(Math.max(0, sealOffset)))) ?? [];
  // The checksum is verified first, because the fields of a damaged file cannot be trusted.
  if (expectedChecksum !== undefined) {
    const actual = formatHex32(crc32(bytes.subarray(0, sealOffset)));
    if (actual !== expectedChecksum)
      throw createCorruptionError(path, `checksum is ${actual}, expected ${expectedChecksum}`);
  }
  const text = decodeUtf8(bytes);
  if (text === undefined) throw createCorruptionError(path, 'it is not UTF-8 text');
  const parsedObject = tryValidate(expectObject, parseJson(text));
  if (parsedObject === undefined) throw createCorruptionError(path, 'it is not a JSON object');
  const { format, crc32: _, ...fields } = parsedObject;
  if (typeof format === 'number' && format > SEALED_FORMAT)
    throw new StorageError(`Cannot read "${path}": ${describeNewerFormat(format, SEALED_FORMAT)}`);
  if (expectedChecksum === undefined || format !== SEALED_FORMAT)
    throw createCorruptionError(path, 'it does not end with its checksum');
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
