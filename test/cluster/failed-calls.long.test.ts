/**
 * Tests the calls of a cluster that cannot succeed, and what `reset()` makes of them. Real and simulated clusters share
 * this code, and in virtual time a fault can hit an exact phase of a change.
 */

import { describe, expect, test } from 'vitest';
import { sleepFor } from '../../src/client/clock.ts';
import type { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { runInVirtualTime } from '../client/cluster/virtual-fixture.ts';
import { catchErrorCode } from './support.ts';

const BRIEFLY = { timeoutMs: 2000 };
const INITIAL_NODES = 'n1 voter, n2 voter, n3 voter';

/** Runs a test on three nodes, of which n1 leads. */
function runOnCluster(work: (cluster: VirtualCluster) => Promise<void>): Promise<void> {
  return runInVirtualTime(3, async (cluster) => {
    await cluster.transferLeader(1);
    await cluster.client().set('a', '1');
    await work(cluster);
  });
}

function describeNodes(cluster: VirtualCluster): string {
  const { nodes } = cluster.view();
  return nodes.map(({ id, memberRole }) => `n${id} ${memberRole}`).join(', ');
}

/** Resets the cluster twice, and expects these nodes to be its members each time. */
async function expectReset(cluster: VirtualCluster, nodes: string): Promise<void> {
  for (let i = 0; i < 2; i++) {
    await cluster.reset();
    expect(describeNodes(cluster)).toBe(nodes);
    const members = cluster.nodes.map(({ id }) => ({ id }));
    for (const { status } of cluster.view().nodes) expect(status).toMatchObject({ keys: 0, members });
  }
}

async function wipeOneByOne(cluster: VirtualCluster, nodes: VirtualCluster['nodes']): Promise<void> {
  for (const node of nodes) {
    await sleepFor(cluster.time, 500);
    await node.wipe();
    await node.restart();
  }
}

async function freezeInJointPhase(cluster: VirtualCluster): Promise<void> {
  const isJoint = (): boolean => cluster.view().nodes.some(({ status }) => status?.raft.config.outgoing.length);
  while (!isJoint()) await sleepFor(cluster.time, 1);
  for (const node of cluster.nodes) node.freeze();
}

describe('reset()', () => {
  const CALLS = Object.entries({
    'a voter': (cluster: VirtualCluster) => cluster.addNode(BRIEFLY),
    'a learner': (cluster: VirtualCluster) => cluster.addNode({ ...BRIEFLY, learner: true }),
    'a replacement': (cluster: VirtualCluster) => cluster.replaceNode(2, BRIEFLY),
  });

  describe.each([
    ['the leader', [2, 3]],
    ['a follower', [1, 2]],
  ])('after only %s has run', (_, crashedIds) => {
    test.each(CALLS)('discards %s whose call has failed, but not a learner that was wanted', (_name, call) =>
      runOnCluster(async (cluster) => {
        await cluster.addNode({ learner: true });
        for (const id of crashedIds) await cluster.node(id).crash();
        expect(await catchErrorCode(call(cluster))).toMatch(/^(?:unknown|unavailable)$/);
        await expectReset(cluster, `${INITIAL_NODES}, n4 learner`);
      }),
    );
  });

  test('removes a member without a node, and a node that is no member', () =>
    runOnCluster(async (cluster) => {
      await cluster.client().changeMembers([{ kind: 'addLearner', node: 9, address: '' }]);
      await cluster.client().changeMembers([{ kind: 'remove', node: 3 }]);
      await expectReset(cluster, 'n1 voter, n2 voter');
    }));

  test('gains no member whose addition has waited at an isolated node', () =>
    runOnCluster(async (cluster) => {
      cluster.isolate(3);
      await sleepFor(cluster.time, 2000);
      const client = cluster.client({ node: 3, timeoutMs: 1 });
      await catchErrorCode(client.changeMembers([{ kind: 'addLearner', node: 9, address: '' }]));
      await expectReset(cluster, INITIAL_NODES);
    }));

  test('keeps a node that has replaced another after its call has failed', () =>
    runOnCluster(async (cluster) => {
      const replacing = catchErrorCode(cluster.replaceNode(2, BRIEFLY));
      await freezeInJointPhase(cluster);
      expect(await replacing).toBe('unknown');
      await expectReset(cluster, 'n1 voter, n3 voter, n4 voter');
    }));

  test('keeps the node of a failed call that the test has seen as a voter', () =>
    runOnCluster(async (cluster) => {
      const adding = catchErrorCode(cluster.addNode(BRIEFLY));
      await freezeInJointPhase(cluster);
      expect(await adding).not.toBe('none');
      for (const node of cluster.nodes) node.thaw();
      while (!describeNodes(cluster).includes('n4 voter')) await sleepFor(cluster.time, 10);
      await expectReset(cluster, `${INITIAL_NODES}, n4 voter`);
    }));

  test('repairs a disk that was told to fail again after its failure', () =>
    runOnCluster(async (cluster) => {
      cluster.node(1).setDisk('failing');
      await cluster.client().set('a', '2');
      cluster.node(1).setDisk('failing');
      await expectReset(cluster, INITIAL_NODES);
    }));

  test('ends a partition that cuts no link, so that a node can be added', () =>
    runOnCluster(async (cluster) => {
      cluster.partition([[1, 2, 3]]);
      await cluster.reset();
      expect(await cluster.addNode()).toMatchObject({ id: 4 });
    }));

  test('throws at once if only a minority has its data, and works again after all were wiped', () =>
    runOnCluster(async (cluster) => {
      for (const id of [1, 2]) await cluster.node(id).wipe();
      const startMs = cluster.time.nowMs();
      for (let i = 0; i < 2; i++) await expect(cluster.reset()).rejects.toThrow('after the wipe of n1 n2, no majority');
      expect(cluster.time.nowMs() - startMs).toBeLessThan(500);

      await cluster.node(3).wipe();
      await expectReset(cluster, INITIAL_NODES);
    }));

  test('founds a new cluster from nodes that were wiped one by one, which then no longer count as wiped', () =>
    runOnCluster(async (cluster) => {
      for (const node of cluster.nodes) {
        await node.wipe();
        await node.restart();
        await sleepFor(cluster.time, 500);
      }
      await expectReset(cluster, INITIAL_NODES);

      await cluster.node(1).wipe();
      await expectReset(cluster, 'n2 voter, n3 voter, n4 voter');
    }));

  test('is not needed for a new store once every node was wiped, although the first of them were refused', () =>
    runOnCluster(async (cluster) => {
      for (const nodes of [cluster.nodes, cluster.nodes.toReversed()]) {
        await wipeOneByOne(cluster, nodes);
        expect(await cluster.client().get('a')).toBeUndefined();
        await cluster.client().set('a', '1');
        for (const { id } of cluster.nodes) expect(await cluster.client({ node: id }).getText('a')).toBe('1');
      }
    }));

  test('founds another cluster if most nodes of such a new cluster were wiped once more', () =>
    runOnCluster(async (cluster) => {
      for (const node of cluster.nodes) await node.wipe();
      for (const node of cluster.nodes) await node.restart();
      await sleepFor(cluster.time, 2000);
      for (const id of [1, 2]) await cluster.node(id).wipe();
      await expectReset(cluster, INITIAL_NODES);
    }));

  test('accepts a new cluster that the test has founded itself', () =>
    runOnCluster(async (cluster) => {
      for (const node of cluster.nodes) await node.wipe();
      for (const node of cluster.nodes) await node.restart();
      await cluster.addNode();
      await expectReset(cluster, `${INITIAL_NODES}, n4 voter`);
    }));

  test('keeps a node whose removal has waited at an isolated node', () =>
    runOnCluster(async (cluster) => {
      cluster.isolate(3);
      await sleepFor(cluster.time, 2000);
      await catchErrorCode(cluster.client({ node: 3, timeoutMs: 1 }).changeMembers([{ kind: 'remove', node: 3 }]));
      await expectReset(cluster, INITIAL_NODES);
    }));

  test('throws if all nodes were wiped after a change of members', () =>
    runOnCluster(async (cluster) => {
      await cluster.replaceNode(3);
      for (const node of cluster.nodes) await node.wipe();
      for (let i = 0; i < 2; i++) await expect(cluster.reset()).rejects.toThrow('after its members had changed');
    }));
});

test('a replacement that is committed just after its timeout is not undone', () =>
  runOnCluster(async (cluster) => {
    const replacing = cluster.replaceNode(2, BRIEFLY);
    await freezeInJointPhase(cluster);
    await sleepFor(cluster.time, BRIEFLY.timeoutMs + 200);
    for (const node of cluster.nodes) node.thaw();
    expect(await replacing).toMatchObject({ id: 4 });
    expect(describeNodes(cluster)).toBe('n1 voter, n3 voter, n4 voter');
  }));

test('a replacement that has waited for another of the same node adds no voter', () =>
  runOnCluster(async (cluster) => {
    const replacing = cluster.replaceNode(2);
    await expect(cluster.replaceNode(2)).rejects.toThrow('There is no node 2');
    expect(await replacing).toMatchObject({ id: 4 });
    expect(describeNodes(cluster)).toBe('n1 voter, n3 voter, n4 voter');
  }));

test('a restart fails if its node is removed meanwhile', () =>
  runOnCluster(async (cluster) => {
    await cluster.client().changeMembers([{ kind: 'remove', node: 3 }]);
    const restarting = catchErrorCode(cluster.node(3).restart());
    await cluster.removeNode(3);
    expect(await restarting).toBe('unavailable');
  }));

describe('transferLeader()', () => {
  const FAULTS = Object.entries({
    crashed: (cluster: VirtualCluster) => cluster.node(2).crash(),
    frozen: (cluster: VirtualCluster) => cluster.node(2).freeze(),
    isolated: (cluster: VirtualCluster) => cluster.isolate(2),
    wiped: async (cluster: VirtualCluster) => {
      await cluster.node(2).wipe();
      await cluster.node(2).restart();
    },
  });

  test.each(FAULTS)('gives up soon on a target that is %s, and holds up writes only once', (_, injectFault) =>
    runOnCluster(async (cluster) => {
      let attemptCount = 0;
      cluster.onEvent(({ detail }) => {
        if (detail.kind === 'transfer' && detail.phase === 'aborted') attemptCount += 1;
      });
      await injectFault(cluster);

      const startMs = cluster.time.nowMs();
      await expect(cluster.transferLeader(2)).rejects.toThrow('Node 2 does not respond to the leader');
      expect(cluster.time.nowMs() - startMs).toBeLessThan(5000);
      expect(await catchErrorCode(cluster.transferLeader(2))).toBe('unavailable');
      expect(attemptCount).toBe(1);
    }),
  );

  test.each([800, 6000])('waits for a target that catches up, and whose responses take %i ms', (delayMs) =>
    runOnCluster(async (cluster) => {
      await cluster.node(2).crash();
      const client = cluster.client();
      for (let i = 0; i < 40; i++) await client.set('a', 'v'.repeat(1_000_000));
      cluster.link(2, 1, { delayMs });
      await cluster.node(2).restart();

      const transferring = cluster.transferLeader(2);
      await sleepFor(cluster.time, 4000);
      expect(cluster.view().leader).toBe(1);
      cluster.heal();
      expect(await transferring).toMatchObject({ id: 2 });
    }),
  );
});
