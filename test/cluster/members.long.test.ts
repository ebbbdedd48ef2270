/**
 * Tests adding, removing and replacing the members of a cluster of real threads, and that the changes survive a
 * restart.
 */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { until } from '../support/until.ts';
import {
  awaitConvergence,
  awaitVoters,
  catchErrorCode,
  collectEvents,
  createStoreClient,
  listMemberRoles,
  sendLine,
  sharedCluster,
  startCluster,
} from './support.ts';

describe('Cluster.addNode()', () => {
  test('starts a node that votes, serves clients, and is still a member after the cluster restarts', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 3, dataDir, clientPorts: true });
    const client = cluster.client();
    await client.set('before', '1');
    const addedNode = await cluster.addNode();
    expect(addedNode.id).toBe(4);
    await awaitVoters(cluster, [1, 2, 3, 4]);
    expect(cluster.view()).toMatchObject({ quorum: 3, isJoint: false });
    expect(await sendLine(addedNode.client, { Get: { key: 'before' } })).toEqual({ status: 'ok', data: '1' });
    const addedNodeClient = cluster.client({ node: 4 });
    expect(await addedNodeClient.getText('before')).toBe('1');
    // The new node counts towards the quorum, so two of four nodes are not a majority.
    await cluster.node(1).crash();
    await client.set('with three', '1');
    await cluster.stop();

    // The `nodes` option may still give the cluster's initial size, although a node has been added since.
    const reopened = await startCluster({ dataDir, nodes: 3 });
    expect(reopened.nodes.map((node) => node.id)).toEqual([1, 2, 3, 4]);
    await awaitVoters(reopened, [1, 2, 3, 4]);
    expect(await reopened.client().getText('with three')).toBe('1');
    await reopened.stop();
    await expect(Cluster.start({ dataDir, nodes: 5 })).rejects.toThrow(
      `Cannot open "${dataDir}": it holds a cluster of 4 nodes, which began with 3, not 5`,
    );
  });

  test('rejects when the change cannot be committed, and leaves the cluster usable', async () => {
    const cluster = await startCluster({ nodes: 3 });
    const [a, b] = cluster.nodes.filter((node) => node.id !== cluster.view().leader);
    await Promise.all([a?.crash(), b?.crash()]);
    expect(await catchErrorCode(cluster.addNode({ timeoutMs: 700 }))).toMatch(/unavailable|unknown/);
    await Promise.all([a?.restart(), b?.restart()]);
    // The node may or may not have been added. If it was, it can be removed again.
    await cluster.leader();
    for (const { id } of cluster.nodes) {
      if (id > 3) await cluster.removeNode(id);
    }
    await awaitVoters(cluster, [1, 2, 3]);
    expect(await cluster.client().set('a', '1')).toBeGreaterThan(0);
  });

  test('starts a learner that receives the log, but does not count towards the quorum until it is promoted', async () => {
    const cluster = await startCluster({ nodes: 1 });
    const client = cluster.client();
    await client.set('a', '1');
    const learner = await cluster.addNode({ learner: true });
    await until('the view shows the learner', () => listMemberRoles(cluster)[1]?.[1] === 'learner');
    expect(cluster.view().quorum).toBe(1);
    await until('the learner has the key', () => cluster.view().nodes[1]?.status?.keys === 1);
    await learner.crash();
    await client.set('a', '2');
    await learner.restart();
    await cluster.promoteNode(learner.id);
    await awaitVoters(cluster, [1, 2]);
    await learner.crash();
    expect(await catchErrorCode(cluster.client({ timeoutMs: 500 }).set('a', '3'))).toMatch(/unknown|unavailable/);
  });

  test.each([2, 3, 4, 5, 6])('leaves no node behind if the cluster is stopped %i microtasks later', async (count) => {
    const cluster = await startCluster({ nodes: 1, clientPorts: true });
    const adding = catchErrorCode(cluster.addNode());
    for (let i = 0; i < count; i++) await Promise.resolve();
    await cluster.stop();
    expect(await adding).toBe('closed');
    expect(cluster.nodes.map(({ state }) => state)).toEqual(['stopped']);
    expect(existsSync(cluster.dataDir)).toBe(false);
  });

  test('rejects after the cluster has stopped', async () => {
    const cluster = await startCluster({ nodes: 1 });
    const adding = catchErrorCode(cluster.addNode());
    await cluster.stop();
    expect(await adding).toMatch(/^(?:closed|unknown|unavailable)$/);
    expect(await catchErrorCode(cluster.addNode())).toBe('closed');
  });
});

describe('Cluster.removeNode()', () => {
  test('removes a crashed follower and the leader while the other nodes keep working, and does not reuse ids', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 5, dataDir });
    expect(cluster.view().quorum).toBe(3);
    const client = cluster.client();
    await client.set('a', '1');
    const leader = await cluster.leader();
    const [deadId = 0, ...remainingIds] = cluster.nodes.filter((node) => node.id !== leader.id).map(({ id }) => id);
    await cluster.node(deadId).crash();
    await cluster.removeNode(deadId, { keepData: false });
    expect(existsSync(join(dataDir, `node-${deadId}`))).toBe(false);
    // No view may show the removed node as down, which would look like a fault.
    const states = ['running'];
    cluster.onView(({ nodes }) => states.push(...nodes.map(({ state }) => state)));
    await cluster.removeNode(leader.id);
    expect([...new Set(states)]).toEqual(['running']);
    expect(existsSync(join(dataDir, `node-${leader.id}`))).toBe(true);
    expect(cluster.nodes.map((node) => node.id)).toEqual(remainingIds);
    expect(() => cluster.node(leader.id)).toThrow(`There is no node ${leader.id}`);
    await awaitVoters(cluster, remainingIds);
    expect(await client.getText('a')).toBe('1');
    expect((await cluster.addNode()).id).toBe(6);
    await cluster.stop();
    const reopened = await startCluster({ dataDir });
    expect(reopened.nodes.map((node) => node.id)).toEqual([...remainingIds, 6]);
    expect(await reopened.client().getText('a')).toBe('1');
  });

  test('refuses to remove the last voter', async () => {
    const cluster = await startCluster({ nodes: 1 });
    expect(await catchErrorCode(cluster.removeNode(1))).toBe('cannot_remove_last_server');
    expect(await catchErrorCode(cluster.removeNode(7))).toBe('bad_request');
    expect(await cluster.client().set('a', '1')).toBeGreaterThan(0);
  });

  test('cleans up a node that a client has already removed from the membership', async () => {
    const cluster = await startCluster({ nodes: 3, clientPorts: true });
    const leader = await cluster.leader();
    const followerId = cluster.nodes.find((node) => node.id !== leader.id)?.id ?? 0;
    // A newly elected leader rejects the removal until it has heard from the remaining nodes.
    await until('the leader removes the follower', async () => {
      const reply = await sendLine(leader.client, { RemoveNode: { node_id: followerId } });
      return JSON.stringify(reply).startsWith('{"status":"ok"');
    });
    await until('the view shows the removal', () => cluster.view().nodes[followerId - 1]?.memberRole === 'none');
    expect(cluster.view().quorum).toBe(2);
    await cluster.removeNode(followerId);
    expect(cluster.nodes).toHaveLength(2);
  });

  test('counts a removed node for the quorum if wiped nodes wait for it, as the first configuration says', async () => {
    const cluster = await startCluster({ nodes: 4 });
    await cluster.removeNode(4);
    await until('the view shows the removal', () => cluster.view().quorum === 2);

    for (const node of cluster.nodes) await node.wipe();
    for (const node of cluster.nodes) await node.restart();
    await until('all nodes wait for the removed one', () =>
      cluster.view().nodes.every(({ status }) => status?.problems.join().includes('waits for n4: ')),
    );
    expect(cluster.view()).toMatchObject({ leader: 0, runningCount: 3, quorum: 3 });
  });
});

test('a new cluster needs only a majority from its start on, but a wiped node waits for all others', async () => {
  const cluster = await startCluster({ nodes: 3 });
  await Promise.all(cluster.nodes.map((node) => node.crash()));
  for (const id of [1, 2]) await cluster.node(id).restart();
  await cluster.client().set('k', 'v');

  await cluster.node(1).crash();
  await cluster.node(2).wipe();
  for (const id of [2, 3]) await cluster.node(id).restart();
  await until('the wiped node waits or is refused', () =>
    /waits for n1|is refused by n3/.test(cluster.view().nodes[1]?.status?.problems.join() ?? ''),
  );

  await cluster.node(1).restart();
  expect(await cluster.client({ node: 1 }).getText('k')).toBe('v');
});

test('nodes that were refused take part in a new store once all nodes are wiped', async () => {
  const cluster = await startCluster({ nodes: 3 });
  await cluster.client().set('k', 'v');
  for (const node of cluster.nodes) {
    await node.wipe();
    await node.restart();
    const isRefused = (): boolean => cluster.view().nodes[node.id - 1]?.status?.local.isRefused === true;
    if (node.id < 3) await until('the wiped node is refused', isRefused);
  }

  await cluster.client().set('k', 'new');
  for (const { id } of cluster.nodes) expect(await cluster.client({ node: id }).getText('k')).toBe('new');
});

describe('Cluster.transferLeader() and ClusterNode.compact()', () => {
  const getCluster = sharedCluster();

  test('transfer leadership and save a snapshot', async () => {
    const cluster = await getCluster();
    const oldLeader = await cluster.leader();
    const target = cluster.nodes.find((node) => node.id !== oldLeader.id);
    expect(await cluster.transferLeader(target?.id)).toBe(target);
    await until('the target leads', () => cluster.view().leader === target?.id);
    expect((await cluster.transferLeader()).id).not.toBe(target?.id);
    const { index } = await cluster.client().write('a', '1');
    await until('node 1 has applied the write', () => (cluster.view().nodes[0]?.status?.raft.applied ?? 0) >= index);
    const snapshotIndex = await cluster.node(1).compact();
    expect(snapshotIndex).toBeGreaterThanOrEqual(index);
    await until('the log is compacted', () => cluster.view().nodes[0]?.status?.raft.first === snapshotIndex + 1);
    const record: unknown = JSON.parse(readFileSync(join(cluster.dataDir, 'cluster.json'), 'utf8'));
    expect(record).toMatchObject({ format: 9, nodes: 3, nextId: 4, removed: [], engine: 'memory' });
  });

  test('a transfer to an unreachable node has an unknown outcome, and the old leader continues', async () => {
    const cluster = await getCluster();
    const leader = await cluster.leader();
    const targetId = cluster.nodes.find(({ id }) => id !== leader.id)?.id ?? 0;
    cluster.link(leader.id, targetId, { blocked: true });
    await expect(cluster.transferLeader(targetId, { timeoutMs: 700 })).rejects.toMatchObject({
      code: 'unknown',
      message: 'Timed out after 700 ms, before leadership was transferred, which may still happen',
    });
    expect((await cluster.leader()).id).toBe(leader.id);
    expect(await cluster.client().set('a', '1')).toBeGreaterThan(0);
  });
});

describe('Cluster.replaceNode()', () => {
  test('replaces a wiped node, and link faults apply to the new node', async () => {
    const cluster = await startCluster({ nodes: 3 });
    const events = collectEvents(cluster);
    await cluster.client().set('a', '1');
    const leader = await cluster.leader();
    const wipedNode = cluster.nodes.find((node) => node.id !== leader.id);
    // The other nodes detect the wipe only if they have connected to the node before. The first write does not
    // guarantee that, because it needed only a majority.
    await awaitConvergence(cluster);
    await wipedNode?.wipe();
    await wipedNode?.restart();
    await until('the wiped node is rejected', () =>
      events.some(({ node, text }) => node === wipedNode?.id && /^is refused by n\d: n\d is on a new data/.test(text)),
    );
    const addedNode = await cluster.replaceNode(wipedNode?.id ?? 0, { keepData: false });
    expect(addedNode.id).toBe(4);
    const remainingIds = [1, 2, 3, 4].filter((id) => id !== wipedNode?.id);
    await awaitVoters(cluster, remainingIds);
    // The old nodes can commit the promotion without the new node, which starts no election until it has the entry.
    await until('the new node knows that it is a voter', () =>
      cluster.view().nodes.some(({ id, status }) => id === 4 && status?.raft.config.voters.includes(4)),
    );
    // Link faults apply to the new node as they do to the old ones.
    const laterEvents = collectEvents(cluster);
    cluster.isolate(4);
    await until('the new node asks for pre-votes', () =>
      laterEvents.some(({ node, kind, text }) => node === 4 && kind === 'role' && text.includes('⇒ pre-vote')),
    );
    await cluster.client().set('b', '2');
    const listNodesWithBothKeys = (): number[] =>
      cluster
        .view()
        .nodes.filter(({ status }) => status?.keys === 2)
        .map(({ id }) => id);
    await until('the old nodes have the new key', () => listNodesWithBothKeys().length >= 2);
    expect(listNodesWithBothKeys()).not.toContain(4);
    cluster.rejoin(4);
    await until('the new node has the new key', () => listNodesWithBothKeys().includes(4));
  });
});

test('Cluster.reset() replaces a node that was wiped before the last start, and keeps the data of a former member', async () => {
  const dataDir = temporaryDirectory();
  const cluster = await startCluster({ dataDir });
  await cluster.reset();
  await cluster.node(3).wipe();
  await cluster.stop();

  const reopened = await startCluster({ dataDir });
  await reopened.reset();
  await awaitVoters(reopened, [1, 2, 4]);

  await createStoreClient(reopened).changeMembers([{ kind: 'remove', node: 4 }]);
  await reopened.reset();
  await awaitVoters(reopened, [1, 2]);
  expect(existsSync(join(dataDir, 'node-4'))).toBe(true);
});
