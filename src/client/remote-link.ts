/**
 * The transport to nodes in other processes, with one connection per node. It tries endpoints in turn and follows hints to the
 * leader. It also refreshes the member list periodically, so that it still finds the cluster when all initial endpoints have been
 * replaced.
 */
import { clearTimeout, setTimeout } from 'node:timers';
import { at, defined } from '../lib/assert.ts';
import { OxideError, getErrorCode, getErrorMessage } from '../lib/errors.ts';
import { resolveReportedAddress, tryParseAddress, describeConnectFailure } from '../net/address.ts';
import { ENDED_WATCH, type WatchEvent, type WatchRequest, createErrorReply } from '../net/protocol.ts';
import { WORLD_CLOCK, pause } from './clock.ts';
import { type Certificates, TlsError } from '../net/tls.ts';
import type { Answer, Attempt, Ending, Link, LinkListener, LinkWatch } from './link.ts';
import { ForeignError, type NodeConnection, type OpenConnection, SilenceError } from './node-connection.ts';
import { type StatusDocument, clusterIn, differentClustersText, membersIn } from './status-document.ts';
import { TalkConnection } from './grpc-connection.ts';

/** The number of leader hints that are followed without backoff. Nodes may point at each other until there is a leader. */
const HOPS_MAX = 3;
/**
 * How long a node may be silent before another is tried, unless the request timeout is shorter. The time doubles while all nodes
 * are silent, since they may be overloaded.
 */
const SILENCE_MS_MIN = 2000;
const SILENCE_MS_MAX = 8000;
const CONNECTIONS_MAX = 16;
/** The limit on requests in flight matches what a server accepts from one connection. Other requests wait in the client. */
const SENT_MAX = 256;
/** The delay between two attempts to reach a store that is not up yet. */
const OPEN_PAUSE_MS = 100;
/** How long to wait for the other endpoints once one has responded. A machine that is switched off never responds. */
const OTHERS_MS = 100;
/** The interval between refreshes of the member list doubles each time, and is reset after a failure. */
const LEARN_MS_MIN = 500;
const LEARN_MS_MAX = 8000;
/** The id of the transport's own `Status` requests. The dispatcher's ids start at 1. */
const LEARN_ID = 0;

const CLOSED = createErrorReply('closed', 'The client was closed');

/** The first response from an initial endpoint, or the reason why the endpoint cannot be used. */
type Probe =
  | { readonly endpoint: string; readonly status: StatusDocument }
  | { readonly endpoint: string; readonly failure: Error };

export class RemoteLink implements Link {
  hasLeader = true;
  readonly inFlightMax: number = SENT_MAX;
  readonly #given: readonly string[];
  /** The last known members, followed by the remaining initial endpoints. */
  #endpoints: readonly string[];
  readonly #connections = new Map<string, NodeConnection>();
  #listener: LinkListener | undefined;
  /** The endpoint that gets the next request. */
  #target: string;
  #hops = 0;
  readonly #timeoutMs: number;
  readonly #certificates: Certificates | undefined;
  readonly #open: OpenConnection;
  #silenceMs = SILENCE_MS_MIN;
  #learnMs = LEARN_MS_MIN;
  #learnTimer: NodeJS.Timeout | undefined;
  #isClosed = false;
  /** The name of the cluster, and the endpoint that reported it first. This client connects to no other cluster. */
  #cluster: { readonly endpoint: string; readonly name: string } | undefined;
  /** While {@link open} is probing, this is called with the result of each probe. */
  #probed: ((endpoint: string, ending: Ending) => void) | undefined;

  /**
   * @param endpoints at least one `host:port`
   * @param timeoutMs the timeout of requests
   * @param certificates enables TLS
   * @param open connects to a node
   */
  constructor(
    endpoints: readonly string[],
    timeoutMs: number,
    certificates?: Certificates,
    open: OpenConnection = (options) => new TalkConnection(options),
  ) {
    this.#open = open;
    this.#given = [...new Set(endpoints)];
    this.#timeoutMs = timeoutMs;
    this.#certificates = certificates;
    this.#endpoints = this.#given;
    this.#target = at(this.#given, 0);
  }

  /**
   * Connects to the first endpoint whose node knows the leader, because a node that has just started learns the members only from
   * the leader. After `waitMs`, any node is accepted; with 0, each endpoint is tried once. A second call has no effect.
   *
   * @throws OxideError `unavailable` when no node responds, `other_cluster` when two nodes belong to different clusters
   */
  async open(waitMs: number): Promise<void> {
    if (this.#learnTimer !== undefined) return;
    const untilMs = WORLD_CLOCK.nowMs() + waitMs;
    for (;;) {
      const probes = await this.#probeAll();
      const failures = probes.flatMap((each) => ('failure' in each ? [each.failure] : []));
      const mismatch = failures.find((failure) => getErrorCode(failure) === 'other_cluster');
      if (mismatch !== undefined) throw mismatch;
      // Waiting does not help if every endpoint is another program or fails the TLS handshake.
      const isHopeless = failures.filter(isLasting).length === this.#given.length;
      const isOver = isHopeless || WORLD_CLOCK.nowMs() + OPEN_PAUSE_MS > untilMs;
      const found = probes.find(knowsLeader) ?? (isOver ? probes.find(isNode) : undefined);
      if (found !== undefined) return this.#settleAt(found.endpoint, knowsLeader(found));
      const cause = failures.at(-1);
      if (isOver)
        throw new OxideError(
          'unavailable',
          `Cannot reach ${this.#given.join(', ')}: ${describeConnectFailure(cause) ?? getErrorMessage(cause)}`,
          { cause },
        );
      await pause(WORLD_CLOCK, OPEN_PAUSE_MS);
    }
  }

  #settleAt(endpoint: string, hasLeader: boolean): void {
    this.#target = endpoint;
    this.hasLeader = hasLeader;
    // The other connections were opened before the cluster was known. New ones send the cluster's name in their handshake.
    for (const [other, connection] of this.#connections)
      if (other !== endpoint) connection.close(new Error('another node was chosen'));
    this.#learnIn(LEARN_MS_MIN);
  }

  /**
   * Probes all initial endpoints at once, and returns the results in their order. Once one node knows the leader, silent
   * endpoints are left out.
   */
  #probeAll(): Promise<readonly Probe[]> {
    return new Promise((resolve) => {
      const probes = new Map<string, Probe>();
      let timer: NodeJS.Timeout | undefined;
      const end = (): void => {
        clearTimeout(timer);
        this.#probed = undefined;
        resolve(this.#given.flatMap((endpoint) => probes.get(endpoint) ?? []));
      };
      this.#probed = (endpoint, ending) => {
        const probe = this.#probeOf(endpoint, ending);
        probes.set(endpoint, probe);
        if (probes.size === this.#given.length) end();
        else if (knowsLeader(probe)) timer ??= setTimeout(end, OTHERS_MS);
      };
      for (const endpoint of this.#given) this.#askStatus(endpoint);
    });
  }

  /** Interprets the result of a probe. An open port may belong to another program, but only a node responds to `Status`. */
  #probeOf(endpoint: string, ending: Ending): Probe {
    if (ending.kind !== 'answered') return { endpoint, failure: ending.cause };
    const { answer } = ending;
    // A node rejects this request only if it requires TLS.
    if (answer.kind === 'error' && answer.code === 'bad_request')
      return { endpoint, failure: new TlsError(answer.message) };
    if (answer.kind !== 'document') return { endpoint, status: {} };
    const status = answer.document;
    return clusterIn(status) === this.#cluster?.name
      ? { endpoint, status }
      : { endpoint, failure: new OxideError('other_cluster', this.#mismatch(endpoint)) };
  }

  /** Returns the error message for an endpoint that does not belong to this client's cluster. */
  #mismatch(endpoint: string): string {
    const first = this.#cluster?.endpoint ?? endpoint;
    return first === endpoint
      ? `${endpoint} belongs to another cluster now`
      : differentClustersText(first, endpoint);
  }

  start(listener: LinkListener): void {
    this.#listener = listener;
  }

  send(attempts: readonly Attempt[]): void {
    this.#connection(this.#target).send(attempts);
  }

  forget(id: number): boolean {
    // At most one connection has the request.
    return [...this.#connections.values()].some((connection) => connection.forget(id));
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#learnTimer);
    const reason = new OxideError(CLOSED.code, CLOSED.message);
    for (const connection of this.#connections.values()) connection.close(reason, CLOSED);
  }

  watch(request: WatchRequest, onEvent: (event: WatchEvent) => void): LinkWatch {
    if (this.#isClosed) {
      onEvent(CLOSED);
      return ENDED_WATCH;
    }
    const endpoint = this.#target;
    return this.#connection(endpoint).watch(request, (event) => {
      if (event.kind === 'error') this.#turnAway(endpoint, { kind: 'answered', answer: event });
      onEvent(event);
    });
  }

  /** Schedules the periodic refresh of the member list, which also probes the nodes that serve watches. */
  #learnIn(ms: number): void {
    clearTimeout(this.#learnTimer);
    if (this.#isClosed) return;
    this.#learnMs = ms;
    this.#learnTimer = setTimeout(() => {
      // A watch may be silent for a long time, so only the response to another request shows that its node is alive.
      for (const [endpoint, { watchCount }] of Array.from(this.#connections))
        if (watchCount > 0 && endpoint !== this.#target) this.#askStatus(endpoint);
      this.#askStatus(this.#target);
      this.#learnIn(Math.min(2 * ms, LEARN_MS_MAX));
    }, ms).unref();
  }

  #askStatus(endpoint: string): void {
    const connection = this.#connection(endpoint);
    // All status requests have the same id, so only one may be in flight.
    if (!connection.has(LEARN_ID)) connection.send([{ id: LEARN_ID, request: { kind: 'status' } }]);
  }

  /** Updates the leader and the members from the status that `endpoint` has sent. */
  #learn(endpoint: string, answer: Answer): void {
    if (answer.kind !== 'document') return;
    const { document } = answer;
    this.hasLeader = document['leader'] !== null;
    this.#cluster ??= { endpoint, name: clusterIn(document) };
    const members = membersIn(document)
      .filter(({ client }) => tryParseAddress(client) !== undefined)
      .map(({ client }) => resolveReportedAddress(endpoint, client));
    if (members.length > 0) this.#endpoints = [...new Set([...members, ...this.#given])];
  }

  #ended(endpoint: string, id: number, ending: Ending): void {
    if (id === LEARN_ID) {
      if (ending.kind === 'answered') this.#learn(endpoint, ending.answer);
      else if (this.#probed === undefined) this.#turnAway(endpoint, ending);
      return this.#probed?.(endpoint, ending);
    }
    const isSuccess = ending.kind === 'answered' && ending.answer.kind !== 'error';
    if (isSuccess) {
      this.#hops = 0;
      this.#silenceMs = SILENCE_MS_MIN;
      this.hasLeader = true;
    }
    const isNews = !isSuccess && this.#turnAway(endpoint, ending);
    this.#listener?.ended(id, ending);
    if (isNews) this.#listener?.retryNow();
  }

  /**
   * Chooses another target after `endpoint` has failed. Returns true if the new target comes from a leader hint and should be
   * tried at once.
   */
  #turnAway(endpoint: string, ending: Ending): boolean {
    if (this.#target !== endpoint) return false;
    if (this.#learnMs > LEARN_MS_MIN) this.#learnIn(LEARN_MS_MIN);
    const { leader } = ending.kind === 'answered' && ending.answer.kind === 'error' ? ending.answer : {};
    const hint = leader && resolveReportedAddress(endpoint, leader.client);
    if (hint !== undefined && hint !== endpoint && tryParseAddress(hint) !== undefined) {
      this.#target = hint;
      this.#hops += 1;
      return this.#hops <= HOPS_MAX;
    }
    this.#target = at(this.#endpoints, (this.#endpoints.indexOf(endpoint) + 1) % this.#endpoints.length);
    return false;
  }

  #connection(endpoint: string): NodeConnection {
    const open = this.#connections.get(endpoint);
    if (open !== undefined) return open;
    // The limit does not apply during the initial probes, when every initial endpoint needs a connection.
    if (this.#probed === undefined && this.#connections.size >= CONNECTIONS_MAX) this.#closeOldest();
    const connection = this.#open({
      address: defined(tryParseAddress(endpoint), 'checked endpoint'),
      expected: this.#cluster && { cluster: this.#cluster.name, mismatch: this.#mismatch(endpoint) },
      certificates: this.#certificates,
      silenceMs: Math.min(this.#silenceMs, this.#timeoutMs),
      ended: (id, ending) => this.#ended(endpoint, id, ending),
      closed: (reason) => {
        if (reason instanceof SilenceError) this.#silenceMs = Math.min(2 * this.#silenceMs, SILENCE_MS_MAX);
        if (this.#connections.get(endpoint) === connection) this.#connections.delete(endpoint);
      },
    });
    this.#connections.set(endpoint, connection);
    return connection;
  }

  /** Closes the oldest connection, preferring one without watches. */
  #closeOldest(): void {
    const others = Array.from(this.#connections).filter(([endpoint]) => endpoint !== this.#target);
    const [, oldest] = others.find(([, { watchCount }]) => watchCount === 0) ?? others[0] ?? [];
    oldest?.close(new Error('too many connections'));
  }
}

function isNode(probe: Probe): boolean {
  return 'status' in probe;
}

function knowsLeader(probe: Probe): boolean {
  return 'status' in probe && probe.status['leader'] !== null;
}

/** Returns whether waiting would not help, because the server is another program or requires other certificates. */
function isLasting(failure: Error): boolean {
  return failure instanceof ForeignError || failure instanceof TlsError;
}
