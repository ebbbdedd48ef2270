/**
 * A simulated disk that loses data like a real one. Every write, truncation and change of a directory entry is
 * *pending* until it is synced, by `File.sync()` for data and size, and by `syncDirectory()` for directory entries. At
 * a power cut, each pending operation is kept or lost, and a write may also be torn. This happens independently for
 * each operation, regardless of order, as operating systems allow (Pillai et al., "All File Systems Are Not Created
 * Equal", 2014). Faults can also be injected into individual calls.
 */

import { SYNC_UNSUPPORTED_CODES, StorageError } from '../../lib/errors.ts';
import type { Random } from '../../lib/random.ts';
import type { File, FileSystem } from '../../storage/fs.ts';
import {
  type FileContent,
  type DiskFile,
  computeContentAfterPowerCut,
  applyChange,
  changeFile,
  copyContent,
  createFileFromContent,
  createFile,
  readRange,
  readAll,
  resize,
  resolvePendingChanges,
} from './disk-file.ts';

/** Thrown by the call at which the power is cut, and by every later call on that disk. */
export class PowerCut extends Error {
  override readonly name = 'PowerCut';
  constructor() {
    super('the power was cut');
  }
}

export type CallKind =
  | 'create'
  | 'open'
  | 'read'
  | 'write'
  | 'size'
  | 'truncate'
  | 'sync'
  | 'exists'
  | 'list'
  | 'makeDirectory'
  | 'rename'
  | 'remove'
  | 'syncDirectory';

/** A file system call that is about to happen. */
export interface Call {
  /** The sequence number of the call among all calls on this disk, starting at 1. */
  readonly number: number;
  /** The sequence number of the call among the calls of its kind, starting at 1. */
  readonly numberOfKind: number;
  readonly kind: CallKind;
  readonly path: string;
}

export type Errno = keyof typeof ERRNO_TEXT;

/** A fault that is injected into a call. */
export type Fault =
  /** The power is cut during the call. The call's change stays pending, and all later calls fail. */
  | { readonly kind: 'powerCut' }
  /** The call fails and has no effect. */
  | { readonly kind: 'error'; readonly errno: Errno }
  /** A write fails after the first `bytes` bytes. */
  | { readonly kind: 'shortWrite'; readonly errno: Errno; readonly bytes: number }
  /**
   * A sync fails and drops the unwritten pages: reads still return them, and the next sync succeeds without writing
   * them.
   */
  | { readonly kind: 'dropPages'; readonly errno: Errno }
  /** A sync reports success and does nothing. */
  | { readonly kind: 'ignoreSync' };

/** Returns the fault to inject into a call, or undefined to let the call succeed. */
export type CallInterceptor = (call: Call) => Fault | undefined;

/**
 * A fault that is scheduled for call number `atCall`, counted from the moment of scheduling. If `kind` is set, the
 * fault is injected into the first call of that kind whose number is at least `atCall`.
 */
export interface DiskFault {
  readonly atCall: number;
  readonly kind?: CallKind;
  readonly fault: Fault;
}

/** What a power cut does to the pending operations. With `random`, each is kept or lost independently. */
export type CrashMode = 'loseAll' | 'keepAll' | 'random';

const ERRNO_TEXT = {
  EACCES: 'permission denied',
  EAGAIN: 'resource temporarily unavailable',
  EBADF: 'bad file descriptor',
  EEXIST: 'file already exists',
  EINVAL: 'invalid argument',
  EIO: 'i/o error',
  EISDIR: 'illegal operation on a directory',
  EMFILE: 'too many open files',
  ENFILE: 'file table overflow',
  ENOENT: 'no such file or directory',
  ENOMEM: 'not enough memory',
  ENOSPC: 'no space left on device',
  ENOTDIR: 'not a directory',
} as const;

/** A change to a directory entry. The entry is removed if `inode` is undefined. */
interface DirectoryChange {
  readonly directory: Directory;
  readonly name: string;
  readonly inode: DiskFile | Directory | undefined;
}

interface Directory {
  readonly kind: 'directory';
  /** The directory entries that programs see, including those that are not yet synced. */
  readonly cached: Map<string, DiskFile | Directory>;
  /** The directory entries that certainly survive a power cut. */
  readonly durable: Map<string, DiskFile | Directory>;
}

/**
 * The simulated disk. After a power cut, every call on this instance throws. Continue with the instance that
 * {@link CrashFileSystem.crash} returns.
 */
export class CrashFileSystem implements FileSystem {
  /** A hook that runs before every file system call and may inject a fault into it. */
  intercept: CallInterceptor | undefined;
  /** The total space for all files. A write that exceeds it is cut short and fails with ENOSPC. */
  capacityBytes: number = Infinity;
  openFileCount: number = 0;
  readonly #sectorBytes: number;
  readonly #root: Directory;
  /**
   * The pending changes to directory entries, oldest first. Each inner list, such as the two changes of a rename, is
   * atomic.
   */
  #pendingDirectoryChanges: readonly (readonly DirectoryChange[])[] = [];
  #callCount = 0;
  readonly #callCountsByKind = new Map<CallKind, number>();
  #isPoweredOff = false;

  /**
   * @param options.sectorBytes the size of an atomic write; default 512
   * @param options.root the initial contents, of which the disk takes ownership; by default the disk is empty
   */
  constructor(options: { readonly sectorBytes?: number; readonly root?: Directory } = {}) {
    this.#sectorBytes = options.sectorBytes ?? 512;
    this.#root = options.root ?? createDirectory();
  }

  /** Whether a power cut now could lose something. */
  get hasPendingChanges(): boolean {
    if (this.#pendingDirectoryChanges.length > 0) return true;
    return [...this.#iterateFiles()].some(({ changes }) => changes.some(({ state }) => state === 'pending'));
  }

  get callCount(): number {
    return this.#callCount;
  }

  /** The space that all files take. A hole at the end of a file does not count. */
  get usedBytes(): number {
    let totalBytes = 0;
    for (const inode of this.#iterateFiles()) totalBytes += inode.content.holeStart;
    return totalBytes;
  }

  /** Cuts the power and returns the disk as it is found afterwards. This instance no longer works. */
  crash(random: Random, mode: CrashMode = 'random'): CrashFileSystem {
    this.#isPoweredOff = true;
    // The ratio is random, so that some power cuts lose nearly everything and others nearly nothing.
    const keepRatio = mode === 'random' ? random.fraction() : { loseAll: 0, keepAll: 1 }[mode];
    for (const changes of this.#pendingDirectoryChanges) {
      if (random.chance(keepRatio)) makeDirectoryChangesDurable(changes);
    }
    const survivors = new Map<DiskFile, DiskFile>();
    return this.#copyDisk('durable', (file) => {
      // If one rename is lost and a later one kept, a file may have two names.
      const survivor = survivors.get(file) ?? this.#crashFile(file, random, keepRatio, mode);
      survivors.set(file, survivor);
      return survivor;
    });
  }

  /** Copies all files as reads see them now, like `cp`. Everything in the copy is durable. */
  copy(): CrashFileSystem {
    return this.#copyDisk('cached', ({ content }) => createFileFromContent(copyContent(content)));
  }

  #copyDisk(view: 'cached' | 'durable', copyFile: (file: DiskFile) => DiskFile): CrashFileSystem {
    const copyTree = (source: Directory): Directory => {
      const entries: Directory['durable'] = new Map();
      for (const [name, node] of source[view]) {
        entries.set(name, node.kind === 'directory' ? copyTree(node) : copyFile(node));
      }
      return createDirectory(entries);
    };
    return new CrashFileSystem({ sectorBytes: this.#sectorBytes, root: copyTree(this.#root) });
  }

  /** Returns the current bytes of a file. This does not count as a call. */
  peekFile(path: string): Uint8Array {
    return readAll(this.#getFile(path, 'read').content);
  }

  /**
   * Durably replaces or creates a file without the program noticing. It is used to inject damage or to restore an old
   * copy.
   */
  overwriteFile(path: string, bytes: Uint8Array): void {
    const { directory, name } = this.#getParent(path, 'write');
    const inode = createFile(new Uint8Array(bytes));
    directory.cached.set(name, inode);
    directory.durable.set(name, inode);
  }

  open(path: string, mode: 'create' | 'readWrite' | 'read'): File {
    if (mode !== 'create') {
      return this.#runCall('open', path, () =>
        this.#createHandle(path, this.#getFile(path, 'open'), mode === 'readWrite'),
      );
    }
    return this.#runCall('create', path, () => {
      const { directory, name } = this.#getParent(path, 'create');
      if (directory.cached.has(name)) throw createErrnoError('create', path, 'EEXIST');
      const inode = createFile();
      this.#applyDirectoryChanges([{ directory, name, inode }]);
      return this.#createHandle(path, inode, true);
    });
  }

  exists(path: string): boolean {
    return this.#runCall('exists', path, () => this.#findInode(path) !== undefined);
  }

  list(path: string): readonly string[] {
    return this.#runCall('list', path, () => [...this.#getDirectory(path, 'list').cached.keys()].toSorted());
  }

  makeDirectory(path: string): void {
    this.#runCall('makeDirectory', path, () => {
      let directory = this.#root;
      for (const name of splitPath(path)) {
        let next = directory.cached.get(name);
        if (next === undefined) {
          next = createDirectory();
          this.#applyDirectoryChanges([{ directory, name, inode: next }]);
        }
        if (next.kind !== 'directory') throw createErrnoError('create directory', path, 'EEXIST');
        directory = next;
      }
    });
  }

  rename(from: string, to: string): void {
    this.#runCall('rename', to, () => {
      const source = this.#getParent(from, 'rename');
      const target = this.#getParent(to, 'rename');
      const inode = source.directory.cached.get(source.name);
      if (inode === undefined) throw createErrnoError('rename', from, 'ENOENT');
      if (target.directory.cached.get(target.name)?.kind === 'directory') {
        throw createErrnoError('rename', to, 'EISDIR');
      }
      this.#applyDirectoryChanges([
        { ...source, inode: undefined },
        { ...target, inode },
      ]);
    });
  }

  remove(path: string): void {
    this.#runCall('remove', path, () => {
      this.#getFile(path, 'remove');
      this.#applyDirectoryChanges([{ ...this.#getParent(path, 'remove'), inode: undefined }]);
    });
  }

  syncDirectory(path: string): void {
    const fault = this.#interceptCall('syncDirectory', path);
    if (fault?.kind === 'powerCut') this.#cutPower();
    if (fault?.kind === 'ignoreSync' || SYNC_UNSUPPORTED_CODES.has(fault?.errno)) return;
    if (fault !== undefined) throw createErrnoError('syncDirectory', path, fault.errno);
    const directory = this.#getDirectory(path, 'sync directory');
    const remainingChanges: (readonly DirectoryChange[])[] = [];
    for (const changes of this.#pendingDirectoryChanges) {
      if (changes.some((change) => change.directory === directory)) makeDirectoryChangesDurable(changes);
      else remainingChanges.push(changes);
    }
    this.#pendingDirectoryChanges = remainingChanges;
  }

  /** This method never fails, and does not count as a call. */
  freeBytes(): number {
    return this.capacityBytes === Infinity ? Infinity : Math.max(0, this.capacityBytes - this.usedBytes);
  }

  /**
   * Runs the operation, unless an error is injected into the call. If a power cut is injected, the operation runs
   * first, and its change stays pending.
   */
  #runCall<T>(kind: CallKind, path: string, operation: () => T): T {
    const fault = this.#interceptCall(kind, path);
    if (fault !== undefined && 'errno' in fault) throw createErrnoError(kind, path, fault.errno);
    const result = operation();
    if (fault?.kind === 'powerCut') this.#cutPower();
    return result;
  }

  #interceptCall(kind: CallKind, path: string): Fault | undefined {
    if (this.#isPoweredOff) throw new PowerCut();
    const numberOfKind = (this.#callCountsByKind.get(kind) ?? 0) + 1;
    this.#callCount += 1;
    this.#callCountsByKind.set(kind, numberOfKind);
    return this.intercept?.({ number: this.#callCount, numberOfKind, kind, path });
  }

  #cutPower(): never {
    this.#isPoweredOff = true;
    throw new PowerCut();
  }

  #createHandle(path: string, inode: DiskFile, isWritable: boolean): File {
    let isOpen = true;
    this.openFileCount += 1;
    const checkAllowed = <K extends CallKind>(kind: K): K => {
      if (!isOpen) throw new StorageError(`Cannot ${kind} "${path}": the file is closed`);
      // Windows also refuses to sync a file that is open only for reading.
      if (!isWritable && (kind === 'write' || kind === 'truncate' || kind === 'sync')) {
        throw createErrnoError(kind, path, 'EBADF');
      }
      return kind;
    };

    return {
      write: (bytes, offset) => {
        const fault = this.#interceptCall(checkAllowed('write'), path);
        if (fault?.kind === 'error') throw createErrnoError('write', path, fault.errno);

        const fittingBytes = this.#countFittingBytes(inode, offset, bytes.length);
        const acceptedBytes = fault?.kind === 'shortWrite' ? Math.min(fault.bytes, bytes.length) : bytes.length;
        // The bytes are copied explicitly, because slice() of a Buffer shares its memory.
        const copy = new Uint8Array(bytes.subarray(0, Math.min(acceptedBytes, fittingBytes)));
        changeFile(inode, { kind: 'write', offset, bytes: copy });

        // These faults come after the change, because a write that fails may have stored some of its bytes.
        if (fault?.kind === 'powerCut') this.#cutPower();
        if (fault !== undefined && 'errno' in fault) throw createErrnoError('write', path, fault.errno);
        if (fittingBytes < bytes.length) throw createErrnoError('write', path, 'ENOSPC');
      },
      read: (offset, length, into) =>
        this.#runCall(checkAllowed('read'), path, () => readRange(inode.content, offset, length, into)),
      size: () => this.#runCall(checkAllowed('size'), path, () => inode.content.size),
      truncate: (size) =>
        this.#runCall(checkAllowed('truncate'), path, () => {
          // Truncating to the current size is a no-op, as in a real operating system. This is so even if a failed sync
          // kept that size from reaching the disk.
          if (size !== inode.content.size) changeFile(inode, { kind: 'truncate', size });
        }),
      sync: () => {
        const fault = this.#interceptCall(checkAllowed('sync'), path);
        if (fault?.kind === 'powerCut') this.#cutPower();
        if (fault?.kind === 'ignoreSync') return;
        if (fault?.kind === 'dropPages') resolvePendingChanges(inode, 'dropped');
        if (fault !== undefined) throw createErrnoError('sync', path, fault.errno);

        resolvePendingChanges(inode, 'durable');
      },
      close: () => {
        if (isOpen) this.openFileCount -= 1;
        isOpen = false;
      },
    };
  }

  /** Returns how many bytes of a write fit on the disk. */
  #countFittingBytes(inode: DiskFile, offset: number, length: number): number {
    if (this.capacityBytes === Infinity) return length;
    const sizeMax = inode.content.holeStart + this.freeBytes();
    return Math.max(0, Math.min(length, sizeMax - offset));
  }

  /** Returns what is left of a file after a power cut. */
  #crashFile(inode: DiskFile, random: Random, keepRatio: number, mode: CrashMode): DiskFile {
    const content = computeContentAfterPowerCut(inode, (change, survivingContent) => {
      if (random.chance(keepRatio)) {
        applyChange(survivingContent, change);
      } else if (change.kind === 'write' && mode === 'random' && random.chance(0.5)) {
        this.#applyTornWrite(survivingContent, change, random);
      }
    });
    return createFileFromContent(content);
  }

  /**
   * Simulates a torn write by applying only a prefix of the write, or only some of its sectors. The file may still grow
   * to the end of the write, with zeros in place of the missing bytes.
   */
  #applyTornWrite(
    content: FileContent,
    write: { readonly offset: number; readonly bytes: Uint8Array },
    random: Random,
  ): void {
    const { offset, bytes } = write;
    if (random.chance(0.5)) {
      applyChange(content, { kind: 'write', offset, bytes: bytes.subarray(0, random.int(0, bytes.length)) });
    } else {
      for (let start = offset; start < offset + bytes.length;) {
        const end = Math.min(offset + bytes.length, (Math.floor(start / this.#sectorBytes) + 1) * this.#sectorBytes);
        const sector = bytes.subarray(start - offset, end - offset);
        if (random.chance(0.5)) applyChange(content, { kind: 'write', offset: start, bytes: sector });
        start = end;
      }
    }
    if (random.chance(0.5)) resize(content, Math.max(content.size, offset + bytes.length));
  }

  #applyDirectoryChanges(changes: readonly DirectoryChange[]): void {
    for (const { directory, name, inode } of changes) setDirectoryEntry(directory.cached, name, inode);
    this.#pendingDirectoryChanges = [...this.#pendingDirectoryChanges, changes];
  }

  *#iterateFiles(directory: Directory = this.#root): IterableIterator<DiskFile> {
    for (const node of directory.cached.values()) {
      if (node.kind === 'directory') yield* this.#iterateFiles(node);
      else yield node;
    }
  }

  #findInode(path: string): DiskFile | Directory | undefined {
    let node: DiskFile | Directory | undefined = this.#root;
    for (const name of splitPath(path)) node = node?.kind === 'directory' ? node.cached.get(name) : undefined;
    return node;
  }

  #getFile(path: string, action: string): DiskFile {
    const node = this.#findInode(path);
    if (node === undefined) throw createErrnoError(action, path, 'ENOENT');
    if (node.kind === 'directory') throw createErrnoError(action, path, 'EISDIR');
    return node;
  }

  #getDirectory(path: string, action: string): Directory {
    const node = this.#findInode(path);
    if (node === undefined) throw createErrnoError(action, path, 'ENOENT');
    if (!(node.kind === 'directory')) throw createErrnoError(action, path, 'ENOTDIR');
    return node;
  }

  #getParent(path: string, action: string): { readonly directory: Directory; readonly name: string } {
    const names = splitPath(path);
    const name = names.pop();
    if (name === undefined) throw createErrnoError(action, path, 'EISDIR');
    return { directory: this.#getDirectory(names.join('/'), action), name };
  }
}

/** Creates a durable directory, which takes ownership of `entries`. */
function createDirectory(entries: Directory['durable'] = new Map()): Directory {
  return { kind: 'directory', cached: new Map(entries), durable: entries };
}

function splitPath(path: string): string[] {
  return path.split('/').filter((name) => name !== '' && name !== '.');
}

function makeDirectoryChangesDurable(changes: readonly DirectoryChange[]): void {
  for (const { directory, name, inode } of changes) setDirectoryEntry(directory.durable, name, inode);
}

function setDirectoryEntry(
  names: Map<string, DiskFile | Directory>,
  name: string,
  node: DiskFile | Directory | undefined,
): void {
  if (node === undefined) names.delete(name);
  else names.set(name, node);
}

function createErrnoError(action: string, path: string, errno: Errno): StorageError {
  const cause = Object.assign(new Error(`${errno}: ${ERRNO_TEXT[errno]}`), { code: errno });
  return new StorageError(`Cannot ${action} "${path}": ${cause.message}`, { cause });
}
