/**
 * Records each effect that a program has on a disk, such as a write, a sync or a rename. Between the effects it records
 * which contents a restart is allowed to recover.
 */

import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { File, FileSystem } from '../../src/storage/fs.ts';
import { getParentDirectory, normalizePath } from './images.ts';
import type { CandidateRange } from './oracle.ts';

/** Creates, replaces or removes a directory entry. */
export interface DirectoryEntryChange {
  readonly path: string;
  /** The inode number of a file, 'directory' for a new directory, or undefined if the entry is removed. */
  readonly inode: number | 'directory' | undefined;
}

/**
 * A change that is not durable until it is synced. The two directory entry changes of a rename are kept or lost
 * together.
 */
export type Change =
  | { readonly kind: 'directoryEntries'; readonly changes: readonly DirectoryEntryChange[] }
  | { readonly kind: 'write'; readonly inode: number; readonly offset: number; readonly bytes: Uint8Array }
  | { readonly kind: 'truncate'; readonly inode: number; readonly size: number };

export type Effect =
  | Change
  | { readonly kind: 'sync'; readonly inode: number }
  | { readonly kind: 'syncDirectory'; readonly directory: string }
  | { readonly kind: 'allowedCandidates'; readonly allowedCandidates: CandidateRange };

/** Passes all calls to a working disk, and records their effects. */
export class RecordingFileSystem implements FileSystem {
  readonly effects: Effect[] = [];
  /** The inode numbers of the files that existed at the start, by path. */
  readonly initialInodes: ReadonlyMap<string, number>;
  readonly #fs: CrashFileSystem;
  readonly #inodes: Map<string, number>;
  #nextInode: number;

  /** @param paths the paths of the existing files */
  constructor(fs: CrashFileSystem, paths: Iterable<string>) {
    this.#fs = fs;
    this.#inodes = new Map([...paths].map((path, i) => [path, i]));
    this.initialInodes = new Map(this.#inodes);
    this.#nextInode = this.#inodes.size;
  }

  /** The number of calls so far, including those that change nothing. */
  get callCount(): number {
    return this.#fs.callCount;
  }

  recordAllowedCandidates(allowedCandidates: CandidateRange): void {
    this.effects.push({ kind: 'allowedCandidates', allowedCandidates });
  }

  open(path: string, mode: 'create' | 'readWrite' | 'read'): File {
    const file = this.#fs.open(path, mode);
    const normalizedPath = normalizePath(path);
    if (mode === 'create') {
      const inode = this.#nextInode;
      this.#nextInode += 1;
      this.#inodes.set(normalizedPath, inode);
      this.effects.push({ kind: 'directoryEntries', changes: [{ path: normalizedPath, inode }] });
    }
    const inode = this.#inodes.get(normalizedPath);
    if (inode === undefined) throw new Error(`"${path}" is unknown`);
    return this.#wrapFile(file, inode);
  }

  freeBytes(): number {
    return this.#fs.freeBytes();
  }

  exists(path: string): boolean {
    return this.#fs.exists(path);
  }

  list(directory: string): readonly string[] {
    return this.#fs.list(directory);
  }

  makeDirectory(path: string): void {
    const missingDirectories: string[] = [];
    for (
      let normalizedPath = normalizePath(path);
      normalizedPath !== '' && !this.#fs.exists(normalizedPath);
      normalizedPath = getParentDirectory(normalizedPath)
    ) {
      missingDirectories.unshift(normalizedPath);
    }
    this.#fs.makeDirectory(path);
    for (const directory of missingDirectories) {
      this.effects.push({ kind: 'directoryEntries', changes: [{ path: directory, inode: 'directory' }] });
    }
  }

  rename(from: string, to: string): void {
    this.#fs.rename(from, to);
    const [source, target] = [normalizePath(from), normalizePath(to)];
    const inode = this.#inodes.get(source);
    if (inode === undefined) throw new Error(`"${from}" is unknown`);
    this.#inodes.delete(source);
    this.#inodes.set(target, inode);
    const changes = [
      { path: source, inode: undefined },
      { path: target, inode },
    ];
    this.effects.push({ kind: 'directoryEntries', changes });
  }

  remove(path: string): void {
    this.#fs.remove(path);
    const normalizedPath = normalizePath(path);
    this.#inodes.delete(normalizedPath);
    this.effects.push({ kind: 'directoryEntries', changes: [{ path: normalizedPath, inode: undefined }] });
  }

  syncDirectory(path: string): void {
    this.#fs.syncDirectory(path);
    this.effects.push({ kind: 'syncDirectory', directory: normalizePath(path) });
  }

  #wrapFile(file: File, inode: number): File {
    return {
      write: (bytes, offset) => {
        file.write(bytes, offset);
        this.effects.push({ kind: 'write', inode, offset, bytes: bytes.slice() });
      },
      truncate: (size) => {
        file.truncate(size);
        this.effects.push({ kind: 'truncate', inode, size });
      },
      sync: () => {
        file.sync();
        this.effects.push({ kind: 'sync', inode });
      },
      read: (offset, length, into) => file.read(offset, length, into),
      size: () => file.size(),
      close: () => file.close(),
    };
  }
}
