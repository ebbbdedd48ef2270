/** Tests the removal of files and directories, which must not depend on `rmSync()`. */

import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { removePath } from '../../src/storage/fs.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { requireLinux } from '../support/requirements.ts';

/** Creates a directory with an accent in its name, and with a file in an inner directory. */
function createTree(): string {
  const tree = join(temporaryDirectory(), 'Zoë');
  fs.mkdirSync(join(tree, 'inner'), { recursive: true });
  fs.writeFileSync(join(tree, 'inner', 'a'), '');
  return tree;
}

/** Lets the sources see a mocked function of `node:fs`, until the test ends. */
function publishMocks(): void {
  syncBuiltinESMExports();
  onTestFinished(() => {
    vi.restoreAllMocks();
    syncBuiltinESMExports();
  });
}

test('a tree with a read-only file is removed, and need not exist', () => {
  const tree = createTree();
  fs.writeFileSync(join(tree, 'read-only'), '', { mode: 0o444 });

  removePath(tree);
  expect(fs.existsSync(tree)).toBe(false);
  expect(() => removePath(tree)).not.toThrow();
});

test('a link to a directory is removed, and its target is left alone', () => {
  const [tree, target, lostTarget] = [createTree(), createTree(), createTree()];
  // On Windows, a junction needs no privilege. Other systems ignore the type.
  fs.symlinkSync(target, join(tree, 'link'), 'junction');
  fs.symlinkSync(target, join(tree, 'inner', 'link'), 'junction');
  fs.symlinkSync(lostTarget, join(tree, 'dangling'), 'junction');

  for (const path of [lostTarget, join(tree, 'link'), tree]) removePath(path);
  expect(fs.existsSync(tree)).toBe(false);
  expect(fs.readdirSync(join(target, 'inner'))).toEqual(['a']);
});

test('a file that vanishes during the removal does not stop it', () => {
  const tree = createTree();
  fs.writeFileSync(join(tree, 'inner', 'b'), '');
  const { unlinkSync } = fs;
  vi.spyOn(fs, 'unlinkSync').mockImplementationOnce((path) => {
    unlinkSync(path);
    unlinkSync(path);
  });
  publishMocks();

  removePath(tree);
  expect(fs.existsSync(tree)).toBe(false);
});

test('a file whose name is not UTF-8 is removed', requireLinux(), () => {
  const tree = createTree();
  fs.writeFileSync(Buffer.concat([Buffer.from(`${tree}/`), Buffer.from([0xff])]), '');
  removePath(tree);
  expect(fs.existsSync(tree)).toBe(false);
});
