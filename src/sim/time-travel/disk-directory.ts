/**
 * A real directory for a simulated node. It mirrors the durable content of the node's simulated disk. The real files
 * are never synced.
 */
import {
  closeSync,
  existsSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readFileSync,
  readdirSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { StorageError, getErrorMessage } from '../../lib/errors.ts';
import { type Directory, type DiskImage, createDirectory } from '../engine/disk.ts';
import {
  type DataChange,
  type DiskFile,
  computeContentAfterPowerCut,
  createFile,
  readAll,
} from '../engine/disk-file.ts';
import { DATA_DIRECTORY, type DiskMirror } from '../engine/sim-disk.ts';
import { LOCK_PREFIX } from '../../storage/data-directory.ts';
import { TEMPORARY_SUFFIX } from '../../storage/files.ts';
import { emptyDirectory } from '../../cluster/directory-lock.ts';
import { removePath, renamePath, retryWhileHeld } from '../../storage/fs.ts';

type Entries = Directory['durable'];

export class DirectoryMirror implements DiskMirror {
  readonly #path: string;
  /** The mirrored files, by path. */
  #files: ReadonlyMap<string, DiskFile> = new Map();

  /** @param path the directory, which need not exist yet */
  constructor(path: string) {
    this.#path = path;
  }

  load(): DiskImage {
    const entries: Entries = new Map();
    if (existsSync(this.#path)) entries.set(DATA_DIRECTORY, createDirectory(loadEntries(this.#path)));
    return { root: createDirectory(entries), pendingDirectoryChanges: [] };
  }

  attach(root: Directory): void {
    this.#files = new Map(this.#walkDataFiles(root));
  }

  onFileSynced(file: DiskFile, changes: readonly DataChange[]): void {
    if (changes.length === 0) return;
    this.#wrapErrors(() => {
      // A file may have two paths if a power cut interrupted a rename.
      for (const [path, each] of this.#files) if (each === file) applyChanges(path, changes);
    });
  }

  onDirectorySynced(root: Directory): void {
    this.#wrapErrors(() => {
      if (!root.durable.has(DATA_DIRECTORY)) emptyDirectory(this.#path);
      const files = new Map(this.#walkDataFiles(root));
      for (const [path, file] of files) {
        if (this.#files.get(path) === file) continue;
        mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
        // The rename ensures that a reader sees either the old file or the new one.
        writeFileSync(`${path}${TEMPORARY_SUFFIX}`, readAll(computeContentAfterPowerCut(file)), {
          mode: 0o600,
        });
        renamePath(`${path}${TEMPORARY_SUFFIX}`, path);
      }
      for (const path of this.#files.keys()) if (!files.has(path)) removePath(path);
      this.#files = files;
    });
  }

  *#walkDataFiles(root: Directory): Iterable<readonly [string, DiskFile]> {
    const data = root.durable.get(DATA_DIRECTORY);
    if (data?.kind === 'directory') yield* walkFiles(this.#path, data);
  }

  #wrapErrors(run: () => void): void {
    try {
      run();
    } catch (error) {
      throw new StorageError(`Cannot keep "${this.#path}" up to date: ${getErrorMessage(error)}`, {
        cause: error,
      });
    }
  }
}

/** The file does not stay open, because Windows cannot remove a directory that has an open file. */
function applyChanges(path: string, changes: readonly DataChange[]): void {
  const descriptor = retryWhileHeld(() => openSync(path, 'r+'));
  try {
    for (const change of changes) applyChange(descriptor, change);
  } finally {
    closeSync(descriptor);
  }
}

function applyChange(descriptor: number, change: DataChange): void {
  if (change.kind === 'truncate') return ftruncateSync(descriptor, change.size);
  let writtenBytes = 0;
  while (writtenBytes < change.bytes.length) {
    writtenBytes += writeSync(
      descriptor,
      change.bytes,
      writtenBytes,
      change.bytes.length - writtenBytes,
      change.offset + writtenBytes,
    );
  }
}

function* walkFiles(path: string, { durable }: Directory): Iterable<readonly [string, DiskFile]> {
  for (const [name, entry] of durable) {
    if (entry.kind === 'file') yield [join(path, name), entry];
    else yield* walkFiles(join(path, name), entry);
  }
}

function loadEntries(path: string): Entries {
  const entries: Entries = new Map();
  for (const entry of readdirSync(path, { withFileTypes: true })) {
    const { name } = entry;
    if (entry.isDirectory()) {
      entries.set(name, createDirectory(loadEntries(join(path, name))));
    } else if (entry.isFile() && !name.startsWith(LOCK_PREFIX)) {
      entries.set(name, createFile(new Uint8Array(readFileSync(join(path, name)))));
    }
  }
  return entries;
}
