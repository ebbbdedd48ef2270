/** Members of a cluster of real threads: added, removed, replaced, and found again after a restart. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import {
  codeOf,
  converged,
  eventsOf,
  say,
  sharedCluster,
  started,
  memberRoles,
  temporaryDirectory,
  until,
  voters,
} from './support.ts';

describe('Cluster.addNode()', () => {
  test('starts a node that votes, serves clients, and is found again after a restart', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await started({ nodes: 3, dataDir, clientPorts: true });
    const client = cluster.client();
    await client.set('before', '1');
    const added = await cluster.addNode();
    expect(added.id).toBe(4);
    await voters(cluster, [1, 2, 3, 4]);
    expect(cluster.view()).toMatchObject({ quorum: 3, isJoint: false });
    expect(await say(added.client, { Get: { key: 'before' } })).toEqual({ status: 'ok', data: '1' });
    const own = cluster.client({ node: 4 });
    expect(await own.getText('before')).toBe('1');
    // It counts: two of four are no majority.
    await cluster.node(1).crash();
    await client.set('with three', '1');
    await cluster.stop();

    // It began with three.
    const again = await started({ dataDir, nodes: 3 });
    expect(again.nodes.map((node) => node.id)).toEqual([1, 2, 3, 4]);
    await voters(again, [1, 2, 3, 4]);
    expect(await again.client().getText('with three')).toBe('1');
    await again.stop();
    await expect(Cluster.start({ dataDir, nodes: 5 })).rejects.toThrow(
      `Cannot open "${dataDir}": it holds a cluster of 4 nodes, which began with 3, not 5`,
    );
  });

  test('of a learner: it receives everything and is counted nowhere, until it is promoted', async () => {
    const cluster = await started({ nodes: 1 });
    const client = cluster.client();
    await client.set('a', '1');
    const learner = await cluster.addNode({ learner: true });
    await until('the view shows the learner', () => memberRoles(cluster)[1]?.[1] === 'learner');
    expect(cluster.view().quorum).toBe(1);
    await until('it holds everything', () => cluster.view().nodes[1]?.status?.keys === 1);
    await learner.crash();
    await client.set('a', '2');
    await learner.restart();
    await cluster.promoteNode(learner.id);
    await voters(cluster, [1, 2]);
    await learner.crash();
    expect(await codeOf(cluster.client({ timeoutMs: 500 }).set('a', '3'))).toMatch(/unknown|unavailable/);
  });

  test('after a stop rejects', async () => {
    const cluster = await started({ nodes: 1 });
    const adding = codeOf(cluster.addNode());
    await cluster.stop();
    expect(await adding).toMatch(/closed|unknown|unavailable|no OxideError/);
    expect(await codeOf(cluster.addNode())).toBe('closed');
  });
});

describe('Cluster.removeNode()', () => {
  test('of a follower, of the leader, of a dead node: the rest goes on, and the ids are not used again', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await started({ nodes: 5, dataDir });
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
    await voters(cluster, rest);
    expect(await client.getText('a')).toBe('1');
    expect((await cluster.addNode()).id).toBe(6);
    await cluster.stop();
    const again = await started({ dataDir });
    expect(again.nodes.map((node) => node.id)).toEqual([...rest, 6]);
    expect(await again.client().getText('a')).toBe('1');
  });

  test('refuses the last voter', async () => {
    const cluster = await started({ nodes: 1 });
    expect(await codeOf(cluster.removeNode(1))).toBe('cannot_remove_last_server');
    expect(await codeOf(cluster.removeNode(7))).toBe('bad_request');
    expect(await cluster.client().set('a', '1')).toBeGreaterThan(0);
  });

  test('forgets a node that somebody else removed', async () => {
    const cluster = await started({ nodes: 3, clientPorts: true });
    const leader = await cluster.leader();
    const other = cluster.nodes.find((node) => node.id !== leader.id)?.id ?? 0;
    // A leader that has just been elected refuses it until it has heard from those who would stay.
    await until('the leader removes it', async () => {
      const reply = await say(leader.client, { RemoveNode: { node_id: other } });
      return JSON.stringify(reply).startsWith('{"status":"ok"');
    });
    await until('the view shows it', () => cluster.view().nodes[other - 1]?.memberRole === 'none');
    expect(cluster.view().quorum).toBe(2);
    await cluster.removeNode(other);
    expect(cluster.nodes).toHaveLength(2);
  });
});

describe('Cluster.replaceNode()', () => {
  test('lets a wiped node be followed by another, under a partition that does not name it', async () => {
    const cluster = await started({ nodes: 3 });
    const events = eventsOf(cluster);
    await cluster.client().set('a', '1');
    const leader = await cluster.leader();
    const lost = cluster.nodes.find((node) => node.id !== leader.id);
    // Only one that the others have met is missed: a majority may have done without it so far.
    await converged(cluster);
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
    await voters(cluster, rest);
    // The links of the new node obey like those of the old ones.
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

  test('hand over, and save a snapshot', async () => {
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
