/** The interface between a remote link and each of its connections, whatever their protocol. */
import type { Address } from '../net/address.ts';
import type { ErrorReply, WatchEvent, WatchRequest } from '../net/protocol.ts';
import type { Certificates } from '../net/tls.ts';
import type { Attempt, Ending, LinkWatch } from './link.ts';

/** Connects at once, and closes for good with the first failure. Never retries. */
export interface NodeConnection {
  readonly watchCount: number;
  send(attempts: readonly Attempt[]): void;
  /** Whether a request has no answer yet. */
  has(id: number): boolean;
  /** Gives up a request. @returns whether it was sent */
  forget(id: number): boolean;
  /** See `Link.watch`. */
  watch(request: WatchRequest, onEvent: (event: WatchEvent) => void): LinkWatch;
  /** Ends all requests: those that were sent are `lost`, the others `unsent`. Idempotent. @param why the error for watches */
  close(reason: Error, why?: ErrorReply): void;
}

/** The cluster that a client has connected to first: it accepts no other. */
export interface ExpectedCluster {
  readonly cluster: string;
  /** The error message for a node of another cluster. */
  readonly mismatch: string;
}

export interface ConnectionOptions {
  readonly address: Address;
  /** Undefined: accept a node of any cluster. */
  readonly expected: ExpectedCluster | undefined;
  /** See `dial`. */
  readonly certificates: Certificates | undefined;
  /** Timeout for connecting, and for the gap between two answers while requests are pending. */
  readonly silenceMs: number;
  /** Called once for each request that was not forgotten. */
  readonly ended: (id: number, ending: Ending) => void;
  /** Called once, when the connection has failed or ended. */
  readonly closed: (reason: Error) => void;
}

/** Opens a connection. */
export type OpenConnection = (options: ConnectionOptions) => NodeConnection;

/** Another program listens at this address, or a version that this client does not understand: waiting does not help. */
export class ForeignError extends Error {}

/** The node did not answer in time. */
export class SilenceError extends Error {}
