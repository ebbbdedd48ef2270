/** The set of nodes of a simulated cluster. It adds and removes them. */

import { describeRemoval } from '../../cluster/action-texts.ts';
import { MembershipManager } from '../../cluster/members.ts';
import { createUnknownNodeError } from '../../cluster/options.ts';
import type { ClusterView } from '../../cluster/view.ts';
import { OxideError } from '../../lib/errors.ts';
import { LINK_NODE_ID_MAX } from '../../net/faults/faults.ts';
import type { VirtualAction } from './api.ts';
import type { VirtualClients } from './virtual-clients.ts';
import { type NodeContext, VirtualNode } from './virtual-node.ts';
import type { VirtualTime } from './virtual-time.ts';

interface VirtualNodesOptions extends NodeContext {
  readonly clock: VirtualTime;
  readonly clients: VirtualClients;
  readonly getView: () => ClusterView;
}

export class VirtualNodes {
  readonly #options: VirtualNodesOptions;
  #nodes: readonly VirtualNode[];
  #members: MembershipManager;
  /** All ids from this one on are unused. */
  #nextId: number;

  constructor(options: VirtualNodesOptions) {
    this.#options = options;
    this.#members = this.#createMembers();
    this.#nodes = options.run.settings.nodes.map((id) => new VirtualNode(id, options));
    this.#nextId = this.#nodes.length + 1;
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
    // The id of a node that this run adds must not depend on earlier runs.
    this.#nextId = this.#nodes.length + 1;
    await Promise.all(this.#nodes.map((node) => node.start(0)));
  }

  /** Creates new nodes for another run. */
  reset(reason: string): void {
    for (const node of this.#nodes) node.handleDown(reason);
    this.#members = this.#createMembers();
    this.#nodes = this.#options.run.settings.nodes.map((id) => new VirtualNode(id, this.#options));
  }

  /** Called before each action. */
  beforeAction(action: VirtualAction): void {
    if (action.kind === 'add') {
      this.#nodes = [...this.#nodes, new VirtualNode(action.node, this.#options)];
      this.#nextId = Math.max(this.#nextId, action.node + 1);
    }
    if (action.kind === 'remove') this.#nodes = this.#nodes.filter(({ id }) => id !== action.node);
    if ('node' in action) this.find(action.node)?.beforeAction(action);
  }

  #createMembers(): MembershipManager {
    const { clock, clients, getView, logAction } = this.#options;
    // A membership change that is still in progress must not affect the next run.
    const callInSameRun = <T>(callback: () => T): T => {
      if (this.#members !== members) throw new OxideError('closed', 'The run has been replaced: repeat the command');
      return callback();
    };
    const members: MembershipManager = new MembershipManager({
      listNodes: () => callInSameRun(() => this.#nodes),
      startNode: () => callInSameRun(() => this.#startNode()),
      discardNode: (id, keepData) => callInSameRun(() => this.#discardNode(id, keepData)),
      createClient: (timeoutMs) => callInSameRun(() => clients.open({ timeoutMs }, true)),
      getView,
      clock,
      logAction,
    });
    return members;
  }

  /** Starts a node, which then waits to become a member. */
  async #startNode(): Promise<VirtualNode> {
    const { run } = this.#options;
    const id = this.#chooseId();
    run.perform({ kind: 'add', node: id });
    const node = this.get(id);
    try {
      await node.start();
    } catch (error) {
      if (this.#nodes.includes(node)) await this.#discardNode(id, false);
      throw error;
    }
    return node;
  }

  /**
   * Returns an unused id, or else the lowest id of a removed node.
   *
   * @throws OxideError `too_many_members`
   */
  #chooseId(): number {
    if (this.#nextId <= LINK_NODE_ID_MAX) return this.#nextId;
    for (let id = 1; id <= LINK_NODE_ID_MAX; id++) if (this.find(id) === undefined) return id;
    throw new OxideError('too_many_members', `Cannot add a node: all ids up to ${LINK_NODE_ID_MAX} are used`);
  }

  /** Stops and discards a node that was removed from the cluster, or that failed to join it. */
  async #discardNode(id: number, keepData: boolean): Promise<void> {
    const { run, clients, logAction } = this.#options;
    if (this.find(id) === undefined) return;
    this.get(id).handleDown('it was removed');
    // The node is removed from the list first, so that its crash is not reported as an event.
    this.#nodes = this.#nodes.filter((node) => node.id !== id);
    run.perform({ kind: 'crash', node: id });
    run.perform({ kind: 'remove', node: id });
    clients.handleNodeDown(id, true);
    logAction(id, { kind: 'removed' }, describeRemoval(keepData));
  }
}
