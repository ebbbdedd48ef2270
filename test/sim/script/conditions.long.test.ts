/** Tests the conditions of scripts on long logs, and on a real cluster. */
import { describe, expect, onTestFinished, test } from 'vitest';
import type { ActionResult } from '../../../src/sim/script/action.ts';
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import { startCluster } from '../../cluster/support.ts';
import { LONG_TEXT, play } from './play-script.ts';

describe('a condition does not depend on what fits on a screen', () => {
  test('counts the copies of a write that many entries follow, also in a snapshot', async () => {
    const write = [
      'load 500',
      'run 60ms',
      'set x 1',
      'run 300ms',
      'load off',
      'expect write committed',
      'expect copies 3',
    ];
    await expect(
      play(...write, 'snapshot n2', 'run 200ms', 'expect snapshot on n2', 'expect copies 3'),
    ).resolves.toBeUndefined();
  });

  test('follows a write that many uncommitted entries follow, until it is lost', async () => {
    const write = ['load 500', 'run 60ms', 'isolate n1', 'set x 1 via n1', 'run 100ms', 'load off', 'expect copies 1'];
    await expect(play(...write, 'run 2s', 'heal', 'run until lost')).resolves.toBeUndefined();
  });

  test('finds an entry that many terms follow', async () => {
    const elections = Array.from({ length: 40 }, (_, i) => [`transfer n${2 - (i % 2)}`, 'run 100ms']).flat();
    await expect(play(...elections, 'expect term 40', 'expect n1 has entry 1 of term 1')).resolves.toBeUndefined();
  });

  test('reads the store of a real cluster', async () => {
    const executor = new Executor(await startCluster());
    onTestFinished(() => executor.close());
    const perform = async (text: string): Promise<ActionResult> => {
      const parsed = parseCommand(text);
      if (parsed.kind === 'error') throw new Error(parsed.message);
      return await executor.perform(parsed.action);
    };
    await perform(`set x ${LONG_TEXT}`);
    for (let i = 0; i < 15; i++) await perform(`set k${i} v`);
    await expect.poll(() => perform(`expect x = ${LONG_TEXT}`)).toEqual({ text: `Yes: x = ${LONG_TEXT}` });
    await expect(perform('expect k14 = w')).rejects.toThrow('found k14 = v');
  });
});
