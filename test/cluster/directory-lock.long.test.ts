/** Locks of data directories, with many processes at once. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { holderOf } from '../../src/cluster/directory-lock.ts';
import { Contender, locksIn, refusalOf } from './contender.ts';
import { temporaryDirectory } from './support.ts';
import { requireKernel } from '../support/requirements.ts';

/** A container as far as processes and networks go. Needs root, or namespaces for users. */
const [UNSHARE, ...APART] = ['unshare', '-p', '-n', '-u', '-f', '--mount-proc', '--kill-child'] as const;
const needsContainers = requireKernel([UNSHARE], () =>
  execFileSync(UNSHARE, [...APART, 'true'], { stdio: 'pipe' }),
);

describe('DirectoryLock.take()', () => {
  test('lets exactly one in of processes that start at once, whatever others have left', async () => {
    const all = await Promise.all(Array.from({ length: 4 }, () => Contender.start()));
    const root = temporaryDirectory();
    for (let round = 0; round < 60; round++) {
      const directory = `${root}/${round}`;
      mkdirSync(directory);
      for (let i = 0; i < round % 3; i++) writeFileSync(`${directory}/LOCK.${i}.local.0a1b2c3d.host`, '');
      if (round % 2 === 1) writeFileSync(`${directory}/LOCK.0a1b2c3d.tmp`, '');
      const answers = await Promise.all(all.map(({ contender }) => contender.take(directory)));
      const refusals = answers.filter((answer) => answer !== 'taken');
      expect(refusals, answers.join('\n')).toHaveLength(all.length - 1);
      for (const refusal of refusals)
        expect(refusal).toMatch(/: it is in use by process \d+; stop that first/);
      expect(locksIn(directory)).toHaveLength(1);
    }
  });

  test('is refused by a process that stands still', async () => {
    const directory = temporaryDirectory();
    const { contender, pid } = await Contender.start();
    expect(await contender.take(directory)).toBe('taken');
    process.kill(pid, 'SIGSTOP');
    const [refusal, holder] = await Promise.all([refusalOf(directory), holderOf(directory)]);
    expect(refusal).toContain(`in use by process ${pid}`);
    expect(holder).toMatchObject({ pid });
    contender.kill();
    expect(await refusalOf(directory)).toBe('taken');
  });

  test('tells the living from the dead across containers', needsContainers, async () => {
    const directory = temporaryDirectory();
    const inside = [UNSHARE, ...APART, 'sh', '-c', 'hostname "$0"; exec "$@"'];
    const first = await Contender.start([...inside, 'first']);
    const second = await Contender.start([...inside, 'second']);
    // Both have the same number.
    expect([first.pid, second.pid]).toEqual([1, 1]);
    expect(await first.contender.take(directory)).toBe('taken');
    expect(await second.contender.take(directory)).toContain('it is in use by process 1 on "first"; stop');
    expect(await refusalOf(directory)).toContain('it is in use by process 1 on "first"; stop');
    first.contender.kill();
    // It ends a moment after the one that holds its container.
    await expect.poll(() => holderOf(directory)).toBeUndefined();
    expect(await second.contender.take(directory)).toBe('taken');
    expect(await refusalOf(directory)).toContain('it is in use by process 1 on "second"; stop');
  });
});
