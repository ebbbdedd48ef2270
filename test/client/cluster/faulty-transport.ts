/** The connection of a client to a virtual cluster, which a test can break. */

import { vi } from 'vitest';
import { PortTransport } from '../../../src/client/port-transport.ts';
import type {
  Attempt,
  ClientTransport,
  ClientTransportListener,
  TransportWatch,
} from '../../../src/client/transport.ts';
import { assert } from '../../../src/lib/assert.ts';
import { type WatchEvent, type WatchRequest, createErrorReply } from '../../../src/net/protocol.ts';
import type { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';

const BROKEN_MESSAGE = 'The connection broke';

/** The process in which the client runs. */
interface ClientHost {
  readonly isRunning: boolean;
  /** Runs a callback of the client, as soon as the process runs. */
  deliver(callback: () => void): void;
}

/** Returns the transport of a new client, which is not used otherwise. The cluster closes it when it stops. */
function openTransport(cluster: VirtualCluster): PortTransport {
  const start = vi.spyOn(PortTransport.prototype, 'start');
  cluster.client();
  const [transport] = start.mock.contexts;
  start.mockRestore();
  assert(transport instanceof PortTransport, 'Expected a client to start its transport');
  return transport;
}

/**
 * Passes messages between a client and the real transport, or drops them. As with TCP, the client learns of a loss only
 * when the connection is replaced, so every loss must be followed by {@link reconnect}.
 */
export class FaultyTransport implements ClientTransport {
  loss: 'nothing' | 'responses to writes' | 'everything' = 'nothing';
  /** Called whenever the client sends a write. */
  onWrite: () => void = () => {};
  /** The number of messages, in both directions, that a fault has dropped or delayed. */
  hitCount = 0;
  readonly #transport: PortTransport;
  readonly #process: ClientHost;
  #listener: ClientTransportListener | undefined;
  /** The attempts whose outcome the client has not learned. */
  readonly #openAttempts: Map<number, Attempt> = new Map();
  /** For each open watch, the function that ends it with an error. */
  readonly #watchBreakers: Set<() => void> = new Set();

  constructor(cluster: VirtualCluster, process: ClientHost) {
    this.#transport = openTransport(cluster);
    this.#process = process;
  }

  get hasLeader(): boolean {
    return this.#transport.hasLeader;
  }

  get inFlightMax(): number {
    return this.#transport.inFlightMax;
  }

  start(listener: ClientTransportListener): void {
    this.#listener = listener;
    this.#transport.start({
      retryNow: () => this.#process.deliver(() => listener.retryNow()),
      onAttemptEnded: (id, outcome) => {
        const isWrite = this.#openAttempts.get(id)?.request.kind === 'write';
        const endAttempt = (): void => {
          if (this.#openAttempts.delete(id)) listener.onAttemptEnded(id, outcome);
        };
        if (isWrite && this.loss === 'responses to writes') this.hitCount += 1;
        else this.#receive(endAttempt);
      },
    });
  }

  send(attempts: readonly Attempt[]): void {
    for (const attempt of attempts) this.#openAttempts.set(attempt.id, attempt);
    if (this.loss === 'everything') this.hitCount += attempts.length;
    else this.#transport.send(attempts);
    if (attempts.some(({ request }) => request.kind === 'write')) this.onWrite();
  }

  abandon(id: number): boolean {
    this.#transport.abandon(id);
    return this.#openAttempts.delete(id);
  }

  watch(request: WatchRequest, onEvent: (event: WatchEvent) => void): TransportWatch {
    let watch: TransportWatch | undefined;
    const cancel = (): void => {
      this.#watchBreakers.delete(breakWatch);
      watch?.cancel();
    };
    const handleEvent = (event: WatchEvent): void => {
      if (!this.#watchBreakers.has(breakWatch)) return;
      if (event.kind === 'error' || event.kind === 'rejected') cancel();
      onEvent(event);
    };
    const breakWatch = (): void => handleEvent(createErrorReply('unavailable', BROKEN_MESSAGE));
    const requestMore = (): void => {
      if (this.loss !== 'everything') watch?.requestMore();
    };

    this.#watchBreakers.add(breakWatch);
    if (this.loss !== 'everything') {
      watch = this.#transport.watch(request, (event) => this.#receive(() => handleEvent(event)));
    }
    return { requestMore, cancel };
  }

  close(): void {
    this.#transport.close();
  }

  /** Ends the losses. The attempts and watches of the old connection end too, so that the client repeats them. */
  reconnect(): void {
    this.loss = 'nothing';
    for (const id of Array.from(this.#openAttempts.keys())) {
      this.abandon(id);
      this.#listener?.onAttemptEnded(id, { kind: 'lost', cause: new Error(BROKEN_MESSAGE) });
    }
    for (const breakWatch of Array.from(this.#watchBreakers)) breakWatch();
  }

  #receive(callback: () => void): void {
    const isDropped = this.loss === 'everything';
    if (isDropped || !this.#process.isRunning) this.hitCount += 1;
    if (!isDropped) this.#process.deliver(callback);
  }
}
