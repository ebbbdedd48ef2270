/**
 * Tests the data directory lock with real processes, including ones that are killed, become zombies, or run on another
 * machine.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { DirectoryLock, emptyDirectory } from '../../../src/cluster/directory/directory-lock.ts';
import { requireLinux } from '../../support/requirements.ts';
import { Contender, listLocks, tryLock } from '../contender.ts';
import { temporaryDirectory, until } from '../support.ts';

describe('DirectoryLock.take()', () => {
  test('takes over from a killed process at once, even if it is a zombie', async () => {
    const directory = temporaryDirectory();
    // The shell replaces itself with a program that never reaps its child.
    const nonReapingParent = ['sh', '-c', 'exec 3<&0; "$@" <&3 & exec sleep 600', 'sh'];
    const { contender, pid } = await Contender.start(nonReapingParent);
    expect(await contender.take(directory)).toBe('taken');
    process.kill(pid, 'SIGKILL');
    expect(await tryLock(directory)).toBe('taken');
    await expect.poll(() => execFileSync('ps', ['-o', 'stat=', '-p', String(pid)], { encoding: 'utf8' })).toMatch(/^Z/);
    expect(listLocks(directory)).toEqual([]);
  });

  test('works in a directory whose path exceeds the length limit of a Unix socket path', async () => {
    const directory = `${temporaryDirectory()}/${'long/'.repeat(60)}${'ä'.repeat(100)}`;
    const { contender } = await Contender.start();
    expect(await contender.take(directory)).toBe('taken');
    expect(await tryLock(directory)).toContain('it is in use by process');
    contender.kill();
    expect(await tryLock(directory)).toBe('taken');
    expect(readdirSync(directory)).toEqual([]);
  });

  test('works if the path of TMPDIR is too long for a socket as well', async () => {
    const directory = `${temporaryDirectory()}/${'ä'.repeat(60)}`;
    mkdirSync(directory);
    vi.stubEnv('TMPDIR', directory);
    onTestFinished(() => void vi.unstubAllEnvs());
    const { contender } = await Contender.start();
    expect(await contender.take(directory)).toBe('taken');
    expect(await tryLock(directory)).toContain('it is in use by process');
    contender.kill();
    expect(await tryLock(directory)).toBe('taken');
    expect(readdirSync(directory)).toEqual([]);
  });

  test('works with a long path if TMPDIR does not exist', async () => {
    const directory = `${temporaryDirectory()}/${'x'.repeat(120)}`;
    vi.stubEnv('TMPDIR', '/missing');
    onTestFinished(() => void vi.unstubAllEnvs());
    expect(await tryLock(directory)).toBe('taken');
  });

  test('restores a deleted lock file, and still rejects other processes', async () => {
    const [directory, emptiedDirectory, deletedDirectory] = [
      temporaryDirectory(),
      temporaryDirectory(),
      temporaryDirectory(),
    ];
    const restoredDirectories: string[] = [];
    const locks = await Promise.all(
      [directory, emptiedDirectory, deletedDirectory].map((each) =>
        DirectoryLock.take(each, () => restoredDirectories.push(each)),
      ),
    );
    onTestFinished(() => locks.forEach((lock) => lock.release()));
    writeFileSync(`${directory}/data`, '');
    mkdirSync(`${emptiedDirectory}/.snapshot`);
    rmSync(deletedDirectory, { recursive: true });
    for (const each of [emptiedDirectory, directory]) for (const name of listLocks(each)) rmSync(`${each}/${name}`);
    await until('the lock is back', () => restoredDirectories.length > 0);
    expect(await tryLock(directory)).toContain(`in use by process ${process.pid}`);
    expect(restoredDirectories).toEqual([directory]);
    expect([existsSync(deletedDirectory), listLocks(emptiedDirectory)]).toEqual([false, []]);
    locks[0]?.release();
    expect(listLocks(directory)).toEqual([]);
    expect(await tryLock(directory)).toBe('taken');
  });

  // The `cp` of macOS does not copy sockets.
  test('ignores lock files that were copied with a directory', requireLinux(), async () => {
    const root = temporaryDirectory();
    const lock = await DirectoryLock.take(`${root}/original`);
    execFileSync('cp', ['-a', `${root}/original`, `${root}/copy`]);
    expect(listLocks(`${root}/copy`)).toHaveLength(1);
    expect(await tryLock(`${root}/copy`)).toBe('taken');
    lock.release();
    expect(listLocks(`${root}/original`)).toEqual([]);
  });

  test('does not assume that a process on another machine is dead, and explains how to remove its lock', async () => {
    const directory = temporaryDirectory();
    // Simulate the lock file of another machine that shares this disk over the network. Its name contains a different
    // mount id.
    const name = 'LOCK.7.0c0ffee0-2s.0a1b2c3d.alpha';
    writeFileSync(`${directory}/${name}`, '');
    expect(await tryLock(directory)).toBe(
      `StorageError: Cannot open data directory "${directory}": it was in use by process 7 on "alpha", and this machine cannot tell whether that process is still running; if you are sure that it is not, remove its locks: find "${directory}" -name "LOCK.*" -delete`,
    );
    expect(listLocks(directory)).toEqual([name]);
    execFileSync('find', [directory, '-name', 'LOCK.*', '-delete']);
    expect(await tryLock(directory)).toBe('taken');
  });
});

test('emptyDirectory() keeps the folders of the volume', () => {
  const directory = temporaryDirectory();
  for (const name of ['.zfs', 'lost+found', 'wal']) mkdirSync(`${directory}/${name}`);
  emptyDirectory(directory);
  expect(readdirSync(directory).toSorted()).toEqual(['.zfs', 'lost+found']);
});
