/** Provides shorthands for node requests, log commands, and the responses to them. */

import type { Command, CommandSession } from '../../src/kv/command.ts';
import type { KeyValue, Operation } from '../../src/kv/operation.ts';
import { toLatin1 } from '../../src/lib/bytes.ts';
import type { ReadRequest, Reply } from '../../src/net/protocol.ts';

export function createGetRequest(key: string): ReadRequest {
  return { kind: 'query', query: { kind: 'get', key } };
}

export function createLogCommand(operation: Operation, session?: CommandSession): Command {
  return { kind: 'operation', operation, session };
}

/**
 * Returns the latin-1 value in the response to {@link createGetRequest}, or `absent`. For other responses, returns
 * their kind or code.
 */
export function extractValue(reply: Reply | undefined): string {
  if (reply === undefined) return 'no answer';
  if (reply.kind === 'read' && reply.result.kind === 'get') {
    return reply.result.keyValue === undefined ? 'absent' : toLatin1(reply.result.keyValue.value);
  }
  return reply.kind === 'error' ? reply.code : reply.kind;
}

export function createPutReply(index: number, revision: number = index): Reply {
  return { kind: 'done', index, result: { kind: 'put', revision, previous: undefined } };
}

/** Creates the response to the deletion of one key. */
export function createDeleteReply(index: number, existed: boolean, revision: number = index): Reply {
  const result = { kind: 'deleteRange', revision, deleted: existed ? 1 : 0, previous: [] } as const;
  return { kind: 'done', index, result };
}

/** Creates the response to a compare-and-set that found a different value. */
export function createCasMismatchReply(index: number, actual?: Uint8Array): Reply {
  const previous = actual && createKeyValue('', actual);
  return { kind: 'done', index, result: { kind: 'put', revision: index, previous, isConditionUnmet: true } };
}

/** Creates the response to {@link createGetRequest}. */
export function createGetReply(value: Uint8Array | undefined, index = 1): Reply {
  return {
    kind: 'read',
    confirmedBy: 'index',
    index,
    result: { kind: 'get', revision: 1, keyValue: value && createKeyValue('', value) },
  };
}

/** Creates a key-value that has been set once. */
export function createKeyValue(key: string, value: Uint8Array): KeyValue {
  return { key, createRevision: 2, modRevision: 2, version: 1, lease: 0n, value };
}
