/** Tests membership changes, determinism and the start of a cluster in virtual time. */
import { execFileSync } from 'node:child_process';
import { describe, expect, test } from 'vitest';
import { User, readColor } from './user.ts';

/**
 * Runs an election, a write, a crash of the leader, another write, the old leader's return, and the addition of a node.
 */
async function runFailoverScenario(user: User): Promise<void> {
  const { cluster } = user;
  await user.runUntil(() => cluster.view().leader !== 0);
  const firstLeader = cluster.view().leader;
  await user.beginCommands('set color red');
  await user.runUntil(() => user.hasSucceeded('set color red'));
  await user.beginCommands(`crash n${firstLeader}`);
  await user.beginCommands('set color blue');
  await user.runUntil(() => user.hasSucceeded('set color blue'));
  expect(cluster.view().leader).not.toBe(firstLeader);
  await user.beginCommands(`restart n${firstLeader}`);
  await user.beginCommands(`isolate n${firstLeader}`);
  await cluster.time.runFor(60, () => false);
  await user.beginCommands('heal');
  await user.runUntil(() => cluster.view().nodes.every(({ id }) => readColor(cluster, id) === 'blue'));
  await user.beginCommands('add');
  await user.runUntil(() => user.hasSucceeded('add'));
}

/** Adds, removes and replaces members, while the leader crashes and restarts. */
async function runMemberChanges(user: User): Promise<void> {
  const { cluster } = user;
  const formatMemberRoles = (): string =>
    cluster
      .view()
      .nodes.map(({ id, memberRole }) => `${id} ${memberRole}`)
      .join(', ');
  await user.runUntil(() => cluster.view().leader !== 0);
  await user.beginCommands('add');
  expect(cluster.node(6).state).toBe('starting');
  await user.runUntil(() => user.hasSucceeded('add'));
  expect(formatMemberRoles()).toBe('1 voter, 2 voter, 3 voter, 4 voter, 5 voter, 6 voter');
  expect(cluster.view()).toMatchObject({ quorum: 4, runningCount: 6 });
  await user.beginCommands('add learner');
  await user.runUntil(() => user.hasSucceeded('add learner'));
  expect(formatMemberRoles()).toContain('6 voter, 7 learner');
  const firstLeader = cluster.view().leader;
  await user.beginCommands(`crash n${firstLeader}`);
  await user.beginCommands(`restart n${firstLeader}`);
  expect(cluster.node(firstLeader).state).toBe('starting');
  await user.beginCommands('promote n7');
  await user.runUntil(() => user.hasSucceeded('promote n7'));
  await user.beginCommands('remove leader');
  await user.runUntil(() => user.hasSucceeded('remove leader'));
  expect(cluster.nodes).toHaveLength(6);
  await user.beginCommands('replace leader');
  await user.runUntil(() => user.hasSucceeded('replace leader'));
  expect(formatMemberRoles()).toMatch(/^(\d voter, ){5}8 voter$/);
  await user.beginCommands('set color green');
  await user.runUntil(() => user.hasSucceeded('set color green'));
  await user.runUntil(() => cluster.view().nodes.every(({ id }) => readColor(cluster, id) === 'green'));
}

describe('VirtualCluster', () => {
  test('changes its members', async () => {
    await runMemberChanges(await User.start());
  });

  test('produces the same run for the same seed and commands', async () => {
    const first = await User.start();
    const second = await User.start();
    const other = await User.start(8);
    await runFailoverScenario(first);
    await runFailoverScenario(second);
    await runFailoverScenario(other);
    expect(first.cluster.view().atMs).toBe(second.cluster.view().atMs);
    expect(first.events).toEqual(second.events);
    expect(first.cluster.hash).toBe(second.cluster.hash);
    expect(other.cluster.hash).not.toBe(second.cluster.hash);
  });

  test('finishes starting even if nothing else keeps the event loop of the process alive', () => {
    const program = new URL('../../../dist/src/sim/virtual/virtual-cluster.js', import.meta.url);
    const script = `const { VirtualCluster } = await import('${program.href}');
      const cluster = await VirtualCluster.start({ nodes: 1, seed: 1 });
      console.log(cluster.view().runningCount);
      await cluster.stop();`;
    const output = execFileSync(process.execPath, ['--input-type=module', '-e', script], {
      encoding: 'utf8',
    });
    expect(output).toBe('1\n');
  });
});
