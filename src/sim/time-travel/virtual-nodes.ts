/** The set of nodes of a simulated cluster. It adds and removes them, with their client ports. */
import { MembershipManager } from '../../cluster/members.ts';
import { describeRemoval } from '../../cluster/action-texts.ts';
import { createUnknownNodeError } from '../../cluster/options.ts';
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import { LINK_NODE_ID_MAX } from '../../net/faults.ts';
import type { VirtualAction } from './api.ts';
import type { VirtualClients } from './virtual-clients.ts';
import { type NodeContext, VirtualNode } from './virtual-node.ts';
import type { VirtualServers } from './virtual-servers.ts';
import type { VirtualTime } from './virtual-time.ts';

/** After a node is added, virtual time advances by at most this much until the node's client port is open. */
const PORT_OPENING_MS = 1;

interface VirtualNodesOptions extends NodeContext {
  readonly clock: VirtualTime;
  readonly clients: VirtualClients;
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
  /** All ids from this one on are unused. A rewind does not lower it, so an id means one node in all branches of a run. */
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

  /** Creates new nodes for a replay. */
  reset(reason: string): void {
    for (const node of this.#nodes) node.handleDown(reason);
    this.#members = this.#createMembers();
    this.#nodes = this.#options.run.settings.nodes.map((id) => new VirtualNode(id, this.#options));
  }

  /** Called before each action, including those of a replay. */
  beforeAction(action: VirtualAction): void {
    if (action.kind === 'add') {
      this.#nodes = [...this.#nodes, new VirtualNode(action.node, this.#options)];
      this.#nextId = Math.max(this.#nextId, action.node + 1);
    }
    if (action.kind === 'remove') this.#nodes = this.#nodes.filter(({ id }) => id !== action.node);
    if ('node' in action) this.find(action.node)?.beforeAction(action);
  }

  /** Opens and closes client ports to match the nodes that exist after a replay. */
  async reconcilePorts(): Promise<void> {
    await this.servers?.reconcile(this.#nodes.map(({ id }) => id));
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
    const { run, clock } = this.#options;
    const id = this.#chooseId();
    run.perform({ kind: 'add', node: id });
    const node = this.get(id);
    const startPromise = node.start();
    const portPromise = this.#openPort(id);
    // Virtual time waits for the port, because a replay could otherwise diverge.
    clock.blockUntilDone(clock.nowMs() + PORT_OPENING_MS, portPromise);
    try {
      await startPromise;
      await portPromise;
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

  /** Opens the client port of a new node. A failure is only logged, because the node also works without a port. */
  async #openPort(id: number): Promise<void> {
    const { logPortNotice } = this.#options;
    try {
      const notice = await this.servers?.add(id);
      if (notice !== undefined) logPortNotice(id, notice);
    } catch (error) {
      logPortNotice(id, getErrorMessage(error));
    }
  }

  /** Stops and discards a node that was removed from the cluster, or that failed to join it. */
  async #discardNode(id: number, keepData: boolean): Promise<void> {
    const { run, clients, logAction } = this.#options;
    if (this.find(id) === undefined) return;
    // The node is removed from the list first, so that its crash is not reported as an event.
    this.#nodes = this.#nodes.filter((node) => node.id !== id);
    run.perform({ kind: 'crash', node: id });
    run.perform({ kind: 'remove', node: id });
    clients.handleNodeDown(id, true);
    void this.servers?.remove(id);
    logAction(id, { kind: 'removed' }, describeRemoval(keepData));
  }
}
