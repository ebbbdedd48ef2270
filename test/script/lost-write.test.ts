/**
 * Tests that the check of the client history detects a write that was lost by a mutant (a node with a deliberate bug).
 */

import { afterEach, expect, test } from 'vitest';
import { assert } from '../../src/lib/assert.ts';
import type { ActionResult } from '../../src/script/action.ts';
import { parseCommand } from '../../src/script/commands.ts';
import { Executor } from '../../src/script/executor.ts';
import { mutantRegistry } from '../../src/sim/mutants/index.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { awaitInVirtualTime } from '../client/cluster/virtual-fixture.ts';

const cleanups: (() => Promise<unknown>)[] = [];

afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

async function startExecutor(mutantName?: string): Promise<Executor> {
  const cluster = await VirtualCluster.start({
    mutantRegistry,
    nodes: 5,
    seed: 3,
    ...(mutantName === undefined ? {} : { mutantName }),
  });
  const executor = new Executor(cluster);
  cleanups.push(
    () => executor.close(),
    () => cluster.stop(),
  );
  return executor;
}

function runCommand(executor: Executor, text: string): Promise<ActionResult> {
  const parsed = parseCommand(text);
  if (parsed.kind === 'error') throw new Error(parsed.message);
  const { cluster } = executor;
  assert(cluster instanceof VirtualCluster, 'Expected a simulated cluster');
  return awaitInVirtualTime([cluster], executor.perform(parsed.action));
}

/** Waits for a leader other than `oldLeader`, and returns it. */
async function waitForNewLeader({ cluster, time }: Executor, oldLeader: number): Promise<number> {
  const hasNewLeader = (): boolean => cluster.view().leader !== 0 && cluster.view().leader !== oldLeader;
  expect(await time.runFor(10_000, hasNewLeader)).toBe(true);
  return cluster.view().leader;
}

/** Writes to a leader that reaches only one follower, and then reads from the leader that the other nodes elect. */
async function writeToMinority(executor: Executor): Promise<void> {
  const leader = await waitForNewLeader(executor, 0);
  const others = [1, 2, 3, 4, 5].filter((id) => id !== leader).map((id) => `n${id}`);
  await runCommand(executor, `partition n${leader} ${others[0]} | ${others.slice(1).join(' ')}`);
  await runCommand(executor, `set color red via n${leader}`).catch(() => undefined);
  const newLeader = await waitForNewLeader(executor, leader);
  await runCommand(executor, `get color via n${newLeader}`);
}

test('a write is lost if two of five nodes count as a majority', async () => {
  const executor = await startExecutor('commits-without-majority');
  await writeToMinority(executor);
  const { violation } = executor.history.status;
  expect(violation?.lines.map(({ text }) => text)).toEqual(['set "color" to "red"', 'get "color" saw nothing']);
});

test('"expect history" fails with the responses that contradict each other', async () => {
  const executor = await startExecutor('commits-without-majority');
  expect(await runCommand(executor, 'expect history')).toEqual({ text: 'Yes: history' });
  await writeToMinority(executor);
  const violationText = 'set "color" to "red", then get "color" saw nothing';
  await expect(runCommand(executor, 'expect history')).rejects.toThrow(`Expected history, found ${violationText}`);
});

test('the same actions cause no violation without the mutant', async () => {
  const executor = await startExecutor();
  await writeToMinority(executor);
  expect(executor.history.status).toEqual({ responseCount: 1, violation: undefined, uncheckableKeys: [] });
});
