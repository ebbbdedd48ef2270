/** Tests the conditions that scripts and lessons can expect of a cluster. */

import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { ClusterView } from '../../src/cluster/view.ts';
import type { ActionResult } from '../../src/script/action.ts';
import { parseCommand } from '../../src/script/commands.ts';
import { CONDITIONS, parseCondition } from '../../src/script/conditions.ts';
import { Executor } from '../../src/script/executor.ts';
import { parseScript, runScript } from '../../src/script/script.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { startCluster } from '../cluster/support.ts';
import { LONG } from '../support/tags.ts';

const LONG_TEXT = 'größe'.repeat(30);

/** Runs a script on three nodes, once n1 leads them. Rejects if an expectation fails. */
async function play(...lines: readonly string[]): Promise<void> {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 5, timeoutOrder: [1] });
  onTestFinished(() => cluster.stop());
  await runScript(parseScript(['run until leader n1', 'run 100ms', ...lines].join('\n')), cluster, () => undefined);
}

function findMismatch(text: string, view: ClusterView, requestStatus?: 'ok' | 'waiting'): string | undefined {
  const condition = parseCondition(text);
  if (condition === undefined) throw new Error(`Not a condition: ${text}`);
  const history = { responseCount: 0, violation: undefined, uncheckableKeys: [] };
  return condition.findMismatch({
    view,
    requests: requestStatus === undefined ? [] : [{ status: requestStatus, write: undefined }],
    readKeyspace: () => undefined,
    getHistoryStatus: () => history,
  });
}

describe('parseCondition()', () => {
  test.each(CONDITIONS.map(({ syntax }) => syntax))('parses the example "%s" from the help text', (syntax) => {
    expect(parseCondition(syntax)?.text).toBe(syntax);
  });

  test('parses values with spaces, and node ids without the prefix "n"', () => {
    expect(parseCondition('color = dark  red on 2')?.text).toBe('color = dark  red on n2');
    expect(parseCondition('leader = x')?.text).toBe('leader = x');
    expect(parseCondition('leader 2')?.text).toBe('leader n2');
  });

  test.each(['', 'leader 0', 'leader n1 n2', 'committed', 'committed x', 'three leaders', 'color =', 'equals'])(
    'rejects "%s"',
    (text) => expect(parseCondition(text)).toBeUndefined(),
  );
});

describe('a condition', () => {
  let cluster: VirtualCluster;
  let executor: Executor;

  async function runCommand(text: string): Promise<ActionResult> {
    const parsed = parseCommand(text);
    if (parsed.kind === 'error') throw new Error(parsed.message);
    return await executor.perform(parsed.action);
  }

  beforeAll(async () => {
    cluster = await VirtualCluster.start({ nodes: 3, seed: 1 });
    executor = new Executor(cluster);
  });

  afterAll(async () => {
    await executor.close();
    await cluster.stop();
  });

  test('describes the actual state if it does not hold', async () => {
    expect(findMismatch('leader', cluster.view())).toBe('no leader');
    expect(findMismatch('no leader', cluster.view())).toBeUndefined();
    expect(findMismatch('ok', cluster.view())).toBe('no request');
    await runCommand('run until leader');
    const { leader } = cluster.view();
    const otherId = (leader % 3) + 1;
    expect(findMismatch(`leader n${leader}`, cluster.view())).toBeUndefined();
    expect(findMismatch(`leader n${otherId}`, cluster.view())).toBe(`leader n${leader}`);
    expect(findMismatch('two leaders', cluster.view())).toBe(`only n${leader}`);
    await expect(runCommand('expect color = red')).rejects.toThrow(`found no color on n${leader}`);
    const pendingWrite = runCommand('set color red');
    await runCommand('expect waiting');
    await runCommand('run until ok');
    await pendingWrite;
    await runCommand(`expect color = red on n${leader}`);
    await expect(runCommand('expect color = blue')).rejects.toThrow(
      `Expected color = blue, found color = red on n${leader}`,
    );
    await runCommand('run until equal');
    await runCommand('expect committed 3');
    await expect(runCommand('run until committed 99 within 100ms')).rejects.toThrow(/found committed \d/);
  });

  test('counts a frozen leader as a leader until it learns of a newer term', async () => {
    const { leader } = cluster.view();
    await runCommand(`freeze n${leader}`);
    await runCommand('run until two leaders');
    await runCommand(`thaw n${leader}`);
    await runCommand('run 1s');
    await expect(runCommand('expect two leaders')).rejects.toThrow(/found only n\d/);
  });

  test('counts a write as lost once no node has it any more', async () => {
    const { leader } = cluster.view();
    await runCommand(`isolate n${leader}`);
    const pendingWrite = expect(runCommand(`set color pink via n${leader}`)).rejects.toThrow(/may or may not/);
    await runCommand('run until copies 1');
    await expect(runCommand('expect lost')).rejects.toThrow('a node still has it');
    await runCommand('run 2s');
    await expect(runCommand('expect lost')).rejects.toThrow('found a node still has it');
    await runCommand('heal');
    await runCommand('run until lost');
    await pendingWrite;
  });
});

describe('a condition does not depend on what fits on a screen', () => {
  test('finds a key after many other writes', async () => {
    const otherWrites = Array.from({ length: 20 }, (_, i) => `set k${i} v`);
    await expect(
      play('set x 1', ...otherWrites, 'run 200ms', 'expect x = 1', 'expect x = 1 on n3'),
    ).resolves.toBeUndefined();
  });

  test('compares whole keys and values', async () => {
    const write = [
      `set ${LONG_TEXT} ${LONG_TEXT}`,
      `set x ${LONG_TEXT}`,
      `run until ${LONG_TEXT} = ${LONG_TEXT}`,
      'run 100ms',
    ];
    await expect(play(...write, `expect x = ${LONG_TEXT.slice(0, 23)}…`)).rejects.toThrow(
      `found x = ${LONG_TEXT} on n1`,
    );
  });

  test('does not take the value of a crashed node from its last report', async () => {
    await expect(play('set x 1', 'run 200ms', 'crash n3', 'expect x = 1 on n3')).rejects.toThrow(
      'found no readable store on n3',
    );
  });

  test('counts the copies of a write that many entries follow, also in a snapshot', LONG, async () => {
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

  test('follows a write that many uncommitted entries follow, until it is lost', LONG, async () => {
    const write = ['load 500', 'run 60ms', 'isolate n1', 'set x 1 via n1', 'run 100ms', 'load off', 'expect copies 1'];
    await expect(play(...write, 'run 2s', 'heal', 'run until lost')).resolves.toBeUndefined();
  });

  test('finds an entry that many terms follow', LONG, async () => {
    const elections = Array.from({ length: 40 }, (_, i) => [`transfer n${2 - (i % 2)}`, 'run 100ms']).flat();
    await expect(play(...elections, 'expect term 40', 'expect n1 has entry 1 of term 1')).resolves.toBeUndefined();
  });

  test('reads the store of a real cluster', LONG, async () => {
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
