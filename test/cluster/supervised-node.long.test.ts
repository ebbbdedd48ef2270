/** Tests the supervisor's calls to the thread of a node. */
import { expect, test } from 'vitest';
import { defined } from '../../src/lib/assert.ts';
import { collectGarbage } from '../support/garbage.ts';
import { until } from '../support/until.ts';
import { startCluster } from './support.ts';

test('the supervisor lets the result of a call be garbage-collected while the node’s thread is still running', async () => {
  const cluster = await startCluster({ nodes: 1 });
  await cluster.client().set('x', '1');
  const query = { revision: defined(cluster.view().nodes[0]?.status, 'a status').revision, keys: ['x'] };
  const pageRef = await cluster.readKeyspace(1, query).then((page) => new WeakRef(defined(page, 'a page')));
  await until('the result is garbage-collected', () => {
    collectGarbage();
    return pageRef.deref() === undefined;
  });
});

test('overlapping restart() calls start only one thread and emit one restart event', async () => {
  const cluster = await startCluster({ nodes: 1 });
  const node = cluster.node(1);
  const threadIds: (number | undefined)[] = [];
  cluster.onEvent(({ detail }) => {
    if (detail?.kind === 'restart') threadIds.push(detail.threadId);
  });
  await Promise.all([node.restart(), node.restart(), node.restart()]);
  await Promise.all([node.crash(), node.restart(), node.restart()]);
  const lastId = cluster.view().nodes[0]?.threadId;
  await until('the last restart is reported', () => threadIds.includes(lastId));
  expect(threadIds).toEqual([expect.any(Number), lastId]);
});
