/** The file system of a real node, with the disk faults that `ClusterNode.setDisk` injects. */

import { StorageError } from '../../lib/errors.ts';
import { type File, NodeFileSystem } from '../../storage/fs.ts';
import type { SharedHardwareFaults } from '../hardware.ts';

/** While the disk is healthy, the only overhead is one or two accesses to shared memory per call. */
export class FaultyFileSystem extends NodeFileSystem {
  readonly #hardware: SharedHardwareFaults;

  constructor(hardware: SharedHardwareFaults) {
    super();
    this.#hardware = hardware;
  }

  override open(path: string, mode: 'create' | 'readWrite' | 'read'): File {
    const file = super.open(path, mode);
    return mode === 'read' ? file : new FaultyFile(file, path, this.#hardware);
  }

  override syncDirectory(path: string): void {
    this.#hardware.waitIfSlow();
    super.syncDirectory(path);
  }

  override freeBytes(path: string): number {
    return this.#hardware.disk === 'full' ? 0 : super.freeBytes(path);
  }
}

class FaultyFile implements File {
  readonly #file: File;
  readonly #path: string;
  readonly #hardware: SharedHardwareFaults;
  /**
   * Disk space is allocated up to this offset, so writes below it succeed even on a full disk. Growing the file with
   * `truncate` allocates no space.
   */
  #allocatedBytes: number;

  constructor(file: File, path: string, hardware: SharedHardwareFaults) {
    this.#file = file;
    this.#path = path;
    this.#allocatedBytes = file.size();
    this.#hardware = hardware;
  }

  write(bytes: Uint8Array, offset: number): void {
    const end = offset + bytes.length;
    if (end > this.#allocatedBytes && this.#hardware.disk === 'full') {
      this.#fail('write', 'ENOSPC', 'no space left on device');
    }
    this.#file.write(bytes, offset);
    this.#allocatedBytes = Math.max(this.#allocatedBytes, end);
  }

  read(offset: number, length: number, into?: Uint8Array): Uint8Array {
    return this.#file.read(offset, length, into);
  }

  size(): number {
    return this.#file.size();
  }

  truncate(size: number): void {
    this.#file.truncate(size);
    this.#allocatedBytes = Math.min(this.#allocatedBytes, size);
  }

  sync(): void {
    this.#hardware.waitIfSlow();
    if (this.#hardware.consumeSyncFailure()) this.#fail('sync', 'EIO', 'i/o error');
    this.#file.sync();
  }

  close(): void {
    this.#file.close();
  }

  /** Throws the error that `NodeFileSystem` throws when the operating system returns this code. */
  #fail(action: string, code: string, reason: string): never {
    const cause = Object.assign(new Error(`${code}: ${reason}`), { code });
    throw new StorageError(`Cannot ${action} "${this.#path}": ${cause.message}`, { cause });
  }
}
