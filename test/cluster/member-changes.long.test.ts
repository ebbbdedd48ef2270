/**
 * Tests adding, removing and replacing the members of a cluster of real threads, and that the changes survive a
 * restart.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import {
  catchErrorCode,
  sendLine,
  sharedCluster,
  startCluster,
  temporaryDirectory,
  until,
  awaitVoters,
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
    expect(record).toMatchObject({ format: 8, nodes: 3, nextId: 4, removed: [], engine: 'memory' });
  });
});
