/** Tests the lines that the dashboard shows for the events of a real cluster. */
import { expect, test } from 'vitest';
import { collectEvents, startCluster, until } from '../cluster/support.ts';
import { formatLines } from './support.ts';

test('reports the new thread id of a restarted node, which matches the id in the cluster view', async () => {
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
