/** Helpers that damage the files of simulated nodes, and check what the nodes then do. */

import { expect, vi } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { crc32 } from '../../../src/storage/checksum.ts';
import { DEFAULT_LSM_OPTIONS, type LsmOptions } from '../../../src/storage/lsm/table-format.ts';
import type { StorageChoice } from '../../../src/storage/open-store.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { SoloNode, createDisk, createPutEntries, createSnapshotPart } from '../solo.ts';

export const createPutRequest = (key: string): Request => createWriteRequest(createPut(key, 'v'.repeat(40)));
/** An LSM engine with small limits, so that data is flushed from memory to tables quickly. */
export const LSM_STORAGE: Extract<StorageChoice, { kind: 'lsm' }> & { readonly options: LsmOptions } = {
  kind: 'lsm',
  options: {
    ...DEFAULT_LSM_OPTIONS,
    memtableBytesMax: 2048,
    tableBytesMax: 2048,
    blockBytes: 256,
    cacheBytesMax: 0,
    level0CompactionTrigger: 100,
    level0TablesMax: 200,
  },
};

export function flipBit(fs: CrashFileSystem, path: string, offset: number): void {
  const bytes = fs.peekFile(path).slice();
  bytes[offset] = (bytes[offset] ?? 0) ^ 4;
  fs.overwriteFile(path, bytes);
}

/**
 * Flips a bit in every file whose name starts or ends with `prefixOrSuffix`, and returns the name of one of those
 * files.
 */
export function damageFiles(fs: CrashFileSystem, folder: string, prefixOrSuffix: string): string {
  const names = fs.list(folder).filter((name) => name.endsWith(prefixOrSuffix) || name.startsWith(prefixOrSuffix));
  expect(names).not.toEqual([]);
  for (const name of names) flipBit(fs, `${folder}/${name}`, 20);
  return names.at(-1) ?? '';
}

export function findDataDirectory(fs: CrashFileSystem): string {
  return fs.list('.').find((name) => fs.exists(`${name}/wal`)) ?? '.';
}

export function requestFromLeader(network: NodeNetwork, request: Request): Reply {
  return network.submitAndWait(network.leader?.id ?? 1, request);
}

export function takeEventLog(network: NodeNetwork, id: number): string {
  return network
    .host(id)
    .takeEvents()
    .map(({ text }) => text)
    .join('\n');
}

export function expectRepaired(network: NodeNetwork, id: number): void {
  const { runningNode } = network.host(id);
  const leader = network.leader?.runningNode ?? runningNode;
  expect(runningNode.status().raft.last).toEqual(leader.status().raft.last);
  expect(runningNode.inspector.stateHash).toBe(leader.inspector.stateHash);
}

/** Returns the checksum of each file in the given subdirectories of a node's data directory. */
export function readChecksums(fs: CrashFileSystem, folders: readonly string[]): ReadonlyMap<string, number> {
  const dataDirectory = findDataDirectory(fs);
  const paths = folders
    .filter((folder) => fs.exists(`${dataDirectory}/${folder}`))
    .flatMap((folder) => fs.list(`${dataDirectory}/${folder}`).map((name) => `${dataDirectory}/${folder}/${name}`));
  return new Map(paths.map((path) => [path, crc32(fs.peekFile(path))]));
}

/** Asserts that the node has not moved any files into a directory for damaged data. */
export function expectNothingSetAside(fs: CrashFileSystem): void {
  expect(fs.list(findDataDirectory(fs)).filter((name) => name.startsWith('damage'))).toEqual([]);
}

/** Starts three nodes with 100 keys, whose logs begin after a snapshot. */
export function startClusterWithData(storage: StorageChoice): NodeNetwork {
  const network = new NodeNetwork({
    nodes: 3,
    seed: 5,
    storage,
    snapshotEntries: 30,
    trailingEntries: 5,
    segmentBytesMax: 2000,
  });
  network.runUntilElected();
  for (let i = 0; i < 100; i++) expect(requestFromLeader(network, createPutRequest(`k${i}`)).kind).toBe('done');
  network.run(network.nowMs + 500);
  return network;
}

/** Simulates a bug that makes all nodes write checkpoints that have valid checksums but cannot be restored. */
export function breakCheckpoints(): void {
  vi.spyOn(StateMachine.prototype, 'captureStateLines').mockReturnValue(['{"revision":0}']);
}

/**
 * Creates the disk of node 1, with a snapshot up to index 3, acknowledged entries up to index 5, and a vote in term 4.
 * The snapshot is then damaged.
 */
export function createDamagedDisk(): CrashFileSystem {
  const fs = createDisk();
  fs.syncDirectory('.');
  fs.syncDirectory('data');
  const solo = new SoloNode({ fs }).completeHandshakes();
  const appendHeader = { kind: 'append', term: 3, round: 1, commit: 0 } as const;
  solo.deliver(2, createSnapshotPart(3, { index: 3, term: 2 }));
  solo.runTurns();
  solo.deliverRaft(2, { ...appendHeader, prev: { index: 3, term: 2 }, entries: createPutEntries(3, 4, 5) });
  solo.runTurns();
  solo.deliverRaft(3, { kind: 'vote', term: 4, isPreVote: false, last: { index: 9, term: 3 } });
  solo.runTurns(60_000);
  expect(solo.node.status().raft).toMatchObject({ term: 4, last: { index: 5, term: 3 } });
  solo.node.stop();
  flipBit(fs, `data/snapshots/${fs.list('data/snapshots').at(-1) ?? ''}`, 20);
  return fs;
}
