/**
 * A simulated client. It sends one operation at a time, retries the operation when that is safe, and records the
 * outcome: succeeded, definitely failed, or unknown.
 */

import type { CommandSession } from '../../kv/command.ts';
import { type KeyValue, type Query, createCas, createDelete, createPut, createRangeQuery } from '../../kv/operation.ts';
import { unreachable } from '../../lib/assert.ts';
import { decodeUtf8Lossy, fromLatin1, textToLatin1 } from '../../lib/bytes.ts';
import { createPrefixRange } from '../../lib/key-range.ts';
import type { Random } from '../../lib/random.ts';
import type { Reply, Request, SubmitOptions } from '../../net/protocol.ts';
import { OPEN_SESSION, decodeWriteOperation, createWriteRequest } from '../../net/request-kinds.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { ClientResponse } from '../engine/scheduler.ts';
import type { Action, Outcome, Operation } from '../linearizability/history.ts';
import type { RunPlan } from './generate.ts';
import { fail } from './violation.ts';

export interface ClientOptions extends Pick<RunPlan, 'clientTimeoutMs' | 'thinkMsMax' | 'hasScans'> {
  /** If it is set, clients with a session get a key by reading the range of all keys, because a lookup cannot pause. */
  readonly readWorkPerTurn?: number | undefined;
}

/** Sends a request to a node. `onResponse` is called at most once. */
export type SendRequest = (
  node: NodeId,
  request: Request,
  onResponse: (response: ClientResponse) => void,
  submitOptions: SubmitOptions,
) => void;

/** What the clients of a run share: the keys, the clock, the network and the history. */
export interface ClientContext {
  readonly options: ClientOptions;
  readonly keys: readonly string[];
  /** The simulated time at which the clients last ran or received a response. */
  readonly nowMs: number;
  readonly send: SendRequest;
  /** Returns a unique timestamp for the history. */
  nextTimestamp(): bigint;
  /**
   * Returns an unused process id. As in Jepsen, a process is a client in the history, with at most one open operation.
   */
  nextProcessId(): number;
  /** Returns a value that was never written. */
  nextValue(): string;
  /** Records an operation that has ended. */
  record(operation: Operation): void;
}

/** The maximum number of attempts at one operation. */
const ATTEMPTS_MAX = 6;
const BACKOFF_MS_MAX = 40;

const SCAN_QUERY: Query = { kind: 'page', range: createPrefixRange('k'), revision: 0, limit: 1000 };
const SCAN_REQUEST: Request = { kind: 'query', query: SCAN_QUERY };
/** The limit is never reached. It makes the node count the keys separately from reading them. */
const RANGE_REQUEST: Request = { kind: 'query', query: { ...createRangeQuery(createPrefixRange('k')), limit: 1000 } };

/** An operation whose result is not yet known. A `txn` action is always a scan of all keys. */
type PlannedAction = Action | { readonly kind: 'openSession' };

/** An operation in progress, across all attempts to send it. */
interface PendingOperation {
  readonly action: PlannedAction;
  readonly request: Request;
  readonly start: bigint;
  readonly isFinalRead: boolean;
  attempts: number;
  mayHaveApplied: boolean;
}

export class WorkloadClient {
  readonly #context: ClientContext;
  readonly #random: Random;
  readonly #usesSession: boolean;
  #processId: number;
  #session: { readonly id: number; nextSeq: number } | undefined;
  #pendingOperation: PendingOperation | undefined;
  /** Identifies the request in flight, so that late responses to earlier attempts are ignored. */
  #inFlightToken: symbol | undefined;
  /** The leader that the last error reported. */
  #leaderHint: NodeId = 0;
  #lastSeenValues: Map<string, string | undefined> = new Map();
  /** The time at which {@link tick} next has something to do: a timeout, a retry or a new operation. */
  deadlineMs: number = 0;

  constructor(context: ClientContext, random: Random, usesSession: boolean) {
    this.#context = context;
    this.#random = random;
    this.#usesSession = usesSession;
    this.#processId = context.nextProcessId();
  }

  get isIdle(): boolean {
    return this.#pendingOperation === undefined;
  }

  /**
   * Sends a request or handles a timeout, if one is due.
   *
   * @param runningNodes the nodes that may receive a request
   * @param mayBeginOperation whether the client may begin a new operation
   */
  tick(runningNodes: readonly NodeId[], mayBeginOperation: boolean): void {
    if (this.#context.nowMs < this.deadlineMs) return;
    const pendingOperation =
      this.#pendingOperation ??
      (mayBeginOperation ? this.#beginOperation(this.#generateOperation(), false) : undefined);
    if (pendingOperation === undefined) return;
    if (this.#inFlightToken === undefined) this.#sendAttempt(pendingOperation, runningNodes);
    else this.#handleResponse(pendingOperation, 'lost');
  }

  /**
   * Begins a final read, which checks a key at the end of a run and is retried until it succeeds. The client must be
   * idle.
   */
  beginFinalRead(key: string): void {
    this.#beginOperation({ kind: 'get', key, value: undefined }, true);
    this.deadlineMs = this.#context.nowMs;
  }

  #generateOperation(): PlannedAction {
    if (this.#usesSession && this.#session === undefined) return { kind: 'openSession' };
    const random = this.#random;
    const { keys, options } = this.#context;
    const key = random.pick(keys);
    const percentile = random.int(0, 99);
    if (percentile < 30) return { kind: 'get', key, value: undefined };
    if (percentile < 36 && options.hasScans) return createScan(keys, new Map());
    if (percentile < 46) return { kind: 'delete', key, existed: undefined };
    const value = this.#context.nextValue();
    if (percentile < 66) {
      return { kind: 'cas', key, value, expected: this.#lastSeenValues.get(key), swapped: undefined };
    }
    return { kind: 'set', key, value };
  }

  #beginOperation(action: PlannedAction, isFinalRead: boolean): PendingOperation {
    const request = this.#buildRequest(action);
    const start = this.#context.nextTimestamp();
    this.#pendingOperation = { action, request, start, isFinalRead, attempts: 0, mayHaveApplied: false };
    return this.#pendingOperation;
  }

  #buildRequest(action: PlannedAction): Request {
    switch (action.kind) {
      case 'openSession':
        return OPEN_SESSION;
      case 'txn':
        return SCAN_REQUEST;
      case 'get':
        if (this.#usesSession && this.#context.options.readWorkPerTurn !== undefined) return RANGE_REQUEST;
        return { kind: 'query', query: { kind: 'get', key: textToLatin1(action.key) } };
      case 'delete':
        return createWriteRequest(createDelete(textToLatin1(action.key)), this.#nextCommandSession());
      case 'set':
        return createWriteRequest(
          createPut(textToLatin1(action.key), textToLatin1(action.value)),
          this.#nextCommandSession(),
        );
      case 'cas': {
        const expected = action.expected === undefined ? undefined : textToLatin1(action.expected);
        const put = createCas(textToLatin1(action.key), expected, textToLatin1(action.value));
        return createWriteRequest({ ...put, prevKv: true }, this.#nextCommandSession());
      }
      default:
        return unreachable(action);
    }
  }

  /** Returns the session id and the next sequence number for a write, or undefined if the client has no session. */
  #nextCommandSession(): CommandSession | undefined {
    const session = this.#session;
    if (session === undefined) return undefined;
    const seq = session.nextSeq++;
    return { id: session.id, seq, ackedBelow: seq };
  }

  #sendAttempt(pendingOperation: PendingOperation, runningNodes: readonly NodeId[]): void {
    const { nowMs, options } = this.#context;
    const hintedNode = runningNodes.includes(this.#leaderHint) ? this.#leaderHint : undefined;
    const node = hintedNode ?? runningNodes[this.#random.int(0, runningNodes.length - 1)];
    this.#leaderHint = 0;
    if (node === undefined) {
      this.deadlineMs = nowMs + BACKOFF_MS_MAX;
      return;
    }

    pendingOperation.attempts += 1;
    this.deadlineMs = nowMs + options.clientTimeoutMs;
    const token = Symbol('request');
    this.#inFlightToken = token;
    const onResponse = (response: ClientResponse): void => {
      if (this.#inFlightToken === token) this.#handleResponse(pendingOperation, response);
    };
    this.#context.send(node, pendingOperation.request, onResponse, {
      forward: this.#random.chance(0.7),
      retryInNodeSession: true,
    });
  }

  /** Handles a response. `lost` means that the node crashed, or that the client timed out. */
  #handleResponse(pendingOperation: PendingOperation, response: ClientResponse): void {
    this.#inFlightToken = undefined;
    if (response === 'lost') {
      pendingOperation.mayHaveApplied = true;
      this.#retry(pendingOperation);
    } else if (response.kind === 'error') {
      this.#handleError(pendingOperation, response);
    } else {
      this.#handleSuccess(pendingOperation, response);
    }
  }

  #handleError(pendingOperation: PendingOperation, reply: Extract<Reply, { kind: 'error' }>): void {
    if (reply.code === 'unknown') pendingOperation.mayHaveApplied = true;
    if (reply.code === 'session_expired') {
      this.#session = undefined;
      return this.#giveUp(pendingOperation);
    }
    this.#leaderHint = reply.leader?.id ?? 0;
    this.#retry(pendingOperation);
  }

  /** Retries the operation if that is safe, and otherwise ends it. */
  #retry(pendingOperation: PendingOperation): void {
    const isRetrySafe =
      !isWrite(pendingOperation.action) ||
      !pendingOperation.mayHaveApplied ||
      decodeWriteOperation(pendingOperation.request)?.session !== undefined;
    if (isRetrySafe && (pendingOperation.isFinalRead || pendingOperation.attempts < ATTEMPTS_MAX)) {
      this.deadlineMs = this.#context.nowMs + this.#random.int(0, BACKOFF_MS_MAX);
    } else {
      this.#giveUp(pendingOperation);
    }
  }

  #handleSuccess(pendingOperation: PendingOperation, reply: Reply): void {
    const { action } = pendingOperation;
    if (action.kind === 'openSession') {
      if (reply.kind === 'session') this.#session = { id: reply.id, nextSeq: 1 };
      return this.#pauseBeforeNextOperation();
    }

    const result = reply.kind === 'read' || reply.kind === 'done' ? reply.result : undefined;
    if (action.kind === 'txn' && result?.kind === 'page') {
      const values = new Map(
        result.keyValues.map((keyValue) => [
          decodeUtf8Lossy(fromLatin1(keyValue.key)),
          decodeUtf8Lossy(keyValue.value),
        ]),
      );
      return this.#recordSuccess(pendingOperation, createScan(this.#context.keys, values));
    }
    if (action.kind === 'get' && result?.kind === 'range') {
      const { keyValues, count } = result;
      if (count !== keyValues.length) fail('linearizable read', `a range of ${keyValues.length} keys counted ${count}`);
      const keyValue = keyValues.find(({ key }) => key === action.key);
      return this.#endRead(pendingOperation, action.key, keyValue);
    }
    if (action.kind === 'get' && result?.kind === 'get') {
      return this.#endRead(pendingOperation, action.key, result.keyValue);
    }

    if (action.kind === 'cas' && result?.kind === 'put' && result.isConditionUnmet === true) {
      // A compare-and-set whose comparison fails is a read of the current value.
      this.#endRead(pendingOperation, action.key, result.previous);
      if (this.#lastSeenValues.get(action.key) !== action.expected) return;
      fail(
        'state machine safety',
        `a compare-and-set of ${action.key} failed its comparison, although the key had the expected value`,
      );
    }
    if (action.kind === 'delete' && result?.kind === 'deleteRange') {
      this.#lastSeenValues.set(action.key, undefined);
      return this.#recordSuccess(pendingOperation, { ...action, existed: result.deleted > 0 });
    }
    if ((action.kind === 'set' || action.kind === 'cas') && result?.kind === 'put') {
      this.#lastSeenValues.set(action.key, action.value);
      return this.#recordSuccess(pendingOperation, action.kind === 'cas' ? { ...action, swapped: true } : action);
    }

    pendingOperation.mayHaveApplied = true;
    this.#giveUp(pendingOperation);
  }

  /** Ends an operation that has read a key. */
  #endRead(pendingOperation: PendingOperation, key: string, keyValue: KeyValue | undefined): void {
    const value = keyValue && decodeUtf8Lossy(keyValue.value);
    this.#lastSeenValues.set(key, value);
    this.#recordSuccess(pendingOperation, { kind: 'get', key, value });
  }

  #recordSuccess({ start }: PendingOperation, completedAction: Action): void {
    const end = this.#context.nextTimestamp();
    this.#context.record({ process: this.#processId, action: completedAction, start, end, outcome: 'ok' });
    this.#pauseBeforeNextOperation();
  }

  /** Ends an operation without success. */
  #giveUp({ action, start, mayHaveApplied }: PendingOperation): void {
    if (action.kind !== 'openSession') {
      const outcome: Outcome = mayHaveApplied && isWrite(action) ? 'unknown' : 'fail';
      const end = outcome === 'fail' ? this.#context.nextTimestamp() : undefined;
      this.#context.record({ process: this.#processId, action, start, end, outcome });
    }
    // The operation may still take effect. A process in the history has at most one open operation, so the client
    // continues under a new process id.
    if (mayHaveApplied) this.#processId = this.#context.nextProcessId();
    this.#pauseBeforeNextOperation();
  }

  #pauseBeforeNextOperation(): void {
    this.#pendingOperation = undefined;
    const { nowMs, options } = this.#context;
    this.deadlineMs = nowMs + this.#random.int(0, options.thinkMsMax);
  }
}

export function isWrite({ kind }: PlannedAction): boolean {
  return kind === 'set' || kind === 'cas' || kind === 'delete';
}

/** Creates an atomic read of all keys. */
function createScan(keys: readonly string[], values: ReadonlyMap<string, string>): Action {
  return { kind: 'txn', steps: keys.map((key) => ({ kind: 'get', key, value: values.get(key) })) };
}
