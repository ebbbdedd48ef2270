/** Starts simulated nodes on directories that were restored from a backup. */

import { expect } from 'vitest';
import { BackupRestorer } from '../../../src/cli/offline/restore.ts';
import { runToEnd } from '../../../src/lib/run-to-end.ts';
import { SAFETY_HOOKS, type SafetyHooks } from '../../../src/node/safety-hooks.ts';
import type { NodeId } from '../../../src/raft/entry.ts';
import type { MemberChange } from '../../../src/raft/membership.ts';
import { SERVER_TIMING } from '../../../src/raft/settings.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { KEY_VALUES, RESTORE_TIME_MS, buildEtcdBackup } from '../../cli/offline/backups.ts';
import { NodeNetwork } from '../../support/node-network.ts';

export const BACKUP = buildEtcdBackup(KEY_VALUES);
/** Rare heartbeats keep the tests short, which run for minutes of virtual time. */
const TIMING = { ...SERVER_TIMING, heartbeatMs: 250 };

/** Creates the directory of one node. Each `restoreNumber` stands for another restore, with revisions of its own. */
export function restoreNode(fs: CrashFileSystem, nodeId: NodeId, nodeCount: number, restoreNumber: number): void {
  const restorer = new BackupRestorer('backup', fs, BACKUP);
  runToEnd(restorer.verify());
  const work = restorer.restore({
    directory: 'data',
    nodeId,
    initialMembers: Array.from({ length: nodeCount }, (_, i) => i + 1),
    cluster: 'simulation',
    engine: 'memory',
    epochMs: RESTORE_TIME_MS + restoreNumber,
    restoreId: `restore ${restoreNumber}`,
    createDirectoryId: () => `n${nodeId}`,
  });
  runToEnd(work);
}

/** Lets a majority of empty nodes begin a store, as version 0.1.0 did. Such a store may still be running. */
export const WITHOUT_WAIT: SafetyHooks = { ...SAFETY_HOOKS, listMembersToMeet: () => [] };

/** Creates a stopped node for each element of `restores`: the number of its restore, or undefined for an empty disk. */
export function prepareRestoredNodes(
  restores: readonly (number | undefined)[],
  safetyHooks: SafetyHooks = SAFETY_HOOKS,
): NodeNetwork {
  const cluster = new NodeNetwork({ nodes: restores.length, seed: 1, raft: TIMING, safetyHooks });
  for (const [i, restoreNumber] of restores.entries()) {
    cluster.wipe(i + 1);
    if (restoreNumber !== undefined) restoreNode(cluster.host(i + 1).fs, i + 1, restores.length, restoreNumber);
  }
  return cluster;
}

/** Starts the nodes of {@link prepareRestoredNodes}, and gives them time to elect a leader. */
export function startRestoredNodes(restores: readonly (number | undefined)[]): NodeNetwork {
  const cluster = prepareRestoredNodes(restores);
  for (const { id } of cluster.hosts) cluster.start(id);
  cluster.run(cluster.nowMs + 4000);
  return cluster;
}

/** The nodes of a test either have only their logs, or have started from a snapshot, as those of an older store do. */
export const STARTS = [
  { hasSnapshot: false, nodes: 'nodes without a snapshot' },
  { hasSnapshot: true, nodes: 'nodes with a snapshot' },
] as const;

/** After such a start, the index of a node's configuration is that of its snapshot. */
export function restartFromSnapshots(cluster: NodeNetwork, ids: readonly NodeId[]): void {
  cluster.run(cluster.nowMs + 1000);
  for (const id of ids) cluster.submitAndWait(id, { kind: 'compact' });
  for (const id of ids) cluster.crash(id);
  for (const id of ids) cluster.start(id);
  for (const id of ids) expect(cluster.host(id).runningNode.status().raft.configIndex).toBeGreaterThan(0);
  cluster.run(cluster.nowMs + 4000);
}

export function listProblems(cluster: NodeNetwork, id: NodeId): string {
  return cluster.host(id).runningNode.status().problems.join('\n');
}

export function isReady(cluster: NodeNetwork, id: NodeId): boolean {
  return cluster.submitAndWait(id, { kind: 'ready' }).kind === 'ok';
}

export function changeMembers(cluster: NodeNetwork, change: MemberChange): void {
  const reply = cluster.submitAndWait(cluster.runUntilElected().id, { kind: 'changeMembers', changes: [change] });
  expect(reply).toMatchObject({ kind: 'ok' });
  cluster.run(cluster.nowMs + 3000);
}
