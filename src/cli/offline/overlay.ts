/**
 * A copy-on-write view of another file system, which keeps all changes in memory. It lets a tool run a node's recovery
 * on a data directory, including all repairs, without changing the directory.
 */

import { StorageError } from '../../lib/errors.ts';
import { getParentPath, readFile } from '../../storage/files.ts';
import type { File, FileSystem } from '../../storage/fs.ts';

/** The bytes of a changed file. */
interface Content {
  bytes: Uint8Array;
}

export class OverlayFileSystem implements FileSystem {
  readonly #base: FileSystem;
  /** The files that were changed, by path. A removed file maps to undefined. */
  readonly #files = new Map<string, Content | undefined>();
  readonly #directories = new Set<string>();

  /** @param base the underlying file system, which is never written to */
  constructor(base: FileSystem) {
    this.#base = base;
  }

  open(path: string, mode: 'create' | 'readWrite' | 'read'): File {
    if (mode === 'create') {
      if (this.exists(path)) throw createSystemError('create', path, 'EEXIST', 'file already exists');
      if (!this.#isDirectory(getParentPath(path))) {
        throw createSystemError('create', path, 'ENOENT', 'no such file or directory');
      }
      return this.#openContent(path, { bytes: new Uint8Array(0) }, mode);
    }

    if (this.#directories.has(path)) throw createSystemError('open', path, 'EISDIR', 'it is not a regular file');
    if (!this.#files.has(path)) {
      if (mode === 'read') return this.#base.open(path, 'read');
      return this.#openContent(path, { bytes: readFile(this.#base, path) }, mode);
    }

    const content = this.#files.get(path);
    if (content === undefined) throw createSystemError('open', path, 'ENOENT', 'no such file or directory');
    return this.#openContent(path, content, mode);
  }

  /** Changes are kept in memory, so the free space is treated as unlimited. */
  freeBytes(): number {
    return Infinity;
  }

  exists(path: string): boolean {
    if (this.#files.has(path)) return this.#files.get(path) !== undefined;
    return this.#directories.has(path) || this.#base.exists(path);
  }

  list(directory: string): readonly string[] {
    if (this.#files.get(directory) !== undefined) {
      throw createSystemError('list', directory, 'ENOTDIR', 'not a directory');
    }

    const names = new Set(this.#directories.has(directory) ? [] : this.#base.list(directory));
    for (const path of this.#directories) {
      if (getParentPath(path) === directory) names.add(path.slice(directory.length + 1));
    }
    for (const [path, content] of this.#files) {
      if (getParentPath(path) !== directory) continue;
      const name = path.slice(directory.length + 1);
      if (content === undefined) names.delete(name);
      else names.add(name);
    }
    return [...names].toSorted();
  }

  makeDirectory(path: string): void {
    if (this.#isDirectory(path)) return;
    if (this.exists(path)) throw createSystemError('create directory', path, 'EEXIST', 'file already exists');
    const parent = getParentPath(path);
    if (parent !== path) this.makeDirectory(parent);
    this.#directories.add(path);
  }

  rename(from: string, to: string): void {
    const bytes = readFile(this, from);
    this.#files.set(to, { bytes });
    this.#files.set(from, undefined);
  }

  remove(path: string): void {
    if (this.#isDirectory(path)) throw createSystemError('remove', path, 'EISDIR', 'it is a directory');
    if (!this.exists(path)) throw createSystemError('remove', path, 'ENOENT', 'no such file or directory');
    this.#files.set(path, undefined);
  }

  /** Only checks that the directory exists. */
  syncDirectory(path: string): void {
    if (!this.#isDirectory(path)) {
      throw createSystemError('sync directory', path, 'ENOENT', 'no such file or directory');
    }
  }

  /** `FileSystem` cannot report the type of a path, so a path counts as a directory if it can be listed. */
  #isDirectory(path: string): boolean {
    if (this.#directories.has(path)) return true;
    if (this.#files.has(path) || (path !== '.' && !this.#base.exists(path))) return false;

    try {
      this.#base.list(path);
      return true;
    } catch (error) {
      if (error instanceof StorageError) return false;
      throw error;
    }
  }

  #openContent(path: string, content: Content, mode: 'create' | 'readWrite' | 'read'): File {
    this.#files.set(path, content);
    return new OverlayFile(path, content, mode !== 'read');
  }
}

class OverlayFile implements File {
  readonly #path: string;
  readonly #isWritable: boolean;
  /** The content is undefined once the file is closed. */
  #content: Content | undefined;

  constructor(path: string, content: Content, isWritable: boolean) {
    this.#path = path;
    this.#content = content;
    this.#isWritable = isWritable;
  }

  write(bytes: Uint8Array, offset: number): void {
    const content = this.#getWritableContent('write');
    if (bytes.length === 0) return;
    const grownBytes = new Uint8Array(Math.max(content.bytes.length, offset + bytes.length));
    grownBytes.set(content.bytes);
    grownBytes.set(bytes, offset);
    content.bytes = grownBytes;
  }

  read(offset: number, length: number): Uint8Array {
    return this.#getContent('read').bytes.slice(offset, offset + length);
  }

  size(): number {
    return this.#getContent('measure').bytes.length;
  }

  truncate(size: number): void {
    const content = this.#getWritableContent('truncate');
    const truncatedBytes = new Uint8Array(size);
    truncatedBytes.set(content.bytes.subarray(0, size));
    content.bytes = truncatedBytes;
  }

  sync(): void {
    this.#getContent('sync');
  }

  close(): void {
    this.#content = undefined;
  }

  #getWritableContent(action: string): Content {
    const content = this.#getContent(action);
    if (!this.#isWritable) throw createSystemError(action, this.#path, 'EBADF', 'bad file descriptor');
    return content;
  }

  #getContent(action: string): Content {
    if (this.#content === undefined) throw new StorageError(`Cannot ${action} "${this.#path}": the file is closed`);
    return this.#content;
  }
}

/** Creates an error like one from the operating system, whose cause has the error code. */
function createSystemError(action: string, path: string, code: string, message: string): StorageError {
  const cause = Object.assign(new Error(message), { code });
  return new StorageError(`Cannot ${action} "${path}": ${code}: ${message}`, { cause });
}
