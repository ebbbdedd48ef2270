/**
 * Runs a compaction, which merges tables into new ones. A compaction uses only its job and the disk, so it can run on
 * any thread. The new tables are orphans (files that the tree does not use) until the manifest lists them.
 */

import { at } from '../../lib/assert.ts';
import {
  CorruptionError,
  DiskDamageError,
  StorageError,
  getErrorMessage,
  getExhaustedResource,
} from '../../lib/errors.ts';
import type { FileSystem } from '../fs.ts';
import { BlockCache } from './block-cache.ts';
import { mergeRuns, dropCompacted } from './merge.ts';
import type { CompactionJob, CompactionResult, Run } from './table-format.ts';
import { writeTables } from './table-writer.ts';
import { Table } from './table.ts';

/** Runs a compaction in short steps. The generator removes its files if it fails or is ended with `return()`. */
export function* runCompaction(fs: FileSystem, job: CompactionJob): Generator<undefined, CompactionResult> {
  const { directory, inputs, compactedRevision, isDeepest } = job;

  /** The number of the table whose read threw an error. */
  let failedTableNumber = at(inputs, 0).fileNumber;
  function* readTable(table: Table): Run {
    try {
      yield* table.scanUncached();
    } catch (error) {
      failedTableNumber = table.meta.fileNumber;
      throw error;
    }
  }

  // Every block is read once, so none is cached.
  const cache = new BlockCache(0);
  const tables = inputs.map((meta) => new Table({ fs, directory, meta, cache }));

  try {
    const keptVersions = dropCompacted(mergeRuns(tables.map(readTable)), compactedRevision, isDeepest);
    const outputs = yield* writeTables(fs, keptVersions, { ...job.options, ...job });
    if (outputs.length > 0) fs.syncDirectory(directory);
    return { kind: 'done', outputs };
  } catch (error) {
    // Failures become plain results, because an error loses its class when it crosses to another thread.
    if (error instanceof DiskDamageError) {
      return { kind: 'damaged', tableNumber: failedTableNumber, message: error.message };
    }
    if (error instanceof CorruptionError) {
      return { kind: 'corrupt', tableNumber: failedTableNumber, message: error.message };
    }
    if (error instanceof StorageError) {
      return {
        kind: 'failed',
        exhaustedResource: getExhaustedResource(error),
        message: getErrorMessage(error),
      };
    }
    throw error;
  } finally {
    for (const table of tables) table.close();
  }
}
