/**
 * Implements the methods that the real cluster (worker threads) and the simulated cluster (virtual time) have in
 * common.
 */
import { type Clock, sleepFor } from '../client/clock.ts';
import type { StoreClient } from '../client/store-client.ts';
import { NEWEST_REVISION_QUERY } from '../kv/operation.ts';
import { OxideError, throwBadRequest } from '../lib/errors.ts';
import { ALL_KEYS } from '../lib/key-range.ts';
import { checkOptions } from '../lib/options.ts';
import { hasStopped } from '../net/protocol.ts';
import type { MemberChangeOptions, ClusterHandle, ClusterNode } from './api.ts';
import { TIMEOUT_VALIDATORS } from './options.ts';
import type { ClusterView } from './view.ts';

export const LEADER_TIMEOUT_MS = 10_000;
const LEADER_POLL_MS = 5;

/** Implements `ClusterHandle.leader`. `findLeaderId` returns the id of the current leader, or 0 if there is none. */
export async function awaitLeader(
  cluster: Pick<ClusterHandle, 'node' | 'view'>,
  options: MemberChangeOptions,
  clock: Clock,
  findLeaderId: () => number,
): Promise<ClusterNode> {
  const { timeoutMs = LEADER_TIMEOUT_MS } = checkOptions('leader()', options, TIMEOUT_VALIDATORS);
  const deadlineMs = clock.nowMs() + timeoutMs;

  for (;;) {
    const leaderId = findLeaderId();
    if (leaderId !== 0) return cluster.node(leaderId);
    if (clock.nowMs() > deadlineMs) {
      throw new OxideError('unavailable', `No leader within ${timeoutMs} ms${describeSlowDisk(cluster.view())}`);
    }
    await sleepFor(clock, LEADER_POLL_MS);
  }
}

/**
 * Returns a suffix for an error message if a slow disk keeps the cluster from electing a leader, and otherwise an empty
 * string.
 */
export function describeSlowDisk({ leader, nodes }: ClusterView): string {
  const node = nodes.find(({ state, status }) => state === 'running' && status?.local.slowSyncProblem !== undefined);
  return leader !== 0 || node === undefined ? '' : `: on n${node.id}, ${node.status?.local.slowSyncProblem}`;
}

/** Implements `ClusterHandle.reset`, using `client` to delete the keys and leases. */
export async function resetCluster(
  cluster: Pick<ClusterHandle, 'heal' | 'node' | 'nodes' | 'view' | 'removeNode' | 'addNode'>,
  client: StoreClient,
): Promise<void> {
  if (cluster.view().links.length > 0) cluster.heal();
  for (const node of cluster.nodes) if (node.state === 'frozen') node.thaw();

  const diskFaultIds = new Set<number>();
  for (const { id, hardware, status } of cluster.view().nodes) {
    if (hardware.disk !== 'healthy') cluster.node(id).setDisk('healthy');
    if (hardware.clock !== 'normal') cluster.node(id).setClock('normal');
    // A node's last status may predate the failure of its storage. Every node with a failing or full disk is therefore
    // restarted, whatever its status says.
    if (hardware.disk === 'failing' || hardware.disk === 'full' || hasStopped(status?.storage)) diskFaultIds.add(id);
  }

  // Wiped nodes are replaced. If all nodes were wiped, they are restarted instead, and form a new cluster.
  const wipedNodes = cluster.nodes.filter(({ isWiped }) => isWiped);
  const nodesToReplace = wipedNodes.length < cluster.nodes.length ? wipedNodes : [];
  const nodesToRestart = cluster.nodes.filter(
    (node) => (node.state === 'crashed' || diskFaultIds.has(node.id)) && !nodesToReplace.includes(node),
  );
  await Promise.all(nodesToRestart.map((node) => node.restart()));
  for (const { id } of nodesToReplace) {
    const memberRole = cluster.view().nodes.find((node) => node.id === id)?.memberRole;
    await cluster.removeNode(id, { keepData: false });
    await cluster.addNode({ learner: memberRole === 'learner' });
  }

  // `clear()` would keep the keys that mark a cluster as a shard, so this calls `deleteRange()` instead.
  await Promise.all([client.deleteRange(ALL_KEYS, { keepsReservedKeys: false }), client.revokeAllLeases()]);
}

/**
 * Discards the history before `revision`, which defaults to the current revision.
 *
 * @returns the oldest revision that is still readable
 * @throws OxideError `bad_request` if `revision` is compacted already, or does not exist yet
 */
export async function compactHistory(client: StoreClient, revision?: number): Promise<number> {
  const targetRevision = revision ?? (await client.query(NEWEST_REVISION_QUERY)).revision;
  const result = await client.executeOperation({ kind: 'compact', revision: targetRevision });
  if (result.kind !== 'rejected') return targetRevision;
  if (revision === undefined && result.reason === 'compacted') return result.compactedRevision;
  const reason = `the store is at revision ${result.revision}, and is compacted to ${result.compactedRevision}`;
  return throwBadRequest(`Cannot compact to revision ${targetRevision}: ${reason}`);
}
