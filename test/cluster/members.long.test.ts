/** Tests membership changes that fail, that add a learner, or that follow a wipe or a removal by a client. */
import { describe, expect, test } from 'vitest';
import {
  catchErrorCode,
  sharedCluster,
  startCluster,
  awaitVoters,
  awaitConvergence,
  collectEvents,
  sendLine,
  listMemberRoles,
  until,
} from './support.ts';

const getCluster = sharedCluster();

describe('Cluster.addNode()', () => {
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
});

describe('Cluster.transferLeader() and ClusterNode.compact()', () => {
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

describe('Cluster.addNode()', () => {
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

  test('rejects after the cluster has stopped', async () => {
    const cluster = await startCluster({ nodes: 1 });
    const adding = catchErrorCode(cluster.addNode());
    await cluster.stop();
    expect(await adding).toMatch(/^(?:closed|unknown|unavailable)$/);
    expect(await catchErrorCode(cluster.addNode())).toBe('closed');
  });
});

describe('Cluster.removeNode()', () => {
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
