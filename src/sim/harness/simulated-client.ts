/** The clients of simulated processes. `connect()` returns one, too, so that production code runs unchanged. */
import {
  type ConnectOptions,
  RemoteCluster,
  RemoteShards,
  simulateConnections,
} from '../../client/connect.ts';
import { TIMEOUT_MS_DEFAULT } from '../../client/dispatcher.ts';
import { PortTransport } from '../../client/port-link.ts';
import type { StatusDocument } from '../../client/status-document.ts';
import { at } from '../../lib/assert.ts';
import { isObject } from '../../lib/validate.ts';
import { toStatusDocument } from '../../server/json-lines/replies.ts';
import { CALLER } from './globals.ts';
import { SimProcess } from './process.ts';
import type { SimulatedStore } from './simulated-store.ts';

/**
 * Opens a client of one or several clusters. It is a proxy for one client per process: a program may keep a client globally, and
 * processes and runs share all global state.
 *
 * @param owner the process that gets calls made outside of any process
 */
export function clientOf(
  owner: SimProcess,
  count = 1,
  options: ConnectOptions = {},
): RemoteCluster | RemoteShards {
  const clients = new WeakMap<SimProcess, RemoteCluster | RemoteShards>();
  const processNow = (): SimProcess => {
    const caller = CALLER.getStore();
    return caller instanceof SimProcess ? caller : owner;
  };
  const clientAt = (process: SimProcess): RemoteCluster | RemoteShards => {
    const client = clients.get(process) ?? newClient(process, count, options);
    clients.set(process, client);
    return client;
  };
  return new Proxy(clientAt(processNow()), {
    get: (_, name): unknown => {
      const process = processNow();
      const client = clientAt(process);
      const value: unknown = Reflect.get(client, name, client);
      if (typeof value !== 'function') return value;
      process.isLoading = false;
      return value.bind(client);
    },
  });
}

function newClient(
  process: SimProcess,
  count: number,
  options: ConnectOptions,
): RemoteCluster | RemoteShards {
  const clients = Array.from({ length: count }, (_, i) =>
    newClientAt(process.store.cluster(i), process, options),
  );
  return count === 1 ? at(clients, 0) : new RemoteShards(clients);
}

function newClientAt(
  { clients }: SimulatedStore,
  process: SimProcess,
  options: ConnectOptions,
): RemoteCluster {
  const link = new PortTransport();
  const { timeoutMs = TIMEOUT_MS_DEFAULT, atMostOnce = false } = options;
  const client = new RemoteCluster(link, {
    timeoutMs,
    atMostOnce,
    clock: process,
    onClose: () => clients.disconnect(link),
  });
  clients.connect(link, process);
  return Object.assign(client, {
    // Returns the status in the format that it has over the network.
    async status(): Promise<StatusDocument> {
      process.store.hasShownNodes = true;
      const answer = await client.fetchStatus();
      if (answer.kind === 'document') return answer.document;
      // The round trip through JSON turns infinite numbers into null, as the network would.
      const document: unknown = JSON.parse(JSON.stringify(toStatusDocument(answer.status)));
      return isObject(document) ? document : {};
    },
  });
}

simulateConnections((count, options) => {
  const caller = CALLER.getStore();
  return caller instanceof SimProcess ? clientOf(caller, count, options) : undefined;
});
