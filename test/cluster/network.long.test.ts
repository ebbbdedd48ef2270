/** Tests that frozen threads and failing links cause no lost write, no stale read and no unnecessary election. */

import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { sleepFor } from '../../src/client/clock.ts';
import { NetworkFaults } from '../../src/cluster/network-faults.ts';
import { Random } from '../../src/lib/random.ts';
import { LinkFaultTable } from '../../src/net/faults/faults.ts';
import { runInVirtualTime } from '../client/cluster/virtual-fixture.ts';
import { Ledger } from '../live/ledger.ts';
import { Writers, checkLedger } from '../live/writers.ts';
import { until } from '../support/until.ts';
import {
  awaitConvergence,
  catchErrorCode,
  collectEvents,
  getStatus,
  getTwoFollowerIds,
  sharedCluster,
  startCluster,
  startWithImpatientFollower,
} from './support.ts';

const getCluster = sharedCluster();

describe('ClusterNode.freeze()', () => {
  test('freezing the leader causes an election, and the old leader steps down when it thaws', async () => {
    const cluster = await getCluster();
    const ledger = new Ledger();
    const writers = new Writers({ ledger, clients: [cluster.client()], seed: 'freeze', concurrency: 2 });
    await writers.waitForAcknowledgement();
    const oldLeader = await cluster.leader();
    const { term } = cluster.view();
    oldLeader.freeze();
    expect(oldLeader.state).toBe('frozen');
    await until('another node leads', () => ![0, oldLeader.id].includes(cluster.view().leader));
    await writers.waitForAcknowledgement();
    expect(cluster.view().term).toBeGreaterThan(term);
    // The old leader gets a read before it knows that it is deposed, and must not serve it from its stale state.
    const oldLeaderClient = cluster.client({ node: oldLeader.id });
    const pendingViolations = checkLedger(oldLeaderClient, ledger);
    oldLeader.thaw();
    expect(await pendingViolations).toEqual([]);
    await until('the old leader follows', () => getStatus(cluster, oldLeader.id)?.raft.role === 'follower');
    expect(await checkLedger(oldLeaderClient, ledger)).toEqual([]);
    await writers.stop();
    expect(writers.violations).toEqual([]);
    expect(await checkLedger(cluster.client(), ledger)).toEqual([]);
  });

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
  test('keeps the majority available and makes the minority unavailable, and both converge after heal()', async () => {
    const cluster = await getCluster();
    const client = cluster.client();
    await client.set('a', 'before');
    const { leader: oldLeaderId } = cluster.view();
    cluster.partition([[oldLeaderId]]);
    const minorityClient = cluster.client({ node: oldLeaderId, timeoutMs: 1500 });
    const readErrorCode = catchErrorCode(minorityClient.get('a'));
    const writeErrorCode = catchErrorCode(minorityClient.set('a', 'of the minority'));
    await until('the majority elects a leader', () => ![0, oldLeaderId].includes(cluster.view().leader));
    await client.set('a', 'after');
    expect(await readErrorCode).toBe('unavailable');
    expect(['unavailable', 'unknown']).toContain(await writeErrorCode);
    await until('the old leader steps down', () => getStatus(cluster, oldLeaderId)?.raft.role !== 'leader');
    expect(cluster.view().nodes.map((node) => node.group)).toContain('B');
    cluster.heal();
    await awaitConvergence(cluster);
    const readers = cluster.nodes.map(({ id }) => cluster.client({ node: id }));
    expect(await Promise.all(readers.map((reader) => reader.getText('a')))).toEqual(['after', 'after', 'after']);
  });

  test('rejects malformed groups', async () => {
    const cluster = await getCluster();
    expect(() => cluster.partition([[1, 2], [2]])).toThrow('Node 2 is in two groups');
    expect(() => cluster.partition([[4]])).toThrow('There is no node 4');
  });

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
  test('a blocked link from the leader to a follower causes no election, and the follower catches up after heal()', async () => {
    const { cluster, id } = await startWithImpatientFollower();
    const client = cluster.client();
    const before = cluster.view();
    cluster.link(before.leader, id, { blocked: true });
    await until('the follower asks for pre-votes', () => getStatus(cluster, id)?.raft.role === 'preCandidate');
    for (let i = 0; i < 20; i++) await client.set(`a/${i}`, '1');
    expect(cluster.view().term).toBe(before.term);
    expect(cluster.view().leader).toBe(before.leader);
    cluster.heal();
    // This write shows the leader at once what the follower lacks.
    await client.set('b', '1');
    await awaitConvergence(cluster);
    expect(cluster.view().term).toBe(before.term);
  });

  // test/node/node.test.ts shows in virtual time that such a delay causes no election. This test cannot assert that,
  // because a loaded machine may stall a thread for longer than an election timeout.
  test('with 20 ms delay on all links, writes continue and take at least one round trip', async () => {
    const cluster = await getCluster();
    const client = cluster.client();
    await client.set('a', '1');
    const { term } = cluster.view();
    for (const from of [1, 2, 3]) for (const to of [1, 2, 3]) if (from !== to) cluster.link(from, to, { delayMs: 20 });
    const ledger = new Ledger();
    const startMs = performance.now();
    await client.set('a', '2');
    const elapsedMs = performance.now() - startMs;
    const writers = new Writers({ ledger, clients: [cluster.client()], seed: 'slow', concurrency: 16 });
    await until('a hundred writes are acknowledged', () => ledger.totals.acknowledged > 100);
    await writers.stop();
    process.stdout.write(
      `20 ms delay: a write took ${elapsedMs.toFixed(1)} ms, ${cluster.view().term - term} elections\n`,
    );
    // A write takes a round trip to a follower. The bound allows for timers that count whole milliseconds.
    expect(elapsedMs).toBeGreaterThanOrEqual(38);
    expect(writers.violations).toEqual([]);
    cluster.heal();
    expect(await checkLedger(client, ledger)).toEqual([]);
  });

  test('rejects invalid faults, as other methods reject invalid arguments', async () => {
    const cluster = await getCluster();
    expect(() => cluster.link(1, 2, { loss: 1.5 })).toThrow('loss is 1.5, expected a number from 0 to 1');
    expect(() => cluster.link(1, 2, { delayMs: -1 })).toThrow('delayMs is -1, expected a number from 0 to 60000');
    expect(() => cluster.link(1, 1, {})).toThrow('Node 1 has no link to itself');
    expect(() => cluster.partition(JSON.parse('[1,2]'))).toThrow('partition() takes groups of nodes');
    await expect(cluster.leader(JSON.parse('5000'))).rejects.toThrow('leader() takes its options as an object');
    await expect(cluster.client().scan('a', JSON.parse('5'))).rejects.toThrow('scan() takes its options');
    expect(() => cluster.link(1, 4, {})).toThrow('There is no node 4');
  });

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
  test('an isolated leader steps down, and follows the new leader after rejoin()', async () => {
    const cluster = await getCluster();
    const client = cluster.client();
    await client.set('a', '1');
    const { leader: oldLeaderId } = cluster.view();
    cluster.isolate(oldLeaderId);
    await until('another node leads', () => ![0, oldLeaderId].includes(cluster.view().leader));
    await until('the old leader steps down', () => getStatus(cluster, oldLeaderId)?.raft.role !== 'leader');
    await client.set('a', '2');
    cluster.rejoin(oldLeaderId);
    await awaitConvergence(cluster);
    expect(cluster.view().leader).not.toBe(oldLeaderId);
    expect(await cluster.client({ node: oldLeaderId }).getText('a')).toBe('2');
  });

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

test('baseDelayMs adds to the injected delay of every link, even after heal() and for new nodes, and does not count as a fault', () => {
  const table = new LinkFaultTable();
  const network = new NetworkFaults(() => undefined, table);
  const readDelay = (from: number, to: number): number => table.sampleDelayMs(from, to, new Random(1));
  network.add(1);
  network.add(2);
  network.baseDelayMs = 500;
  network.link(1, 2, { delayMs: 40 });
  expect([readDelay(1, 2), readDelay(2, 1)]).toEqual([540, 500]);
  expect(network.faultyLinks).toMatchObject([{ from: 1, to: 2, delayMs: 40 }]);
  network.heal();
  network.add(3);
  expect([readDelay(1, 2), readDelay(3, 1), readDelay(2, 3)]).toEqual([500, 500, 500]);
  expect(network.faultyLinks).toEqual([]);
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
