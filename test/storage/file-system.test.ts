import { execFileSync } from 'node:child_process';
import nodeFs, {
  closeSync,
  openSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { CorruptionError, StorageError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { CrashFileSystem, PowerCut } from '../../src/sim/engine/disk.ts';
import { readFreeBytes } from '../../src/storage/files.ts';
import { getParentPath, readTextFile, replaceFile } from '../../src/storage/files.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import type { File } from '../../src/storage/fs.ts';
import { describeFileSystem } from '../conformance/file-system.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { crashWorstCase, failNthCall } from '../support/disk-faults.ts';
import { requireLinux, requirePrograms } from '../support/requirements.ts';

describeFileSystem('NodeFileSystem', () => ({
  fs: new NodeFileSystem(),
  unsyncableDirectory: '/proc/self',
  root: temporaryDirectory(),
}));
describeFileSystem('CrashFileSystem', () => {
  const fs = new CrashFileSystem();
  fs.makeDirectory('/disk/root');
  fs.makeDirectory('/share/data');
  fs.intercept = ({ kind, path }) =>
    kind === 'syncDirectory' && path === '/share' ? { kind: 'error', errno: 'EINVAL' } : undefined;
  return {
    fs,
    root: '/disk/root',
    unsyncableDirectory: '/share',
    dispose: () => expect(fs.openFileCount).toBe(0),
  };
});

/** Lists the files that this process has open. */
function listOpenPaths(): readonly string[] {
  return readdirSync('/proc/self/fd').flatMap((descriptor) => {
    try {
      return [readlinkSync(`/proc/self/fd/${descriptor}`)];
    } catch {
      // The descriptor has been closed meanwhile, as that of the listing itself always is.
      return [];
    }
  });
}

/** Creates a file system that reports `freeBytes` as the free space of its disk. */
function prepareRemovals(freeBytes: number): { removeFile: (bytes: number) => void; countOpenFiles: () => number } {
  const root = temporaryDirectory();
  const fs = new NodeFileSystem();
  vi.spyOn(fs, 'freeBytes').mockReturnValue(freeBytes);
  return {
    removeFile(bytes) {
      writeFileSync(`${root}/file`, '');
      nodeFs.truncateSync(`${root}/file`, bytes);
      fs.remove(`${root}/file`);
      expect(fs.list(root)).toEqual([]);
    },
    countOpenFiles: () => listOpenPaths().filter((path) => path.startsWith(realpathSync(root))).length,
  };
}

/** Replaces the thread pool. Returns the queue of its calls to `close`, which the test runs itself. */
function holdCloses(): (() => void)[] {
  const heldCloses: (() => void)[] = [];
  const closeSpy = vi.spyOn(nodeFs, 'close').mockImplementation((descriptor, callback) => {
    heldCloses.push(() => {
      closeSync(descriptor);
      callback?.(null);
    });
  });
  syncBuiltinESMExports();
  onTestFinished(() => {
    while (heldCloses.length > 0) heldCloses.shift()?.();
    closeSpy.mockRestore();
    syncBuiltinESMExports();
  });
  return heldCloses;
}

function fakeStatfs(fields: object): void {
  const stats = Object.assign(nodeFs.statfsSync('.'), fields);
  const statfsSpy = vi.spyOn(nodeFs, 'statfsSync').mockReturnValue(stats);
  syncBuiltinESMExports();
  onTestFinished(() => {
    statfsSpy.mockRestore();
    syncBuiltinESMExports();
  });
}

describe('NodeFileSystem', () => {
  test.each([
    ['in fragments', { blocks: 9, bavail: 2, bsize: 2 ** 20, frsize: 4096 }, 8192],
    ['in blocks if the size of a fragment is 0', { blocks: 9, bavail: 2, bsize: 512, frsize: 0 }, 1024],
    ['as 0 on a full disk', { blocks: 9, bavail: 0 }, 0],
    ['as unlimited on a file system without a size', { blocks: 0, bavail: 0 }, Infinity],
  ])('counts the free space %s', (_, fields, expectedBytes) => {
    fakeStatfs(fields);
    expect(new NodeFileSystem().freeBytes('.')).toBe(expectedBytes);
  });

  test('does not guess the free space if Node.js leaves out the size of a fragment', () => {
    fakeStatfs({ frsize: undefined });
    expect(() => readFreeBytes(new NodeFileSystem(), '.')).toThrow('needs Node.js 26.1 or newer');
  });

  test('accepts a directory that another process creates at the same moment', () => {
    const { mkdirSync } = nodeFs;
    const mkdirSpy = vi.spyOn(nodeFs, 'mkdirSync').mockImplementation((path, options) => {
      mkdirSync(path);
      return mkdirSync(path, options);
    });
    syncBuiltinESMExports();
    onTestFinished(() => {
      mkdirSpy.mockRestore();
      syncBuiltinESMExports();
    });

    const path = `${temporaryDirectory()}/data/n1`;
    new NodeFileSystem().makeDirectory(path);
    expect(statSync(path).isDirectory()).toBe(true);
  });

  test('creates files and directories that only the owner can access', () => {
    const root = temporaryDirectory();
    const fs = new NodeFileSystem();
    fs.makeDirectory(`${root}/x/y`);
    fs.open(`${root}/x/y/file`, 'create').close();
    expect(statSync(`${root}/x`).mode & 0o777).toBe(0o700);
    expect(statSync(`${root}/x/y`).mode & 0o777).toBe(0o700);
    expect(statSync(`${root}/x/y/file`).mode & 0o777).toBe(0o600);
  });

  test(
    'open() rejects symbolic links, including dangling ones, and does not hang on a pipe',
    requirePrograms('mkfifo'),
    () => {
      const root = temporaryDirectory();
      const fs = new NodeFileSystem();
      writeFileSync(`${root}/target`, 'secret');
      symlinkSync(`${root}/target`, `${root}/link`);
      symlinkSync(`${root}/nothing`, `${root}/dangling`);
      execFileSync('mkfifo', [`${root}/pipe`]);
      for (const mode of ['read', 'readWrite'] as const) {
        expect(() => fs.open(`${root}/link`, mode)).toThrow(/ELOOP/);
        expect(() => fs.open(`${root}/pipe`, mode)).toThrow(/it is not a regular file|ENXIO/);
      }
      expect(() => fs.open(`${root}/dangling`, 'create')).toThrow(/EEXIST/);
      expect(fs.exists(`${root}/dangling`)).toBe(true);
    },
  );

  test('remove() leaves a file intact for readers that have it open', () => {
    const root = temporaryDirectory();
    const fs = new NodeFileSystem();
    const bytes = new Uint8Array(5 * 2 ** 20).fill(7);
    writeFileSync(`${root}/file`, bytes);
    const reader = openSync(`${root}/file`, 'r');
    fs.remove(`${root}/file`);
    expect(fs.list(root)).toEqual([]);
    expect(readFileSync(reader).equals(bytes)).toBe(true);
    closeSync(reader);
  });

  describe('remove()', requireLinux(), () => {
    const MIB = 2 ** 20;

    test('leaves the freeing of large files to other threads, up to a limit', () => {
      const { removeFile, countOpenFiles } = prepareRemovals(Infinity);
      const heldCloses = holdCloses();

      removeFile(1000);
      expect(countOpenFiles()).toBe(0);
      for (let i = 0; i < 40; i++) removeFile(MIB);
      expect(countOpenFiles()).toBe(32);

      // The limit counts only the files that are not closed yet.
      while (heldCloses.length > 0) heldCloses.shift()?.();
      expect(countOpenFiles()).toBe(0);
      removeFile(MIB);
      expect(countOpenFiles()).toBe(1);
    });

    // When a node's thread ends, Node.js cancels the calls that wait in the pool, and their files would stay open.
    test('passes one file at a time to the thread pool', () => {
      const { removeFile } = prepareRemovals(Infinity);
      const heldCloses = holdCloses();

      for (let i = 0; i < 3; i++) removeFile(MIB);
      for (let i = 0; i < 3; i++) {
        expect(heldCloses).toHaveLength(1);
        heldCloses.shift()?.();
      }
      expect(heldCloses).toHaveLength(0);
    });

    test('frees a file at once if the disk is short of its space', () => {
      const { removeFile, countOpenFiles } = prepareRemovals(20 * MIB);
      holdCloses();

      removeFile(10 * MIB);
      expect(countOpenFiles()).toBe(0);

      // The files that are not freed yet count together.
      for (let i = 0; i < 10; i++) removeFile(MIB);
      expect(countOpenFiles()).toBe(2);
    });
  });

  test("errors keep the system's message, and name the action and the path only once", () => {
    const root = temporaryDirectory();
    const path = `${root}/${'n'.repeat(300)}`;
    expect(() => new NodeFileSystem().open(path, 'create')).toThrow(
      new StorageError(`Cannot create "${path}": ENAMETOOLONG: name too long`),
    );
  });
});

/**
 * Creates a disk whose file `f` durably holds "old". This takes one write and one sync, so the next write or sync is
 * call 2 for `failNthCall()`.
 */
function createDiskWithFile(): { readonly fs: CrashFileSystem; readonly file: File } {
  const fs = new CrashFileSystem();
  const file = fs.open('f', 'create');
  file.write(encodeUtf8('old'), 0);
  file.sync();
  fs.syncDirectory('.');
  expect(fs.hasPendingChanges).toBe(false);
  return { fs, file };
}

/** Makes many unsynced writes to a file, cuts the power, and returns the contents of the file afterwards. */
function readFileAfterPowerCut(seed: string): string {
  const { fs, file } = createDiskWithFile();
  for (let i = 0; i < 20; i++) file.write(new Uint8Array(700).fill(i + 65), i * 700);
  return Buffer.from(fs.crash(new Random(seed)).peekFile('f')).toString();
}

describe('CrashFileSystem', () => {
  test('a power cut loses unsynced data, file sizes and directory entries in the mode `loseAll`, and keeps them in the mode `keepAll`', () => {
    for (const mode of ['loseAll', 'keepAll'] as const) {
      const { fs, file } = createDiskWithFile();
      file.write(encodeUtf8('newer'), 0);
      fs.open('g', 'create').close();
      expect(fs.hasPendingChanges).toBe(true);
      const recovered = fs.crash(new Random(0), mode);
      expect(recovered.peekFile('f')).toEqual(encodeUtf8(mode === 'loseAll' ? 'old' : 'newer'));
      expect(recovered.list('.')).toEqual(mode === 'loseAll' ? ['f'] : ['f', 'g']);
      expect(recovered.hasPendingChanges).toBe(false);
    }
  });

  test('a file is lost if its data was synced but its directory was not', () => {
    const fs = new CrashFileSystem();
    const file = fs.open('f', 'create');
    file.write(encodeUtf8('x'), 0);
    file.sync();
    expect(crashWorstCase(fs).list('.')).toEqual([]);
  });

  test('a renamed file has either the old name or the new one after a power cut', () => {
    const listings = new Set<string>();
    for (let seed = 0; seed < 50; seed++) {
      const { fs } = createDiskWithFile();
      fs.rename('f', 'g');
      listings.add(fs.crash(new Random(seed)).list('.').join());
    }
    expect([...listings].toSorted()).toEqual(['f', 'g']);
  });

  test('a power cut may keep, lose or tear each unsynced write, and may keep a later write without an earlier one', () => {
    const images = new Set<string>();
    for (let seed = 0; seed < 400; seed++) {
      const fs = new CrashFileSystem({ sectorBytes: 2 });
      const file = fs.open('f', 'create');
      fs.syncDirectory('.');
      file.write(encodeUtf8('AB'), 0);
      file.write(encodeUtf8('CD'), 2);
      images.add(
        Buffer.from(fs.crash(new Random(seed)).peekFile('f'))
          .toString()
          .replaceAll('\0', '.'),
      );
    }
    for (const image of ['', 'A', 'AB', 'ABC', 'ABCD', '..', '..C', '..CD', 'A.CD', 'AB..']) {
      expect(images).toContain(image);
    }
    for (const image of images) expect(image).toMatch(/^(A|\.)?(B|\.)?(C|\.)?(D|\.)?$/);
  });

  test('synced data survives every power cut', () => {
    for (let seed = 0; seed < 50; seed++) {
      const { fs, file } = createDiskWithFile();
      file.write(encodeUtf8('++'), 3);
      const recovered = fs.crash(new Random(seed)).peekFile('f');
      expect(Buffer.from(recovered.subarray(0, 3)).toString()).toBe('old');
    }
  });

  test('power cuts with the same seed leave the same data', () => {
    expect(readFileAfterPowerCut('same')).toBe(readFileAfterPowerCut('same'));
    expect(readFileAfterPowerCut('same')).not.toBe(readFileAfterPowerCut('other'));
  });

  test('a power cut during a write may keep the written data, and makes all later calls throw', () => {
    const { fs, file } = createDiskWithFile();
    fs.intercept = failNthCall(2, { kind: 'powerCut' }, 'write');
    expect(() => file.write(encodeUtf8('NEW'), 0)).toThrow(PowerCut);
    expect(() => fs.list('.')).toThrow(PowerCut);
    expect(fs.crash(new Random(0), 'keepAll').peekFile('f')).toEqual(encodeUtf8('NEW'));
    expect(() => fs.exists('f')).toThrow(PowerCut);
  });

  test('a power cut at a sync makes nothing durable', () => {
    const { fs, file } = createDiskWithFile();
    fs.intercept = failNthCall(2, { kind: 'powerCut' }, 'sync');
    file.write(encodeUtf8('NEW'), 0);
    expect(() => file.sync()).toThrow(PowerCut);
    expect(crashWorstCase(fs).peekFile('f')).toEqual(encodeUtf8('old'));
  });

  test('after a failed sync, reads show the new bytes and the next sync succeeds, but the disk keeps the old bytes', () => {
    const { fs, file } = createDiskWithFile();
    fs.intercept = failNthCall(2, { kind: 'dropPages', errno: 'EIO' }, 'sync');
    file.write(encodeUtf8('NEW'), 0);
    expect(() => file.sync()).toThrow('Cannot sync "f": EIO: i/o error');
    file.sync();
    expect(fs.peekFile('f')).toEqual(encodeUtf8('NEW'));
    expect(fs.crash(new Random(0), 'keepAll').peekFile('f')).toEqual(encodeUtf8('old'));
  });

  test('a file that is extended with truncate() takes space only for the bytes written to it', () => {
    const { fs, file } = createDiskWithFile();
    file.truncate(1000);
    expect([file.size(), fs.usedBytes, fs.copy().usedBytes, crashWorstCase(fs).usedBytes]).toEqual([1000, 3, 3, 3]);
  });

  test('a full disk accepts part of a write into the sparse region at the end of a file', () => {
    const { fs, file } = createDiskWithFile();
    file.truncate(1000);
    fs.capacityBytes = 5;
    expect(() => file.write(encodeUtf8('12345'), 3)).toThrow(/ENOSPC/);
    expect([file.size(), fs.usedBytes]).toEqual([1000, 5]);
    expect([...file.read(0, 7)]).toEqual([...encodeUtf8('old12'), 0, 0]);
    file.truncate(3);
    file.write(encodeUtf8('++'), 3);
    expect(fs.usedBytes).toBe(5);
  });

  test('after a power cut, a file that was extended with truncate() has its old or its new size, and any subset of the writes', () => {
    const images = new Set<string>();
    for (let seed = 0; seed < 400; seed++) {
      const fs = new CrashFileSystem({ sectorBytes: 2 });
      const file = fs.open('f', 'create');
      fs.syncDirectory('.');
      file.truncate(6);
      file.write(encodeUtf8('AB'), 0);
      file.write(encodeUtf8('CD'), 2);
      const recovered = fs.crash(new Random(seed));
      images.add(Buffer.from(recovered.peekFile('f')).toString().replaceAll('\0', '.'));
    }
    for (const image of ['', '......', 'AB....', '..CD..', 'ABCD..', 'A.CD..', 'AB', '..CD', 'ABCD']) {
      expect(images).toContain(image);
    }
  });

  test('if a failed sync loses a truncation, truncating to the same size again does not make it durable', () => {
    // The second case first truncates to a different size, so the final truncation is a real change and becomes
    // durable.
    for (const sizes of [[1], [2, 1]]) {
      const { fs, file } = createDiskWithFile();
      fs.intercept = failNthCall(2, { kind: 'dropPages', errno: 'EIO' }, 'sync');
      file.truncate(1);
      expect(() => file.sync()).toThrow(/EIO/);
      for (const size of sizes) file.truncate(size);
      file.sync();
      expect(file.size()).toBe(1);
      expect(crashWorstCase(fs).peekFile('f')).toEqual(encodeUtf8(sizes.length === 1 ? 'old' : 'o'));
    }
  });

  test('a full disk accepts part of a write, and truncation frees space', () => {
    const { fs, file } = createDiskWithFile();
    fs.capacityBytes = 5;
    expect(() => file.write(encodeUtf8('12345'), 3)).toThrow(/ENOSPC/);
    expect(file.size()).toBe(5);
    file.truncate(0);
    file.write(encodeUtf8('12345'), 0);
    expect(fs.peekFile('f')).toEqual(encodeUtf8('12345'));
    fs.intercept = failNthCall(4, { kind: 'shortWrite', errno: 'ENOSPC', bytes: 2 }, 'write');
    expect(() => file.write(encodeUtf8('abc'), 0)).toThrow(/ENOSPC/);
    expect(fs.peekFile('f')).toEqual(encodeUtf8('ab345'));
  });
});

describe('file helpers', () => {
  test('replaceFile() leaves the old file or the new one after a power cut at any call', () => {
    let powerCuts = 0;
    for (let n = 1; ; n++) {
      let fs = new CrashFileSystem();
      fs.makeDirectory('d');
      fs.syncDirectory('.');
      replaceFile(fs, 'd', 'f', [encodeUtf8('old')]);
      const initialCalls = fs.callCount;
      fs.intercept = failNthCall(initialCalls + n, { kind: 'powerCut' });
      let isDone = false;
      try {
        replaceFile(fs, 'd', 'f', [encodeUtf8('brand '), encodeUtf8('new')]);
        isDone = true;
      } catch (error) {
        expect(error).toBeInstanceOf(PowerCut);
        powerCuts += 1;
      }
      fs = fs.crash(new Random(n));
      expect(isDone ? ['brand new'] : ['old', 'brand new']).toContain(readTextFile(fs, 'd/f'));
      // A leftover temporary file does not block the next replacement.
      replaceFile(fs, 'd', 'f', [encodeUtf8('third')]);
      expect(readTextFile(crashWorstCase(fs), 'd/f')).toBe('third');
      if (isDone) break;
    }
    expect(powerCuts).toBe(7);
  });

  test('replaceFile() on a full disk keeps the old file and removes the temporary one', () => {
    const fs = new CrashFileSystem();
    replaceFile(fs, '.', 'f', [encodeUtf8('old')]);
    fs.capacityBytes = 6;
    expect(() => replaceFile(fs, '.', 'f', [encodeUtf8('brand new')])).toThrow(/ENOSPC/);
    expect(fs.list('.')).toEqual(['f']);
    expect(readTextFile(fs, 'f')).toBe('old');
    expect(fs.openFileCount).toBe(0);
  });

  test('readTextFile() rejects a file that is not UTF-8', () => {
    const fs = new CrashFileSystem();
    fs.overwriteFile('f', Uint8Array.of(0xff));
    expect(() => readTextFile(fs, 'f')).toThrow(CorruptionError);
  });

  test('getParentPath() returns the parent directory', () => {
    const parents = ['a', 'a/b', '/a', '/a/b/', '/', '', 'a/b//c'].map(getParentPath);
    expect(parents).toEqual(['.', 'a', '/', '/a', '/', '.', 'a/b/']);
  });
});

// Node's own recursive mkdir never returns for a path below /proc.
test(
  '`NodeFileSystem.makeDirectory()` fails instead of hanging on a file system that cannot create directories',
  requireLinux(),
  () => {
    expect(() => new NodeFileSystem().makeDirectory('/proc/oxide-kv/data')).toThrow(StorageError);
  },
);
