/** Verifies the files of a tree for the scrubber (node/recovery/scrubber.ts). */
import { DiskDamageError, SnapshotDamageError } from '../../lib/errors.ts';
import { crc32 } from '../checksum.ts';
import { withFile } from '../files.ts';
import { SNAPSHOT_SLICE_BYTES } from '../snapshot-file.ts';
import { getStatePath } from './file-names.ts';
import { iterateTables } from './levels.ts';
import { type TableMeta, getTablePath } from './table-format.ts';
import type { Tree } from './tree.ts';

/** Implements `CheckpointStore.scrub`. */
export function* scrubTree(tree: Tree): Generator<number, void> {
  const { levels, checkpoint } = tree.state;
  if (checkpoint === undefined) return;

  for (const { meta } of iterateTables(levels)) {
    yield* scrubFile(tree, getTablePath(tree.directory, meta.fileNumber), meta, DiskDamageError);
  }
  yield* scrubFile(tree, getStatePath(tree.directory, checkpoint.fileNumber), checkpoint, SnapshotDamageError);
  tree.scrubManifest();
}

/**
 * Compares a file with its checksum in the manifest, and throws `DamageError` if they differ. The file is neither
 * pinned nor kept open, so a slow pass holds no disk space and no descriptor. If the file leaves the tree, the rest is
 * skipped.
 */
function* scrubFile(
  tree: Tree,
  path: string,
  expected: Pick<TableMeta, 'fileNumber' | 'bytes' | 'crc32'>,
  DamageError: typeof DiskDamageError,
): Generator<number, void> {
  let checksum = 0;
  for (let offset = 0; offset < expected.bytes && tree.hasFile(expected.fileNumber); offset += SNAPSHOT_SLICE_BYTES) {
    // The last slice includes a byte more than expected, so that a file that has grown fails too.
    const isLast = offset + SNAPSHOT_SLICE_BYTES >= expected.bytes;
    const length = isLast ? expected.bytes - offset + 1 : SNAPSHOT_SLICE_BYTES;
    const slice = withFile(tree.fs, path, 'read', (file) => file.read(offset, length));
    checksum = crc32(slice, 0, slice.length, checksum);
    yield length;
  }

  const isDamaged = checksum !== expected.crc32 && tree.hasFile(expected.fileNumber);
  if (isDamaged) throw new DamageError(`"${path}" fails its checksum`);
}
