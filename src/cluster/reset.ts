/** Implements `ClusterHandle.reset` for the real cluster and the simulated one. */

import type { ClientOptions } from '../client/api.ts';
import { type Clock, sleepFor } from '../client/clock.ts';
import type { StoreClient } from '../client/store-client.ts';
import { assert } from '../lib/assert.ts';
import { OxideError, getErrorMessage } from '../lib/errors.ts';
import { ALL_KEYS } from '../lib/key-range.ts';
import { type NodeStatus, hasStopped } from '../net/protocol.ts';
import { isMajority } from '../raft/quorum.ts';
import type { ClusterHandle, ClusterNode } from './api.ts';
import { type MembershipManager, TIMEOUT_MS } from './members.ts';

const READY_POLL_MS = 20;
/** The store is emptied at most this often, because a client that keeps running always has another request. */
const CLEARINGS_MAX = 3;

interface ResetOptions {
  readonly cluster: Pick<ClusterHandle, 'heal' | 'node' | 'nodes' | 'view'>;
  readonly members: MembershipManager;
  readonly clock: Clock;
  /** The client that deletes the keys and leases. */
  readonly client: StoreClient;
  readonly createClient: (options: ClientOptions) => StoreClient;
  /** Calls `Node.endRequests` on all nodes, and resolves with whether it has returned true for any of them. */
  readonly endRequests: (keepsReads: boolean) => Promise<boolean>;
  /** Called when the nodes have begun a new cluster, so that they no longer count as wiped. */
  readonly onFounded: () => void;
}

interface ResetContext extends ResetOptions {
  /** Each node is asked several times, and opening a client costs more than a request. */
  readonly nodeClients: Map<ClusterNode, StoreClient>;
}

export async function resetCluster(options: ResetOptions): Promise<void> {
  const nodeClients = new Map<ClusterNode, StoreClient>();
  try {
    await repairAndClear({ ...options, nodeClients });
  } finally {
    await Promise.all([...nodeClients.values()].map((client) => client.close()));
  }
}

async function repairAndClear(context: ResetContext): Promise<void> {
  const { cluster, members, client } = context;
  const view = cluster.view();
  members.keepVoters(view);
  // A read changes nothing. But one that a fault has held up may have writes waiting behind it on its connection.
  const keepsReads =
    view.links.length === 0 &&
    view.nodes.every(({ state, hardware }) => state === 'running' && hardware.disk === 'healthy');
  const statuses = await endFaults(context);

  // A node that still waits to be added has no data to keep.
  const survivors = statuses.filter(({ raft }) => raft.config.voters.length > 0);
  if (!hasIntactMajority(survivors, cluster.nodes)) {
    // If all nodes are ready even so, the user has restarted them as a new cluster already.
    const isServing = (await findUnreadyReason(context)) === undefined;
    if (!isServing) await foundNewCluster(context, survivors);
    context.onFounded();
  }

  // A node that was frozen or cut off may still hold requests of the last test, and would send them again by a timer.
  // An attempt that is under way can outlast a deletion, so the last deletion must follow a moment without any request.
  let hadRequests = true;
  for (let count = 0; hadRequests && count < CLEARINGS_MAX; count++) {
    hadRequests = await context.endRequests(keepsReads);
    // Links keep their order, so the leader has all that a node has forwarded once that node is ready.
    await reconcileUntilReady(context);
    // `clear()` would keep the keys that mark a cluster as a shard, so this calls `deleteRange()` instead.
    await Promise.all([client.deleteRange(ALL_KEYS, { keepsReservedKeys: false }), client.revokeAllLeases()]);
  }

  // One of those requests may have added a member, and each node has yet to apply the deletion.
  await reconcileUntilReady(context);
}

/** Ends all faults except wipes. Resolves with the statuses of the nodes that were not wiped, when all of them run. */
function endFaults(context: ResetContext): Promise<readonly NodeStatus[]> {
  const { cluster } = context;
  // Even a partition that cuts no link now would cut off the next node that is added.
  cluster.heal();
  for (const node of cluster.nodes) if (node.state === 'frozen') node.thaw();

  const diskFaultIds = new Set<number>();
  for (const { id, hardware } of cluster.view().nodes) {
    if (hardware.disk !== 'healthy') cluster.node(id).setDisk('healthy');
    if (hardware.clock !== 'normal') cluster.node(id).setClock('normal');
    if (hardware.disk === 'failing' || hardware.disk === 'full') diskFaultIds.add(id);
  }

  const revive = async (node: ClusterNode): Promise<NodeStatus> => {
    if (node.state === 'running' && !diskFaultIds.has(node.id)) {
      const status = await fetchStatus(context, node.id);
      if (!hasStopped(status.storage)) return status;
      // A simulated disk that has failed is shown as healthy, even if it was told to fail once more.
      node.setDisk('healthy');
    }
    await node.restart();
    return fetchStatus(context, node.id);
  };
  return Promise.all(cluster.nodes.filter(({ isWiped }) => !isWiped).map(revive));
}

/** Whether the nodes that have their data can elect a leader, without which no wiped node can be replaced. */
function hasIntactMajority(survivors: readonly NodeStatus[], nodes: readonly ClusterNode[]): boolean {
  // A configuration is in effect as soon as it is in a log (§6), and the most up-to-date log wins the election.
  const states = survivors.map(({ raft }) => raft);
  const [newest] = states.toSorted((a, b) => b.last.term - a.last.term || b.last.index - a.last.index);
  if (newest === undefined) return false;
  const quorums = [newest.config.voters, newest.config.outgoing].filter((voters) => voters.length > 0);
  return isMajority(quorums, (id) => !nodes.some((node) => node.id === id && node.isWiped));
}

/** Restarts nodes that were all wiped. They then know only the initial members, as at their first start. */
async function foundNewCluster(context: ResetContext, survivors: readonly NodeStatus[]): Promise<void> {
  const { cluster, members } = context;
  if (survivors.length > 0) {
    const names = cluster.nodes.filter(({ isWiped }) => isWiped).map(({ id }) => `n${id}`);
    refuseReset(`after the wipe of ${names.join(' ')}, no majority of the voters has its data`);
  }

  // Nodes that were all wiped and restarted have begun a store, and would reject one that was wiped once more.
  await Promise.all(cluster.nodes.map((node) => node.wipe()));
  await Promise.all(cluster.nodes.map((node) => node.restart()));

  const ids = cluster.nodes.map(({ id }) => id).filter((id) => !members.isLeftover(id));
  const statuses = await Promise.all(ids.map((id) => fetchStatus(context, id)));
  if (statuses.some(({ raft }) => raft.config.voters.join() !== ids.join())) {
    refuseReset('all nodes were wiped after its members had changed');
  }
}

function refuseReset(problem: string): never {
  throw new OxideError('unavailable', `Cannot reset the cluster: ${problem}. Stop it, and start a new one`);
}

function getClient({ createClient, nodeClients }: ResetContext, node: ClusterNode): StoreClient {
  const client = nodeClients.get(node) ?? createClient({ node: node.id, timeoutMs: TIMEOUT_MS });
  nodeClients.set(node, client);
  return client;
}

/** Asks the node itself, because its status in the view may predate the last change of members, or a failed sync. */
async function fetchStatus(context: ResetContext, id: number): Promise<NodeStatus> {
  const response = await getClient(context, context.cluster.node(id)).fetchStatus();
  assert(response.kind === 'status', 'Expected the status of a node in this process');
  return response.status;
}

/**
 * Resolves when each node is a member that has applied all that was committed before. A node can stay unready because a
 * late request has removed it, so the members are reconciled before each check.
 */
async function reconcileUntilReady(context: ResetContext): Promise<void> {
  const { members, clock } = context;
  const deadlineMs = clock.nowMs() + TIMEOUT_MS;
  for (;;) {
    await members.reconcile();
    const reason = await findUnreadyReason(context);
    if (reason === undefined) return;
    if (clock.nowMs() > deadlineMs) throw new OxideError('unavailable', `Cannot reset the cluster: ${reason}`);
    await sleepFor(clock, READY_POLL_MS);
  }
}

/** Says why one of the nodes is not ready, or resolves with undefined if all are. */
async function findUnreadyReason(context: ResetContext): Promise<string | undefined> {
  const { cluster } = context;
  const downNode = cluster.nodes.find(({ state }) => state !== 'running');
  if (downNode !== undefined) return `n${downNode.id} is ${downNode.state}`;

  const checks = cluster.nodes.map(async (node) => {
    try {
      await getClient(context, node).ready();
      return undefined;
    } catch (error) {
      return `n${node.id} is not ready: ${getErrorMessage(error)}`;
    }
  });
  return (await Promise.all(checks)).find((reason) => reason !== undefined);
}
