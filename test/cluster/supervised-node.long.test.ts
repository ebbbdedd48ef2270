/** Tests the supervisor's calls to the thread of a node. */

import { once } from 'node:events';
import { syncBuiltinESMExports } from 'node:module';
import { inspect } from 'node:util';
import threads from 'node:worker_threads';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { defined } from '../../src/lib/assert.ts';
import { collectGarbage } from '../support/garbage.ts';
import { until } from '../support/until.ts';
import { collectEvents, startCluster } from './support.ts';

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

test('a thread that has ended with an unanswered call is garbage-collected', async () => {
  const threadRefs: WeakRef<threads.Worker>[] = [];
  process.once('worker', (thread) => threadRefs.push(new WeakRef(thread)));
  const cluster = await startCluster({ nodes: 1 });
  const threadRef = defined(threadRefs[0], 'a thread');

  // The thread blocks inside the call that tells it to freeze.
  cluster.node(1).freeze();
  await cluster.node(1).crash();
  await cluster.node(1).restart();
  await until('the thread is garbage-collected', () => {
    collectGarbage();
    return threadRef.deref() === undefined;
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

/** Makes the creation of threads fail, as at a limit of the system, until the returned function is called. */
function refuseThreads(): () => void {
  const spy = vi.spyOn(threads, 'Worker').mockImplementation(function refuse() {
    throw new Error('no thread is left');
  });
  syncBuiltinESMExports();
  const allowThreads = (): void => {
    spy.mockRestore();
    syncBuiltinESMExports();
  };
  onTestFinished(allowThreads);
  return allowThreads;
}

test.each(['a restart after a crash', 'a restart while it runs', 'an automatic restart'])(
  'a node whose thread cannot be created for %s is down, and can be restarted',
  async (start) => {
    const cluster = await startCluster({ nodes: 1, autoRestart: start === 'an automatic restart' });
    const node = cluster.node(1);
    const events = collectEvents(cluster);
    await cluster.client().set('x', '1');

    const allowThreads = refuseThreads();
    if (start !== 'a restart while it runs') await node.crash();
    if (start === 'an automatic restart') await until(() => events.some(({ text }) => text.includes('cannot start')));
    else await expect(node.restart()).rejects.toThrow('no thread is left');
    expect(cluster.view().nodes[0]).toMatchObject({ state: 'crashed', reason: 'no thread is left' });

    allowThreads();
    await node.restart();
    expect(String(await cluster.client().get('x'))).toBe('1');
    await until(() => events.some(({ detail }) => detail.kind === 'restart' && detail.threadId !== undefined));
    expect(events.filter(({ detail }) => detail.kind === 'restart')).toHaveLength(1);
  },
);

test('different nodes differ in a test, and are printed with their ids', async () => {
  const cluster = await startCluster({ nodes: 2 });
  expect(cluster.node(1)).not.toEqual(cluster.node(2));
  expect(inspect(cluster.node(2))).toContain('id: 2');
});

describe('with autoRestart', () => {
  const options = { nodes: 1, autoRestart: true };

  test('clean restarts do not count as crashes', async () => {
    const node = (await startCluster(options)).node(1);
    for (let i = 0; i < 3; i++) await node.restart();
    await node.crash();
    await until(() => node.state === 'running');
  });

  test('the crashes before a reset() do not count after it', async () => {
    const cluster = await startCluster(options);
    for (let i = 0; i < 4; i++) {
      await cluster.node(1).crash();
      await until(() => cluster.node(1).state === 'running');
      await cluster.reset();
    }
  });

  test('a node that is crashed during its start comes back, and is not said to be unable to start', async () => {
    const cluster = await startCluster(options);
    const events = collectEvents(cluster);
    const node = cluster.node(1);
    await node.crash();
    await once(process, 'worker');
    expect(node.state).toBe('starting');
    await node.crash();

    await cluster.client().set('x', '1');
    await until(() => events.filter(({ detail }) => detail.kind === 'down').length === 2);
    expect(events.filter(({ text }) => text.includes('cannot start'))).toEqual([]);
  });
});
