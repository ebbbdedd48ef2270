/**
 * Tests network faults that must last for a while in a real cluster, for example to show that they cause no election.
 */
import { describe, expect, test } from 'vitest';
import { sleepFor } from '../../src/client/clock.ts';
import { Ledger } from '../live/ledger.ts';
import { Writers, checkLedger } from '../live/writers.ts';
import {
  catchErrorCode,
  awaitConvergence,
  collectEvents,
  sharedCluster,
  sleep,
  startCluster,
  startWithImpatientFollower,
  until,
  getTwoFollowerIds,
} from './support.ts';
import { runInVirtualTime } from '../client/cluster/virtual-fixture.ts';

const getCluster = sharedCluster();

describe('ClusterNode.freeze()', () => {
  test('freezing a follower causes no election', async () => {
    const { cluster, id } = await startWithImpatientFollower();
    const client = cluster.client();
    await client.set('a', '1');
    const before = cluster.view();
    const follower = cluster.node(id);
    follower.freeze();
    await sleep(600);
    await client.set('a', '2');
    follower.thaw();
    await awaitConvergence(cluster);
    await sleep(400);
    expect(cluster.view().term).toBe(before.term);
    expect(cluster.view().leader).toBe(before.leader);
  });
});

describe('Cluster.partition()', () => {
  test('blocks all requests if no group has a majority, and everything works after heal()', async () => {
    const cluster = await getCluster();
    const client = cluster.client({ timeoutMs: 1_500 });
    await cluster.client().set('a', '1');
    cluster.partition([[1], [2], [3]]);
    await until('nobody leads', () => cluster.view().nodes.every((node) => node.status?.raft.role !== 'leader'));
    const { term } = cluster.view();
    expect(await catchErrorCode(client.get('a'))).toBe('unavailable');
    expect(await catchErrorCode(client.set('a', '2'))).not.toBe('none');
    // Pre-votes do not change the term, however long the partition lasts.
    expect(cluster.view().term).toBe(term);
    cluster.heal();
    await cluster.client().set('a', '3');
    expect(await cluster.client().getText('a')).toBe('3');
  });
});

describe('Cluster.link()', () => {
  test('a blocked link from a follower to the leader causes no election, and writes continue', async () => {
    await runInVirtualTime(3, async (cluster) => {
      const client = cluster.client();
      await client.set('a', '1');
      const { leader, term } = cluster.view();
      const followerId = leader === 1 ? 2 : 1;

      cluster.link(followerId, leader, { blocked: true });
      await sleepFor(cluster.time, 5000);
      for (let i = 0; i < 20; i++) await client.set(`a/${i}`, '1');
      expect(cluster.view()).toMatchObject({ leader, term });

      cluster.heal();
      expect(await cluster.client({ node: followerId }).getText('a/19')).toBe('1');
      expect(cluster.view()).toMatchObject({ leader, term });
    });
  });

  test('with 30 % loss on all links, writes continue and there are few elections', async () => {
    const cluster = await getCluster();
    const { term } = cluster.view();
    for (const from of [1, 2, 3]) for (const to of [1, 2, 3]) if (from !== to) cluster.link(from, to, { loss: 0.3 });
    const ledger = new Ledger();
    const writers = new Writers({ ledger, clients: [cluster.client()], seed: 'loss', concurrency: 8 });
    await sleep(1500);
    await until('more than ten writes are acknowledged', () => ledger.totals.acknowledged > 10);
    await writers.stop();
    const elections = cluster.view().term - term;
    cluster.heal();
    expect(writers.violations).toEqual([]);
    expect(await checkLedger(cluster.client(), ledger)).toEqual([]);
    const { acknowledged } = ledger.totals;
    process.stdout.write(`30 % loss: ${acknowledged} writes, ${elections} elections\n`);
    expect(elections).toBeLessThanOrEqual(4);
  });

  test('with 20 % loss between a follower and the leader, forwarded requests still complete in time', async () => {
    const cluster = await getCluster();
    const { leader } = cluster.view();
    const [id] = getTwoFollowerIds(cluster);
    const client = cluster.client({ node: id, timeoutMs: 9000 });
    await client.set('a', '0');
    cluster.link(id, leader, { loss: 0.2 });
    cluster.link(leader, id, { loss: 0.2 });
    const requests = Array.from({ length: 20 }, async (_, i) => {
      await sleep(i * 25); // Each request travels in its own frame.
      return i % 2 === 0 ? client.get('a') : client.set(`k${i}`, 'v');
    });
    const codes = await Promise.all(requests.map((request) => catchErrorCode(request)));
    expect(codes).toEqual(requests.map(() => 'none'));
  });
});

describe('Cluster.isolate()', () => {
  test('isolating a follower and letting it rejoin does not disrupt the leader', async () => {
    const { cluster, id } = await startWithImpatientFollower();
    const client = cluster.client();
    const before = cluster.view();
    const events = collectEvents(cluster);
    cluster.isolate(id);
    expect(cluster.view().nodes[id - 1]?.isIsolated).toBe(true);
    await until('the follower asks for pre-votes', () =>
      events.some(({ node, kind, text }) => node === id && kind === 'role' && text.includes('⇒ pre-vote')),
    );
    // The repeated attempts are reported as one event with a count.
    const text = `n${id} cannot elect a leader: 1 vote, 2 needed`;
    await until('the follower has asked for pre-votes three times', () =>
      events.some((event) => event.text === text && event.times === 3),
    );
    await client.set('a', '1');
    cluster.rejoin(id);
    // This write shows the leader at once what the follower lacks.
    await client.set('b', '1');
    await awaitConvergence(cluster);
    await sleep(600);
    expect(cluster.view().term).toBe(before.term);
    expect(cluster.view().leader).toBe(before.leader);
    expect(cluster.view().nodes[id - 1]?.isIsolated).toBe(false);
  });
});

describe('Cluster.onEvent()', () => {
  test('reports node recoveries and an election in chronological order', async () => {
    const cluster = await startCluster();
    const events = collectEvents(cluster);
    await cluster.client().set('a', '1');
    const { leader } = cluster.view();
    await cluster.node(leader).crash();
    await until('another node leads', () => ![0, leader].includes(cluster.view().leader));
    // A busy machine may need several elections.
    const electionText = `⇒ leader in term ${cluster.view().term}`;
    await cluster.node(leader).restart();
    await until('the election is reported', () => events.some(({ text }) => text.includes(electionText)));
    expect(events.map(({ atMs }) => atMs)).toEqual(events.map(({ atMs }) => atMs).toSorted((a, b) => a - b));
    expect(events.filter(({ kind }) => kind === 'recover').length).toBeGreaterThanOrEqual(3);
  });
});
