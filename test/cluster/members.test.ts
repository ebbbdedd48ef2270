/** Tests adding, removing and replacing the members of a cluster of real threads, and that the changes survive a restart. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { LONG } from '../support/long.ts';
import {
  catchErrorCode,
  awaitConvergence,
  collectEvents,
  sendLine,
  sharedCluster,
  startCluster,
  listMemberRoles,
  temporaryDirectory,
  until,
  awaitVoters,
} from './support.ts';

describe('Cluster.addNode()', () => {
  test('starts a node that votes, serves clients, and is found again after a restart', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 3, dataDir, clientPorts: true });
    const client = cluster.client();
    await client.set('before', '1');
    const added = await cluster.addNode();
    expect(added.id).toBe(4);
    await awaitVoters(cluster, [1, 2, 3, 4]);
    expect(cluster.view()).toMatchObject({ quorum: 3, isJoint: false });
    expect(await sendLine(added.client, { Get: { key: 'before' } })).toEqual({ status: 'ok', data: '1' });
    const own = cluster.client({ node: 4 });
    expect(await own.getText('before')).toBe('1');
    // The new node counts towards the quorum, so two of four nodes are not a majority.
    await cluster.node(1).crash();
    await client.set('with three', '1');
    await cluster.stop();

    // `nodes` may still be the initial size of the cluster.
    const again = await startCluster({ dataDir, nodes: 3 });
    expect(again.nodes.map((node) => node.id)).toEqual([1, 2, 3, 4]);
    await awaitVoters(again, [1, 2, 3, 4]);
    expect(await again.client().getText('with three')).toBe('1');
    await again.stop();
    await expect(Cluster.start({ dataDir, nodes: 5 })).rejects.toThrow(
      `Cannot open "${dataDir}": it holds a cluster of 4 nodes, which began with 3, not 5`,
    );
  });

  test('starts a learner that receives the log, but does not count towards the quorum until it is promoted', async () => {
    const cluster = await startCluster({ nodes: 1 });
    const client = cluster.client();
    await client.set('a', '1');
    const learner = await cluster.addNode({ learner: true });
    await until('the view shows the learner', () => listMemberRoles(cluster)[1]?.[1] === 'learner');
    expect(cluster.view().quorum).toBe(1);
    await until('it holds everything', () => cluster.view().nodes[1]?.status?.keys === 1);
    await learner.crash();
    await client.set('a', '2');
    await learner.restart();
    await cluster.promoteNode(learner.id);
    await awaitVoters(cluster, [1, 2]);
    await learner.crash();
    expect(await catchErrorCode(cluster.client({ timeoutMs: 500 }).set('a', '3'))).toMatch(
      /unknown|unavailable/,
    );
  });

  test('rejects after the cluster has stopped', async () => {
    const cluster = await startCluster({ nodes: 1 });
    const adding = catchErrorCode(cluster.addNode());
    await cluster.stop();
    expect(await adding).toMatch(/closed|unknown|unavailable|no OxideError/);
    expect(await catchErrorCode(cluster.addNode())).toBe('closed');
  });
});

describe('Cluster.removeNode()', () => {
  test('removes a follower, the leader or a dead node while the rest continue, and does not reuse ids', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 5, dataDir });
    expect(cluster.view().quorum).toBe(3);
    const client = cluster.client();
    await client.set('a', '1');
    const leader = await cluster.leader();
    const [dead = 0, ...rest] = cluster.nodes.filter((node) => node.id !== leader.id).map(({ id }) => id);
    await cluster.node(dead).crash();
    await cluster.removeNode(dead, { keepData: false });
    expect(existsSync(join(dataDir, `node-${dead}`))).toBe(false);
    await cluster.removeNode(leader.id);
    expect(existsSync(join(dataDir, `node-${leader.id}`))).toBe(true);
    expect(cluster.nodes.map((node) => node.id)).toEqual(rest);
    expect(() => cluster.node(leader.id)).toThrow(`There is no node ${leader.id}`);
    await awaitVoters(cluster, rest);
    expect(await client.getText('a')).toBe('1');
    expect((await cluster.addNode()).id).toBe(6);
    await cluster.stop();
    const again = await startCluster({ dataDir });
    expect(again.nodes.map((node) => node.id)).toEqual([...rest, 6]);
    expect(await again.client().getText('a')).toBe('1');
  });

  test('refuses to remove the last voter', async () => {
    const cluster = await startCluster({ nodes: 1 });
    expect(await catchErrorCode(cluster.removeNode(1))).toBe('cannot_remove_last_server');
    expect(await catchErrorCode(cluster.removeNode(7))).toBe('bad_request');
    expect(await cluster.client().set('a', '1')).toBeGreaterThan(0);
  });

  test('forgets a node that somebody else removed', LONG, async () => {
    const cluster = await startCluster({ nodes: 3, clientPorts: true });
    const leader = await cluster.leader();
    const other = cluster.nodes.find((node) => node.id !== leader.id)?.id ?? 0;
    // A newly elected leader rejects the removal until it has heard from the remaining nodes.
    await until('the leader removes it', async () => {
      const reply = await sendLine(leader.client, { RemoveNode: { node_id: other } });
      return JSON.stringify(reply).startsWith('{"status":"ok"');
    });
    await until('the view shows it', () => cluster.view().nodes[other - 1]?.memberRole === 'none');
    expect(cluster.view().quorum).toBe(2);
    await cluster.removeNode(other);
    expect(cluster.nodes).toHaveLength(2);
  });
});

describe('Cluster.replaceNode()', () => {
  test('replaces a wiped node during a partition that does not list the new node', async () => {
    const cluster = await startCluster({ nodes: 3 });
    const events = collectEvents(cluster);
    await cluster.client().set('a', '1');
    const leader = await cluster.leader();
    const lost = cluster.nodes.find((node) => node.id !== leader.id);
    // The others detect the wipe only if they have met the node, and so far a majority may have worked without it.
    await awaitConvergence(cluster);
    await lost?.wipe();
    await lost?.restart();
    await until('it is refused', () =>
      events.some(
        ({ node, text }) => node === lost?.id && /^is refused by n\d: n\d is on a new data/.test(text),
      ),
    );
    const added = await cluster.replaceNode(lost?.id ?? 0, { keepData: false });
    expect(added.id).toBe(4);
    const rest = [1, 2, 3, 4].filter((id) => id !== lost?.id);
    await awaitVoters(cluster, rest);
    // Link faults apply to the new node as they do to the old ones.
    cluster.isolate(4);
    await cluster.client().set('a', '2');
    cluster.rejoin(4);
    await until('it follows', () =>
      cluster.view().nodes.every(({ status }) => status?.raft.applied === status?.raft.commit),
    );
  });
});

describe('Cluster.transferLeader() and ClusterNode.compact()', () => {
  const healthy = sharedCluster();

  test('transfer leadership and save a snapshot', async () => {
    const cluster = await healthy();
    const before = await cluster.leader();
    const to = cluster.nodes.find((node) => node.id !== before.id);
    expect(await cluster.transferLeader(to?.id)).toBe(to);
    await until('it leads', () => cluster.view().leader === to?.id);
    expect((await cluster.transferLeader()).id).not.toBe(to?.id);
    const { index } = await cluster.client().write('a', '1');
    await until('node 1 has it', () => (cluster.view().nodes[0]?.status?.raft.applied ?? 0) >= index);
    const held = await cluster.node(1).compact();
    expect(held).toBeGreaterThanOrEqual(index);
    await until('the log is gone', () => cluster.view().nodes[0]?.status?.raft.first === held + 1);
    const record: unknown = JSON.parse(readFileSync(join(cluster.dataDir, 'cluster.json'), 'utf8'));
    expect(record).toMatchObject({ format: 2, nodes: 3, nextId: 4, removed: [], engine: 'memory' });
  });
});
