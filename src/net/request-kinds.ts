/** What clients and nodes must know of each kind of request: whether it has an effect, may be retried, and how it may fail. */
import { unreachable } from '../lib/assert.ts';
import { decodeCommand, encodeCommand, hasSession, isDeletion, opensSession } from '../kv/command-codec.ts';
import type { Command, CommandSession } from '../kv/command.ts';
import type { Operation } from '../kv/operation.ts';
import { CorruptionError } from '../lib/errors.ts';
import {
  type ErrorReply,
  type LeaderRequest,
  type ReadRequest,
  type Request,
  type WriteRequest,
  failed,
} from './protocol.ts';

/** The request for an operation. */
export function writeOf(operation: Operation, session?: CommandSession): WriteRequest {
  return { kind: 'write', command: encodeCommand({ kind: 'operation', operation, session }) };
}

/** The operation of a write, with its session; undefined for other requests and for bytes that are no command. */
export function operationIn(request: Request): Extract<Command, { readonly kind: 'operation' }> | undefined {
  if (request.kind !== 'write') return undefined;
  try {
    const command = decodeCommand(request.command);
    return command.kind === 'operation' ? command : undefined;
  } catch (error) {
    if (error instanceof CorruptionError) return undefined;
    throw error;
  }
}

/** Opens a session. */
export const OPEN_SESSION: WriteRequest = {
  kind: 'write',
  command: encodeCommand({ kind: 'openSession', id: undefined }),
};

/** There is no leader. Certainly without effect. */
export const NO_LEADER: ErrorReply = failed('unavailable', 'No leader is known');

/** The deadline of a request has passed. */
export const TIMED_OUT: ErrorReply = failed('unavailable', 'No answer in time');

/**
 * Whether a retry is harmless: reads, opening a session, and writes of a session, which the store applies once. A change of the
 * cluster is not repeated: the second attempt would be refused because of the first.
 */
export function isRepeatable(request: Request): boolean {
  if (request.kind === 'write') return hasSession(request.command) || opensSession(request.command);
  return effectOf(request) === undefined;
}

/** Whether a request is answered without an entry in the log. */
export function isRead(request: LeaderRequest): request is ReadRequest {
  return request.kind === 'query';
}

/** Whether a read may be answered from any state, however old. */
export function isSerializable(request: LeaderRequest): boolean {
  return request.kind === 'query' && request.serializable === true;
}

/** Whether only the leader can answer a read exactly: followers learn of the start of a lease a little late. */
export function isOfLeader({ query }: ReadRequest): boolean {
  return query.kind === 'leaseTimeToLive';
}

/** Whether a request may free space on disks that are almost full, or opens a session, which such a request may need. */
export function makesRoom(request: LeaderRequest): boolean {
  if (request.kind !== 'write') return false;
  return isDeletion(request.command) || opensSession(request.command);
}

/** The effect of a request, in a word; undefined if it has none. */
export function effectOf({ kind }: Request): 'write' | 'change' | undefined {
  switch (kind) {
    case 'write':
      return 'write';
    case 'changeMembers':
    case 'transferLeader':
      return 'change';
    case 'query':
    case 'compact':
    case 'status':
    case 'ready':
      return undefined;
    default:
      return unreachable(kind);
  }
}

/**
 * The error that ends a request. A refusal means "certainly no effect" for its own attempt only: after an earlier attempt that
 * may have happened, the outcome is `unknown`. Clients and nodes both decide it here.
 */
export function finalRefusal(refusal: ErrorReply, request: Request, mayHaveHappened: boolean): ErrorReply {
  const effect = effectOf(request);
  if (!mayHaveHappened || effect === undefined || refusal.code === 'unknown') return refusal;
  return failed('unknown', `The ${effect} may or may not have happened: ${refusal.message}`);
}
