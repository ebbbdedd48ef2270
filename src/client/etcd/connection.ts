/** One connection to an etcd member, which makes a gRPC call for each request. It never retries. */

import { OxideError } from '../../lib/errors.ts';
import { InFlightMap } from '../../lib/in-flight.ts';
import { STATUS_CODES } from '../../net/grpc/etcd-errors.ts';
import type { CallFailure } from '../../net/grpc/grpc-call.ts';
import { type ErrorReply, type WatchEvent, type WatchRequest, createErrorReply } from '../../net/protocol.ts';
import { GrpcSocket } from '../grpc-socket.ts';
import {
  type ConnectionOptions,
  WrongProtocolError,
  type NodeConnection,
  ResponseTimeoutError,
} from '../node-connection.ts';
import { getClusterName } from '../status-document.ts';
import type { Attempt, AttemptOutcome, TransportWatch } from '../transport.ts';
import { EtcdCalls, type Credentials } from './calls.ts';
import { isLoginRejected, isPermissionDenied } from './failures.ts';
import { EtcdRequests, fetchEtcdStatus } from './requests.ts';
import { isProxyStatus } from './status.ts';
import { EtcdWatches } from './watches.ts';

const NODE_UNREACHABLE = createErrorReply('unavailable', 'The node does not answer');

export class EtcdConnection implements NodeConnection {
  readonly #options: ConnectionOptions;
  readonly #socket: GrpcSocket;
  readonly #watches: EtcdWatches;
  #calls: EtcdCalls | undefined;
  /** Undefined until the handshake has completed. */
  #requests: EtcdRequests | undefined;
  /** The attempts that are waiting for the handshake to complete. */
  #queuedAttempts: Attempt[] = [];
  /** The requests that were sent and have no response yet. */
  readonly #sentRequests: InFlightMap<true> = new InFlightMap();
  #closeReason: Error | undefined;
  /** The error with which all watches end when the connection closes. */
  #watchError: ErrorReply = NODE_UNREACHABLE;

  /** @param credentials undefined if etcd has authentication disabled, or if a client certificate names the user */
  constructor(options: ConnectionOptions, credentials?: Credentials) {
    this.#options = options;
    this.#watches = new EtcdWatches(() => (this.#requests ? this.#calls : undefined));
    this.#socket = new GrpcSocket(options, {
      onReady: (http2) => {
        this.#calls = new EtcdCalls(http2, credentials, this.#socket);
        void this.#performHandshake(this.#calls);
      },
      onOtherProtocol: () => undefined,
      onClosed: (reason) => this.#handleClose(this.#addQuorumHint(reason)),
    });
  }

  get watchCount(): number {
    return this.#watches.size;
  }

  send(attempts: readonly Attempt[]): void {
    for (const attempt of attempts) {
      if (this.#closeReason !== undefined) {
        this.#options.onOutcome(attempt.id, { kind: 'unsent', cause: this.#closeReason });
      } else if (this.#requests !== undefined) {
        void this.#executeAttempt(this.#requests, attempt);
      } else {
        this.#queuedAttempts.push(attempt);
      }
    }
  }

  has(id: number): boolean {
    return this.#sentRequests.has(id) || this.#queuedAttempts.some((attempt) => attempt.id === id);
  }

  forget(id: number): boolean {
    if (this.#sentRequests.delete(id)) return true;
    this.#queuedAttempts = this.#queuedAttempts.filter((attempt) => attempt.id !== id);
    return false;
  }

  watch(request: WatchRequest, onEvent: (event: WatchEvent) => void): TransportWatch {
    return this.#watches.add(request, onEvent);
  }

  close(reason: Error, watchError?: ErrorReply): void {
    if (watchError !== undefined) this.#watchError = watchError;
    this.#socket.close(reason);
  }

  /**
   * Adds a hint to a timeout error that occurs during the handshake. etcd does not respond until it has elected its
   * first leader, so the likely cause is that it has no quorum.
   */
  #addQuorumHint(reason: Error): Error {
    if (!(reason instanceof ResponseTimeoutError) || this.#requests !== undefined) return reason;
    return new ResponseTimeoutError(`${reason.message}: is a majority of the etcd members running?`);
  }

  #handleClose(reason: Error): void {
    this.#closeReason = reason;
    this.#calls?.close();
    this.#options.onClosed(reason);
    const sentRequests = [...this.#sentRequests];
    const queuedAttempts = this.#queuedAttempts;
    this.#queuedAttempts = [];
    for (const [id] of sentRequests) this.#reportOutcome(id, { kind: 'lost', cause: reason });
    for (const { id } of queuedAttempts) this.#options.onOutcome(id, { kind: 'unsent', cause: reason });
    this.#watches.endAll(this.#watchError);
  }

  /**
   * Authenticates, and checks that the member belongs to the expected cluster. No other request is sent before that.
   */
  async #performHandshake(calls: EtcdCalls): Promise<void> {
    const tokenResult = await calls.renewToken();
    if (tokenResult.kind === 'failed' && isLoginRejected(tokenResult)) {
      return this.close(new WrongProtocolError('it does not accept this user and password'));
    }
    const status = await fetchEtcdStatus(calls);
    if (status.kind === 'failed') return this.close(toHandshakeError(status));
    if (status.kind !== 'responded') return this.close(new Error('it closed the connection without a response'));
    const { expectedCluster } = this.#options;
    if (expectedCluster !== undefined && getClusterName(status.response) !== expectedCluster.cluster) {
      return this.close(new OxideError('other_cluster', expectedCluster.mismatchMessage));
    }
    this.#requests = new EtcdRequests(calls);
    const queuedAttempts = this.#queuedAttempts;
    this.#queuedAttempts = [];
    this.send(queuedAttempts);
    this.#watches.openPendingWatches(isProxyStatus(status.response));
  }

  async #executeAttempt(requests: EtcdRequests, { id, request }: Attempt): Promise<void> {
    this.#sentRequests.set(id, true);
    try {
      this.#reportOutcome(id, await requests.execute(request));
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      this.#reportOutcome(id, { kind: 'responded', response: createErrorReply(error.code, error.message) });
    }
  }

  /** Reports the outcome of a request, unless the request was abandoned. */
  #reportOutcome(id: number, outcome: AttemptOutcome): void {
    if (this.#sentRequests.delete(id)) this.#options.onOutcome(id, outcome);
  }
}

function toHandshakeError(failure: CallFailure): Error {
  // See https://github.com/etcd-io/etcd/issues/21663.
  if (isPermissionDenied(failure)) {
    return new WrongProtocolError(
      'this version of etcd tells its status only to users with the role root, so no other user can connect',
    );
  }

  const { code, message } = failure;
  return code === STATUS_CODES.unimplemented.grpc
    ? new WrongProtocolError(`another program listens there, which answers "${message}"`)
    : new Error(message);
}
