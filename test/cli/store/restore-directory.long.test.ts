/** A restore works in place, and an interrupted one leaves nothing that starts as a store. */

import { chmodSync, chownSync, cpSync, mkdirSync, readdirSync, statSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { DirectoryLock, RESTORE_STAGING_NAME } from '../../../src/cluster/directory/directory-lock.ts';
import { Cluster } from '../../../src/index.ts';
import { NodeFileSystem } from '../../../src/storage/fs.ts';
import { readKeyValues } from '../../fixtures/copy.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { skipBecause } from '../../support/requirements.ts';
import { backupFile, runCommand, useBackup } from '../commands/snapshot-suite.ts';

useBackup();

async function expectRestore(directory: string): Promise<void> {
  const result = await runCommand(['snapshot', 'restore', backupFile, '--data', directory, '--nodes', '2']);
  expect(result).toMatchObject({ code: 0, err: '' });
  expect(await readKeyValues(join(directory, 'node-2'))).toContainEqual({ key: 'color', value: 'blue' });
}

test('a restore neither replaces its directory nor writes to the parent, and keeps the folders of the volume', async () => {
  const volume = join(temporaryDirectory(), 'volume');
  for (const name of ['lost+found', '.snapshot']) mkdirSync(join(volume, name), { recursive: true });
  const describeMountPoint = (): readonly number[] => [statSync(volume).ino, statSync(dirname(volume)).mtimeMs];
  const before = describeMountPoint();

  await expectRestore(volume);
  expect(describeMountPoint()).toEqual(before);
  expect(readdirSync(volume).toSorted()).toEqual(['.snapshot', 'cluster.json', 'lost+found', 'node-1', 'node-2']);
});

test('a restore that is killed after any rename starts nowhere, and can be repeated', async () => {
  const directory = temporaryDirectory();
  const remains: string[] = [];
  const fs = new NodeFileSystem();
  const rename = fs.rename.bind(fs);
  const spy = vi.spyOn(NodeFileSystem.prototype, 'rename').mockImplementation((from, to) => {
    rename(from, to);
    // The lock is taken before the restore has written anything.
    if (to.includes('LOCK.')) return;

    const copy = temporaryDirectory();
    cpSync(directory, copy, { recursive: true, filter: (path) => !path.includes('LOCK.') });
    remains.push(copy);
  });
  onTestFinished(() => spy.mockRestore());
  await expectRestore(directory);
  spy.mockRestore();

  expect(remains.length).toBeGreaterThan(5);
  for (const copy of remains) {
    for (const dataDir of [copy, join(copy, RESTORE_STAGING_NAME)]) {
      await expect(Cluster.start({ dataDir })).rejects.toThrow('restore is not complete');
      await expect(DirectoryLock.takeNodeDirectory(join(dataDir, 'node-1'))).rejects.toThrow('restore is not complete');
    }
    await expectRestore(copy);
  }
});

test('a staging folder in a shared parent does not keep unrelated stores from starting', async () => {
  const shared = temporaryDirectory();
  mkdirSync(join(shared, RESTORE_STAGING_NAME));

  const lock = await DirectoryLock.take(join(shared, 'store'));
  lock.release();
  expect(readdirSync(shared)).toContain('store');
});

test('a restore deletes nothing through a link that is named like its staging folder', async () => {
  const victim = temporaryDirectory();
  mkdirSync(join(victim, 'precious'));
  const directory = temporaryDirectory();
  symlinkSync(victim, join(directory, RESTORE_STAGING_NAME));

  const { err } = await runCommand(['snapshot', 'restore', backupFile, '--data', directory]);
  expect(readdirSync(victim)).toEqual(['precious']);
  expect(err).toContain('not a directory');
});

test(
  "a stranger's staging folder does not make a restore replace a store",
  skipBecause(process.getuid?.() === 0 ? undefined : 'needs root, to act as two users'),
  async () => {
    const directory = temporaryDirectory();
    chmodSync(directory, 0o1777);
    mkdirSync(join(directory, 'node-1', 'precious'), { recursive: true });
    mkdirSync(join(directory, RESTORE_STAGING_NAME));
    chownSync(join(directory, RESTORE_STAGING_NAME), 61_001, 61_001);

    const { err } = await runCommand(['snapshot', 'restore', backupFile, '--data', directory]);
    expect(readdirSync(join(directory, 'node-1'))).toEqual(['precious']);
    expect(err).toContain('belongs to another user');
  },
);
