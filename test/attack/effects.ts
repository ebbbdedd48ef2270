/**
 * Records each effect that a program has on a disk, such as a write, a sync or a rename. Between the effects it records which
 * states a restart is allowed to recover.
 */
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { File, FileSystem } from '../../src/storage/fs.ts';
import { getParentDirectory, normalizePath } from './images.ts';
import type { AllowedStateRange } from './oracle.ts';

/** Points a path at a file or a directory. `node` is the inode number of a file, or undefined if the path is removed. */
export interface NameChange {
  readonly path: string;
  readonly node: number | 'directory' | undefined;
}

/** A change that is not durable until it is synced. The two name changes of a rename are kept or lost together. */
export type Change =
  | { readonly kind: 'names'; readonly changes: readonly NameChange[] }
  | { readonly kind: 'write'; readonly inode: number; readonly offset: number; readonly bytes: Uint8Array }
  | { readonly kind: 'truncate'; readonly inode: number; readonly size: number };

export type Effect =
  | Change
  | { readonly kind: 'sync'; readonly inode: number }
  | { readonly kind: 'syncDirectory'; readonly directory: string }
  | { readonly kind: 'allowedStates'; readonly allowedStates: AllowedStateRange };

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
  get calls(): number {
    return this.#fs.callCount;
  }

  recordAllowedStates(allowedStates: AllowedStateRange): void {
    this.effects.push({ kind: 'allowedStates', allowedStates });
  }

  open(path: string, mode: 'create' | 'readWrite' | 'read'): File {
    const file = this.#fs.open(path, mode);
    const normalizedPath = normalizePath(path);
    if (mode === 'create') {
      const inode = this.#nextInode;
      this.#nextInode += 1;
      this.#inodes.set(normalizedPath, inode);
      this.effects.push({ kind: 'names', changes: [{ path: normalizedPath, node: inode }] });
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
    )
      missingDirectories.unshift(normalizedPath);
    this.#fs.makeDirectory(path);
    for (const directory of missingDirectories)
      this.effects.push({ kind: 'names', changes: [{ path: directory, node: 'directory' }] });
  }

  rename(from: string, to: string): void {
    this.#fs.rename(from, to);
    const [source, target] = [normalizePath(from), normalizePath(to)];
    const node = this.#inodes.get(source);
    if (node === undefined) throw new Error(`"${from}" is unknown`);
    this.#inodes.delete(source);
    this.#inodes.set(target, node);
    const changes = [
      { path: source, node: undefined },
      { path: target, node },
    ];
    this.effects.push({ kind: 'names', changes });
  }

  remove(path: string): void {
    this.#fs.remove(path);
    const normalizedPath = normalizePath(path);
    this.#inodes.delete(normalizedPath);
    this.effects.push({ kind: 'names', changes: [{ path: normalizedPath, node: undefined }] });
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
