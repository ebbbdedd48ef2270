/** Converts the state machine's rejections and the nodes' error replies into errors for the caller. */

import { BUDGET_MESSAGES } from '../kv/budget.ts';
import type { OperationRejection, OperationResult, QueryResult, RejectionReason } from '../kv/operation.ts';
import { unreachable } from '../lib/assert.ts';
import { type ErrorCode, OxideError } from '../lib/errors.ts';
import { type ErrorReply, LIMITS } from './protocol.ts';

/** The rejections that have a more specific error code than `bad_request`. */
const CODE_BY_REASON: ReadonlyMap<RejectionReason, ErrorCode> = new Map([
  ['compacted', 'unavailable'],
  ['futureRevision', 'unavailable'],
  ['tooManyLeases', 'overloaded'],
  ['rangeTooLarge', 'too_large'],
  ['tooManyVisits', 'too_large'],
  ['tooManyChanges', 'too_large'],
  ['leaseFull', 'too_large'],
]);

/**
 * Creates the error for a rejection, or for a result of the wrong kind. `action` names what failed, such as "write".
 */
export function createRejectionError(result: QueryResult | OperationResult, action = 'read keys'): OxideError {
  if (result.kind !== 'rejected') {
    return new OxideError('unknown', `Cannot ${action}: the response is of kind "${result.kind}"`);
  }
  return new OxideError(
    CODE_BY_REASON.get(result.reason) ?? 'bad_request',
    `Cannot ${action}: ${describeRejection(result)}`,
  );
}

export function convertErrorReply({ code, message, reason }: ErrorReply, cause?: Error): OxideError {
  return new OxideError(code, message, cause === undefined ? { reason } : { reason, cause });
}

function describeRejection({ reason, revision, compactedRevision }: OperationRejection): string {
  switch (reason) {
    case 'compacted': {
      const remedy = 'to keep more history, start the nodes with a larger --history-revisions';
      return `history before revision ${compactedRevision} was compacted, or the store was restored; ${remedy}`;
    }
    case 'futureRevision': {
      const cause = 'this is a different store, or it has been restored from a backup';
      return `the newest revision is ${revision}, and a later one was requested: ${cause}`;
    }
    case 'tooManyLeases':
      return 'the store has reached the maximum number of leases (keys with a TTL use leases too)';
    case 'rangeTooLarge': {
      const limit = `resultBytesMax, which is ${LIMITS.resultBytesMax}`;
      return `the response would be larger than ${limit}, or than the heap allows; request less at a time`;
    }
    case 'tooManyVisits':
    case 'tooManyChanges':
    case 'leaseFull':
      return BUDGET_MESSAGES[reason];
    case 'duplicateKey':
    case 'keyNotFound':
    case 'leaseExists':
    case 'leaseNotFound':
    case 'leaseProvided':
    case 'tooManyOperations':
    case 'ttlTooLarge':
    case 'valueProvided':
      return `the store rejected the request (${reason})`;
    default:
      return unreachable(reason);
  }
}
