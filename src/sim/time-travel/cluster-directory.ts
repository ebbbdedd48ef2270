/** The data directory of a simulated cluster that stores its data on disk. It is locked while in use. */
import { cpSync, existsSync } from 'node:fs';
import { resolve as absolute, basename, join } from 'node:path';
import { LOCK_PREFIX } from '../../storage/data-directory.ts';
import { NodeFileSystem, removePath } from '../../storage/fs.ts';
import { DirectoryLock, emptyDirectory } from '../../cluster/directory-lock.ts';
import { ClusterMetadata } from '../../cluster/cluster-metadata.ts';
import { DirectoryMirror } from './disk-directory.ts';
import type { ClusterData, DataOptions } from './cluster-data.ts';
import { removeAbandonedDirectories } from '../../cluster/abandoned-directories.ts';
import { makeTemporaryDirectory, removeTemporaryDirectory } from '../../cluster/temporary-directory.ts';

export class ClusterDirectory implements ClusterData {
  readonly identity: ClusterMetadata;
  readonly runNumber: number;
  readonly #lock: DirectoryLock;
  readonly #nodeLocks: Map<number, DirectoryLock> = new Map();
  /** The path of a copy of the data from the beginning of the run. It is undefined if the directory was empty. */
  readonly #initialCopy: string | undefined;
  readonly #initialIds: readonly number[];

  private constructor(lock: DirectoryLock, identity: ClusterMetadata) {
    this.identity = identity;
    this.runNumber = identity.incrementRunCount();
    this.#lock = lock;
    this.#initialIds = identity.nodeIds;
    const idsWithData = this.#initialIds.filter((id) => existsSync(identity.getNodeDirectory(id)));
    if (idsWithData.length === 0) return;
    this.#initialCopy = makeTemporaryDirectory();
    for (const id of idsWithData) copyData(identity.getNodeDirectory(id), join(this.#initialCopy, String(id)));
  }

  /**
   * @throws StorageError if the directory is in use, or contains other files
   * @throws CorruptionError if it cannot be read
   */
  static async open(dataDir: string, options: DataOptions): Promise<ClusterDirectory> {
    const { nodes, engine, name } = options;
    void removeAbandonedDirectories();
    const path = absolute(dataDir);
    const lock = await DirectoryLock.take(path);

    let data: ClusterDirectory | undefined;
    try {
      const fs = new NodeFileSystem();
      const identity = ClusterMetadata.open(fs, path, nodes, engine, name);
      data = new ClusterDirectory(lock, identity);

      for (const id of data.identity.nodeIds) await data.lockNode(id);
      // The copy is also locked, or another process would remove it as an abandoned directory. The lock is stored under
      // id 0, which no node has.
      if (data.#initialCopy !== undefined) data.#nodeLocks.set(0, await DirectoryLock.take(data.#initialCopy));
      return data;
    } catch (error) {
      if (data === undefined) lock.release();
      else data.close();
      throw error;
    }
  }

  getDiskMirror(id: number): DirectoryMirror {
    return new DirectoryMirror(this.identity.getNodeDirectory(id));
  }

  async lockNode(id: number): Promise<void> {
    this.#nodeLocks.set(id, await DirectoryLock.takeNodeDirectory(this.identity.getNodeDirectory(id)));
  }

  removeNode(id: number, keepData: boolean): void {
    this.identity.markRemoved(id);
    this.#nodeLocks.get(id)?.release();
    this.#nodeLocks.delete(id);
    if (!keepData) removePath(this.identity.getNodeDirectory(id));
  }

  restore(): void {
    for (const id of this.identity.nodeIds) emptyDirectory(this.identity.getNodeDirectory(id));
    for (const id of this.#initialIds) {
      const directory = this.identity.getNodeDirectory(id);
      emptyDirectory(directory);
      const copyPath = this.#initialCopy === undefined ? undefined : join(this.#initialCopy, String(id));
      if (copyPath !== undefined && existsSync(copyPath)) copyData(copyPath, directory);
    }
  }

  async keepOnlyNodes(ids: readonly number[]): Promise<void> {
    this.identity.keepOnly(ids);
    const unlockedIds = ids.filter((id) => !this.#nodeLocks.has(id));
    await Promise.all(unlockedIds.map((id) => this.lockNode(id)));
  }

  close(): void {
    for (const lock of this.#nodeLocks.values()) lock.release();
    this.#lock.release();
    if (this.#initialCopy !== undefined) removeTemporaryDirectory(this.#initialCopy);
  }
}

/** Copies everything except locks. */
function copyData(from: string, to: string): void {
  cpSync(from, to, { recursive: true, filter: (path) => !basename(path).startsWith(LOCK_PREFIX) });
}
