/**
 * A state file holds everything in a checkpoint except the key-value versions, which are in the tables. It has the
 * format of a snapshot file (../snapshot-file.ts).
 */

import { CorruptionError } from '../../lib/errors.ts';
import type { Checkpoint } from '../checkpoint.ts';
import { crc32 } from '../checksum.ts';
import { withFile } from '../files.ts';
import type { FileSystem } from '../fs.ts';
import { SnapshotFile, encodeSnapshot } from '../snapshot-file.ts';
import { getStatePath } from './file-names.ts';
import type { StateFile } from './tree-state.ts';

/**
 * Writes a state file, about 64 KiB per step. The file is an orphan until the manifest lists it.
 *
 * @param number a file number that is not in use
 * @returns the file's description for the manifest. The file is synced, but the caller must still sync the directory.
 */
export function* writeStateFile(
  fs: FileSystem,
  directory: string,
  number: number,
  { meta, state }: Checkpoint,
): Generator<undefined, StateFile> {
  const file = fs.open(getStatePath(directory, number), 'create');
  let bytes = 0;
  let checksum = 0;
  try {
    for (const chunk of encodeSnapshot(meta, state)) {
      file.write(chunk, bytes);
      checksum = crc32(chunk, 0, chunk.length, checksum);
      bytes += chunk.length;
      yield undefined;
    }
    file.sync();
  } finally {
    file.close();
  }

  const { index, term } = meta;
  return { index, term, fileNumber: number, bytes, crc32: checksum };
}

/** Reads and verifies a state file. Throws {@link CorruptionError} unless it is the one that `expected` describes. */
export function readStateFile(fs: FileSystem, directory: string, expected: StateFile): Checkpoint {
  const path = getStatePath(directory, expected.fileNumber);
  const { index, term } = expected;
  return withFile(fs, path, 'read', (file) => {
    const snapshot = new SnapshotFile(file, {
      errorPrefix: `Cannot open checkpoint "${path}"`,
      expectedPosition: { index, term },
    });
    while (!snapshot.verifyNext());
    if (snapshot.totalBytes !== expected.bytes || snapshot.crc32 !== expected.crc32) {
      throw new CorruptionError(`Cannot open checkpoint "${path}": its size or checksum is not the expected one`);
    }
    return { meta: snapshot.meta, state: [...snapshot.lines()] };
  });
}
