/**
 * Writes a checkpoint. The memtable becomes a table of level 0, and the rest of the state machine goes into a state
 * file. One edit of the manifest adds both files, which makes the checkpoint atomic.
 */

import { ALL_KEYS } from '../../lib/key-range.ts';
import type { Checkpoint } from '../checkpoint.ts';
import { removeQuietly } from '../files.ts';
import { type MemoryEngine, VERSION_OVERHEAD_BYTES } from '../memory-engine.ts';
import { getStatePath } from './file-names.ts';
import { mergeRuns, dropCompacted } from './merge.ts';
import { writeStateFile } from './state-file.ts';
import { type Run, getTablePath } from './table-format.ts';
import { writeTables } from './table-writer.ts';
import type { Tree } from './tree.ts';

interface FlushOptions {
  readonly tree: Tree;
  /** The memtables are read-only, and sorted newest first. */
  readonly memtables: readonly MemoryEngine[];
  /** The compacted revision. Versions that a compaction to this revision would drop are not written. */
  readonly compactedRevision: number;
  readonly checkpoint: Checkpoint;
  /** Called for each version that is written or dropped, with its share of its memtable's `approximateBytes`. */
  readonly onProgress: (bytes: number) => void;
}

/**
 * Writes a checkpoint in steps for a `StepwiseCheckpointWriter`. If the generator fails or is aborted, it removes the
 * files that it wrote.
 */
export function* flushMemtables(options: FlushOptions): Generator<undefined, void> {
  const { tree, memtables, compactedRevision, checkpoint, onProgress } = options;
  const tableNumber = tree.reserveFileNumbers(2);
  yield undefined;

  const { fs, directory } = tree;
  const { blockBytes, bloomBitsPerKey } = tree.options;
  const stateNumber = tableNumber + 1;
  let isCommitting = false;
  try {
    const runs = memtables.map((memtable) => memtable.changes(ALL_KEYS, 0, Number.MAX_SAFE_INTEGER));
    const versions = reportProgress(mergeRuns(runs), onProgress);
    // Tombstones are kept, because they hide older versions in the tables.
    const metas = yield* writeTables(fs, dropCompacted(versions, compactedRevision, false), {
      directory,
      firstNumber: tableNumber,
      lastNumber: tableNumber,
      tableBytesMax: Infinity,
      blockBytes,
      bloomBitsPerKey,
    });
    const addedTables = metas.map((meta) => ({ level: 0, meta, compactedRevision: 0 }));
    yield undefined;

    const stateFile = yield* writeStateFile(fs, directory, stateNumber, checkpoint);
    // Each sync is a step of its own. On a slow disk, several in a row would keep the node from its input for an
    // election timeout.
    yield undefined;
    fs.syncDirectory(directory);
    yield undefined;

    // The manifest may name the files only now that they are durable.
    isCommitting = true;
    tree.commit({
      added: addedTables,
      removed: [],
      checkpoint: stateFile,
      compactedRevision: Math.max(compactedRevision, tree.state.compactedRevision),
    });
  } finally {
    // After a failed commit the manifest may refer to the files, so the tree decides when to remove them.
    if (!isCommitting) {
      removeQuietly(fs, getTablePath(directory, tableNumber));
      removeQuietly(fs, getStatePath(directory, stateNumber));
    }
  }
}

function* reportProgress(run: Run, onProgress: FlushOptions['onProgress']): Run {
  for (const version of run) {
    onProgress(VERSION_OVERHEAD_BYTES + version.key.length + version.value.length);
    yield version;
  }
}
