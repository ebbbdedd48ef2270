/** Checks requests against the limits. Clients check a request before sending it, and nodes before processing it. */
import { unreachable } from '../lib/assert.ts';
import { CorruptionError } from '../lib/errors.ts';
import { type KeyRange, getSingleKey } from '../lib/key-range.ts';
import { decodeCommand } from '../kv/command-codec.ts';
import type { Operation, Put, TxnStep } from '../kv/operation.ts';
import {
  COMMAND_BYTES_MAX,
  type ErrorReply,
  LIMITS,
  type Request,
  type SubmitOptions,
  createErrorReply,
} from './protocol.ts';

/**
 * Returns the error with which a request is rejected, or undefined if it is valid. Every replica can apply a valid
 * request.
 *
 * @param operation see {@link SubmitOptions.operation}
 */
export function validateRequest(request: Request, operation?: SubmitOptions['operation']): ErrorReply | undefined {
  try {
    const problem = findExceededLimit(request, operation);
    return problem === undefined ? undefined : createErrorReply('too_large', problem);
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    return createErrorReply('bad_request', error.message);
  }
}

/**
 * Describes the limit that a request exceeds, if any. Throws a CorruptionError for a command that no client may send.
 */
function findExceededLimit(request: Request, operation: SubmitOptions['operation']): string | undefined {
  const { memberChangesMax } = LIMITS;
  switch (request.kind) {
    case 'write': {
      const sizeProblem = checkCommandSize(request.command);
      if (sizeProblem !== undefined) return sizeProblem;
      if (operation !== undefined) return checkOperationLimits(operation);

      const command = decodeCommand(request.command, 0, request.command.length, LIMITS.messageItemsMax);
      if (command.kind === 'openSession') return undefined;
      if (command.budget !== undefined) {
        throw new CorruptionError('Only the leader may set the work budget of a log entry');
      }
      if (command.operation.kind === 'leaseClock') throw new CorruptionError('Only the leader may log the lease time');
      if (command.operation.kind === 'evictSessions') throw new CorruptionError('Only the leader may evict sessions');
      return checkOperationLimits(command.operation);
    }
    case 'changeMembers':
      if (request.changes.length > memberChangesMax) {
        return `Request has ${request.changes.length} changes, the limit is ${memberChangesMax}`;
      }
      return request.changes
        .map((change) => checkNodeId(change.node) ?? checkAddressLength('address' in change ? change.address : ''))
        .find((problem) => problem !== undefined);
    case 'transferLeader':
      return request.to === 0 ? undefined : checkNodeId(request.to);
    case 'query': {
      const { query } = request;
      if (query.kind === 'get') return checkSize('Key', query.key.length, LIMITS.keyBytesMax);
      return 'range' in query ? checkRangeLimits(query.range) : undefined;
    }
    case 'status':
    case 'ready':
    case 'compact':
      return undefined;
    default:
      return unreachable(request);
  }
}

/** Returns a description of the size limit if an encoded command exceeds it, and undefined otherwise. */
export function checkCommandSize(command: Uint8Array): string | undefined {
  return checkSize('Request', command.length, COMMAND_BYTES_MAX);
}

/** Describes the limit that an operation exceeds, if any. */
export function checkOperationLimits(operation: Operation | TxnStep): string | undefined {
  if (operation.kind === 'put') return checkPutLimits(operation);
  if (operation.kind === 'txn') {
    return [...operation.success, ...operation.failure]
      .map(checkOperationLimits)
      .find((problem) => problem !== undefined);
  }
  return 'range' in operation ? checkRangeLimits(operation.range) : undefined;
}

function checkPutLimits({ key, value, onlyIf }: Put): string | undefined {
  const bytes = key.length + value.length + (onlyIf?.value?.length ?? 0);
  return checkSize('Key', key.length, LIMITS.putKeyBytesMax) ?? checkSize('Request', bytes, LIMITS.requestBytesMax);
}

function checkRangeLimits(range: KeyRange): string | undefined {
  // A range that begins right after a key starts at that key plus `\0`, so its start may exceed the key limit by one
  // byte.
  return checkSize('Key', getSingleKey(range)?.length ?? range.start.length - 1, LIMITS.keyBytesMax);
}

function checkSize(subject: string, bytes: number, bytesMax: number): string | undefined {
  return bytes > bytesMax ? `${subject} has ${bytes} bytes, the limit is ${bytesMax}` : undefined;
}

function checkNodeId(node: number): string | undefined {
  if (Number.isInteger(node) && node >= 1 && node <= LIMITS.nodeIdMax) return undefined;
  return `Node id is ${node}, ids are 1 to ${LIMITS.nodeIdMax}`;
}

function checkAddressLength(address: string): string | undefined {
  const { addressCharsMax } = LIMITS;
  if (address.length <= addressCharsMax) return undefined;
  return `Address has ${address.length} characters, the limit is ${addressCharsMax}`;
}
