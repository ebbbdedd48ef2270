/**
 * The link to nodes in other processes, over a connection to each: tries endpoints in turn, follows hints to the leader, and
 * asks for the members now and then, so that it finds the cluster even when all endpoints it was given have been replaced.
 */
import { clearTimeout, setTimeout } from 'node:timers';
import { at, defined } from '../lib/assert.ts';
import { OxideError, codeOf, messageOf } from '../lib/errors.ts';
import { addressFrom, addressOf, connectFailure } from '../net/address.ts';
import { ENDED_WATCH, type WatchEvent, type WatchRequest, failed } from '../net/protocol.ts';
import { WORLD_CLOCK, pause } from './clock.ts';
import { type Certificates, TlsError } from '../net/tls.ts';
import type { Answer, Attempt, Ending, Link, LinkListener, LinkWatch } from './link.ts';
import { ForeignError, type NodeConnection, type OpenConnection, SilenceError } from './node-connection.ts';
import { type StatusDocument, clusterIn, differentClustersText, membersIn } from './status-document.ts';
import { TalkConnection } from './grpc-connection.ts';

/** Hints followed without backoff: nodes may point at each other until there is a leader. */
const HOPS_MAX = 3;
/**
 * How long a node may be silent before another is tried, unless all requests end earlier. It doubles while all nodes are silent,
 * since they may be overloaded.
 */
const SILENCE_MS_MIN = 2000;
const SILENCE_MS_MAX = 8000;
const CONNECTIONS_MAX = 16;
/** Requests in flight: as many as a server takes from one connection. The others wait in the client. */
const SENT_MAX = 256;
/** Between two attempts to reach a store that is not up yet. */
const OPEN_PAUSE_MS = 100;
/** How long to wait for the other endpoints once one has answered: a machine that is off never does. */
const OTHERS_MS = 100;
/** Between two requests for the members; it doubles each time, and starts over after a failure. */
const LEARN_MS_MIN = 500;
const LEARN_MS_MAX = 8000;
/** The id of the link's own `Status` requests. Those of clients count from 1. */
const LEARN_ID = 0;

const CLOSED = failed('closed', 'The client was closed');

/** The first answer of a given endpoint, or why it cannot be used. */
type Probe =
  | { readonly endpoint: string; readonly status: StatusDocument }
  | { readonly endpoint: string; readonly failure: Error };

export class RemoteLink implements Link {
  hasLeader = true;
  readonly inFlightMax: number = SENT_MAX;
  readonly #given: readonly string[];
  /** The last known members, then the other endpoints that were given. */
  #endpoints: readonly string[];
  readonly #connections = new Map<string, NodeConnection>();
  #listener: LinkListener | undefined;
  /** Where the next request goes. */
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
  /** Called with the result of each probe, while this link opens. */
  #probed: ((endpoint: string, ending: Ending) => void) | undefined;

  /**
   * @param endpoints `host:port` each, at least one
   * @param timeoutMs the timeout of requests
   * @param certificates for TLS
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
   * Connects to the first endpoint whose node knows the leader, trying for `waitMs` (0: each endpoint once). A node that has just
   * started knows the other members only once it knows the leader. After `waitMs` any node will do. No effect on an open link.
   *
   * @throws OxideError `unavailable` when no node answers, `other_cluster` when two nodes belong to different clusters
   */
  async open(waitMs: number): Promise<void> {
    if (this.#learnTimer !== undefined) return;
    const untilMs = WORLD_CLOCK.nowMs() + waitMs;
    for (;;) {
      const probes = await this.#probeAll();
      const failures = probes.flatMap((each) => ('failure' in each ? [each.failure] : []));
      const mismatch = failures.find((failure) => codeOf(failure) === 'other_cluster');
      if (mismatch !== undefined) throw mismatch;
      // Waiting for other programs or certificates would not help.
      const isHopeless = failures.filter(isLasting).length === this.#given.length;
      const isOver = isHopeless || WORLD_CLOCK.nowMs() + OPEN_PAUSE_MS > untilMs;
      const found = probes.find(knowsLeader) ?? (isOver ? probes.find(isNode) : undefined);
      if (found !== undefined) return this.#settleAt(found.endpoint, knowsLeader(found));
      const cause = failures.at(-1);
      if (isOver)
        throw new OxideError(
          'unavailable',
          `Cannot reach ${this.#given.join(', ')}: ${connectFailure(cause) ?? messageOf(cause)}`,
          { cause },
        );
      await pause(WORLD_CLOCK, OPEN_PAUSE_MS);
    }
  }

  #settleAt(endpoint: string, hasLeader: boolean): void {
    this.#target = endpoint;
    this.hasLeader = hasLeader;
    // They were opened before the cluster was known: later ones begin with its name.
    for (const [other, connection] of this.#connections)
      if (other !== endpoint) connection.close(new Error('another node was chosen'));
    this.#learnIn(LEARN_MS_MIN);
  }

  /** Probes all given endpoints at once; the results are in their order. Silent ones are left out once another knows the leader. */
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

  /** An open port may belong to another program: only a node answers `Status`. */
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

  /** The error message if an endpoint is not of this client's cluster. */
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
    // It is in one of them at most.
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

  /** Requests the members from the current target, again and again, and probes the nodes that serve watches. */
  #learnIn(ms: number): void {
    clearTimeout(this.#learnTimer);
    if (this.#isClosed) return;
    this.#learnMs = ms;
    this.#learnTimer = setTimeout(() => {
      // A watch may be silent for long: only the answer to another request shows that its node is alive.
      for (const [endpoint, { watchCount }] of Array.from(this.#connections))
        if (watchCount > 0 && endpoint !== this.#target) this.#askStatus(endpoint);
      this.#askStatus(this.#target);
      this.#learnIn(Math.min(2 * ms, LEARN_MS_MAX));
    }, ms).unref();
  }

  #askStatus(endpoint: string): void {
    const connection = this.#connection(endpoint);
    // Not while the last one is unanswered: both have the same id.
    if (!connection.has(LEARN_ID)) connection.send([{ id: LEARN_ID, request: { kind: 'status' } }]);
  }

  /** Takes the members out of a status. @param endpoint from which it came */
  #learn(endpoint: string, answer: Answer): void {
    if (answer.kind !== 'document') return;
    const { document } = answer;
    this.hasLeader = document['leader'] !== null;
    this.#cluster ??= { endpoint, name: clusterIn(document) };
    const members = membersIn(document)
      .filter(({ client }) => addressOf(client) !== undefined)
      .map(({ client }) => addressFrom(endpoint, client));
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

  /** Chooses another target after `endpoint` failed. @returns whether the new target is the leader by a hint, to be tried at once */
  #turnAway(endpoint: string, ending: Ending): boolean {
    if (this.#target !== endpoint) return false;
    if (this.#learnMs > LEARN_MS_MIN) this.#learnIn(LEARN_MS_MIN);
    const { leader } = ending.kind === 'answered' && ending.answer.kind === 'error' ? ending.answer : {};
    const hint = leader && addressFrom(endpoint, leader.client);
    if (hint !== undefined && hint !== endpoint && addressOf(hint) !== undefined) {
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
    // While it opens, each of those given has one.
    if (this.#probed === undefined && this.#connections.size >= CONNECTIONS_MAX) this.#closeOldest();
    const connection = this.#open({
      address: defined(addressOf(endpoint), 'checked endpoint'),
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

  /** Closes the oldest connection, of those without watches if there is one. */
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

/** Whether waiting does not help: another program listens there, or it wants other certificates. */
function isLasting(failure: Error): boolean {
  return failure instanceof ForeignError || failure instanceof TlsError;
}
