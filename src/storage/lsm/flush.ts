/**
 * Writes a checkpoint: the memtable becomes a table of level 0, and the state a file of its own. One edit of the manifest names
 * both, which makes the checkpoint atomic.
 */
import { EVERYTHING } from '../../lib/key-range.ts';
import type { Checkpoint } from '../checkpoint.ts';
import { removeQuietly } from '../files.ts';
import type { MemoryEngine } from '../memory-engine.ts';
import { statePath } from './file-names.ts';
import { mergeRuns, withinHorizon } from './merge.ts';
import { writeStateFile } from './state-file.ts';
import { tablePath } from './table-format.ts';
import { writeTables } from './table-writer.ts';
import type { Tree } from './tree.ts';

/** The input of a flush. */
export interface FlushOptions {
  readonly tree: Tree;
  /** Read-only, newest first. */
  readonly memtables: readonly MemoryEngine[];
  /** Compacted history is not written. */
  readonly horizon: number;
  readonly checkpoint: Checkpoint;
}

/** The steps for {@link CheckpointSteps}. After a failure or an early end it removes its files. */
export function* flush(options: FlushOptions): Generator<undefined, void> {
  const { tree, memtables, horizon, checkpoint } = options;
  const tableNumber = tree.reserve(2);
  yield undefined;
  const { fs, directory } = tree;
  const { blockBytes, bloomBitsPerKey } = tree.options;
  const stateNumber = tableNumber + 1;
  let isCommitting = false;
  try {
    const runs = memtables.map((memtable) => memtable.changes(EVERYTHING, 0, Number.MAX_SAFE_INTEGER));
    // Tombstones stay: they hide older versions in the tables.
    const metas = yield* writeTables(fs, withinHorizon(mergeRuns(runs), horizon, false), {
      directory,
      firstNumber: tableNumber,
      lastNumber: tableNumber,
      tableBytesMax: Infinity,
      blockBytes,
      bloomBitsPerKey,
    });
    const added = metas.map((meta) => ({ level: 0, meta, horizon: 0 }));
    yield undefined;
    const stateFile = yield* writeStateFile(fs, directory, stateNumber, checkpoint);
    fs.syncDirectory(directory);
    isCommitting = true;
    tree.commit({
      added,
      removed: [],
      checkpoint: stateFile,
      horizon: Math.max(horizon, tree.state.horizon),
    });
  } finally {
    // After a failed commit the manifest may name the files: then the tree decides about them.
    if (!isCommitting) {
      removeQuietly(fs, tablePath(directory, tableNumber));
      removeQuietly(fs, statePath(directory, stateNumber));
    }
  }
}
