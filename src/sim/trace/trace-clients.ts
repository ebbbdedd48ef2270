/** Turns the client requests and responses of a traced run into trace events, and checks that they are linearizable. */

import type { Clock } from '../../client/clock.ts';
import { unreachable } from '../../lib/assert.ts';
import type { Request } from '../../net/protocol.ts';
import type { ClientResponse } from '../engine/scheduler.ts';
import { ClientHistory, shortenStep } from '../linearizability/client-history.ts';
import type { Step } from '../linearizability/history.ts';
import { type Attempt, RequestRecorder } from './request-recorder.ts';
import type { LogEntry, RequestEvent, TraceEvent, Violation } from './trace.ts';

/**
 * The maximum number of pending attempts that are remembered. An attempt is one transmission of a request. The oldest
 * attempts can be dropped, because a response that does not arrive soon never arrives.
 */
const PENDING_ATTEMPTS_MAX = 1000;

export class ClientTracer {
  readonly #history: ClientHistory;
  readonly #recorder: RequestRecorder;
  readonly #pendingAttempts: Map<number, { readonly server: number; readonly attempt: Attempt }> = new Map();

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#history = new ClientHistory(clock);
    this.#recorder = new RequestRecorder(this.#history);
  }

  /**
   * Records that a request was sent, and returns its trace event. Returns undefined unless the request operates on a
   * single key.
   */
  recordRequest(id: number, server: number, request: Request): TraceEvent | undefined {
    const attempt = this.#recorder.begin(request, id);
    if (attempt === undefined) return undefined;
    this.#pendingAttempts.set(id, { server, attempt });
    if (this.#pendingAttempts.size > PENDING_ATTEMPTS_MAX) {
      this.#pendingAttempts.delete(this.#pendingAttempts.keys().next().value ?? id);
    }

    const step = shortenStep(attempt.step);
    const { isRetry } = attempt;
    return { kind: 'request', id, server, step, isRetry, text: markRetry(formatRequest(step), isRetry) };
  }

  /**
   * Records the response to an attempt.
   *
   * @param findEntry looks up an index in the log of a server
   */
  recordResponse(
    id: number,
    reply: ClientResponse,
    findEntry: (server: number, index: number) => LogEntry | undefined,
  ): TraceEvent | undefined {
    const pendingAttempt = this.#pendingAttempts.get(id);
    if (pendingAttempt === undefined) return undefined;
    this.#pendingAttempts.delete(id);
    const { server, attempt } = pendingAttempt;
    const completedStep = attempt.end(reply);
    const baseEvent = { kind: 'response', id, server, entry: undefined } as const;
    if (reply === 'lost' || (reply.kind === 'error' && reply.code === 'unknown')) {
      return { ...baseEvent, outcome: 'unknown', text: 'outcome unknown' };
    }
    if (reply.kind === 'error') return { ...baseEvent, outcome: 'rejected', text: reply.code.replaceAll('_', ' ') };
    const entry = reply.kind === 'done' ? findEntry(server, reply.index) : undefined;
    const step = shortenStep(completedStep);
    const value = step.kind === 'get' ? step.value : undefined;
    return { ...baseEvent, outcome: 'ok', text: describeResponse(step), value, entry };
  }

  /** Returns a violation if no order of the operations explains the responses so far. */
  findViolation(): Pick<Violation, 'requests' | 'text'> | undefined {
    const lines = this.#history.status.violation?.lines;
    if (lines === undefined) return undefined;
    const actions = lines.map(({ operation }) => operation.action);
    const requests = actions.flatMap((action) => ('request' in action ? [Number(action.request)] : []));
    const texts = lines.flatMap(({ operation: { action, outcome } }) =>
      action.kind === 'txn'
        ? []
        : [`${formatRequest(action)} → ${outcome === 'ok' ? describeResponse(action) : 'no response'}`],
    );
    return {
      requests,
      text: `No single copy of the data could have responded like this: ${texts.join(', then ')}.`,
    };
  }
}

/** Formats a request as a command, such as `set x 1`. */
export function formatRequest(step: Step): string {
  switch (step.kind) {
    case 'get':
      return `get ${step.key}`;
    case 'set':
      return `set ${step.key} ${step.value}`;
    case 'delete':
      return `del ${step.key}`;
    case 'cas':
      return `cas ${step.key} ${step.expected ?? '∅'} ${step.value}`;
    default:
      return unreachable(step);
  }
}

/** Formats a request as the logs write it, such as `x=1`. */
export function formatAsEntry({ step, isRetry, text }: RequestEvent): string {
  return step.kind === 'set' ? markRetry(`${step.key}=${step.value}`, isRetry) : text;
}

function markRetry(command: string, isRetry: boolean): string {
  return isRetry ? `${command} (retry)` : command;
}

function describeResponse(step: Step): string {
  switch (step.kind) {
    case 'get':
      return step.value === undefined ? 'not found' : `${step.key}=${step.value}`;
    case 'set':
      return 'ok';
    case 'delete':
      return step.existed === false ? 'not found' : 'deleted';
    case 'cas':
      return step.swapped === true ? 'swapped' : 'unchanged';
    default:
      return unreachable(step);
  }
}
