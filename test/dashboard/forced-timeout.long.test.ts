/** Tests `timeout n2` on the real cluster of the demo. */

import { describe, expect, test } from 'vitest';
import type { ClusterOptions } from '../../src/cluster/api.ts';
import { summarizeCluster, summarizeNodes } from '../../src/dashboard/state/dashboard-state.ts';
import { at } from '../../src/lib/assert.ts';
import { until } from '../support/until.ts';
import { PausedDemo } from './paused-demo.ts';

/** Starts three paused nodes, and returns their leader and the follower whose timer would run out last. */
async function startDemo(
  options: ClusterOptions,
  mode?: 'paperDemo',
): Promise<{ demo: PausedDemo; leader: number; follower: number }> {
  const demo = await PausedDemo.start({ nodes: 3, ...options }, mode);
  await demo.run('run until equal');
  const { leader, nodes } = demo.cluster.view();
  const timers = nodes.map(({ id, status }) => ({ id, ms: status?.local.electionTimer?.remainingMs ?? -1 }));
  const [slowest] = timers.toSorted((a, b) => b.ms - a.ms);
  return { demo, leader, follower: slowest?.id ?? 0 };
}

async function awaitRow(demo: PausedDemo, text: string): Promise<void> {
  await until(`a row says "${text}"`, () => demo.listRows().some((row) => row.includes(text)));
}

describe.each(['channel', 'tcp'] as const)('over %s', (transport) => {
  test.each(['crash', 'crash and restart'])('after a %s of the leader, the chosen node wins at once', async (fault) => {
    const { demo, leader, follower } = await startDemo({ transport });
    const { atMs, term } = demo.cluster.view();
    for (const command of fault.split(' and ')) await demo.run(`${command} n${leader}`);

    expect(await demo.run(`timeout n${follower}`)).toBe('');
    await demo.run('run until leader');
    expect(demo.cluster.view()).toMatchObject({ leader: follower, term: term + 1, atMs });
    await awaitRow(demo, `n${follower} wins term`);
    const rows = demo.listRows();
    expect(rows.slice(rows.indexOf(`n${follower} is forced to time out`) + 1).slice(0, 2)).toEqual([
      expect.stringMatching(`^n\\d n\\d forget the old leader n${leader},`),
      `n${follower} election timeout`,
    ]);
  });

  test.each(['paused', 'running'])('the peers of a live leader refuse in a %s cluster, and say why', async (state) => {
    const { demo, leader, follower } = await startDemo({ transport, electionMs: 5000 });
    const { term } = demo.cluster.view();
    if (state === 'running') await demo.run('resume');

    await demo.run(`timeout n${follower}`);
    if (state === 'paused') for (const _ of ['requests', 'replies']) await demo.run('step');
    await awaitRow(demo, 'voteGranted=false: it believes that there is a leader');
    expect(demo.cluster.view()).toMatchObject({ leader, term });
    expect(demo.listRows().filter((row) => row.includes('forget'))).toEqual([]);
  });

  test('under --paper, the chosen node deposes a live leader', async () => {
    const { demo, follower } = await startDemo({ transport }, 'paperDemo');
    const { term } = demo.cluster.view();
    await demo.run(`timeout n${follower}`);
    await demo.awaitNext(new RegExp(`^n${follower}>n\\d,n\\d RequestVote term=${term + 1} `));
    await demo.run(`run until leader n${follower}`);
    expect(demo.cluster.view()).toMatchObject({ leader: follower, term: term + 1 });
  });
});

function readHealth({ cluster, runner }: PausedDemo): readonly string[] {
  const view = cluster.view();
  const nodes = summarizeNodes(view);
  return [summarizeCluster(view, nodes, runner.executor).health, ...nodes.flatMap(({ faults }) => faults)];
}

test.each([
  { mode: undefined, states: ['HEALTHY', 'HEALTHY', 'HEALTHY'] },
  { mode: 'paperDemo', states: ['HEALTHY', 'NO LEADER', 'HEALTHY', 'HEALTHY', 'HEALTHY'] },
] as const)('a forced timeout is no fault, and has no length, in the mode $mode', async ({ mode, states }) => {
  const { demo, follower } = await startDemo({ electionMs: 5000 }, mode);
  await demo.run(`timeout n${follower}`);
  await demo.awaitNext(/Vote term/);
  for (const [stepCount, health] of states.entries()) {
    if (stepCount > 0) await demo.run('step');
    await demo.awaitViews(2);
    await expect.poll(() => readHealth(demo)).toEqual([health]);
  }
  expect(demo.listRows()).toContainEqual(expect.stringMatching(`^n${follower} election timeout(?::|$)`));
});

test('after a forced timeout, a node that the leader cannot reach has no contact', async () => {
  const { demo, leader, follower } = await startDemo({ electionMs: 5000 });
  await demo.run(`cut n${leader}>n${follower}`);
  await demo.run(`timeout n${follower}`);
  await expect.poll(() => readHealth(demo).toSorted()).toEqual(['DEGRADED', 'link cut', 'no contact']);
});

test('with lease reads, nobody forgets a crashed leader, and a row says why the node stays a follower', async () => {
  const { demo, leader, follower } = await startDemo({ leaseReads: true, electionMs: 5000 });
  await demo.run(`crash n${leader}`);
  await demo.run(`timeout n${follower}`);
  await awaitRow(demo, `n${follower} does not ask for votes: a leader's lease may still rely on it`);

  const runningNodes = demo.cluster.view().nodes.filter(({ id }) => id !== leader);
  expect(runningNodes.map(({ status }) => status?.raft.leader)).toEqual([leader, leader]);
  expect(demo.listNextRows()).toEqual([]);
});

test('a node without a running election timer is refused', async () => {
  const { demo, leader, follower } = await startDemo({});
  await demo.run('resume');
  await demo.run('add learner');
  await demo.run('pause');
  expect(await demo.run('timeout leader')).toContain(`n${leader} is a leader`);
  expect(await demo.run(`timeout n${at(demo.cluster.nodes, 3).id}`)).toContain('n4 may not vote');
  expect(await demo.run('timeout n9')).toContain('There is no node 9');
  await demo.run(`freeze n${follower}`);
  expect(await demo.run(`timeout n${follower}`)).toContain(`n${follower} is frozen`);
  expect(demo.listRows().filter((row) => row.includes('forced'))).toEqual([]);
});
