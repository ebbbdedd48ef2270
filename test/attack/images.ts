/**
 * Disk images, which hold the paths and bytes of a disk as plain data, and their conversion to and from simulated
 * disks.
 */

import { createHash } from 'node:crypto';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';

/** All files and directories of a disk. The bytes must not be changed. Paths have no leading or trailing slash. */
export interface DiskImage {
  readonly directories: ReadonlySet<string>;
  readonly files: ReadonlyMap<string, Uint8Array>;
}

/** Normalizes a path, so that `./a//b/` becomes `a/b`. The root is the empty string. */
export function normalizePath(path: string): string {
  return path
    .split('/')
    .filter((name) => name !== '' && name !== '.')
    .join('/');
}

/** Returns the parent directory of a path. The root is the empty string. */
export function getParentDirectory(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')));
}

/** Creates a disk on which all files of the image are durable. */
export function restoreDisk(image: DiskImage): CrashFileSystem {
  const fs = new CrashFileSystem();
  // Parents sort before their children.
  for (const directory of [...image.directories].toSorted()) {
    fs.makeDirectory(directory);
    fs.syncDirectory(getParentDirectory(directory));
  }
  for (const [path, bytes] of image.files) fs.overwriteFile(path, bytes);
  return fs;
}

/** Captures what reads of the disk return now, including unsynced data. */
export function captureImage(fs: CrashFileSystem): DiskImage {
  const directories = new Set<string>();
  const files = new Map<string, Uint8Array>();
  const walk = (directory: string): void => {
    for (const name of fs.list(directory)) {
      const path = directory === '' ? name : `${directory}/${name}`;
      const bytes = peekFile(fs, path);
      if (bytes !== undefined) {
        files.set(path, bytes);
      } else {
        directories.add(path);
        walk(path);
      }
    }
  };
  walk('');
  return { directories, files };
}

function peekFile(fs: CrashFileSystem, path: string): Uint8Array | undefined {
  try {
    return fs.peekFile(path);
  } catch {
    return undefined; // The path is a directory.
  }
}

const hashCache: WeakMap<Uint8Array, string> = new WeakMap();

export function hashImage(image: DiskImage): string {
  const imageHash = createHash('sha1');
  for (const directory of [...image.directories].toSorted()) imageHash.update(`${directory}/\n`);
  for (const path of [...image.files.keys()].toSorted()) {
    const bytes = image.files.get(path) ?? new Uint8Array(0);
    let hash = hashCache.get(bytes);
    if (hash === undefined) {
      hash = createHash('sha1').update(bytes).digest('base64');
      hashCache.set(bytes, hash);
    }
    imageHash.update(`${path}\n${hash}`);
  }
  return imageHash.digest('base64');
}
