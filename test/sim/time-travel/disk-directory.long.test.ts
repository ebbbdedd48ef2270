/**
 * Tests that the real directory that mirrors a simulated disk always holds exactly the durable content of that disk.
 */
import {
  existsSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, sep } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { DirectoryMirror } from '../../../src/sim/time-travel/disk-directory.ts';
import { at } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { SimDisk } from '../../../src/sim/engine/sim-disk.ts';
import { StorageError } from '../../../src/lib/errors.ts';
import type { File } from '../../../src/storage/fs.ts';
import { requireLinux } from '../../support/requirements.ts';

const folders: string[] = [];
afterEach(() => {
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true, force: true });
});

function createTempDirectory(): string {
  const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-disk-'));
  folders.push(folder);
  return folder;
}

/** Returns the contents of all files below a real directory as hex, by path. */
function readRealFiles(path: string): ReadonlyMap<string, string> {
  if (!existsSync(path)) return new Map();
  const files = readdirSync(path, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return new Map(
    files
      .map(({ parentPath, name }) => join(parentPath, name))
      .map((file) => [file.slice(path.length + 1).replaceAll(sep, '/'), readFileSync(file, 'hex')] as const)
      .toSorted(([a], [b]) => (a < b ? -1 : 1)),
  );
}

/** Returns the contents of the durable files as hex, by path. A file is durable if it would survive any power cut. */
function readDurableFiles(fs: CrashFileSystem): ReadonlyMap<string, string> {
  const crashedDisk = new CrashFileSystem({ image: structuredClone(fs.image) }).crash(new Random('unused'), 'loseAll');
  const files: (readonly [string, string])[] = [];
  const walk = (path: string): void => {
    for (const name of crashedDisk.list(path)) {
      try {
        files.push([
          `${path}/${name}`.slice('data/'.length),
          Buffer.from(crashedDisk.peekFile(`${path}/${name}`)).toString('hex'),
        ]);
      } catch {
        walk(`${path}/${name}`);
      }
    }
  };
  if (crashedDisk.exists('data')) walk('data');
  return new Map(files.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

const FILE_PATHS = ['a', 'b', 'log/1', 'log/2', 'log/3'].map((name) => `data/${name}`);

/** Performs one random file operation. The disk rejects an invalid one, as any disk would. */
function performRandomOperation(fs: CrashFileSystem, openFiles: Map<string, File>, random: Random): void {
  const name = at(FILE_PATHS, random.int(0, FILE_PATHS.length - 1));
  const otherName = at(FILE_PATHS, random.int(0, FILE_PATHS.length - 1));
  const file = openFiles.get(name);
  const bytes = Uint8Array.from({ length: random.int(1, 40) }, () => random.int(0, 255));
  const operations = [
    () => void openFiles.set(name, fs.open(name, fs.exists(name) ? 'readWrite' : 'create')),
    () => file?.write(bytes, random.int(0, 60)),
    () => file?.write(bytes, file.size()),
    () => file?.truncate(random.int(0, 60)),
    () => file?.sync(),
    () => file?.sync(),
    () => fs.rename(name, otherName),
    () => fs.remove(name),
    () => fs.syncDirectory('data'),
    () => fs.syncDirectory('data/log'),
  ];
  try {
    at(operations, random.int(0, operations.length - 1))();
  } catch (error) {
    expect(error).toBeInstanceOf(StorageError);
  }
}

test.each([1, 2, 3, 4])('DiskDirectory mirrors random operations on the disk, with seed %i', (seed) => {
  const random = new Random(seed);
  const path = join(createTempDirectory(), 'node-1');
  const disk = new SimDisk({ seed: 'test', mirror: new DirectoryMirror(path) });
  disk.fs.makeDirectory('data/log');
  disk.fs.syncDirectory('');
  let openFiles = new Map<string, File>();
  for (let step = 0; step < 400; step++) {
    performRandomOperation(disk.fs, openFiles, random);
    if (random.int(0, 99) < 2) {
      disk.execute({ kind: 'cutPower', mode: 'random' });
      openFiles = new Map();
    }
    expect(readRealFiles(path), `after step ${step}`).toEqual(readDurableFiles(disk.fs));
  }
  expect(readRealFiles(path).size).toBeGreaterThan(0);
  const reopenedDisk = new SimDisk({ seed: 'test', mirror: new DirectoryMirror(path) });
  expect(readDurableFiles(reopenedDisk.fs)).toEqual(readRealFiles(path));
});

// Windows cannot remove a directory while a file in it is open. Only Linux lists the open files of a process.
test('DirectoryMirror leaves no file open', requireLinux(), () => {
  const path = createTempDirectory();
  const { fs } = new SimDisk({ seed: 'test', mirror: new DirectoryMirror(path) });
  fs.makeDirectory('data');
  fs.syncDirectory('');
  const file = fs.open('data/a', 'create');
  fs.syncDirectory('data');
  file.write(Uint8Array.of(7), 0);
  file.sync();
  expect(readRealFiles(path).get('a')).toBe('07');
  const links = readdirSync('/proc/self/fd').map((descriptor) => `/proc/self/fd/${descriptor}`);
  const openPaths = links.filter((link) => existsSync(link)).map((link) => readlinkSync(link));
  expect(openPaths).not.toContain(realpathSync(join(path, 'a')));
});

test('DirectoryMirror empties a wiped directory, except for its lock', () => {
  const path = createTempDirectory();
  const disk = new SimDisk({ seed: 'test', mirror: new DirectoryMirror(path) });
  writeFileSync(join(path, 'LOCK.1'), '');
  disk.fs.makeDirectory('data/log');
  disk.fs.syncDirectory('');
  disk.fs.open('data/log/1', 'create').sync();
  disk.fs.syncDirectory('data/log');
  disk.fs.syncDirectory('data');
  expect(readdirSync(path)).toEqual(['LOCK.1', 'log']);
  disk.execute({ kind: 'wipe' });
  expect(readdirSync(path)).toEqual(['LOCK.1']);
});
