/**
 * Records requests in a history as the nodes receive them. They come from external clients at the client ports, or from a traced
 * run.
 */
import type { Outcome, Step } from '../linearizability/history.ts';
import type { ClientRequestListener } from './api.ts';
import type { Operation } from '../../kv/operation.ts';
import { defined, unreachable } from '../../lib/assert.ts';
import { decodeUtf8Lossy, fromLatin1 } from '../../lib/bytes.ts';
import { getSingleKey } from '../../lib/key-range.ts';
import { decodeWriteOperation } from '../../net/request-kinds.ts';
import type { ClientHistory, RecordedRequest } from '../linearizability/client-history.ts';

type Request = Parameters<ClientRequestListener>[0];
type ClientResponse = Parameters<ReturnType<ClientRequestListener>>[0];

/** The number of session requests that are remembered. A client retries either soon or never. */
const TAGS_MAX = 1000;

/** One operation of a client. Within a session, it may take several attempts. */
interface ClientOperation {
  readonly step: Step;
  readonly recording: RecordedRequest;
  attemptCount: number;
  hasEnded: boolean;
}

/** One attempt of an operation. */
export interface Attempt {
  readonly step: Step;
  readonly isRetry: boolean;
  /** Records the response. Returns the step, with its reply if the attempt has succeeded. */
  end(response: ClientResponse): Step;
}

/** Records each operation once, however often its client retries it. */
export class RequestRecorder {
  readonly #history: ClientHistory;
  /** The operations of sessions, oldest first. */
  readonly #sessionOperations: Map<string, ClientOperation> = new Map();

  constructor(history: ClientHistory) {
    this.#history = history;
  }

  /**
   * Returns undefined for a request that the history cannot express.
   *
   * @param id is kept in the step as `request`, so that the explanation of a contradiction can name it
   */
  begin(request: Request, id = 0): Attempt | undefined {
    const parsed = parseStep(request);
    if (parsed === undefined) {
      if (decodeWriteOperation(request) !== undefined) this.#history.missedWrite();
      return undefined;
    }
    const step = { ...parsed, request: id };
    const session = decodeWriteOperation(request)?.session;
    const tag = session && `${session.id}/${session.seq}`;
    const operation = this.#sessionOperations.get(tag ?? '') ?? {
      step,
      recording: this.#history.begin('others', step),
      attemptCount: 0,
      hasEnded: false,
    };
    operation.attemptCount += 1;
    if (tag !== undefined) this.#sessionOperations.set(tag, operation);
    if (this.#sessionOperations.size > TAGS_MAX) this.#forgetOldest();
    const end = (response: ClientResponse): Step => {
      if (response !== 'lost' && response.kind !== 'error') {
        const result = addResult(step, response);
        finish(operation, 'ok', result);
        return result;
      }
      if (response !== 'lost' && response.code !== 'unknown' && operation.attemptCount === 1) {
        finish(operation, 'fail', step);
        // A retry after a failure without effect is a new operation.
        this.#sessionOperations.delete(tag ?? '');
      } else if (tag === undefined) finish(operation, 'unknown', step);
      // Otherwise the operation stays open, because a retry may still get the reply.
      return step;
    };
    return { step, isRetry: operation.attemptCount > 1, end };
  }

  #forgetOldest(): void {
    const [tag, operation] = defined(this.#sessionOperations.entries().next().value, 'oldest operation');
    finish(operation, 'unknown', operation.step);
    this.#sessionOperations.delete(tag);
  }
}

function finish(operation: ClientOperation, outcome: Outcome, step: Step): void {
  if (!operation.hasEnded) operation.recording.end(outcome, step);
  operation.hasEnded = true;
}

/** Records the requests of other programs in a history. */
export function createRequestListener(history: ClientHistory): ClientRequestListener {
  const recorder = new RequestRecorder(history);
  return (request) => {
    const attempt = recorder.begin(request);
    return (response) => void attempt?.end(response);
  };
}

/**
 * Converts a request to a step of the history. Returns undefined for stale reads, and for requests on several keys or on keys
 * that expire.
 */
function parseStep(request: Request): Step | undefined {
  if (request.kind === 'query') {
    const { query, serializable } = request;
    return query.kind === 'row' && serializable !== true
      ? { kind: 'get', key: decodeForDisplay(query.key) }
      : undefined;
  }
  const operation = decodeWriteOperation(request)?.operation;
  return operation && parseWriteStep(operation);
}

function parseWriteStep(operation: Operation): Step | undefined {
  if (operation.kind === 'deleteRange') {
    const key = getSingleKey(operation.range);
    return key === undefined ? undefined : { kind: 'delete', key: decodeForDisplay(key) };
  }
  if (operation.kind !== 'put' || operation.lease !== 0n || operation.ignoreValue) return undefined;
  const { onlyIf } = operation;
  const [key, value] = [decodeForDisplay(operation.key), decodeForDisplay(operation.value)];
  if (onlyIf === undefined) return { kind: 'set', key, value };
  return {
    kind: 'cas',
    key,
    expected: onlyIf.value === undefined ? undefined : decodeForDisplay(onlyIf.value),
    value,
  };
}

/** Decodes a key or value for display. */
function decodeForDisplay(bytes: string): string {
  return decodeUtf8Lossy(fromLatin1(bytes));
}

/** Returns the step with the result of its reply filled in. */
function addResult(step: Step, response: Exclude<ClientResponse, 'lost'>): Step {
  const result = response.kind === 'read' || response.kind === 'done' ? response.result : undefined;
  switch (step.kind) {
    case 'get': {
      const keyValue = result?.kind === 'row' ? result.row : undefined;
      return { ...step, value: keyValue && decodeUtf8Lossy(keyValue.value) };
    }
    case 'set':
      return step;
    case 'delete':
      return { ...step, existed: result?.kind === 'deleteRange' ? result.deleted > 0 : undefined };
    case 'cas':
      return { ...step, swapped: result?.kind === 'put' && result.isUnmet !== true };
    default:
      return unreachable(step);
  }
}
