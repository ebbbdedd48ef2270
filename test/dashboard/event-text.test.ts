/** Tests the lines that the dashboard shows for the events of a cluster. */

import { expect, onTestFinished, test } from 'vitest';
import type { ClusterEvent } from '../../src/cluster/view.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { collectEvents, startCluster } from '../cluster/support.ts';
import { LONG } from '../support/tags.ts';
import { until } from '../support/until.ts';
import { formatLines } from './support.ts';

test('describes a partition, an election and the repair of a log', async () => {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 5, timeoutOrder: [1] });
  onTestFinished(() => cluster.stop());
  const events: ClusterEvent[] = [];
  cluster.onEvent((event) => events.push(event));
  const advanceTime = (): Promise<boolean> => cluster.time.runFor(3000, () => false);
  const client = cluster.client({ node: 1 });
  await advanceTime();
  await Promise.all([client.set('x', '1'), advanceTime()]);
  cluster.partition([[1]]);
  // The isolated leader appends this write, and cannot commit it.
  client.set('x', '2').catch(() => undefined);
  await advanceTime();
  cluster.heal();
  await advanceTime();
  await cluster.node(2).crash();
  await Promise.all([cluster.node(2).restart(), advanceTime()]);
  const lines = formatLines(events);
  for (const line of [
    /^1 warning: sends RequestVote for term 1\n1 good: wins term 1: votes of n1 n[23]$/m,
    /^0 action: $/m,
    /^1 warning: steps down: lost its quorum$/m,
    /^[23] plain: election timeout after \d+ ms$/m,
    /^0 bad: n1: no quorum, 1 vote, 2 needed$/m,
    /^1 warning: overwrites its log from index \d+$/m,
    /^2 action: \n2 action: restarts\n2 plain: recovered term 2, log up to \d+$/m,
  ]) {
    expect(lines).toMatch(line);
  }
  const details = events.map(({ detail }) => detail);
  expect(JSON.parse(JSON.stringify(details))).toEqual(details);
});

test('names a pre-vote that is refused because of the log once, however often the node asks', async () => {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 5, timeoutOrder: [1] });
  onTestFinished(() => cluster.stop());
  const events: ClusterEvent[] = [];
  cluster.onEvent((event) => events.push(event));
  const advanceTime = (ms: number): Promise<boolean> => cluster.time.runFor(ms, () => false);
  await advanceTime(1000);
  cluster.isolate(3);
  await Promise.all([cluster.client().set('x', '1'), advanceTime(1000)]);

  // Nothing that n2 sends arrives, so it cannot end the election by winning it.
  await cluster.node(1).crash();
  cluster.heal();
  cluster.link(2, 3, { blocked: true });
  await advanceTime(10_000);

  const rejections = events.filter(({ detail }) => detail.kind === 'vote' && detail.rejection === 'logBehind');
  expect(rejections.length).toBeGreaterThan(10);
  expect(formatLines(rejections)).toBe("2 plain: refuses n3 its pre-vote: n3's log is not up-to-date");
});

test('reports the new thread id of a restarted node, which matches the id in the cluster view', LONG, async () => {
  const cluster = await startCluster();
  const events = collectEvents(cluster);
  const threadIds = (): readonly (number | undefined)[] => cluster.view().nodes.map(({ threadId }) => threadId);
  const initialThreadIds = threadIds();
  expect(new Set(initialThreadIds).size).toBe(3);
  await cluster.client().set('x', '1');
  await until('n2 has the entry', () => cluster.view().nodes[1]?.status?.keys === 1);
  await cluster.node(2).crash();
  expect(threadIds()).toEqual([initialThreadIds[0], undefined, initialThreadIds[2]]);
  await cluster.node(2).restart();
  expect(initialThreadIds).not.toContain(threadIds()[1]);
  await until('n2 reports its recovery', () => formatLines(events).includes('2 plain: recovered'));
  const node2Lines = formatLines(events.filter(({ node, detail }) => node === 2 && detail.kind !== 'role'));
  expect(node2Lines).toContain(`2 action: \n2 action: restarts on thread ${threadIds()[1]}\n2 plain: recovered`);
  expect(cluster.view().nodes[1]?.status?.local.terms[0]).toMatchObject({ index: 1 });
});
