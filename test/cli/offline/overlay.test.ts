/**
 * Tests that `OverlayFileSystem` behaves like any other file system, and never changes the base file system underneath
 * it.
 */

import { describe, expect, test } from 'vitest';
import { OverlayFileSystem } from '../../../src/cli/offline/overlay.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { readTextFile, replaceFile } from '../../../src/storage/files.ts';
import { describeFileSystem } from '../../conformance/file-system.ts';

describeFileSystem('OverlayFileSystem', () => {
  const base = new CrashFileSystem();
  base.makeDirectory('/disk/root');
  base.makeDirectory('/share/data');
  return {
    fs: new OverlayFileSystem(base),
    root: '/disk/root',
    unsyncableDirectory: '/share',
    dispose: () => expect(base.openFileCount).toBe(0),
  };
});

describe('OverlayFileSystem', () => {
  test('shows the files of the base until they are changed, and never writes to the base', () => {
    const base = new CrashFileSystem();
    base.makeDirectory('d');
    for (const name of ['a', 'b', 'c']) base.overwriteFile(`d/${name}`, encodeUtf8(`old ${name}`));
    const fs = new OverlayFileSystem(base);
    replaceFile(fs, 'd', 'a', [encodeUtf8('new a')]);
    fs.remove('d/b');
    fs.rename('d/c', 'd/e');
    const file = fs.open('d/e', 'readWrite');
    file.write(encodeUtf8('O'), 0);
    file.truncate(3);
    file.close();
    expect(fs.list('d')).toEqual(['a', 'e']);
    expect(readTextFile(fs, 'd/a')).toBe('new a');
    expect(readTextFile(fs, 'd/e')).toBe('Old');
    expect(base.list('d')).toEqual(['a', 'b', 'c']);
    for (const name of ['a', 'b', 'c']) expect(readTextFile(base, `d/${name}`)).toBe(`old ${name}`);
  });
});
