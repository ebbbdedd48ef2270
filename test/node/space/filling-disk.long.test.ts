/**
 * A low disk shortens the history and causes no election. A leader with a full disk steps down, and compacts nothing.
 */

import { expect, test } from 'vitest';
import { createDelete, createPut } from '../../../src/kv/operation.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import type { Reply } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { NodeNetwork, type TestHost } from '../../support/node-network.ts';

const MIB = 2 ** 20;
const VALUE = 'v'.repeat(MIB / 16);

/** Starts three nodes with a history of 2 MiB. */
function startCluster(): { readonly network: NodeNetwork; readonly leader: TestHost } {
  const network = new NodeNetwork({ nodes: 3, seed: 1 });
  const leader = network.runUntilElected();
  for (let i = 0; i < 32; i++) put(network, leader, 'key');
  return { network, leader };
}

function put(network: NodeNetwork, { id }: TestHost, key: string): Reply {
  network.run(network.nowMs + 100);
  return network.submitAndWait(id, createWriteRequest(createPut(key, VALUE)));
}

function setFreeBytes({ fs }: TestHost, bytes: number): void {
  fs.capacityBytes = fs.usedBytes + bytes;
}

test.each([0, MIB])('a leader that suddenly has only %i free bytes steps down, and the history stays', (freeBytes) => {
  const { network, leader } = startCluster();
  setFreeBytes(leader, freeBytes);
  network.run(network.nowMs + 3000);

  const successor = network.runUntilElected();
  expect(successor.id).not.toBe(leader.id);
  expect(put(network, successor, 'key')).toMatchObject({ kind: 'done' });
  expect(successor.runningNode.summary.compactedRevision).toBe(0);
});

test("a leader's disk that gradually runs low shortens the history, and causes no election", () => {
  const { network, leader } = startCluster();
  const { term } = leader.runningNode.summary;
  for (let freeBytes = 20 * MIB; freeBytes >= 5 * MIB; freeBytes -= MIB / 4) {
    setFreeBytes(leader, freeBytes);
    expect(put(network, leader, 'key')).toMatchObject({ kind: 'done' });
  }

  const { summary } = leader.runningNode;
  expect(summary.term).toBe(term);
  expect(summary.revision - summary.compactedRevision).toBeLessThan(8);
});

test('a shared disk that gradually fills up loses its history, but not its leader', () => {
  const { network, leader } = startCluster();
  const { term } = leader.runningNode.summary;
  for (let freeBytes = 20 * MIB; freeBytes >= MIB; freeBytes -= MIB / 4) {
    for (const host of network.upHosts) setFreeBytes(host, freeBytes);
    put(network, leader, 'key');
  }

  expect(put(network, leader, 'other')).toMatchObject({ code: 'storage_full' });
  const { summary } = leader.runningNode;
  expect(summary).toMatchObject({ term, leader: leader.id, compactedRevision: summary.revision });
});

test("a shared disk that the store's own writes fill keeps its leader, and a deletion makes room", () => {
  const { network, leader } = startCluster();
  const { term } = leader.runningNode.summary;
  network.afterTurn = () => {
    const usedBytes = network.hosts.reduce((sum, { fs }) => sum + fs.usedBytes, 0);
    for (const host of network.hosts) setFreeBytes(host, 32 * MIB - usedBytes);
  };

  // Overwrites alone never fill it, although they add up to more than its size.
  for (let i = 0; i < 170; i++) expect(put(network, leader, 'key')).toMatchObject({ kind: 'done' });
  for (let i = 0; i < 170; i++) put(network, leader, `data/${i}`);
  expect(put(network, leader, 'other')).toMatchObject({ code: 'storage_full' });

  const deletion = createWriteRequest({ ...createDelete(''), range: createPrefixRange('data/') });
  expect(network.submitAndWait(leader.id, deletion)).toMatchObject({ kind: 'done' });
  network.run(network.nowMs + 15_000);
  expect(put(network, leader, 'other')).toMatchObject({ kind: 'done' });
  expect(leader.runningNode.summary).toMatchObject({ term, leader: leader.id });
});
