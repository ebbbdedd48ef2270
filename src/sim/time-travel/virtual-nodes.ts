/** The set of nodes of a simulated cluster. It adds and removes them, with their directories and client ports. */
import { MembershipManager } from '../../cluster/members.ts';
import { describeRemoval } from '../../cluster/action-texts.ts';
import { createUnknownNodeError } from '../../cluster/options.ts';
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import { LINK_NODE_ID_MAX } from '../../net/faults.ts';
import type { VirtualAction } from './api.ts';
import type { ClusterData } from './cluster-data.ts';
import type { VirtualClients } from './virtual-clients.ts';
import { type NodeContext, VirtualNode } from './virtual-node.ts';
import type { VirtualServers } from './virtual-servers.ts';
import type { VirtualTime } from './virtual-time.ts';

/**
 * After a node is added, virtual time advances by at most this much until the node's directory and client port are
 * ready.
 */
const PREPARE_MS = 1;

interface VirtualNodesOptions extends NodeContext {
  readonly clock: VirtualTime;
  readonly clients: VirtualClients;
  readonly data: ClusterData;
  /** The index of the newest configuration that the view shows. */
  readonly getViewCommitIndex: () => number;
  /** Logs a notice about the client port of a node. */
  readonly logPortNotice: (node: number, text: string) => void;
}

export class VirtualNodes {
  /** The servers that listen on the nodes' client ports. This is undefined until the ports are open. */
  servers: VirtualServers | undefined;
  readonly #options: VirtualNodesOptions;
  #nodes: readonly VirtualNode[];
  #members: MembershipManager;

  constructor(options: VirtualNodesOptions) {
    this.#options = options;
    this.#members = this.#createMembers();
    this.#nodes = options.run.settings.nodes.map((id) => new VirtualNode(id, options));
  }

  get all(): readonly VirtualNode[] {
    return this.#nodes;
  }

  /** The object that changes the membership of the current run. */
  get members(): MembershipManager {
    return this.#members;
  }

  find(id: number): VirtualNode | undefined {
    return this.#nodes.find((node) => node.id === id);
  }

  /** @throws OxideError if there is no such node */
  get(id: number): VirtualNode {
    const node = this.find(id);
    if (node === undefined) throw createUnknownNodeError(id);
    return node;
  }

  /** Starts the nodes of a new run. They start in zero time, so that the first view already shows them running. */
  async startAll(): Promise<void> {
    await Promise.all(this.#nodes.map((node) => node.start(0)));
  }

  /** Creates new nodes for a replay, with the data from the beginning of the run. */
  reset(reason: string): void {
    for (const node of this.#nodes) node.handleDown(reason);
    this.#members = this.#createMembers();
    this.#nodes = this.#options.run.settings.nodes.map((id) => new VirtualNode(id, this.#options));
    this.#options.data.restore();
  }

  /** Called before each action, including those of a replay. */
  beforeAction(action: VirtualAction): void {
    if (action.kind === 'add') this.#nodes = [...this.#nodes, new VirtualNode(action.node, this.#options)];
    if (action.kind === 'remove') this.#nodes = this.#nodes.filter(({ id }) => id !== action.node);
    if ('node' in action) this.find(action.node)?.beforeAction(action);
  }

  /** Updates directories and ports to match the nodes that exist after a replay. */
  async reconcileResources(): Promise<void> {
    const ids = this.#nodes.map(({ id }) => id);
    await this.#options.data.keepOnlyNodes(ids);
    await this.servers?.reconcile(ids);
  }

  #createMembers(): MembershipManager {
    const { clock, clients, getViewCommitIndex, logAction } = this.#options;
    // A membership change that is still in progress must not affect the next run.
    const callInSameRun = <T>(callback: () => T): T => {
      if (this.#members !== members) throw new OxideError('closed', 'The run has been replaced: repeat the command');
      return callback();
    };
    const members: MembershipManager = new MembershipManager({
      startNode: () => callInSameRun(() => this.#startNode()),
      discardNode: (id, keepData) => callInSameRun(() => this.#discardNode(id, keepData)),
      createClient: (timeoutMs) => callInSameRun(() => clients.open({ timeoutMs }, true)),
      getViewCommitIndex,
      clock,
      logAction,
    });
    return members;
  }

  /** Starts a node, which then waits to become a member. */
  async #startNode(): Promise<VirtualNode> {
    const { run, clock, data } = this.#options;
    const id = data.identity.allocateId(LINK_NODE_ID_MAX);
    run.perform({ kind: 'add', node: id });
    const node = this.get(id);
    const startPromise = node.start();
    const preparationPromise = this.#prepareResources(id);
    // Virtual time waits for the preparation, because a replay could otherwise diverge.
    clock.blockUntilDone(clock.nowMs() + PREPARE_MS, preparationPromise);
    try {
      await startPromise;
      const failure = await preparationPromise;
      if (failure !== undefined) throw failure;
    } catch (error) {
      if (this.#nodes.includes(node)) await this.#discardNode(id, false);
      throw error;
    }
    return node;
  }

  /**
   * Prepares the directory and the client port of a new node. Resolves with the error if the directory is unavailable.
   */
  async #prepareResources(id: number): Promise<unknown> {
    const { data, logPortNotice } = this.#options;
    try {
      await data.lockNode(id);
    } catch (error) {
      return error;
    }
    try {
      const notice = await this.servers?.add(id);
      if (notice !== undefined) logPortNotice(id, notice);
    } catch (error) {
      logPortNotice(id, getErrorMessage(error));
    }
    return undefined;
  }

  /** Stops and discards a node that was removed from the cluster, or that failed to join it. */
  async #discardNode(id: number, keepData: boolean): Promise<void> {
    const { run, clients, data, logAction } = this.#options;
    if (this.find(id) === undefined) return;
    // The node is removed from the list first, so that its crash is not reported as an event.
    this.#nodes = this.#nodes.filter((node) => node.id !== id);
    run.perform({ kind: 'crash', node: id });
    run.perform({ kind: 'remove', node: id });
    clients.handleNodeDown(id, true);
    void this.servers?.remove(id);
    data.removeNode(id, keepData);
    logAction(id, { kind: 'removed' }, describeRemoval(keepData));
  }
}
