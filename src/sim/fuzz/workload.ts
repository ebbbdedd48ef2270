/**
 * The simulated clients of a run. They all use the same few keys, so that their operations conflict. The workload does
 * not depend on the scheduler, because it sends requests through the `send` option.
 */

import { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { ClientResponse } from '../engine/scheduler.ts';
import { checkHistory } from '../linearizability/check.ts';
import { HistoryClock, type Operation } from '../linearizability/history.ts';
import type { RunPlan } from './generate.ts';
import { fail } from './violation.ts';
import {
  type ClientContext,
  type ClientOptions,
  type SendRequest,
  WorkloadClient,
  isWrite,
} from './workload-client.ts';

export interface WorkloadOptions extends Pick<RunPlan, 'clientCount' | 'keyCount'>, ClientOptions {
  readonly seed: string;
  readonly nowMs: () => number;
  readonly send: SendRequest;
}

/** The clients of one run. They are deterministic: equal seeds and equal responses give equal requests. */
export class Workload implements ClientContext {
  readonly options: WorkloadOptions;
  readonly keys: readonly string[];
  /** The operations that have ended, in the order in which they ended. */
  readonly history: Operation[] = [];
  /** The number of operations with each outcome. Reads without a response count as failed. */
  readonly counts: { ok: number; failed: number; unknown: number } = { ok: 0, failed: 0, unknown: 0 };
  readonly #clients: readonly WorkloadClient[];
  readonly #clock: HistoryClock = new HistoryClock();
  /** The simulated time at which the clients last ran or received a response. */
  nowMs = 0;
  #processCount = 0;
  #valueCount = 0;
  /** The keys that are left for the final reads. Undefined until {@link beginFinalReads} is called. */
  #keysLeftToRead: string[] | undefined;

  constructor(options: WorkloadOptions) {
    this.options = options;
    this.keys = Array.from({ length: options.keyCount }, (_, i) => `k${i}`);
    const random = new Random(`${options.seed}/workload`);
    this.#clients = Array.from(
      { length: options.clientCount },
      (_, i) => new WorkloadClient(this, random.fork(`client ${i}`), i % 2 === 0),
    );
  }

  /** Whether no operation is pending and no final read is left. */
  get isIdle(): boolean {
    return (this.#keysLeftToRead ?? []).length === 0 && this.#clients.every((client) => client.isIdle);
  }

  /** The time at which {@link tick} next has something to do. */
  get deadlineMs(): number {
    return Math.min(...this.#clients.map(({ deadlineMs }) => deadlineMs));
  }

  /**
   * Lets every client send a request or handle a timeout, if one is due.
   *
   * @param runningNodes the nodes that clients may use
   * @param mayBeginOperations whether clients may begin new operations
   */
  tick(runningNodes: readonly NodeId[], mayBeginOperations: boolean): void {
    this.nowMs = this.options.nowMs();
    for (const client of this.#clients) {
      const key = client.isIdle ? this.#keysLeftToRead?.pop() : undefined;
      if (key !== undefined) client.beginFinalRead(key);
      client.tick(runningNodes, mayBeginOperations && this.#keysLeftToRead === undefined);
    }
  }

  /** Stops the random operations, and makes the clients read every key once more, so that lost writes are found. */
  beginFinalReads(): void {
    this.#keysLeftToRead ??= this.keys.toReversed();
  }

  /**
   * Checks that the history is linearizable, and throws if it is not. Returns false if the check takes too long to
   * decide.
   */
  checkLinearizable(): boolean {
    const verdict = checkHistory(this.history);
    if (verdict.kind !== 'violation') return verdict.kind === 'linearizable';
    const { lines, reason } = verdict.explanation;
    return fail('linearizable read', `${lines.map(({ text }) => text).join('; ')}: ${reason}`);
  }

  /** Sends a request of a client. A reply updates {@link nowMs}, but a lost request does not. */
  readonly send: SendRequest = (node, request, callback, submitOptions) => {
    const onResponse = (response: ClientResponse): void => {
      if (response !== 'lost') this.nowMs = this.options.nowMs();
      callback(response);
    };
    this.options.send(node, request, onResponse, submitOptions);
  };

  nextTimestamp(): bigint {
    return this.#clock.createTimestamp(this.nowMs);
  }

  nextProcessId(): number {
    return this.#processCount++;
  }

  nextValue(): string {
    return `v${++this.#valueCount}`;
  }

  record(operation: Operation): void {
    const { action, outcome } = operation;
    this.counts[outcome === 'fail' ? 'failed' : outcome] += 1;
    // A read without a response cannot affect linearizability, so it is left out of the history.
    if (outcome === 'ok' || isWrite(action)) this.history.push(operation);
  }
}
