/**
 * A single service in front of a whole cluster in virtual time. It sends requests and watches to the leader, and moves
 * them to each new leader, so that its clients notice no fault as long as a majority of the nodes works.
 */
import { canAddSession, writeSession } from '../../kv/command-codec.ts';
import type { HistoryPosition } from '../../kv/operation.ts';
import { Random } from '../../lib/random.ts';
import {
  type Backup,
  ENDED_WATCH,
  type NodeSummary,
  type NodeService,
  type Reply,
  type Request,
  type SubmitOptions,
  type Watch,
  type WatchEvent,
  type WatchRequest,
  createErrorReply,
} from '../../net/protocol.ts';
import {
  NO_LEADER,
  OPEN_SESSION,
  TIMED_OUT,
  createFinalError,
  isRetryable,
  decodeWriteOperation,
} from '../../net/request-kinds.ts';
import { CLIENT_SESSION_IDS_END, generateSessionId } from '../../net/session.ts';
import { ProxySession } from '../../node/requests/proxy-session.ts';
import type { ClientResponse } from '../engine/scheduler.ts';
import type { ClientRequestListener } from '../trace/request-recorder.ts';
import type { VirtualClients } from './virtual-clients.ts';
import type { VirtualTime } from './virtual-time.ts';

/** The longest time that a request may wait. Nodes use the same timeout. */
const TIMEOUT_MS = 10_000;
/**
 * A majority elects a leader within this time, even after split votes. During this grace period, clients are not told
 * that there is no leader.
 */
const ELECTION_GRACE_MS = 1500;
const RETRY_MS = 20;
/** After these errors, another node or a later attempt may succeed. */
const RETRYABLE_CODES: ReadonlySet<string> = new Set(['unavailable', 'unknown', 'storage_failed', 'closed']);
const NODE_CRASHED_REPLY = createErrorReply('unknown', 'The node crashed before it answered');
const ALL_DOWN_REPLY = createErrorReply('unavailable', 'No node is running');

interface ProxyOptions {
  readonly clock: VirtualTime;
  readonly clients: VirtualClients;
  /** Lists the nodes that can respond, which are those that are not down or frozen and whose disk has not failed. */
  readonly listWorkingNodes: () => readonly NodeSummary[];
  /** Whether no node is running. Requests and watches then fail instead of waiting for a leader. */
  readonly isDown: () => boolean;
  /** Whether all nodes have lost their data, so that the revisions will start over. */
  readonly isWiped: () => boolean;
  /** Begins a backup at a node. It returns undefined if the node is down. */
  readonly openBackup: (node: number) => Backup | undefined;
  readonly onClientRequest: ClientRequestListener;
}

interface PendingRequest {
  readonly request: Request;
  readonly onReply: (reply: Reply) => void;
  readonly deadlineMs: number;
  /** The attempt that is waiting for a response, if there is one. */
  attempt: { readonly node: number; readonly abandon: () => void } | undefined;
  /** Whether an earlier attempt may have taken effect. */
  mayHaveHappened: boolean;
}

interface OpenWatch {
  readonly request: WatchRequest;
  readonly onEvent: (event: WatchEvent) => void;
  /** The node that serves the watch, or 0 while the watch waits for a leader. */
  node: number;
  nodeWatch: Watch;
  /** The listener has received all changes up to this position. It is undefined until the watch has begun. */
  position: HistoryPosition | undefined;
  /**
   * Whether the listener is ready for the next event. After a batch of changes it is not ready until it calls
   * `requestMore`.
   */
  isListenerReady: boolean;
}

export class ClusterProxy implements NodeService {
  readonly #options: ProxyOptions;
  // The real cluster id and session ids are derived from the seed, which keeps the run repeatable. Clients see random
  // ids instead, so that they cannot confuse two stores that have the same seed.
  readonly #clusterId: string = crypto.randomUUID();
  readonly #sessionIdOffset: number = generateSessionId(new Random(crypto.randomUUID()), 'client');
  /**
   * The proxy adds this session to writes that have no session, so that they can be retried at the next leader and
   * still take effect only once.
   */
  readonly #session: ProxySession = new ProxySession((...write) => this.#enqueue(...write), OPEN_SESSION);
  /** This set needs no limit of its own, because the server's memory budget bounds the number of pending requests. */
  readonly #pendingRequests: Set<PendingRequest> = new Set();
  readonly #watches: Set<OpenWatch> = new Set();
  #stopTimer: (() => void) | undefined;
  /** The summary of the node that was selected last. */
  #lastSummary = { id: 0, term: 0, revision: 0, compactedRevision: 0 };
  /** The highest revision that any selected node has reported. A new leader may briefly report a lower one. */
  #highestRevision = 0;
  /** The current leader, or 0 if there is none. */
  #leader = 0;
  #gracePeriodEndMs = 0;

  constructor(options: ProxyOptions) {
    this.#options = options;
    this.rerouteToLeader();
  }

  get summary(): NodeSummary {
    this.#selectNode();
    const leader = this.#leader === 0 && !this.#isInGracePeriod ? 0 : this.#lastSummary.id;
    const watchCount = this.#watches.size;
    // The grace period has already outlasted an election.
    const leadership = { leader, hasJustLostLeader: false };
    return {
      ...this.#lastSummary,
      cluster: this.#clusterId,
      ...leadership,
      revision: this.#highestRevision,
      watchCount,
    };
  }

  submit(request: Request, options: SubmitOptions, onReply: (reply: Reply) => void): void {
    this.#options.clock.admitRequest(() => this.#accept(request, options, onReply));
  }

  #accept(clientRequest: Request, options: SubmitOptions, onReply: (reply: Reply) => void): void {
    const request = this.#restoreRealSessionId(clientRequest);
    const recordReply = this.#options.onClientRequest(request);
    const recordAndReply = (reply: Reply): void => {
      recordReply(reply);
      onReply(this.#toClientIds(reply));
    };
    if (request.kind === 'write' && canAddSession(request.command)) {
      this.#session.submit(request, options, recordAndReply);
    } else {
      this.#enqueue(request, options, recordAndReply);
    }
  }

  /** Opens a watch. Unlike a watch on a single node, it stays open while there is no leader, as in etcd. */
  watch(request: WatchRequest, _options: SubmitOptions, onEvent: (event: WatchEvent) => void): Watch {
    const nodeWatch = ENDED_WATCH;
    const watch: OpenWatch = { request, onEvent, node: 0, nodeWatch, position: undefined, isListenerReady: true };
    this.#watches.add(watch);
    if (this.#options.isDown()) this.rerouteToLeader();
    else this.#attach(watch, this.#selectNode());

    return {
      get revision() {
        return watch.node === 0 ? (watch.position?.after ?? request.after ?? 0) : watch.nodeWatch.revision;
      },
      requestMore: (from) => {
        if (watch.isListenerReady || !this.#watches.has(watch)) return;
        watch.isListenerReady = true;
        watch.position = from ?? watch.position;
        if (watch.node === 0) this.#attach(watch, this.#selectNode());
        else watch.nodeWatch.requestMore(from);
      },
      cancel: () => {
        this.#watches.delete(watch);
        watch.nodeWatch.cancel();
      },
    };
  }

  /** Like a watch, a backup only reads the state of a node, so it is not an action of the run. */
  openBackup(): Backup {
    const node = this.#selectNode();
    const backup = node === 0 ? undefined : this.#options.openBackup(node);
    return backup ?? { next: () => ALL_DOWN_REPLY, close: () => undefined };
  }

  /** Moves requests and watches to the leader. It must be called after each event of the cluster. */
  rerouteToLeader(): void {
    const { clock, isDown, isWiped } = this.#options;
    // The last event of an outage is a restart, which an election follows.
    if (isDown()) this.#gracePeriodEndMs = clock.nowMs() + ELECTION_GRACE_MS;
    if (isWiped()) this.#highestRevision = 0;
    this.#selectNode();
    if (this.#pendingRequests.size + this.#watches.size === 0) return;
    // The cluster may emit an event while a node is in the middle of an event loop iteration. No request can be sent
    // then, so the rerouting is deferred.
    clock.runClientCode(() =>
      clock.runSoon(() => {
        this.#retry();
        if (isDown()) for (const watch of this.#watches) if (this.#watches.delete(watch)) watch.onEvent(ALL_DOWN_REPLY);
        const leader = this.#leader;
        for (const watch of this.#watches) if (leader !== 0 && watch.node !== leader) this.#attach(watch, leader);
      }),
    );
  }

  get #isInGracePeriod(): boolean {
    return this.#options.clock.nowMs() < this.#gracePeriodEndMs;
  }

  /** Returns the leader of the highest term, or else the node with the newest data. Returns 0 if no node works. */
  #selectNode(): number {
    const { clock, listWorkingNodes } = this.#options;
    const [bestNode] = listWorkingNodes().toSorted(
      (a, b) => getLeaderTerm(b) - getLeaderTerm(a) || b.revision - a.revision,
    );
    const leader = bestNode !== undefined && bestNode.leader === bestNode.id ? bestNode.id : 0;
    if (leader !== this.#leader) this.#gracePeriodEndMs = clock.nowMs() + ELECTION_GRACE_MS;
    this.#leader = leader;
    this.#lastSummary = bestNode ?? this.#lastSummary;
    this.#highestRevision = Math.max(this.#highestRevision, bestNode?.revision ?? 0);
    return bestNode?.id ?? 0;
  }

  #enqueue(request: Request, { timeoutMs = TIMEOUT_MS }: SubmitOptions, onReply: (reply: Reply) => void): void {
    const { clock } = this.#options;
    const deadlineMs = clock.nowMs() + Math.min(timeoutMs, TIMEOUT_MS);
    const pending: PendingRequest = { request, onReply, deadlineMs, attempt: undefined, mayHaveHappened: false };
    this.#pendingRequests.add(pending);
    this.#stopTimer ??= clock.runEvery(RETRY_MS, () => this.#retry());
    this.#send(pending, this.#selectNode());
  }

  #retry(): void {
    const node = this.#selectNode();
    for (const pending of this.#pendingRequests) {
      const isPastDeadline = this.#options.clock.nowMs() >= pending.deadlineMs;
      const { attempt, request } = pending;
      const target = canServeLocally(request) ? node : this.#leader;
      if (attempt !== undefined && (isPastDeadline || (attempt.node !== target && isRetryable(request)))) {
        attempt.abandon();
        pending.attempt = undefined;
        pending.mayHaveHappened = true;
      }
      if (isPastDeadline) this.#finish(pending, this.#leader === 0 ? NO_LEADER : TIMED_OUT);
      else if (pending.attempt === undefined) this.#send(pending, node);
    }
  }

  /** Sends the request to the node, unless the request has to wait for a leader. */
  #send(pending: PendingRequest, node: number): void {
    const { request } = pending;
    if (this.#options.isDown()) return this.#finish(pending, ALL_DOWN_REPLY);
    if (canServeLocally(request)) {
      if (this.#isInGracePeriod && (this.#leader === 0 || this.#lastSummary.revision < this.#highestRevision)) return;
      if (node === 0) return this.#finish(pending, ALL_DOWN_REPLY);
    } else if (this.#leader === 0) {
      return;
    }

    const onResponse = (response: ClientResponse): void => {
      const reply = response === 'lost' ? NODE_CRASHED_REPLY : response;
      pending.attempt = undefined;
      if (reply.kind !== 'error' || !RETRYABLE_CODES.has(reply.code) || !isRetryable(request)) {
        return this.#finish(pending, reply);
      }
      if (canServeLocally(request) && !this.#isInGracePeriod) return this.#finish(pending, reply);
      pending.mayHaveHappened ||= reply.code === 'unknown';
    };

    const abandon = this.#options.clients.submit(node, request, { forward: true }, onResponse);
    pending.attempt = { node, abandon };
  }

  #finish(pending: PendingRequest, reply: Reply): void {
    this.#pendingRequests.delete(pending);
    if (this.#pendingRequests.size === 0) {
      this.#stopTimer?.();
      this.#stopTimer = undefined;
    }
    const { request, mayHaveHappened, onReply } = pending;
    onReply(reply.kind === 'error' ? createFinalError(reply, request, mayHaveHappened) : reply);
  }

  /**
   * Resumes a watch on a node, from the position that the watch has reached. If the listener is not ready, the watch
   * stays detached until the listener calls `requestMore`.
   */
  #attach(watch: OpenWatch, node: number): void {
    detach(watch);
    if (node === 0 || !watch.isListenerReady) return;
    watch.node = node;
    watch.nodeWatch = this.#options.clients.watch(
      node,
      { ...watch.request, ...watch.position },
      (event) => this.#deliver(watch, event),
      (read, done) => this.#enqueue(read, { forward: true }, done),
    );
  }

  #deliver(watch: OpenWatch, event: WatchEvent): void {
    if (event.kind === 'error' && event.code !== 'overloaded') return detach(watch);
    if (event.kind === 'started') {
      if (watch.position !== undefined) return;
      const { after = event.revision, skip = 0 } = watch.request;
      watch.position = { after, skip };
    } else if (event.kind === 'changes') {
      watch.position = { after: event.revision, skip: event.skip ?? 0 };
      watch.isListenerReady = false;
    } else {
      this.#watches.delete(watch);
    }
    watch.onEvent(event);
  }

  /** Replaces the real cluster id and session ids in a response with the random ones that clients see. */
  #toClientIds(reply: Reply): Reply {
    if (reply.kind === 'session') return { ...reply, id: shiftSessionId(reply.id, this.#sessionIdOffset) };
    if (reply.kind !== 'status') return reply;
    // A follower may still believe in a leader that is gone.
    const leader = this.#leader === 0 ? undefined : reply.status.leader;
    return { ...reply, status: { ...reply.status, cluster: this.#clusterId, leader } };
  }

  /** Converts the session id that a client has sent back to the real one. */
  #restoreRealSessionId(request: Request): Request {
    if (request.kind !== 'write' || canAddSession(request.command)) return request;
    const tag = decodeWriteOperation(request)?.session;
    if (tag === undefined) return request;
    const command = Uint8Array.from(request.command);
    writeSession(command, { ...tag, id: shiftSessionId(tag.id, -this.#sessionIdOffset) });
    return { kind: 'write', command };
  }
}

/** Returns the term in which a node believes it is the leader, or 0 if it does not. */
function getLeaderTerm({ id, leader, term }: NodeSummary): number {
  return leader === id ? term : 0;
}

/** Whether a node can respond to this request from its own state, without the leader. */
function canServeLocally(request: Request): boolean {
  if (request.kind === 'query') return request.serializable === true;
  return request.kind === 'status' || request.kind === 'ready';
}

/**
 * Detaches a watch from its node. An idle watch advances without events, so its position is first updated from the
 * node. Otherwise it would resume at the revision of its last event, which may be compacted by now.
 */
function detach(watch: OpenWatch): void {
  const { nodeWatch, position } = watch;
  if (position !== undefined && nodeWatch.revision > position.after) {
    watch.position = { after: nodeWatch.revision, skip: 0 };
  }
  nodeWatch.cancel();
  watch.nodeWatch = ENDED_WATCH;
  watch.node = 0;
}

/**
 * Shifts a client session id, and wraps around within the range of such ids, which begins at 1. Other ids are
 * unchanged.
 */
function shiftSessionId(id: number, shift: number): number {
  const idCount = CLIENT_SESSION_IDS_END - 1;
  return id > idCount ? id : 1 + ((id - 1 + shift + idCount) % idCount);
}
