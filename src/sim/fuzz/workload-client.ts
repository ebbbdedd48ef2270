/**
 * A simulated client. It sends one operation at a time, retries it where that is safe, and records the outcome: done, certainly
 * not done, or unknown.
 */
import type { Action, Outcome, Operation } from '../linearizability/history.ts';
import type { CommandSession } from '../../kv/command.ts';
import { type KeyValue, type Query, createCas, createDelete, createPut } from '../../kv/operation.ts';
import { unreachable } from '../../lib/assert.ts';
import { decodeUtf8Lossy, fromLatin1, textToLatin1 } from '../../lib/bytes.ts';
import { createPrefixRange } from '../../lib/key-range.ts';
import type { Random } from '../../lib/random.ts';
import type { Reply, Request, SubmitOptions } from '../../net/protocol.ts';
import { OPEN_SESSION, decodeWriteOperation, createWriteRequest } from '../../net/request-kinds.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { ClientResponse } from '../engine/scheduler.ts';
import { fail } from './violation.ts';
import type { RunPlan } from './generate.ts';

/** What the clients of a run share: the keys, the clock, the network and the history. */
export interface ClientContext {
  readonly options: Pick<RunPlan, 'clientTimeoutMs' | 'thinkMsMax' | 'scans'>;
  readonly keys: readonly string[];
  /** The time of the last call or response. */
  readonly nowMs: number;
  /** Sends a request to a node. `done` is called at most once. */
  send(
    node: NodeId,
    request: Request,
    done: (response: ClientResponse) => void,
    submitOptions: SubmitOptions,
  ): void;
  /** Returns a unique time stamp for the history. */
  stamp(): bigint;
  /** Returns an unused process number for the history. */
  newProcess(): number;
  /** Returns a value that was never written. */
  newValue(): string;
  /** Records an operation that has ended. */
  record(operation: Operation): void;
}

/** The maximum number of attempts at one operation. */
const ATTEMPTS_MAX = 6;
const BACKOFF_MS_MAX = 40;

const ALL_KEYS: Query = { kind: 'page', range: createPrefixRange('k'), revision: 0, limit: 1000 };
const READ_ALL: Request = { kind: 'query', query: ALL_KEYS };

/** An operation without its response. The only transaction is a scan of all keys. */
type PlannedAction = Action | { readonly kind: 'openSession' };

interface Task {
  readonly plan: PlannedAction;
  readonly request: Request;
  readonly start: bigint;
  readonly isFinal: boolean;
  attempts: number;
  mayHaveHappened: boolean;
}

export class WorkloadClient {
  readonly #workload: ClientContext;
  readonly #random: Random;
  readonly #usesSession: boolean;
  #process: number;
  #session: { readonly id: number; nextSeq: number } | undefined;
  #task: Task | undefined;
  /** Identifies the request in flight, so that late responses to earlier attempts are ignored. */
  #inFlight: symbol | undefined;
  /** The leader that the last error reported. */
  #leaderHint: NodeId = 0;
  #lastSeenValues: Map<string, string | undefined> = new Map();
  /** The time at which {@link tick} next has something to do: a timeout, a retry or a new operation. */
  wakeMs: number = 0;

  constructor(workload: ClientContext, random: Random, usesSession: boolean) {
    this.#workload = workload;
    this.#random = random;
    this.#usesSession = usesSession;
    this.#process = workload.newProcess();
  }

  get isIdle(): boolean {
    return this.#task === undefined;
  }

  /**
   * Continues if something is due.
   *
   * @param up the nodes that may receive a request
   * @param mayBegin whether the client may begin a new operation
   */
  tick(up: readonly NodeId[], mayBegin: boolean): void {
    if (this.#workload.nowMs < this.wakeMs) return;
    const task = this.#task ?? (mayBegin ? this.#begin(this.#generateOperation(), false) : undefined);
    if (task === undefined) return;
    if (this.#inFlight === undefined) this.#attempt(task, up);
    else this.#handleResponse(task, 'lost');
  }

  /** Reads one key, and retries until it succeeds. The client must be idle. */
  beginFinalRead(key: string): void {
    this.#begin({ kind: 'get', key, value: undefined }, true);
    this.wakeMs = this.#workload.nowMs;
  }

  #generateOperation(): PlannedAction {
    if (this.#usesSession && this.#session === undefined) return { kind: 'openSession' };
    const random = this.#random;
    const { keys, options } = this.#workload;
    const key = random.pick(keys);
    const roll = random.int(0, 99);
    if (roll < 30) return { kind: 'get', key, value: undefined };
    if (roll < 36 && options.scans) return createScan(keys, new Map());
    if (roll < 46) return { kind: 'delete', key, existed: undefined };
    const value = this.#workload.newValue();
    if (roll < 66)
      return { kind: 'cas', key, value, expected: this.#lastSeenValues.get(key), swapped: undefined };
    return { kind: 'set', key, value };
  }

  #begin(plan: PlannedAction, isFinal: boolean): Task {
    const request = this.#buildRequest(plan);
    const start = this.#workload.stamp();
    this.#task = { plan, request, start, isFinal, attempts: 0, mayHaveHappened: false };
    return this.#task;
  }

  #buildRequest(plan: PlannedAction): Request {
    switch (plan.kind) {
      case 'openSession':
        return OPEN_SESSION;
      case 'txn':
        return READ_ALL;
      case 'get':
        return { kind: 'query', query: { kind: 'row', key: textToLatin1(plan.key) } };
      case 'delete':
        return createWriteRequest(createDelete(textToLatin1(plan.key)), this.#nextSessionTag());
      case 'set':
        return createWriteRequest(
          createPut(textToLatin1(plan.key), textToLatin1(plan.value)),
          this.#nextSessionTag(),
        );
      case 'cas': {
        const expected = plan.expected === undefined ? undefined : textToLatin1(plan.expected);
        const put = createCas(textToLatin1(plan.key), expected, textToLatin1(plan.value));
        return createWriteRequest({ ...put, prevKv: true }, this.#nextSessionTag());
      }
      default:
        return unreachable(plan);
    }
  }

  #nextSessionTag(): CommandSession | undefined {
    const session = this.#session;
    if (session === undefined) return undefined;
    const seq = session.nextSeq++;
    return { id: session.id, seq, ackedBelow: seq };
  }

  #attempt(task: Task, up: readonly NodeId[]): void {
    const { nowMs, options } = this.#workload;
    const hintedNode = up.includes(this.#leaderHint) ? this.#leaderHint : undefined;
    const node = hintedNode ?? up[this.#random.int(0, up.length - 1)];
    this.#leaderHint = 0;
    if (node === undefined) {
      this.wakeMs = nowMs + BACKOFF_MS_MAX;
      return;
    }
    task.attempts += 1;
    this.wakeMs = nowMs + options.clientTimeoutMs;
    const request = Symbol('request');
    this.#inFlight = request;
    const done = (response: ClientResponse): void => {
      if (this.#inFlight === request) this.#handleResponse(task, response);
    };
    this.#workload.send(node, task.request, done, { forward: this.#random.chance(0.7), repeat: true });
  }

  /** Handles a response. `lost` means that the node crashed, or that the client timed out. */
  #handleResponse(task: Task, response: ClientResponse): void {
    this.#inFlight = undefined;
    if (response === 'lost') {
      task.mayHaveHappened = true;
      this.#retry(task);
    } else if (response.kind === 'error') this.#handleError(task, response);
    else this.#handleSuccess(task, response);
  }

  #handleError(task: Task, reply: Extract<Reply, { kind: 'error' }>): void {
    if (reply.code === 'unknown') task.mayHaveHappened = true;
    if (reply.code === 'session_expired') {
      this.#session = undefined;
      return this.#giveUp(task);
    }
    this.#leaderHint = reply.leader?.id ?? 0;
    this.#retry(task);
  }

  /** Retries the operation if that is safe, and otherwise ends it. */
  #retry(task: Task): void {
    const isRetrySafe =
      !isWrite(task.plan) ||
      !task.mayHaveHappened ||
      decodeWriteOperation(task.request)?.session !== undefined;
    if (isRetrySafe && (task.isFinal || task.attempts < ATTEMPTS_MAX))
      this.wakeMs = this.#workload.nowMs + this.#random.int(0, BACKOFF_MS_MAX);
    else this.#giveUp(task);
  }

  #handleSuccess(task: Task, reply: Reply): void {
    const { plan } = task;
    if (plan.kind === 'openSession') {
      if (reply.kind === 'session') this.#session = { id: reply.id, nextSeq: 1 };
      return this.#pause();
    }
    const result = reply.kind === 'read' || reply.kind === 'done' ? reply.result : undefined;
    if (plan.kind === 'txn' && result?.kind === 'page') {
      const values = new Map(
        result.rows.map((keyValue) => [
          decodeUtf8Lossy(fromLatin1(keyValue.key)),
          decodeUtf8Lossy(keyValue.value),
        ]),
      );
      return this.#end(task, createScan(this.#workload.keys, values));
    }
    if (plan.kind === 'get' && result?.kind === 'row') return this.#endRead(task, plan.key, result.row);
    if (plan.kind === 'cas' && result?.kind === 'put' && result.isUnmet === true) {
      // A compare-and-set whose comparison fails is a read of the current value.
      this.#endRead(task, plan.key, result.previous);
      if (this.#lastSeenValues.get(plan.key) !== plan.expected) return;
      fail(
        'state machine safety',
        `a compare-and-set of ${plan.key} was refused, although the key had the expected value`,
      );
    }
    if (plan.kind === 'delete' && result?.kind === 'deleteRange') {
      this.#lastSeenValues.set(plan.key, undefined);
      return this.#end(task, { ...plan, existed: result.deleted > 0 });
    }
    if ((plan.kind === 'set' || plan.kind === 'cas') && result?.kind === 'put') {
      this.#lastSeenValues.set(plan.key, plan.value);
      return this.#end(task, plan.kind === 'cas' ? { ...plan, swapped: true } : plan);
    }
    task.mayHaveHappened = true;
    this.#giveUp(task);
  }

  /** Ends an operation that has read a key. */
  #endRead(task: Task, key: string, keyValue: KeyValue | undefined): void {
    const value = keyValue && decodeUtf8Lossy(keyValue.value);
    this.#lastSeenValues.set(key, value);
    this.#end(task, { kind: 'get', key, value });
  }

  #end({ start }: Task, action: Action): void {
    const end = this.#workload.stamp();
    this.#workload.record({ process: this.#process, action, start, end, outcome: 'ok' });
    this.#pause();
  }

  /** Ends an operation without success. */
  #giveUp({ plan, start, mayHaveHappened }: Task): void {
    if (plan.kind !== 'openSession') {
      const outcome: Outcome = mayHaveHappened && isWrite(plan) ? 'unknown' : 'fail';
      const end = outcome === 'fail' ? this.#workload.stamp() : undefined;
      this.#workload.record({ process: this.#process, action: plan, start, end, outcome });
    }
    // The operation may still take effect, so the old process never continues in the history.
    if (mayHaveHappened) this.#process = this.#workload.newProcess();
    this.#pause();
  }

  #pause(): void {
    this.#task = undefined;
    const { nowMs, options } = this.#workload;
    this.wakeMs = nowMs + this.#random.int(0, options.thinkMsMax);
  }
}

export function isWrite({ kind }: PlannedAction): boolean {
  return kind === 'set' || kind === 'cas' || kind === 'delete';
}

/** Creates an atomic read of all keys. */
function createScan(keys: readonly string[], values: ReadonlyMap<string, string>): Action {
  return { kind: 'txn', steps: keys.map((key) => ({ kind: 'get', key, value: values.get(key) })) };
}
