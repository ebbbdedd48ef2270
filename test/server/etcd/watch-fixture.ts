/** A fake node and a client without a socket, for the tests of watch streams. */

import { expect } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { type Operation, createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import type { TypeOf } from '../../../src/lib/codec/schema.ts';
import type { EtcdError } from '../../../src/net/grpc/etcd-errors.ts';
import { WatchCreateRequest, WatchRequest, WatchResponse } from '../../../src/net/grpc/etcd-messages.ts';
import type {
  NodeSummary,
  NodeService,
  Watch,
  WatchEvent,
  WatchRequest as NodeWatchRequest,
} from '../../../src/net/protocol.ts';
import { Metrics } from '../../../src/node/metrics.ts';
import { Watches } from '../../../src/node/requests/watches.ts';
import { AdmissionController } from '../../../src/server/admission.ts';
import { SERVER_LIMITS } from '../../../src/server/connection.ts';
import { Context, type Output } from '../../../src/server/etcd/context.ts';
import { WatchStream } from '../../../src/server/etcd/watches.ts';
import { MemoryBudget } from '../../../src/server/memory-budget.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { openFailingBackup } from '../fake-service.ts';

export type Response = TypeOf<typeof WatchResponse>;

/** A fake node that has only a state machine and its watches. */
export class FakeWatchService implements NodeService {
  readonly machine = new StateMachine(new MemoryEngine());
  /** The number of times that changes were delivered to a watch. */
  deliveryCount = 0;
  readonly budgets: Set<MemoryBudget> = new Set();
  readonly metrics = new Metrics();
  readonly openBackup = openFailingBackup;
  readonly #watches: Watches;

  constructor() {
    this.#watches = new Watches({
      machine: this.machine,
      wake: () => undefined,
      historyRevisions: 1000,
      // These tests take a turn without events to mean that all events are delivered, so reads must not pause.
      readWorkPerTurn: Infinity,
      findIsolationError: () => undefined,
    });
  }

  get summary(): NodeSummary {
    const { revision, compactedRevision } = this.machine.store;
    return {
      id: 1,
      cluster: 'test',
      term: 1,
      leader: 1,
      revision,
      compactedRevision,
      watchCount: this.#watches.openCount,
    };
  }

  submit(): void {
    expect.fail('Watches need no requests');
  }

  watch(request: NodeWatchRequest, _options: unknown, onEvent: (event: WatchEvent) => void): Watch {
    const countAndForward = (event: WatchEvent): void => {
      if (event.kind === 'changes') this.deliveryCount += 1;
      onEvent(event);
    };
    return this.#watches.open(request, countAndForward, () =>
      expect.fail('The start revision is already applied, so the watch needs no read'),
    );
  }

  apply(operation: Operation): void {
    this.machine.apply(
      this.machine.appliedIndex + 1,
      encodeCommand({ kind: 'operation', operation, session: undefined }),
    );
  }

  put(key: string, valueBytes = 1): void {
    this.apply(createPut(key, 'v'.repeat(valueBytes)));
  }

  /** Simulates one iteration of the node's event loop, in which the watches receive their pending changes. */
  runTurn(): void {
    this.#watches.advance(0);
    // These tests run without an event loop, so they poll admission control by hand to make it measure the unsent
    // bytes.
    for (const budget of this.budgets) budget.check(0);
  }

  /** Calls `runTurn()` until no watch receives anything. */
  runUntilIdle(): void {
    for (let previousCount = -1; previousCount !== this.deliveryCount;) {
      previousCount = this.deliveryCount;
      this.runTurn();
    }
  }
}

/** A connection, whose streams share one admission controller. */
export class Connection {
  readonly clients: Client[] = [];
  readonly budget = new MemoryBudget(SERVER_LIMITS);
  readonly admission = new AdmissionController(
    SERVER_LIMITS,
    { unsentBytes: () => this.unsentBytes, destroy: () => expect.fail('The connection must not be evicted') },
    this.budget,
    'streams',
  );

  get unsentBytes(): number {
    return this.clients.reduce((sum, { unsentBytes }) => sum + unsentBytes, 0);
  }
}

/** The client of one stream. A fast client reads at once, and a slow one only when the test calls `read`. */
export class Client implements Output<Response> {
  readonly timeoutMs = undefined;
  readonly responses: Response[] = [];
  readonly stream: WatchStream;
  /**
   * Each sent byte counts as this many unsent bytes until the client reads it, so a large factor fills the buffer
   * quickly. With 0, the client reads at once.
   */
  unsentBytesFactor = 0;
  unsentBytes = 0;
  maxUnsentBytes = 0;
  /** The number of times that watches have waited for this client to read. */
  waitCount = 0;
  failure: EtcdError | undefined;
  userAgent = 'grpc-go/1.59.0';
  #onSent: (() => void) | undefined;
  readonly #connection: Connection;

  constructor(service: NodeService, connection: Connection = new Connection()) {
    connection.clients.push(this);
    if (service instanceof FakeWatchService) service.budgets.add(connection.budget);
    this.#connection = connection;
    this.stream = new WatchStream(new Context(service, true), this);
  }

  get isEnded(): boolean {
    return this.failure !== undefined;
  }

  get admission(): AdmissionController {
    return this.#connection.admission;
  }

  sendRequest(request: Partial<TypeOf<typeof WatchRequest>>): void {
    this.stream.receive(WatchRequest.decode(WatchRequest.encode(request)));
  }

  createWatch(create: Partial<TypeOf<typeof WatchCreateRequest>>): void {
    const createRequest = WatchCreateRequest.decode(WatchCreateRequest.encode(create));
    this.sendRequest({ create_request: createRequest });
  }

  send(response: Partial<Response>): void {
    const bytes = WatchResponse.encode(response);
    this.responses.push(WatchResponse.decode(bytes));
    this.unsentBytes += this.unsentBytesFactor * bytes.length;
    this.maxUnsentBytes = Math.max(this.maxUnsentBytes, this.unsentBytes);
  }

  sendPart(): void {
    expect.fail('Watch responses are never sent in parts');
  }

  whenSent(onSent: () => void): void {
    if (this.unsentBytes === 0) return onSent();
    this.waitCount += 1;
    this.#onSent = onSent;
  }

  /** Reads everything that the server has sent. */
  read(): void {
    this.unsentBytes = 0;
    const onSent = this.#onSent;
    this.#onSent = undefined;
    onSent?.();
    this.#connection.budget.check(0);
  }

  finish(): void {
    expect.fail('A watch stream never finishes');
  }

  fail(error: EtcdError): void {
    this.failure ??= error;
  }

  /** Returns `key@revision` for each event that a watch has received. */
  listEvents(id: number): readonly string[] {
    return this.responses
      .filter(({ watch_id }) => watch_id === id)
      .flatMap(({ events }) => events.map((event) => `${event?.kv?.key}@${event?.kv?.mod_revision}`));
  }
}

export const MIB = 2 ** 20;
export const ALL_KEYS = { key: '\0', range_end: '\0' };
