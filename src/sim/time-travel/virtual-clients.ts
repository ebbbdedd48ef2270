/** The clients of a cluster in virtual time. Their requests and replies are events of the run. */
import { PortTransport } from '../../client/port-transport.ts';
import { StoreClient } from '../../client/store-client.ts';
import { CLIENT_FRAME_CODEC, NODE_FRAME_CODEC } from '../../net/codec.ts';
import type { FramePort } from '../../net/frame-port.ts';
import { validateRequest } from '../../net/limits.ts';
import {
  ENDED_WATCH,
  type NodeService,
  type Reply,
  type Request,
  type SubmitOptions,
  type Watch,
  type WatchEvent,
  type WatchRequest,
  createErrorReply,
} from '../../net/protocol.ts';
import type { Watches } from '../../node/watches.ts';
import type { ClientResponse } from '../engine/scheduler.ts';
import type { ClientOptions } from '../../client/api.ts';
import { NativeHandler } from '../../server/native/handler.ts';
import type { VirtualRun } from './virtual-run.ts';
import { type VirtualTime, yieldToEventLoop } from './virtual-time.ts';
import { decodeWriteOperation } from '../../net/request-kinds.ts';

/** See `Node.createDetachedWatches`. Returns undefined if the node is down. */
type OpenWatches = (node: number, wake: () => void) => Watches | undefined;

/** The program that a client belongs to. */
export interface Program {
  /** Whether messages between the program and the nodes arrive. */
  readonly isConnected: boolean;
  /**
   * Runs code of the program's clients as soon as the program can run. `request` and `reply` are given if `run` delivers a reply.
   */
  deliver(run: () => void, request?: Request, reply?: Reply): void;
}

/** Nodes time out every request sooner than this. */
const RESPONSE_MS_MAX = 15_000;

/** A program without faults. */
const ALWAYS_CONNECTED: Program = { isConnected: true, deliver: (run) => run() };

export class VirtualClients {
  readonly #run: Pick<VirtualRun, 'scheduler' | 'nextRequestId' | 'perform'>;
  readonly #time: VirtualTime;
  readonly #openClients: Map<StoreClient, PortTransport> = new Map();
  readonly #programs: Map<PortTransport, Program> = new Map();
  /** The clients for membership changes, which are closed when another run begins. */
  readonly #runScopedClients: Set<StoreClient> = new Set();
  /** Unanswered requests with their callbacks and the times at which they were sent. */
  readonly #pendingRequests: Map<
    number,
    { readonly onResponse: (response: ClientResponse) => void; readonly sentMs: number }
  > = new Map();
  /** The watches of each running node. */
  readonly #watches: Map<number, Watches> = new Map();
  readonly #openWatches: OpenWatches;
  readonly #onRequest: (isAnswered: boolean) => void;
  #leader = 0;

  /** @param onRequest called when a request that the user may want to follow is sent, and when it succeeds */
  constructor(
    run: Pick<VirtualRun, 'scheduler' | 'nextRequestId' | 'perform'>,
    time: VirtualTime,
    openWatches: OpenWatches,
    onRequest: (isAnswered: boolean) => void = () => undefined,
  ) {
    this.#run = run;
    this.#time = time;
    this.#openWatches = openWatches;
    this.#onRequest = onRequest;
  }

  /** Opens a client, which the caller may close. If `isRunScoped` is true, the client is closed when another run begins. */
  open(options: ClientOptions, isRunScoped = false): StoreClient {
    const transport = new PortTransport(options.node);
    const client: StoreClient = new StoreClient(transport, {
      ...options,
      onClose: () => {
        this.#openClients.delete(client);
        this.#runScopedClients.delete(client);
        this.#programs.delete(transport);
      },
      clock: this.#time,
    });
    this.#openClients.set(client, transport);
    if (isRunScoped) this.#runScopedClients.add(client);
    this.connect(transport, ALWAYS_CONNECTED);
    return client;
  }

  /** Connects the transport of a client to the nodes, until {@link disconnect} is called. */
  connect(transport: PortTransport, program: Program): void {
    this.#programs.set(transport, program);
    for (const { id } of this.#run.scheduler.up) transport.attach(id, this.#createPort(id, program));
    transport.setLeader(this.#leader);
  }

  disconnect(transport: PortTransport): void {
    this.#programs.delete(transport);
  }

  handleNodeUp(id: number): void {
    const watches = this.#openWatches(id, () => this.#time.runSoon(() => this.afterTurn(id)));
    if (watches !== undefined) this.#watches.set(id, watches);
    this.#updateTransports((transport, program) => transport.attach(id, this.#createPort(id, program)));
  }

  /** @param isRemoved whether the node is gone for good */
  handleNodeDown(id: number, isRemoved = false): void {
    this.#watches.get(id)?.close(createErrorReply('unavailable', `Node ${id} is down`));
    this.#watches.delete(id);
    this.#updateTransports((transport) => (isRemoved ? transport.remove(id) : transport.detach(id)));
  }

  /** Tells all clients who the leader is. The id 0 means that there is none. */
  setLeader(leader: number): void {
    if (leader === this.#leader) return;
    this.#leader = leader;
    this.#updateTransports((transport) => transport.setLeader(leader));
  }

  /** Replaces the connections of a program, so that its requests in flight are lost. */
  reconnect(program: Program): void {
    for (const { id } of this.#run.scheduler.up)
      this.#updateTransports((transport, owner) => {
        if (owner === program) transport.attach(id, this.#createPort(id, program));
      });
  }

  #updateTransports(update: (transport: PortTransport, program: Program) => void): void {
    for (const [transport, program] of this.#programs) program.deliver(() => update(transport, program));
  }

  async close(): Promise<void> {
    await Promise.all([...this.#openClients.keys()].map((client) => client.close()));
  }

  /** Fails all requests with an unknown outcome and the message `why`, before the run is replayed. */
  async endRequests(why: string): Promise<void> {
    // A membership change that fails opens another client to undo itself, which must not reach the next run either.
    while (this.#runScopedClients.size > 0) {
      await Promise.all([...this.#runScopedClients].map((client) => client.close()));
      await yieldToEventLoop();
    }
    for (const [client, transport] of this.#openClients) {
      client.resetSession(why);
      transport.reset();
    }
    this.#leader = 0;
    for (const watches of this.#watches.values()) watches.close(createErrorReply('unavailable', why));
    this.#watches.clear();
    const waiting = [...this.#pendingRequests.values()];
    this.#pendingRequests.clear();
    for (const { onResponse } of waiting) onResponse({ kind: 'error', code: 'unknown', message: why });
    // The callbacks of these requests must run before the clock changes to that of the new run.
    await yieldToEventLoop();
  }

  /**
   * Sends a request to a node. Returns a function that abandons the request, after which `done` is not called and time no longer
   * advances for it.
   */
  submit(
    node: number,
    request: Request,
    { forward, repeat = false }: SubmitOptions,
    done: (response: ClientResponse) => void,
  ): () => void {
    // The recording could not be decoded with an oversized request in it.
    const rejection = validateRequest(request);
    if (rejection !== undefined) {
      done(rejection);
      return () => undefined;
    }
    // The user does not follow the status requests and session openings that clients send by themselves.
    const opensSession = request.kind === 'write' && decodeWriteOperation(request) === undefined;
    const isAwaited = request.kind !== 'status' && !opensSession;
    if (isAwaited) this.#onRequest(false);
    const id = this.#run.nextRequestId;
    this.onReply(id, (response) => {
      if (isAwaited && response !== 'lost' && response.kind !== 'error') this.#onRequest(true);
      this.#time.runClientCode(() => done(response));
    });
    this.#run.perform({ kind: 'request', node, id, request, forward, ...(repeat ? { repeat } : {}) });
    this.#time.runWhileAwaited();
    return () => void this.#pendingRequests.delete(id);
  }

  /**
   * Opens a watch at a node. A watch only reads the node's state, so it is not an event of the run, and is not recorded. When it
   * has to know the revision of the cluster, it sends a read with `submit`.
   */
  watch(
    node: number,
    request: WatchRequest,
    onEvent: (event: WatchEvent) => void,
    submit: (request: Request, done: (reply: Reply) => void) => void,
  ): Watch {
    const watches = this.#watches.get(node);
    if (watches !== undefined)
      return watches.open(request, (event) => this.#time.runClientCode(() => onEvent(event)), submit);
    onEvent(createErrorReply('unavailable', `Node ${node} is down`));
    return ENDED_WATCH;
  }

  /** Must be called after each turn of a node, so that its watches send their new events. */
  afterTurn(node: number): void {
    this.#watches.get(node)?.advance(this.#time.nowMs());
  }

  /** Calls `onResponse` with the reply to a request, also in the replay of a shared run. */
  onReply(id: number, onResponse: (response: ClientResponse) => void): void {
    this.#pendingRequests.set(id, { onResponse, sentMs: this.#time.nowMs() });
  }

  /**
   * Whether a request may still get a response. Timed-out requests do not count, because a frozen node would otherwise keep time
   * running forever.
   */
  get hasPending(): boolean {
    const sinceMs = this.#time.nowMs() - RESPONSE_MS_MAX;
    for (const { sentMs } of this.#pendingRequests.values()) if (sentMs > sinceMs) return true;
    return false;
  }

  /** Passes a response to the callback of its request. In a replay there may be no callback. */
  deliverResponse(id: number, response: ClientResponse): void {
    const waiting = this.#pendingRequests.get(id);
    this.#pendingRequests.delete(id);
    waiting?.onResponse(response);
  }

  /** Creates the client's end of a simulated connection to a node. */
  #createPort(node: number, program: Program): FramePort {
    const listeners: ((frame: unknown) => void)[] = [];
    const deliver: Program['deliver'] = (run, ...exchange) => {
      if (program.isConnected) program.deliver(run, ...exchange);
    };
    const submitToNode: NodeService['submit'] = (request, options, done) =>
      this.submit(node, request, options, (response) => {
        // The client learns of a lost request when its connection closes.
        if (response !== 'lost') done(response);
      });
    const submit: NodeService['submit'] = (request, options, done) =>
      submitToNode(request, options, (reply) => deliver(() => done(reply), request, reply));
    const watch: NodeService['watch'] = (request, options, onEvent) => {
      const forward = (event: WatchEvent): void => deliver(() => onEvent(event));
      // `runSoon` defers the read until any replay has ended.
      return this.watch(node, request, forward, (read, done) =>
        this.#time.runSoon(() => submitToNode(read, options, done)),
      );
    };
    const onItems = (): void => {
      const frame = NODE_FRAME_CODEC.encode(client.takeItems());
      for (const listener of listeners) listener(frame);
    };
    const client = new NativeHandler({ submit, watch }, { onItems });
    return {
      postMessage: (frame) => {
        if (program.isConnected) client.handleItems(CLIENT_FRAME_CODEC.decode(frame));
      },
      on: (event: 'message' | 'close', listener: (frame: unknown) => void) => {
        if (event === 'message') listeners.push(listener);
      },
      close: () => {
        listeners.splice(0);
        client.close();
      },
    };
  }
}
