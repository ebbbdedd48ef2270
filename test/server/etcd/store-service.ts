/** A fake node for tests of etcd's API. Its in-memory store applies every write at once, without a cluster. */

import { encodeCommand } from '../../../src/kv/command-codec.ts';
import type { Operation } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { unreachable } from '../../../src/lib/assert.ts';
import type {
  ErrorReply,
  NodeSummary,
  NodeService,
  Reply,
  Request,
  SubmitOptions,
  Watch,
  WatchEvent,
  WatchRequest,
} from '../../../src/net/protocol.ts';
import { NO_MEMORY } from '../../../src/net/protocol.ts';
import { Metrics } from '../../../src/node/metrics.ts';
import { createResultReply } from '../../../src/node/requests/replies.ts';
import { Watches } from '../../../src/node/requests/watches.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { STATUS, openFailingBackup } from '../fake-service.ts';

export class StoreService implements NodeService {
  readonly machine = new StateMachine(new MemoryEngine());
  /** All requests received, in order. */
  readonly requests: Request[] = [];
  readonly submitOptions: SubmitOptions[] = [];
  readonly metrics = new Metrics();
  openBackup = openFailingBackup;
  leader = 1;
  hasJustLostLeader = false;
  isolationError: ErrorReply | undefined;
  /** If this hook returns a reply, the client gets that reply, and the store does not execute the request. */
  intercept: (request: Request) => Reply | undefined = () => undefined;
  /** Decides when a reply is delivered. By default it is delivered before `submit` returns. */
  deliver: (send: () => void) => void = (send) => send();
  readonly #watches: Watches = new Watches({
    machine: this.machine,
    wake: () => this.#scheduleWatchDelivery(),
    historyRevisions: 1000,
    findIsolationError: () => this.isolationError,
  });

  get summary(): NodeSummary {
    const { revision, compactedRevision } = this.machine.store;
    const { leader, hasJustLostLeader } = this;
    return { id: 2, cluster: 'test', term: 3, leader, hasJustLostLeader, revision, compactedRevision, watchCount: 0 };
  }

  submit(request: Request, options: SubmitOptions, onReply: (reply: Reply) => void): void {
    this.requests.push(request);
    this.submitOptions.push(options);
    const reply =
      this.intercept(request) ?? (options.hasMemoryForResult?.() === false ? NO_MEMORY : this.#handleRequest(request));
    this.deliver(() => onReply(reply));
  }

  watch(request: WatchRequest, options: SubmitOptions, onEvent: (event: WatchEvent) => void): Watch {
    return this.#watches.open(request, onEvent, (readRequest, onReply) => this.submit(readRequest, options, onReply));
  }

  #scheduleWatchDelivery(): void {
    setImmediate(() => this.#watches.advance(0));
  }

  /** Applies an operation directly, without a client. */
  apply(operation: Operation): void {
    this.machine.apply(
      this.machine.appliedIndex + 1,
      encodeCommand({ kind: 'operation', operation, session: undefined }),
    );
    this.#scheduleWatchDelivery();
  }

  #handleRequest(request: Request): Reply {
    switch (request.kind) {
      case 'write':
        this.#scheduleWatchDelivery();
        return createResultReply(this.machine.apply(this.machine.appliedIndex + 1, request.command));
      case 'query':
        return {
          kind: 'read',
          index: this.machine.appliedIndex,
          result: this.machine.query(request.query),
          confirmedBy: 'index',
        };
      case 'status':
        return { kind: 'status', status: STATUS };
      case 'transferLeader':
        return { kind: 'leader', leader: request.to };
      case 'changeMembers':
      case 'compact':
      case 'ready':
        return { kind: 'ok', index: this.machine.appliedIndex };
      default:
        return unreachable(request);
    }
  }
}
