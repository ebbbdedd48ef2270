/**
 * The snapshot files of a node (snapshot-file.ts has the format):
 *
 * ```text
 * snapshots/snapshot-00000000000000001234.jsonl
 * ```
 *
 * A file gets this name only when it is complete and durable. A damaged newest snapshot is an error. An older snapshot
 * cannot be used instead, because the log entries after the older snapshot may have been compacted. Incoming snapshots
 * have other names (incoming-snapshot.ts).
 */

import { assert } from '../lib/assert.ts';
import { StorageError } from '../lib/errors.ts';
import type { SnapshotIdentity } from './checkpoint.ts';
import { TEMPORARY_SUFFIX, replaceInSteps, syncDirectoryOrFail } from './files.ts';
import type { FileSystem } from './fs.ts';
import { IncomingSnapshot, parseIncomingIndex, formatIncomingName } from './incoming-snapshot.ts';
import { SnapshotFile, type SnapshotFields, encodeSnapshot } from './snapshot-file.ts';

export class SnapshotStore {
  readonly #fs: FileSystem;
  readonly #directory: string;

  /** Opens the store in an existing directory, and removes temporary files and obsolete incoming snapshots. */
  constructor(options: { readonly fs: FileSystem; readonly directory: string }) {
    this.#fs = options.fs;
    this.#directory = options.directory;
    for (const name of this.#fs.list(this.#directory)) {
      if (name.endsWith(TEMPORARY_SUFFIX)) this.#fs.remove(`${this.#directory}/${name}`);
    }
    this.#removeObsoleteIncoming();
    this.#fs.syncDirectory(this.#directory);
  }

  /** Lists the indexes of the snapshots on disk in ascending order, without verifying the files. */
  listIndexes(): readonly number[] {
    const indexes: number[] = [];
    for (const name of this.#fs.list(this.#directory)) {
      if (name.startsWith('.') || name.endsWith(TEMPORARY_SUFFIX)) continue;
      if (parseIncomingIndex(name) !== undefined) continue;

      const index = parseSnapshotIndex(name);
      if (index === undefined) {
        throw new StorageError(
          `Cannot open snapshots "${this.#directory}": "${name}" does not belong there; move it away`,
        );
      }
      indexes.push(index);
    }
    return indexes; // The names are zero-padded, so they sort by index.
  }

  /**
   * Writes a snapshot in steps for {@link StepwiseCheckpointWriter}, and then removes the previous snapshot. Only one
   * snapshot may be written at a time. After a failure the previous snapshot is unchanged. Returns the size of the
   * file.
   *
   * @param state the serialized state machine, as lines of well-formed text without line breaks
   * @param versions the encoded key-value versions, in batches of lines; each step writes one batch
   */
  *save(
    meta: SnapshotFields,
    state: readonly string[],
    versions?: Iterable<readonly string[]>,
  ): Generator<undefined, number> {
    assert(Number.isSafeInteger(meta.index) && meta.index >= 0, 'Snapshot index out of range');
    const bytes = yield* replaceInSteps(
      this.#fs,
      this.#directory,
      formatSnapshotName(meta.index),
      encodeSnapshot(meta, state, versions),
    );
    this.#removeOldSnapshots();
    return bytes;
  }

  /**
   * Opens a snapshot file without verifying it, or returns undefined if it does not exist. The caller must close the
   * file.
   */
  open(index: number): SnapshotFile | undefined {
    const path = `${this.#directory}/${formatSnapshotName(index)}`;
    if (!this.#fs.exists(path)) return undefined;

    const file = this.#fs.open(path, 'read');
    try {
      return new SnapshotFile(file, {
        errorPrefix: `Cannot open snapshot "${path}"`,
        expectedPosition: { index },
      });
    } catch (error) {
      file.close();
      throw error;
    }
  }

  /**
   * Begins to receive a snapshot from a peer, or continues an earlier attempt. Other incoming snapshots are deleted.
   */
  receive(identity: SnapshotIdentity): IncomingSnapshot {
    this.#removeIncoming((_index, name) => name !== formatIncomingName(identity));
    return new IncomingSnapshot(this.#fs, this.#directory, identity);
  }

  /**
   * Installs a snapshot that was received and verified. It is durable on return, and a failure leaves the older
   * snapshots unchanged. The call may be retried after resource exhaustion.
   *
   * @returns the verified file, which the caller reads and closes
   */
  install(incoming: IncomingSnapshot): SnapshotFile {
    assert(incoming.verify().kind === 'valid', 'Only a verified snapshot can be installed');

    // An earlier attempt may have renamed the file already.
    if (this.#fs.exists(incoming.path)) {
      this.#fs.rename(incoming.path, `${this.#directory}/${formatSnapshotName(incoming.identity.index)}`);
    }
    // A failed sync must not be retried, because a second sync might report success without writing anything.
    syncDirectoryOrFail(this.#fs, this.#directory);

    this.#removeOldSnapshots();
    return incoming.takeFile();
  }

  /** Deletes all snapshots but the newest. If that fails, they are deleted when the next snapshot is complete. */
  #removeOldSnapshots(): void {
    try {
      for (const index of this.listIndexes().slice(0, -1)) {
        this.#fs.remove(`${this.#directory}/${formatSnapshotName(index)}`);
      }
      this.#removeObsoleteIncoming();
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
    }
  }

  /** Removes incoming snapshots that are no newer than the newest local snapshot. */
  #removeObsoleteIncoming(): void {
    const newestIndex = this.listIndexes().at(-1) ?? 0;
    this.#removeIncoming((index) => index <= newestIndex);
  }

  #removeIncoming(isObsolete: (index: number, name: string) => boolean): void {
    for (const name of this.#fs.list(this.#directory)) {
      const index = parseIncomingIndex(name);
      if (index !== undefined && isObsolete(index, name)) this.#fs.remove(`${this.#directory}/${name}`);
    }
  }
}

function formatSnapshotName(index: number): string {
  return `snapshot-${String(index).padStart(20, '0')}.jsonl`;
}

export function parseSnapshotIndex(name: string): number | undefined {
  const digits = /^snapshot-(\d{20})\.jsonl$/.exec(name)?.[1];
  const index = Number(digits);
  return digits !== undefined && Number.isSafeInteger(index) ? index : undefined;
}
