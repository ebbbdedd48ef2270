/** The conformance suite for {@link FileSystem}. Each implementation's test file runs this suite. */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { StorageError } from '../../src/lib/errors.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import { requireLinux } from '../support/requirements.ts';

/** A file system to test, and an existing empty directory on it. */
export interface FileSystemSubject {
  readonly fs: FileSystem;
  readonly root: string;
  /** A directory whose sync fails with EINVAL. */
  readonly unsyncableDirectory: string;
  readonly dispose?: () => void;
}

export function describeFileSystem(name: string, createSubject: () => FileSystemSubject): void {
  describe(`FileSystem conformance: ${name}`, () => {
    let subject: FileSystemSubject;
    let fs: FileSystem;
    const resolvePath = (path: string): string => `${subject.root}/${path}`;
    const writeFile = (path: string, text: string): void => {
      const file = fs.open(resolvePath(path), 'create');
      file.write(encodeUtf8(text), 0);
      file.close();
    };
    const readFile = (path: string): string => {
      const file = fs.open(resolvePath(path), 'read');
      const bytes = file.read(0, file.size());
      file.close();
      return Buffer.from(bytes).toString();
    };

    beforeEach(() => {
      subject = createSubject();
      fs = subject.fs;
    });
    afterEach(() => subject.dispose?.());

    test('open(create) creates an empty file, and rejects an existing one', () => {
      const file = fs.open(resolvePath('a'), 'create');
      expect(file.size()).toBe(0);
      file.close();
      expect(() => fs.open(resolvePath('a'), 'create')).toThrow(StorageError);
      expect(() => fs.open(resolvePath('a'), 'create')).toThrow(/^Cannot create ".*\/a": EEXIST: file already exists$/);
    });

    test('open(read) and open(readWrite) reject a missing file and a directory', () => {
      fs.makeDirectory(resolvePath('d'));
      for (const mode of ['read', 'readWrite'] as const) {
        expect(() => fs.open(resolvePath('missing'), mode)).toThrow(/^Cannot open ".*missing": ENOENT/);
        expect(() => fs.open(resolvePath('d'), mode)).toThrow(StorageError);
      }
      expect(() => fs.open(resolvePath('nowhere/a'), 'create')).toThrow(StorageError);
    });

    test('errors are StorageErrors whose cause is the system error', () => {
      const error = captureError(() => fs.open(resolvePath('missing'), 'read'));
      expect(error).toBeInstanceOf(StorageError);
      expect(error).toMatchObject({ cause: { code: 'ENOENT' } });
    });

    test('write() writes at any offset, and a gap reads as zeros', () => {
      const file = fs.open(resolvePath('a'), 'create');
      file.write(encodeUtf8('tail'), 6);
      file.write(encodeUtf8('ab'), 1);
      file.write(new Uint8Array(0), 100);
      expect(file.size()).toBe(10);
      expect([...file.read(0, 10)]).toEqual([0, 97, 98, 0, 0, 0, ...encodeUtf8('tail')]);
      file.close();
    });

    test('write() copies the bytes, so the caller may reuse its buffer', () => {
      const file = fs.open(resolvePath('a'), 'create');
      const buffer = encodeUtf8('abc');
      file.write(buffer, 0);
      buffer.fill(0);
      expect([...file.read(0, 3)]).toEqual([...encodeUtf8('abc')]);
      file.close();
    });

    test('read() returns fewer bytes than requested only at the end of the file', () => {
      writeFile('a', 'hello');
      const file = fs.open(resolvePath('a'), 'read');
      expect(Buffer.from(file.read(1, 3)).toString()).toBe('ell');
      expect(Buffer.from(file.read(3, 100)).toString()).toBe('lo');
      expect(file.read(5, 10)).toHaveLength(0);
      expect(file.read(50, 10)).toHaveLength(0);
      file.close();
    });

    test('a file opened for reading rejects writes', () => {
      writeFile('a', 'hello');
      const file = fs.open(resolvePath('a'), 'read');
      expect(() => file.write(encodeUtf8('x'), 0)).toThrow(StorageError);
      expect(() => file.truncate(0)).toThrow(StorageError);
      file.close();
      expect(readFile('a')).toBe('hello');
    });

    test('truncate() shrinks a file, or extends it with zeros', () => {
      writeFile('a', 'hello');
      const file = fs.open(resolvePath('a'), 'readWrite');
      file.truncate(2);
      file.truncate(4);
      expect([...file.read(0, 10)]).toEqual([...encodeUtf8('he'), 0, 0]);
      file.sync();
      file.close();
    });

    test('a closed file rejects every call, and closing it again does nothing', () => {
      const file = fs.open(resolvePath('a'), 'create');
      file.close();
      file.close();
      expect(() => file.write(encodeUtf8('x'), 0)).toThrow(/the file is closed/);
      expect(() => file.read(0, 1)).toThrow(/the file is closed/);
      expect(() => file.size()).toThrow(/the file is closed/);
      expect(() => file.truncate(0)).toThrow(/the file is closed/);
      expect(() => file.sync()).toThrow(/the file is closed/);
    });

    test('list() sorts names, and rejects a path that is not a directory', () => {
      for (const each of ['b', 'a10', 'a9', 'C', '__proto__']) writeFile(each, '');
      fs.makeDirectory(resolvePath('dir'));
      expect(fs.list(subject.root)).toEqual(['C', '__proto__', 'a10', 'a9', 'b', 'dir']);
      expect(fs.list(resolvePath('dir'))).toEqual([]);
      expect(() => fs.list(resolvePath('missing'))).toThrow(/ENOENT/);
      expect(() => fs.list(resolvePath('b'))).toThrow(/ENOTDIR/);
    });

    test('makeDirectory() creates parents, and accepts an existing directory', () => {
      fs.makeDirectory(resolvePath('x/y/z'));
      fs.makeDirectory(resolvePath('x/y/z'));
      expect(fs.exists(resolvePath('x/y/z'))).toBe(true);
      writeFile('file', '');
      expect(() => fs.makeDirectory(resolvePath('file'))).toThrow(StorageError);
    });

    test('rename() replaces an existing target', () => {
      writeFile('a', 'new');
      writeFile('b', 'old');
      fs.rename(resolvePath('a'), resolvePath('b'));
      expect(fs.list(subject.root)).toEqual(['b']);
      expect(readFile('b')).toBe('new');
      expect(() => fs.rename(resolvePath('a'), resolvePath('c'))).toThrow(StorageError);
    });

    test('remove() removes files only', () => {
      writeFile('a', '');
      fs.makeDirectory(resolvePath('d'));
      fs.remove(resolvePath('a'));
      expect(fs.exists(resolvePath('a'))).toBe(false);
      expect(() => fs.remove(resolvePath('a'))).toThrow(/ENOENT/);
      expect(() => fs.remove(resolvePath('d'))).toThrow(StorageError);
      expect(fs.exists(resolvePath('d'))).toBe(true);
    });

    test('syncDirectory() syncs a directory, and rejects a missing one', () => {
      writeFile('a', '');
      fs.syncDirectory(subject.root);
      expect(() => fs.syncDirectory(resolvePath('missing'))).toThrow(/ENOENT/);
    });

    // Only Linux has a well-known directory that cannot be synced.
    test('syncDirectory() succeeds on a file system that does not support syncing directories', requireLinux(), () => {
      expect(fs.list(subject.unsyncableDirectory).length).toBeGreaterThan(0);
      fs.syncDirectory(subject.unsyncableDirectory);
    });
  });
}

function captureError(call: () => unknown): unknown {
  try {
    call();
  } catch (error) {
    return error;
  }
  return undefined;
}
