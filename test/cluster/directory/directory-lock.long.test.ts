/** Tests the locks of data directories with many concurrent processes, and in a whole cluster. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync, existsSync, readFileSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { describe, expect, test, onTestFinished } from 'vitest';
import { findLockHolder, DirectoryLock } from '../../../src/cluster/directory/directory-lock.ts';
import { Cluster } from '../../../src/cluster/cluster.ts';
import { requireKernel } from '../../support/requirements.ts';
import { CliProcess } from '../../cli/processes.ts';
import { findFreePorts } from '../../support/ports.ts';
import { Contender, listLocks, tryLock } from '../contender.ts';
import { temporaryDirectory, collectEvents, startCluster, until } from '../support.ts';

/** Runs a command in separate process and network namespaces, like a container. It needs root or user namespaces. */
const [UNSHARE, ...UNSHARE_ARGS] = ['unshare', '-p', '-n', '-u', '-f', '--mount-proc', '--kill-child'] as const;
const needsContainers = requireKernel([UNSHARE], () =>
  execFileSync(UNSHARE, [...UNSHARE_ARGS, 'true'], { stdio: 'pipe' }),
);

describe('DirectoryLock.take()', () => {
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
