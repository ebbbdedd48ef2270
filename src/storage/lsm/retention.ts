/**
 * Deletes files that the tree no longer uses, once no reader can still read them. Each change of the tree begins a new
 * epoch. A reader acquires the current epoch when it begins, and the files of that epoch are not deleted until the
 * reader releases it.
 */

import { assert } from '../../lib/assert.ts';

/** A file that the tree no longer uses. */
export interface UnusedFile {
  /** The epoch in which the file became part of the tree. Readers from earlier epochs do not use it. */
  readonly addedEpoch: number;
  readonly remove: () => void;
}

interface RetiredFile extends UnusedFile {
  /** The epoch in which the file left the tree. Readers from this epoch on do not use it. */
  readonly retiredEpoch: number;
}

export class FileRetention {
  epoch: number = 0;
  /** The number of readers in each epoch. */
  readonly #readerCounts = new Map<number, number>();
  #retiredFiles: RetiredFile[] = [];

  /** Registers a reader, and returns the epoch that it must pass to {@link release}. */
  acquire(): number {
    this.#readerCounts.set(this.epoch, (this.#readerCounts.get(this.epoch) ?? 0) + 1);
    return this.epoch;
  }

  /** Unregisters a reader. The next {@link deleteUnreferenced} deletes the files that only this reader kept. */
  release(epoch: number): void {
    const readerCount = this.#readerCounts.get(epoch);
    assert(readerCount !== undefined, 'Cannot release an epoch that is not held');
    if (readerCount === 1) this.#readerCounts.delete(epoch);
    else this.#readerCounts.set(epoch, readerCount - 1);
  }

  /** Begins a new epoch, in which these files are no longer part of the tree. */
  retire(files: readonly UnusedFile[]): void {
    this.epoch += 1;
    for (const file of files) this.#retiredFiles.push({ ...file, retiredEpoch: this.epoch });
  }

  /**
   * Deletes the retired files that no reader uses. A reader that began before a file was added does not use that file.
   */
  deleteUnreferenced(): void {
    if (this.#retiredFiles.length === 0) return;

    const heldEpochs = [...this.#readerCounts.keys()];
    const isHeld = ({ addedEpoch, retiredEpoch }: RetiredFile): boolean =>
      heldEpochs.some((epoch) => epoch >= addedEpoch && epoch < retiredEpoch);
    const removableFiles = this.#retiredFiles.filter((file) => !isHeld(file));
    if (removableFiles.length === 0) return;

    this.#retiredFiles = this.#retiredFiles.filter((file) => isHeld(file));
    for (const { remove } of removableFiles) remove();
  }
}
