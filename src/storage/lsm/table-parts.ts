/** Reads and checks the parts of a table that are not data blocks. */
import { describeNewerFormat } from '../files.ts';
import { equalBytes, readUint64 } from '../../lib/bytes.ts';
import { StorageError } from '../../lib/errors.ts';
import type { File } from '../fs.ts';
import { hex32 } from '../wal/record.ts';
import { type BlockHandle, computeBlockChecksum, createDamageError, createCorruptionError } from './block.ts';
import type { Properties } from './table-format.ts';
import { FOOTER_BYTES, TABLE_FORMAT, TABLE_MAGIC } from './table-writer.ts';

export interface Footer {
  readonly filterAt: number;
  readonly indexAt: number;
  readonly propertiesAt: number;
  readonly footerAt: number;
}

/** Reads the footer. Throws {@link CorruptionError} for damage, {@link StorageError} for an unknown format. */
export function readFooter(file: File, path: string, size: number): Footer {
  const footerAt = size - FOOTER_BYTES;
  if (footerAt <= 0) throw createDamageError(path, 0, `it has only ${size} bytes`);
  const bytes = file.read(footerAt, FOOTER_BYTES);
  if (bytes.length !== FOOTER_BYTES) throw createDamageError(path, footerAt, 'its footer is cut off');
  if (!equalBytes(bytes.subarray(40), TABLE_MAGIC))
    throw createDamageError(path, footerAt + 40, 'it does not end with the magic bytes of a table');
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const expected = view.getUint32(36, true);
  const actual = computeBlockChecksum(bytes, 0, 36, footerAt);
  if (actual !== expected) {
    throw createDamageError(
      path,
      footerAt,
      `checksum of the footer is ${hex32(actual)}, expected ${hex32(expected)}`,
    );
  }
  const format = view.getUint32(32, true);
  if (format !== TABLE_FORMAT) {
    throw new StorageError(`Cannot open table "${path}": ${describeNewerFormat(format, TABLE_FORMAT)}`);
  }
  const filterAt = readUint64(view, 0);
  const indexAt = readUint64(view, 8);
  const propertiesAt = readUint64(view, 16);
  const isOrdered = filterAt < indexAt && indexAt < propertiesAt && propertiesAt < footerAt;
  if (!isOrdered || readUint64(view, 24) !== size)
    throw createCorruptionError(path, footerAt, 'its parts are out of bounds');
  return { filterAt, indexAt, propertiesAt, footerAt };
}

/** Checks that the data blocks fill the file from its start to the filter. Throws {@link CorruptionError}. */
export function checkHandles(
  handles: readonly BlockHandle[],
  end: number,
  path: string,
  indexAt: number,
): void {
  let expected = 0;
  for (const { offset, bytes } of handles) {
    if (offset !== expected)
      throw createCorruptionError(path, indexAt, 'its blocks do not follow each other');
    expected += bytes;
  }
  if (expected !== end) throw createCorruptionError(path, indexAt, 'its blocks do not reach the filter');
}

/** Throws {@link CorruptionError} for a valid file that is not the one in the manifest. */
export function compareProperties(
  expected: Properties,
  found: Properties,
  path: string,
  offset: number,
): void {
  for (const name of [
    'blocks',
    'versions',
    'obsolete',
    'revisionMin',
    'revisionMax',
    'first',
    'last',
  ] as const) {
    if (found[name] === expected[name]) continue;
    const reason = `${name} is ${JSON.stringify(found[name])}, expected ${JSON.stringify(expected[name])}`;
    throw createCorruptionError(path, offset, reason);
  }
}
