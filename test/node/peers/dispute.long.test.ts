/** Gives simulated nodes different states, and checks which of them go on serving. */

import { expect, test } from 'vitest';
import { createPut, createRangeQuery } from '../../../src/kv/operation.ts';
import type { ReadRequest, Reply, Request, WatchEvent } from '../../../src/net/protocol.ts';
import { DISPUTE_TEXT, createWriteRequest } from '../../../src/net/request-kinds.ts';
import { CHECK_INTERVAL_MS } from '../../../src/node/peers/corruption-check.ts';
import type { NodeId } from '../../../src/raft/entry.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { readBackup } from '../../support/backups.ts';
import type { NodeNetwork } from '../../support/node-network.ts';
import { changeMembers, isReady, listProblems, restoreNode, startRestoredNodes } from './restored-cluster.ts';

const ALL_KEYS = { start: '', end: undefined };
const READ: ReadRequest = { kind: 'query', query: createRangeQuery(ALL_KEYS) };
const WRITE = createWriteRequest(createPut('k', 'v'));
const REFUSAL = {
  kind: 'error',
  code: 'unavailable',
  message: expect.stringContaining(DISPUTE_TEXT),
  reason: 'dispute',
};

/** Restarts a node with another state behind the same log, which no checksum and no handshake can notice. */
function corruptState(cluster: NodeNetwork, id: NodeId, nodeCount = 3, stateNumber = 100 + id): void {
  const otherDisk = new CrashFileSystem();
  restoreNode(otherDisk, 1, nodeCount, stateNumber);
  cluster.crash(id);
  for (const path of otherDisk.list('data/snapshots').map((name) => `data/snapshots/${name}`)) {
    cluster.host(id).fs.overwriteFile(path, otherDisk.peekFile(path));
  }
  cluster.start(id);
}

function runUntilDifferenceIsKnown(cluster: NodeNetwork, id: NodeId): void {
  expect(cluster.runUntil(() => listProblems(cluster, id).includes('differs'), 2 * CHECK_INTERVAL_MS)).toBe(true);
}

function runFor(cluster: NodeNetwork, ms: number): void {
  cluster.run(cluster.nowMs + ms);
}

function submitAll(cluster: NodeNetwork, id: NodeId): readonly Reply[] {
  const requests: Request[] = [{ kind: 'ready' }, READ, { ...READ, serializable: true }, WRITE];
  return requests.map((request) => cluster.submitAndWait(id, request));
}

function expectServing(cluster: NodeNetwork, ids: readonly NodeId[]): void {
  for (const id of ids) {
    expect(submitAll(cluster, id).map(({ kind }) => kind)).toEqual(['ok', 'read', 'read', 'done']);
    expect(cluster.host(id).runningNode.status().isDisputed).toBe(false);
  }
}

function expectDisputed(cluster: NodeNetwork, ids: readonly NodeId[]): void {
  for (const id of ids) {
    expect(submitAll(cluster, id)).toMatchObject([REFUSAL, REFUSAL, REFUSAL, REFUSAL]);
    expect(cluster.host(id).runningNode.status()).toMatchObject({ isDisputed: true, storage: 'ok' });
  }
}

function hasStopped(cluster: NodeNetwork, id: NodeId): boolean {
  return cluster.host(id).fs.exists('data/corruption-alarm.json');
}

/** Starts three nodes, of which n3 is down and n2 is wrong, and runs until n1 knows that n2 differs. */
function startWithoutThirdHash(): NodeNetwork {
  const cluster = startRestoredNodes([1, 1, 1]);
  cluster.crash(3);
  corruptState(cluster, 2);
  runUntilDifferenceIsKnown(cluster, 1);
  return cluster;
}

test('a node that restarts with another state is found without any write', () => {
  const cluster = startRestoredNodes([1, 1, 1]);
  const follower = cluster.runUntilElected().id === 1 ? 2 : 1;
  runFor(cluster, CHECK_INTERVAL_MS);
  corruptState(cluster, follower);
  runFor(cluster, CHECK_INTERVAL_MS + 1000);
  expect([1, 2, 3].filter((id) => hasStopped(cluster, id))).toEqual([follower]);
});

test('no request fails if the third hash arrives late, but within the interval', () => {
  const cluster = startWithoutThirdHash();
  const startMs = cluster.nowMs;
  const runServingUntil = (ms: number): void => {
    for (; cluster.nowMs < startMs + ms; runFor(cluster, 500)) {
      // If n2 leads, its stop causes an election, which only delays a request.
      if (cluster.leader !== undefined && !hasStopped(cluster, cluster.leader.id)) expectServing(cluster, [1]);
      expect(cluster.host(1).runningNode.status().isDisputed).toBe(false);
    }
  };

  runServingUntil(CHECK_INTERVAL_MS - 2000);
  cluster.start(3);
  runServingUntil(2 * CHECK_INTERVAL_MS);
  expect([1, 2, 3].filter((id) => hasStopped(cluster, id))).toEqual([2]);
});

test('two voters that differ stop serving while the third is down, and the right one resumes when it returns', () => {
  const cluster = startWithoutThirdHash();
  runFor(cluster, CHECK_INTERVAL_MS - 500);
  expectServing(cluster, [1, 2]);
  runFor(cluster, 1000);
  expectDisputed(cluster, [1, 2]);

  cluster.start(3);
  runFor(cluster, 5000);
  expect([1, 2, 3].filter((id) => hasStopped(cluster, id))).toEqual([2]);
  expectServing(cluster, [1, 3]);
});

test('the advice in a dispute begins with the backups, since a third voter may outvote the correct node', () => {
  const cluster = startWithoutThirdHash();
  runFor(cluster, 2 * CHECK_INTERVAL_MS);
  expect(listProblems(cluster, 1)).toMatch(/serves no keys\. Save a backup of each running node, and then start/);
});

test('three different states stop all voters, which still give backups and remove members', () => {
  const cluster = startRestoredNodes([1, 1, 1]);
  const watchEvents: WatchEvent[] = [];
  const watchRequest = { range: ALL_KEYS, after: undefined, prevKv: false };
  corruptState(cluster, 2);
  corruptState(cluster, 3);
  runUntilDifferenceIsKnown(cluster, 1);
  cluster.host(1).runningNode.watch(watchRequest, { forward: true }, (event) => watchEvents.push(event));
  runFor(cluster, 2 * CHECK_INTERVAL_MS);

  expectDisputed(cluster, [1, 2, 3]);
  expect(watchEvents.at(-1)).toMatchObject(REFUSAL);
  for (const { runningNode } of cluster.hosts) readBackup(runningNode.openBackup());

  changeMembers(cluster, { kind: 'remove', node: 2 });
  expectDisputed(cluster, [1, 3]);
  changeMembers(cluster, { kind: 'remove', node: 3 });
  cluster.runUntilElected();
  expectServing(cluster, [1]);
});

test.each([1, 2])('n%i is never ready after a restart during a dispute', (id) => {
  const cluster = startWithoutThirdHash();
  runFor(cluster, CHECK_INTERVAL_MS + 500);
  cluster.crash(id);
  cluster.start(id);
  for (const endMs = cluster.nowMs + CHECK_INTERVAL_MS; cluster.nowMs < endMs; runFor(cluster, 100)) {
    expect(isReady(cluster, id)).toBe(false);
  }
  expectDisputed(cluster, [1, 2]);
});

test('a dispute is found again after all nodes have restarted', () => {
  const cluster = startWithoutThirdHash();
  runFor(cluster, CHECK_INTERVAL_MS + 500);
  for (const id of [1, 2]) cluster.crash(id);
  for (const id of [1, 2]) cluster.start(id);
  cluster.runUntilElected();
  runFor(cluster, CHECK_INTERVAL_MS + 500);
  expectDisputed(cluster, [1, 2]);
});

test('no lease expires while its renewals are refused', () => {
  const cluster = startWithoutThirdHash();
  // The backup has a key whose lease has 42 of its 60 seconds left.
  runFor(cluster, 90_000);
  expect(cluster.host(1).keyValueText).toContain('pear');
});

test('a difference is found while a full disk keeps the last entries from being committed', () => {
  const cluster = startRestoredNodes([1, 1, 1]);
  cluster.messages.startDropping(({ envelope }) => envelope.kind === 'corruptionCheck');
  cluster.crash(3);
  corruptState(cluster, 2);
  runFor(cluster, 3000);
  const leader = cluster.runUntilElected().id;
  const { fs } = cluster.host(leader === 1 ? 2 : 1);
  fs.capacityBytes = fs.usedBytes;
  for (let i = 0; i < 40; i++) cluster.submit(leader, createWriteRequest(createPut(`k${i}`, 'v'.repeat(3000))));
  runFor(cluster, 1000);

  cluster.messages.stopDropping();
  runFor(cluster, 2 * CHECK_INTERVAL_MS + 1000);
  for (const id of [1, 2]) expect(cluster.submitAndWait(id, READ)).toMatchObject(REFUSAL);
});

test('missing hashes alone stop no voter', () => {
  const cluster = startRestoredNodes([1, 1, 1]);
  cluster.messages.startDropping(({ envelope }) => envelope.kind === 'corruptionCheck');
  corruptState(cluster, 2);
  runFor(cluster, 3 * CHECK_INTERVAL_MS);
  expectServing(cluster, [1, 2, 3]);
});

test('bad learners stop themselves and no voter, even if they outnumber the voters', () => {
  const cluster = startRestoredNodes([1]);
  const learners = [cluster.join(), cluster.join()];
  for (const node of learners) changeMembers(cluster, { kind: 'addLearner', node, address: '' });
  for (const id of learners) corruptState(cluster, id, 1, 100);
  runFor(cluster, 3 * CHECK_INTERVAL_MS);

  expect([1, 2, 3].filter((id) => hasStopped(cluster, id))).toEqual(learners);
  expectServing(cluster, [1]);
});
