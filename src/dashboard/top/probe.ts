/** Asks one endpoint for its status, again and again. It can send nothing but status requests and local reads. */

import { GrpcConnection, MaybeEtcdError } from '../../client/grpc-connection.ts';
import { ResponseTimeoutError } from '../../client/node-connection.ts';
import { limitText } from '../../client/status-document.ts';
import type { AttemptOutcome } from '../../client/transport.ts';
import type { PageQuery, PageResult } from '../../kv/operation.ts';
import { CorruptionError, getErrorMessage, PermanentError } from '../../lib/errors.ts';
import { type Address, describeConnectFailure } from '../../net/address.ts';
import type { Request } from '../../net/protocol.ts';
import type { Certificates } from '../../net/tls/tls.ts';
import { parseStatus, type RemoteStatus } from './status.ts';

const POLL_MS = 250;
/** A node counts as silent after this time. Its connection is kept longer, so that a frozen node gets few new ones. */
const SILENT_MS = 1000;
const CONNECTION_TIMEOUT_MS = 3000;
const SILENCE: Failure = { reason: 'silence', isPermanent: false };

/** Why an endpoint gives no status. `reason` is not yet safe to print. */
export interface Failure {
  readonly reason: string;
  /** Whether waiting does not help, as when another program listens there. */
  readonly isPermanent: boolean;
  /** Whether the program there speaks gRPC, but is no node of this store. */
  readonly mayBeEtcd?: boolean;
}

/** What is known about an endpoint. Both fields are undefined until the first request has ended. */
export interface ProbeState {
  /** The last valid answer, however old. */
  readonly status: RemoteStatus | undefined;
  /** This is undefined while the endpoint answers. */
  readonly failure: Failure | undefined;
}

export type ReadCertificates = (() => Certificates) | undefined;

export class Probe implements ProbeState {
  status: RemoteStatus | undefined;
  failure: Failure | undefined;
  /** Keys have a connection of their own, so that large values do not make a node seem silent. */
  readonly #keyChannel: Channel;
  readonly #statusChannel: Channel;
  readonly #onChange: () => void;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(address: Address, readCertificates: ReadCertificates, onChange: () => void) {
    this.#keyChannel = new Channel(address, readCertificates);
    this.#statusChannel = new Channel(address, readCertificates);
    this.#onChange = onChange;
    void this.#poll();
  }

  /** Reads from the node's own state, without the leader. Returns undefined if the node gives no page. */
  async readPage(query: PageQuery): Promise<PageResult | undefined> {
    if (this.#isClosed) return undefined;
    const outcome = await this.#keyChannel.send({ kind: 'query', query, serializable: true });
    const response = outcome.kind === 'responded' ? outcome.response : undefined;
    return response?.kind === 'read' && response.result.kind === 'page' ? response.result : undefined;
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#keyChannel.disconnect();
    this.#statusChannel.disconnect();
  }

  async #poll(): Promise<void> {
    const outcome = await this.#requestStatus();
    if (this.#isClosed) return;

    const result = interpretOutcome(outcome);
    if ('reason' in result) {
      this.#fail(result);
    } else {
      this.status = result;
      this.failure = undefined;
      this.#onChange();
    }

    // All probes ask at the same moments, so that the answers of the nodes fit together.
    if (!this.#isClosed) this.#timer = setTimeout(() => void this.#poll(), POLL_MS - (performance.now() % POLL_MS));
  }

  async #requestStatus(): Promise<AttemptOutcome> {
    let isWaiting = true;
    const reportSilence = (): void => {
      if (isWaiting && this.failure === undefined) this.#fail(SILENCE);
    };
    // If this process was stalled, the answer may have arrived already: Node.js runs timers before it reads input.
    const silenceTimer = setTimeout(() => setImmediate(reportSilence), SILENT_MS);

    let outcome = await this.#statusChannel.send({ kind: 'status' });
    // The end of one connection says little about a node, so a new connection gets the last word.
    const hasJustFailed = outcome.kind !== 'responded' && this.failure === undefined && this.status !== undefined;
    if (hasJustFailed && !this.#isClosed) outcome = await this.#statusChannel.send({ kind: 'status' });

    isWaiting = false;
    clearTimeout(silenceTimer);
    return outcome;
  }

  #fail(failure: Failure): void {
    this.failure = { ...failure, reason: limitText(failure.reason) };
    // A pending read would hold up the keys of the other replicas.
    this.#keyChannel.disconnect();
    this.#onChange();
  }
}

function interpretOutcome(outcome: AttemptOutcome): RemoteStatus | Failure {
  if (outcome.kind !== 'responded') {
    const { cause } = outcome;
    if (cause instanceof ResponseTimeoutError) return SILENCE;
    const reason = describeConnectFailure(cause) ?? getErrorMessage(cause);
    return { reason, isPermanent: cause instanceof PermanentError, mayBeEtcd: cause instanceof MaybeEtcdError };
  }

  const { response } = outcome;
  if (response.kind === 'error') return { reason: response.message, isPermanent: false };
  if (response.kind !== 'document') return { reason: 'its response is no status', isPermanent: true };
  try {
    return parseStatus(response.document);
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    return { reason: `invalid response: ${error.message}`, isPermanent: true };
  }
}

/** A connection that is opened anew when it is needed. */
class Channel {
  readonly #address: Address;
  readonly #readCertificates: ReadCertificates;
  readonly #resolvers = new Map<number, (outcome: AttemptOutcome) => void>();
  #connection: GrpcConnection | undefined;
  #lastId = 0;

  constructor(address: Address, readCertificates: ReadCertificates) {
    this.#address = address;
    this.#readCertificates = readCertificates;
  }

  send(request: Request): Promise<AttemptOutcome> {
    const id = ++this.#lastId;
    const connection = (this.#connection ??= this.#connect());
    return new Promise((resolve) => {
      this.#resolvers.set(id, resolve);
      connection.send([{ id, request }]);
    });
  }

  disconnect(): void {
    this.#connection?.close(new Error('the connection was closed'));
  }

  #connect(): GrpcConnection {
    return new GrpcConnection({
      address: this.#address,
      expectedCluster: undefined,
      certificates: this.#readCertificates?.(),
      responseTimeoutMs: CONNECTION_TIMEOUT_MS,
      onOutcome: (id, outcome) => {
        this.#resolvers.get(id)?.(outcome);
        this.#resolvers.delete(id);
      },
      onClosed: () => (this.#connection = undefined),
    });
  }
}
