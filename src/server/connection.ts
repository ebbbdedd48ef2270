/** The interface between the server and its connections, whatever their protocol, and the limits for all of them. */
import type { Handshaker } from './handshaker.ts';
import { type ErrorReply, LIMITS, type NodeService, type Request, failed } from '../net/protocol.ts';
import type { ServerFigures } from './counters.ts';
import type { TurnScheduler } from './turns.ts';
import type { MemoryBudget } from './memory-budget.ts';

/** Limits for untrusted clients. Times are in milliseconds, on a clock that stops while the thread is paused. */
export const SERVER_LIMITS = {
  /** Connections served at once; a further one gets an `overloaded` line and is closed. */
  connectionsMax: 1024,
  /**
   * Connections served at once for one other machine, so that it cannot lock out the rest: a Kubernetes API server opens 125.
   * Local clients are exempt.
   */
  connectionsPerAddressMax: 256,
  /** Refused connections that still wait for their client to read the reason; further ones are reset. */
  refusedMax: 64,
  /** Requests of one connection without an answer; further ones wait. */
  inFlightMax: 256,
  // oxlint-disable-next-line typescript/no-unnecessary-type-assertion -- the exported type has to be seen here
  lineBytesMax: LIMITS.lineBytesMax as number,
  /** Bytes of incomplete or queued HTTP requests of one connection; further requests are rejected. */
  readBufferBytesMax: 67_108_864,
  /**
   * Bytes of unread responses of one connection; above this, further requests wait. It exceeds the largest result, so that one slow
   * response holds back no other. The messages of watches are counted separately.
   */
  writeBufferBytesMax: 16_777_216,
  /** How long a client may leave one write (at most 256 KiB) unread before its connection is reset. */
  writeStallMs: 30_000,
  /** How long a connection may be silent with nothing in flight. */
  idleMs: 300_000,
  /**
   * Timeout for the rest of a line, for a TLS handshake, for the headers of an HTTP request, and for a pause in its body.
   */
  lineMs: 10_000,
  /** Bytes of pending requests and unread responses of all clients together: see memory-budget.ts. */
  clientsBytesMax: 268_435_456,
  /** How long a request waits for memory before connections that have left their responses unread for as long are closed. */
  evictionMs: 2_000,
  /** How long the client of a closing connection has to read its last response. */
  lingerMs: 1_000,
};

/** All limits of a server. */
export type ServerLimits = Readonly<Record<keyof typeof SERVER_LIMITS, number>>;

export interface ConnectionHost {
  /** Counts requests in `figures`. */
  readonly service: NodeService;
  readonly figures: ServerFigures;
  readonly forward: boolean;
  /** If it is set, the server accepts TLS only. */
  readonly handshaker: Handshaker | undefined;
  readonly limits: ServerLimits;
  readonly budget: MemoryBudget;
  readonly scheduler: TurnScheduler;
  /** The server's clock in milliseconds; see {@link ServerLimits}. */
  readonly nowMs: () => number;
}

/** The requests of all clients together have reached the memory limit. */
export const CROWDED: ErrorReply = failed(
  'overloaded',
  'Node is at its memory limit for the requests of all clients',
);

/** Whether a request is served even under overload, so that operators can see why the node rejects others. */
export function isAboutNode({ kind }: Request): boolean {
  return kind === 'status' || kind === 'ready';
}

/** One client connection, in one protocol. It reads its socket itself, and checks its timeouts when the server calls `check`. */
export interface Connection {
  /** Called periodically: closes the connection if the client is too slow, or idle for too long. */
  check(): void;
  /** Takes no further requests; closes once those under way are answered. */
  finish(): void;
  /** Closes at once; pending answers are lost. */
  destroy(): void;
}
