/** The interface between the remote transport and each of its connections, whatever their protocol. */

import { PermanentError } from '../lib/errors.ts';
import type { Address } from '../net/address.ts';
import type { ErrorReply, WatchEvent, WatchRequest } from '../net/protocol.ts';
import type { Certificates } from '../net/tls/tls.ts';
import type { Attempt, AttemptOutcome, TransportWatch } from './transport.ts';

/** A connection starts connecting when it is created, and closes for good at the first failure. It never retries. */
export interface NodeConnection {
  readonly watchCount: number;
  send(attempts: readonly Attempt[]): void;
  /** Returns whether a request is queued or in flight. */
  has(id: number): boolean;
  /** Abandons a request. @returns whether it was sent */
  forget(id: number): boolean;
  /** See `ClientTransport.watch`. */
  watch(request: WatchRequest, onEvent: (event: WatchEvent) => void): TransportWatch;
  /**
   * Ends the watches, and the reads and writes that may safely be sent to another node. All other requests keep
   * waiting, because only this node can tell their outcome. etcd needs no such method, since a member without a leader
   * rejects calls at once.
   */
  release?(): void;
  /**
   * Ends the requests in flight as `lost`, the queued ones as `unsent`, and the watches with `watchError`. It is
   * idempotent.
   */
  close(reason: Error, watchError?: ErrorReply): void;
}

/** The cluster that a client first connected to. The client accepts no other. */
interface ExpectedCluster {
  readonly cluster: string;
  /** The error message for a node of another cluster. */
  readonly mismatchMessage: string;
}

export interface ConnectionOptions {
  readonly address: Address;
  /** If this is undefined, a node of any cluster is accepted. */
  readonly expectedCluster: ExpectedCluster | undefined;
  /** If this is undefined, the connection does not use TLS. */
  readonly certificates: Certificates | undefined;
  /** The timeout for connecting, and for the gap between two responses while requests are pending. */
  readonly responseTimeoutMs: number;
  /** Called once for each request, unless {@link NodeConnection.forget} was called for it. */
  readonly onOutcome: (id: number, outcome: AttemptOutcome) => void;
  /** Called once, when the connection has failed or ended. */
  readonly onClosed: (reason: Error) => void;
}

export type ConnectionFactory = (options: ConnectionOptions) => NodeConnection;

/**
 * The server at this address is another program, or a version that this client does not understand. Waiting does not
 * help.
 */
export class WrongProtocolError extends PermanentError {}

/**
 * The node has closed the connection right after the TLS handshake, which is how it rejects a client's certificate. A
 * node that is stopping may do the same, so another attempt may succeed.
 */
export class CertificateRejectedError extends Error {}

/** The node did not respond in time. */
export class ResponseTimeoutError extends Error {}

/** Returns whether an error shows that the client and the store are not set up to work together. */
export function isMisconfiguration(error: unknown): boolean {
  return error instanceof PermanentError || error instanceof CertificateRejectedError;
}
