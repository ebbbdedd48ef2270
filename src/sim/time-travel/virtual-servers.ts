/**
 * The servers on the client ports of a cluster in virtual time. They run on the simulator's thread, because each
 * request must be recorded as an action of the run.
 */
import { defined } from '../../lib/assert.ts';
import type { NodeSummary, NodeService, NodeStatus } from '../../net/protocol.ts';
import { NodeServer } from '../../server/node-server.ts';
import type { ClientPortOptions } from '../../cluster/api.ts';
import type { ClientRequestListener } from './api.ts';
import { ClientPorts } from '../../cluster/ports.ts';
import type { VirtualClients } from './virtual-clients.ts';
import type { VirtualTime } from './virtual-time.ts';

/** A closing server waits only briefly for its pending requests, because they get no response while time is stopped. */
const SERVER_LIMITS = { lingerMs: 100 };
const PAUSED_MESSAGE = 'Time is stopped in the demo: press Space there, and try again';
const NODE_CRASHED_MESSAGE = 'The node crashed before it answered: the request may still take effect';

interface VirtualServersOptions {
  readonly time: VirtualTime;
  readonly clients: VirtualClients;
  /** The name of the cluster. Clients use it to check that all nodes belong to the same cluster. */
  readonly cluster: string;
  /** Returns undefined while the node is down. */
  readonly getNodeSummary: (id: number) => NodeSummary | undefined;
  readonly onClientRequest: ClientRequestListener;
  readonly onFirstClient: (id: number) => void;
}

export class VirtualServers {
  readonly #options: VirtualServersOptions;
  readonly #ports: ClientPorts;
  readonly #addresses: Map<number, string> = new Map();
  readonly #servers: Map<number, NodeServer> = new Map();

  private constructor(ports: ClientPorts, options: VirtualServersOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  /** @throws OxideError `unavailable` when no ports are free */
  static async open(
    options: VirtualServersOptions & {
      readonly nodes: readonly number[];
      readonly clientPorts: true | ClientPortOptions;
    },
  ): Promise<VirtualServers> {
    const { nodes } = options;
    const ports = await ClientPorts.reserve(options.clientPorts, Math.max(...nodes));
    const servers = new VirtualServers(ports, options);
    try {
      for (const id of nodes) await servers.#listen(id);
      // Release the ports that are still reserved. They belong to the ids of nodes that were removed earlier.
      ports.close();
    } catch (error) {
      await servers.close();
      throw error;
    }
    return servers;
  }

  /** Tells whether the ports differ from those requested, and why. */
  get ports(): Pick<ClientPorts, 'takenPort' | 'describeMove'> {
    return this.#ports;
  }

  /** Opens the port of an added node, and resolves with the notice from `ClientPorts.add`, if there is one. */
  async add(id: number): Promise<string | undefined> {
    const notice = await this.#ports.add(id);
    await this.#listen(id);
    return notice;
  }

  async remove(id: number): Promise<void> {
    const server = this.#servers.get(id);
    this.#servers.delete(id);
    this.#addresses.delete(id);
    await server?.close();
  }

  /** Opens and closes ports, so that exactly the given nodes have one. */
  async reconcile(ids: readonly number[]): Promise<void> {
    const removedIds = [...this.#servers.keys()].filter((id) => !ids.includes(id));
    const addedIds = ids.filter((id) => !this.#servers.has(id));
    await Promise.all(removedIds.map((id) => this.remove(id)));
    for (const id of addedIds) await this.add(id);
  }

  /** Returns the client address of a node, or an empty string if it has no port. */
  getAddress(id: number): string {
    return this.#addresses.get(id) ?? '';
  }

  async close(): Promise<void> {
    this.#ports.close();
    await Promise.all([...this.#servers.values()].map((server) => server.close()));
  }

  async #listen(id: number): Promise<void> {
    const address = defined(this.#ports.get(id), 'port of a server');
    const service = createService(id, this.#options, this.#addresses);
    this.#ports.release(id);
    const onFirstClient = (): void => this.#options.onFirstClient(id);
    const server = await NodeServer.listen({ ...address, service, limits: SERVER_LIMITS, onFirstClient });
    this.#servers.set(id, server);
    this.#addresses.set(id, address.clientAddress);
  }
}

/**
 * Creates the service behind a client port. It rejects requests while time is stopped, because they would get no
 * response.
 */
function createService(
  id: number,
  { time, clients, cluster, getNodeSummary, onClientRequest }: VirtualServersOptions,
  addresses: ReadonlyMap<number, string>,
): NodeService {
  const submit: NodeService['submit'] = (request, options, onResponse) => {
    if (!time.canRespond) return onResponse({ kind: 'error', code: 'paused', message: PAUSED_MESSAGE });
    if (getNodeSummary(id) === undefined) {
      return onResponse({ kind: 'error', code: 'unavailable', message: `Node ${id} is down` });
    }

    const reportResponse = onClientRequest(request);
    clients.submit(id, request, options, (response) => {
      reportResponse(response);
      if (response === 'lost') return onResponse({ kind: 'error', code: 'unknown', message: NODE_CRASHED_MESSAGE });
      if (response.kind !== 'status') return onResponse(response);
      onResponse({ ...response, status: addClientAddresses(response.status, id, addresses) });
    });
  };

  return {
    get summary() {
      const summary = getNodeSummary(id) ?? { id, cluster, term: 0, leader: 0, revision: 0, compactedRevision: 0 };
      return { ...summary, watchCount: clients.countWatches(id) };
    },
    submit: (request, options, onResponse) => time.admitRequest(() => submit(request, options, onResponse)),
    watch: (request, options, onEvent) =>
      clients.watch(id, request, onEvent, (read, onResponse) => submit(read, options, onResponse)),
  };
}

/** Adds the client addresses to a status, because nodes in virtual time do not know them. */
function addClientAddresses(status: NodeStatus, id: number, addresses: ReadonlyMap<number, string>): NodeStatus {
  const getAddress = (node: number): string => addresses.get(node) ?? '';
  return {
    ...status,
    client: getAddress(id),
    leader: status.leader && { ...status.leader, client: getAddress(status.leader.id) },
    members: status.members.map((member) => ({ ...member, client: getAddress(member.id) })),
  };
}
