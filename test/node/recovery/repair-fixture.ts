/** Clusters of one and two voters, for the tests of automatic repair. */
import { expect } from 'vitest';
import type { MemberChange } from '../../../src/raft/membership.ts';
import { CorruptionError } from '../../../src/lib/errors.ts';
import type { StorageChoice } from '../../../src/storage/open-store.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { createPutRequest, requestFromLeader, readChecksums, expectNothingSetAside } from './damaged-files.ts';

export function writeAndCompact(network: NodeNetwork, count: number): void {
  for (let i = 0; i < count; i++) expect(requestFromLeader(network, createPutRequest(`k${i}`)).kind).toBe('done');
  network.run(network.nowMs + 200);
  for (const { id } of network.upHosts) expect(network.submitAndWait(id, { kind: 'compact' }).kind).toBe('ok');
}

export function changeMembers(network: NodeNetwork, change: MemberChange): void {
  network.submit(network.runUntilElected().id, { kind: 'changeMembers', changes: [change] });
  network.run(network.nowMs + 1500);
}

const DATA_FOLDERS = ['wal', 'snapshots', 'lsm'];
export const ADD_NODE_2: MemberChange = { kind: 'add', node: 2, address: 'host-2:1' };
export const REMOVE_NODE_1: MemberChange = { kind: 'remove', node: 1 };

/** Starts a cluster with the only voter n1, which has a snapshot, and an empty n2 that waits to be added. */
export function startOneVoter(storage: StorageChoice): NodeNetwork {
  const network = new NodeNetwork({ nodes: 1, seed: 3, storage, segmentBytesMax: 1000 });
  network.runUntilElected();
  writeAndCompact(network, 3);
  network.join();
  return network;
}

export function startTwoVoters(storage: StorageChoice): NodeNetwork {
  const network = startOneVoter(storage);
  changeMembers(network, ADD_NODE_2);
  writeAndCompact(network, 3);
  expect(network.host(2).runningNode.status().raft.config.voters).toEqual([1, 2]);
  return network;
}

export function expectStartToChangeNothing(network: NodeNetwork, id: number): void {
  const { fs } = network.host(id);
  const names = [...readChecksums(fs, DATA_FOLDERS).keys()];
  expect(() => network.start(id)).toThrow(CorruptionError);
  expect([...readChecksums(fs, DATA_FOLDERS).keys()]).toEqual(names);
  expectNothingSetAside(fs);
}
