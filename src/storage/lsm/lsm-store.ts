/**
 * Stores checkpoints of the on-disk engine. Writing a checkpoint flushes the memtable, sending one streams the existing
 * files, and installing one switches the manifest to the received files. The node's log is the write-ahead log.
 *
 * ```text
 * lsm/CURRENT, lsm/MANIFEST-000007     the files in use (manifest.ts)
 * lsm/000123.sst                       tables (table-writer.ts)
 * lsm/000124.state                     a checkpoint without its versions (state-file.ts)
 * lsm/incoming-…                       a checkpoint that is being received (incoming-files.ts)
 * ```
 */

import { assert } from '../../lib/assert.ts';
import {
  type IncomingCheckpoint,
  type CheckpointWriter,
  type CheckpointStore,
  type Checkpoint,
  type SnapshotIdentity,
  isSameIdentity,
} from '../checkpoint.ts';
import { getParentPath, removeQuietly } from '../files.ts';
import type { FileSystem } from '../fs.ts';
import type { SnapshotFields } from '../snapshot-file.ts';
import { LsmCheckpointSource } from './checkpoint-source.ts';
import { findIncomingFiles } from './incoming-files.ts';
import { IncomingLsmCheckpoint, discardIncomingFiles } from './incoming-tables.ts';
import { EMPTY_LEVELS, applyLevelsEdit, sumTableBytes } from './levels.ts';
import { LsmEngine } from './lsm-engine.ts';
import { scrubTree } from './scrub.ts';
import { readStateFile } from './state-file.ts';
import { type Compactor, DEFAULT_LSM_OPTIONS, type LsmOptions } from './table-format.ts';
import { Tree } from './tree.ts';

interface LsmStoreOptions {
  readonly fs: FileSystem;
  /** The directory is created if it does not exist. It must not contain other files. */
  readonly directory: string;
  /** Defaults to {@link DEFAULT_LSM_OPTIONS}. */
  readonly options?: LsmOptions;
  /** Runs compactions on another thread. Without one, the engine runs them on this thread, in short steps. */
  readonly compactor?: Compactor | undefined;
  /** A new manifest is started when the edits in the current manifest reach this size. */
  readonly manifestEditBytesMax?: number;
}

export class LsmStore implements CheckpointStore {
  readonly engine: LsmEngine;
  newestCheckpoint: Checkpoint | undefined;
  readonly #tree: Tree;
  #incoming: IncomingLsmCheckpoint | undefined;

  /**
   * Opens or creates a store. Tables are opened on demand, so that a large store opens as fast as a small one.
   *
   * @throws CorruptionError if a file is damaged, StorageError if the disk fails or a file has a newer format
   */
  constructor(options: LsmStoreOptions) {
    const { fs, directory, compactor, manifestEditBytesMax } = options;
    if (!fs.exists(directory)) {
      fs.makeDirectory(directory);
      fs.syncDirectory(getParentPath(directory));
    }

    this.#tree = new Tree({ fs, directory, options: options.options ?? DEFAULT_LSM_OPTIONS, manifestEditBytesMax });
    try {
      const { checkpoint } = this.#tree.state;
      if (checkpoint !== undefined) this.newestCheckpoint = readStateFile(fs, directory, checkpoint);
    } catch (error) {
      this.#tree.close();
      throw error;
    }

    this.engine = new LsmEngine(this.#tree, compactor);
  }

  get mayHaveLostNewerCheckpoint(): boolean {
    return this.#tree.hadTornManifest;
  }

  get isCheckpointDue(): boolean {
    return this.engine.isFlushDue;
  }

  get fileBytes(): number {
    const { levels, checkpoint } = this.#tree.state;
    return levels.reduce((bytes, tables) => bytes + sumTableBytes(tables), checkpoint?.bytes ?? 0);
  }

  beginCheckpoint(meta: SnapshotFields, state: Iterable<string>): CheckpointWriter {
    assert(meta.index >= (this.newestCheckpoint?.meta.index ?? 0), 'The checkpoint index must not decrease');
    assert(!('format' in meta || 'stateLines' in meta), 'The store adds these fields itself');
    return this.engine.beginFlush(meta, state, (checkpoint) => {
      this.newestCheckpoint = checkpoint;
    });
  }

  openSource(): LsmCheckpointSource {
    assert(this.newestCheckpoint !== undefined, 'Expected a checkpoint to send');
    return new LsmCheckpointSource(this.#tree);
  }

  scrub(): Generator<number, void> {
    return scrubTree(this.#tree);
  }

  renewWithNextCheckpoint(): void {
    this.#tree.renewManifestWithNextEdit();
  }

  receive(identity: SnapshotIdentity): IncomingCheckpoint {
    const tree = this.#tree;
    this.#incoming?.close();

    let resumedFiles;
    for (const files of findIncomingFiles(tree.fs, tree.directory, tree.state)) {
      if (isSameIdentity(identity, files.identity)) resumedFiles = files;
      else discardIncomingFiles(tree, files);
    }

    this.#incoming = new IncomingLsmCheckpoint(tree, identity, resumedFiles);
    return this.#incoming;
  }

  install(incoming: IncomingCheckpoint): Checkpoint {
    assert(incoming instanceof IncomingLsmCheckpoint, 'Expected a checkpoint that this store received');
    assert(incoming.identity.index > (this.newestCheckpoint?.meta.index ?? -1), 'The checkpoint index must increase');

    const { tables, stateFile, checkpoint, headerPath } = incoming.takeFiles();
    const levels = applyLevelsEdit(EMPTY_LEVELS, { added: tables, removed: [] });
    if (typeof levels === 'string') assert(false, `A verified checkpoint has invalid tables: ${levels}`);

    // The engine is suspended first, so that it cannot edit the manifest until the installation has succeeded. If
    // `replace()` fails, the next successful edit deletes the files that `replace()` tried to add. A flush or a
    // compaction would thus delete the received files before the installation is retried.
    this.engine.suspend();
    this.#tree.replace({ levels, checkpoint: stateFile, compactedRevision: 0 });
    this.engine.resumeAfterInstall();

    this.newestCheckpoint = checkpoint;
    removeQuietly(this.#tree.fs, headerPath);
    return checkpoint;
  }

  removeOrphans(): void {
    this.#tree.removeOrphans();
  }

  close(): void {
    this.engine.close();
    this.#incoming?.close();
    this.#tree.close();
  }
}
