/** Tests that frozen threads and failing links cause no lost write, no stale read and no unnecessary election. */
import { describe, expect, test } from 'vitest';
import { NetworkFaults } from '../../src/cluster/network-faults.ts';
import { Random } from '../../src/lib/random.ts';
import { LinkFaultTable } from '../../src/net/faults/faults.ts';
import { Ledger } from '../live/ledger.ts';
import { Writers, checkLedger } from '../live/writers.ts';
import {
  getStatus,
  catchErrorCode,
  awaitConvergence,
  sharedCluster,
  startWithImpatientFollower,
  until,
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
