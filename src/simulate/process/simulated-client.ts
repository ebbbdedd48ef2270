/**
 * Creates the clients of simulated processes. In a simulation, `connect()` also returns such a client, so that
 * production code runs unchanged.
 */
import { type ConnectOptions, RemoteCluster, RemoteShards, setSimulatedConnect } from '../../client/connect.ts';
import { TIMEOUT_MS_DEFAULT } from '../../client/dispatcher.ts';
import type { StatusDocument } from '../../client/status-document.ts';
import type { TransportWatch } from '../../client/transport.ts';
import { at } from '../../lib/assert.ts';
import { isObject } from '../../lib/validate.ts';
import type { WatchEvent, WatchRequest } from '../../net/protocol.ts';
import { toStatusDocument } from '../../server/json-lines/replies.ts';
import { formatWatchEvent } from '../events/event-log.ts';
import { CURRENT_ENV } from '../runtime/globals.ts';
import { SimProcess } from './process.ts';
import type { RunCluster } from '../store/run-cluster.ts';
import { FailingTransport, attemptRead } from './request-failures.ts';

/**
 * Creates a client of one or several clusters. The result is a proxy that forwards each call to a separate client for
 * the calling process. This is needed because a program may store its client in a global variable, which all processes
 * and runs share.
 *
 * @param owner the process whose client handles calls from outside any process
 */
export function createSimulatedClient(
  owner: SimProcess,
  clusterCount = 1,
  options: ConnectOptions = {},
): RemoteCluster | RemoteShards {
  const clients = new WeakMap<SimProcess, RemoteCluster | RemoteShards>();
  const getCurrentProcess = (): SimProcess => {
    const caller = CURRENT_ENV.getStore();
    return caller instanceof SimProcess ? caller : owner;
  };
  const getClient = (process: SimProcess): RemoteCluster | RemoteShards => {
    const client = clients.get(process) ?? createProcessClient(process, clusterCount, options);
    clients.set(process, client);
    return client;
  };

  return new Proxy(getClient(getCurrentProcess()), {
    get: (_, name): unknown => {
      const process = getCurrentProcess();
      const client = getClient(process);
      const value: unknown = Reflect.get(client, name, client);
      if (typeof value !== 'function') return value;

      process.isLoading = false;
      if (process !== owner && process.name === 'test') owner.isClientUsedByTest = true;
      process.faultPoints?.recordCall(true);
      return value.bind(client);
    },
  });
}

function createProcessClient(
  process: SimProcess,
  clusterCount: number,
  options: ConnectOptions,
): RemoteCluster | RemoteShards {
  const clients = Array.from({ length: clusterCount }, (_, i) =>
    createClusterClient(process.firstCluster.getOrCreateCluster(i), process, options),
  );
  return clusterCount === 1 ? at(clients, 0) : new RemoteShards(clients);
}

/** Adds the events of watches to the failure report when the process receives them. */
class TracingTransport extends FailingTransport {
  readonly #process: SimProcess;

  constructor(process: SimProcess) {
    super(process);
    this.#process = process;
  }

  override watch(request: WatchRequest, onEvent: (event: WatchEvent) => void): TransportWatch {
    return super.watch(request, (event) => {
      const seenRevision = event.kind === 'started' || event.kind === 'changes' ? event.revision : undefined;
      for (const text of formatWatchEvent(request, event)) this.#process.trace(text, seenRevision);
      onEvent(event);
    });
  }
}

function createClusterClient({ clients }: RunCluster, process: SimProcess, options: ConnectOptions): RemoteCluster {
  const transport = new TracingTransport(process);
  const { timeoutMs = TIMEOUT_MS_DEFAULT, atMostOnce = false } = options;
  const client = new RemoteCluster(transport, {
    timeoutMs,
    atMostOnce,
    clock: process,
    onClose: () => clients.disconnect(transport),
  });
  clients.connect(transport, process);

  return Object.assign(client, {
    // Returns the status in the format that it has over the network.
    async status(): Promise<StatusDocument> {
      process.firstCluster.mayDependOnNodeCount = true;
      const response = await client.fetchStatus();
      if (response.kind === 'document') return response.document;
      // The round trip through JSON turns infinite numbers into null, as the network would.
      const document: unknown = JSON.parse(JSON.stringify(toStatusDocument(response.status)));
      return isObject(document) ? document : {};
    },
  });
}

setSimulatedConnect((clusterCount, options) => {
  const caller = CURRENT_ENV.getStore();
  if (!(caller instanceof SimProcess)) return undefined;

  // The real `connect()` fails if the store is unreachable.
  attemptRead(caller, { kind: 'connect' }, caller.faultPoints?.recordCall() ?? '');
  return createSimulatedClient(caller, clusterCount, options);
});
