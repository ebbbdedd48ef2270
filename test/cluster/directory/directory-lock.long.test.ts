/**
 * Tests the data directory lock with real processes, including ones that are killed, become zombies, or run on another
 * machine.
 */

import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Cluster } from '../../../src/cluster/cluster.ts';
import { DirectoryLock, emptyDirectory, findLockHolder } from '../../../src/cluster/directory/directory-lock.ts';
import { NodeFileSystem } from '../../../src/storage/fs.ts';
import { CliProcess } from '../../cli/processes.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { findFreePorts } from '../../support/ports.ts';
import { requireKernel, requireLinux } from '../../support/requirements.ts';
import { until } from '../../support/until.ts';
import { Contender, listLocks, tryLock } from '../contender.ts';
import { collectEvents, startCluster } from '../support.ts';

test('emptyDirectory() keeps the folders of the volume', () => {
  const directory = temporaryDirectory();
  for (const name of ['.zfs', 'lost+found', 'wal']) mkdirSync(`${directory}/${name}`);
  emptyDirectory(directory);
  expect(readdirSync(directory).toSorted()).toEqual(['.zfs', 'lost+found']);
});

/** Runs a command in separate process and network namespaces, like a container. It needs root or user namespaces. */
const [UNSHARE, ...UNSHARE_ARGS] = ['unshare', '-p', '-n', '-u', '-f', '--mount-proc', '--kill-child'] as const;
const needsContainers = requireKernel([UNSHARE], () =>
  execFileSync(UNSHARE, [...UNSHARE_ARGS, 'true'], { stdio: 'pipe' }),
);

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
        DirectoryLock.take(each, { onRestored: () => restoredDirectories.push(each) }),
      ),
    );
    onTestFinished(() => locks.forEach((lock) => lock.release()));
    writeFileSync(`${directory}/node-1`, '');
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

  test('succeeds in exactly one of several processes that call it at once, despite stale lock files', async () => {
    const contenders = await Promise.all(Array.from({ length: 4 }, () => Contender.start()));
    const root = temporaryDirectory();
    for (let round = 0; round < 60; round++) {
      const directory = `${root}/${round}`;
      mkdirSync(directory);
      for (let i = 0; i < round % 3; i++) writeFileSync(`${directory}/LOCK.${i}.local.0a1b2c3d.host`, '');
      if (round % 2 === 1) writeFileSync(`${directory}/LOCK.0a1b2c3d.tmp`, '');
      const responses = await Promise.all(contenders.map(({ contender }) => contender.take(directory)));
      const rejections = responses.filter((response) => response !== 'taken');
      expect(rejections, responses.join('\n')).toHaveLength(contenders.length - 1);
      for (const rejection of rejections) {
        expect(rejection).toMatch(/: it is in use by process \d+; stop that process first/);
      }
      expect(listLocks(directory)).toHaveLength(1);
    }
  });

  test('fails while a process suspended by SIGSTOP holds the lock', async () => {
    const directory = temporaryDirectory();
    const { contender, pid } = await Contender.start();
    expect(await contender.take(directory)).toBe('taken');
    process.kill(pid, 'SIGSTOP');
    const [rejection, holder] = await Promise.all([tryLock(directory), findLockHolder(directory)]);
    expect(rejection).toContain(`in use by process ${pid}`);
    expect(holder).toMatchObject({ pid });
    contender.kill();
    expect(await tryLock(directory)).toBe('taken');
  });

  test('distinguishes live from dead holders across containers', needsContainers, async () => {
    const directory = temporaryDirectory();
    const containerCommand = [UNSHARE, ...UNSHARE_ARGS, 'sh', '-c', 'hostname "$0"; exec "$@"'];
    const first = await Contender.start([...containerCommand, 'first']);
    const second = await Contender.start([...containerCommand, 'second']);
    // Both processes have the same process id.
    expect([first.pid, second.pid]).toEqual([1, 1]);
    expect(await first.contender.take(directory)).toBe('taken');
    expect(await second.contender.take(directory)).toContain('it is in use by process 1 on "first"; stop');
    expect(await tryLock(directory)).toContain('it is in use by process 1 on "first"; stop');
    first.contender.kill();
    // The holder exits a moment after the wrapper that runs its container.
    await expect.poll(() => findLockHolder(directory)).toBeUndefined();
    expect(await second.contender.take(directory)).toBe('taken');
    expect(await tryLock(directory)).toContain('it is in use by process 1 on "second"; stop');
  });
});

function isOutOfResources(cluster: Cluster, id: number): boolean {
  return cluster.view().nodes.some((node) => node.id === id && node.status?.storage === 'exhausted');
}

describe('a cluster in one process', () => {
  test('does not start at all if another process has locked the directory of one of its nodes', async () => {
    const dataDir = temporaryDirectory();
    await (await startCluster({ nodes: 2, dataDir })).stop();
    const listContents = (): readonly string[] =>
      readdirSync(dataDir, { recursive: true, encoding: 'utf8' }).toSorted();
    const { contender, pid } = await Contender.start();
    expect(await contender.take(`${dataDir}/node-2`)).toBe('taken');
    const before = listContents();
    const peers = readFileSync(`${dataDir}/node-1/peers.json`);
    await expect(Cluster.start({ dataDir })).rejects.toThrow(`node-2": it is in use by process ${pid}`);
    expect(listContents()).toEqual(before);
    expect(readFileSync(`${dataDir}/node-1/peers.json`)).toEqual(peers);
    contender.kill();
    await startCluster({ dataDir });
  });

  test('keeps each node’s directory locked, even while the node is down or wiped', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ dataDir });
    await cluster.node(1).crash();
    await cluster.node(2).wipe();
    for (const id of [1, 2, 3]) {
      expect(await tryLock(`${dataDir}/node-${id}`)).toContain(`in use by process ${process.pid}`);
    }
    await Promise.all([cluster.node(1).restart(), cluster.node(2).restart()]);
  });

  test.each(['memory', 'lsm'] as const)(
    'restores deleted lock files, and still serves reads after its data directory is deleted (%s)',
    async (engine) => {
      const dataDir = temporaryDirectory();
      const cluster = await startCluster({ dataDir, engine });
      const events = collectEvents(cluster);
      const client = cluster.client();
      await client.set('a', '1');
      execFileSync('find', [dataDir, '-type', 's', '-delete']);
      await until('all locks are back', () => events.filter(({ kind }) => kind === 'lock').length === 3);
      await expect(Cluster.start({ dataDir })).rejects.toThrow(`in use by process ${process.pid}`);
      await client.set('a', '2');
      rmSync(dataDir, { recursive: true });
      await until('all nodes have noticed the deletion', () =>
        cluster.nodes.every(({ id }) => isOutOfResources(cluster, id)),
      );
      await expect(client.set('a', '3')).rejects.toMatchObject({
        code: 'storage_full',
        message: expect.stringContaining('its data directory was deleted'),
      });
      expect(await client.getText('a')).toBe('2');
      await cluster.node(1).crash();
      await expect(cluster.node(1).restart()).rejects.toThrow('its lock was removed while it was in use');
      expect(existsSync(dataDir)).toBe(false);
    },
  );

  test('does not restart a node whose data directory was replaced', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 1, dataDir });
    const node = cluster.node(1);
    await node.crash();
    renameSync(`${dataDir}/node-1`, `${dataDir}/aside`);
    const otherLock = await DirectoryLock.take(`${dataDir}/node-1`);
    await expect(node.restart()).rejects.toThrow('its lock was removed while it was in use');
    otherLock.release();
  });
});

test('a killed `serve` can be restarted at once', async () => {
  const port = String(await findFreePorts(1));
  const args = ['serve', '--json', '--nodes', '1', '--data', temporaryDirectory(), '--client-port', port];
  for (let boot = 0; boot < 2; boot++) {
    const child = new CliProcess(args);
    onTestFinished(async () => void (await child.stop('SIGKILL')));
    await child.waitForOutput(/"ready"/);
    await child.stop('SIGKILL');
  }
});

test('an unreadable directory is reported once, costs only its node, and is still checked afterwards', async () => {
  const dataDir = temporaryDirectory();
  const cluster = await startCluster({ dataDir });
  await cluster.transferLeader(1);
  const events = collectEvents(cluster);
  const listLockEvents = () => events.filter(({ kind }) => kind === 'lock').map(({ node, text }) => [node, text]);
  const [directory, away] = [`${dataDir}/node-3`, `${dataDir}/away`];
  const failure = [3, expect.stringMatching(/^cannot check the lock of ".*node-3": .*(?:ELOOP|ENOENT)/)];
  const restoration = [3, expect.stringMatching(/^restores the lock/)];
  const exists = vi.spyOn(NodeFileSystem.prototype, 'exists');
  onTestFinished(() => exists.mockRestore());
  const countChecks = (): number => exists.mock.calls.filter(([path]) => path.startsWith(`${directory}/LOCK`)).length;

  const expectedEvents: unknown[] = [];
  for (const value of ['first', 'second']) {
    // Permissions do not stop root, so a link to itself makes the directory unreadable.
    renameSync(directory, away);
    symlinkSync('node-3', directory);
    const checkCount = countChecks();
    await until('the check has failed several times', () => countChecks() > checkCount + 3);
    await cluster.client().set('a', value);

    for (const name of listLocks(away)) rmSync(`${away}/${name}`);
    rmSync(directory);
    renameSync(away, directory);
    expectedEvents.push(failure, restoration);
    await expect.poll(listLockEvents).toEqual(expectedEvents);
  }
});
