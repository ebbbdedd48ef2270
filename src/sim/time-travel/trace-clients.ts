/** Turns the requests of a traced run and their responses into occurrences, and checks that they are linearizable. */
import type { Clock } from '../../client/clock.ts';
import { unreachable } from '../../lib/assert.ts';
import type { Request } from '../../net/protocol.ts';
import { operationIn } from '../../net/request-kinds.ts';
import type { Answer } from '../engine/scheduler.ts';
import { ClientHistory, type RecordedRequest, shortened } from '../linearizability/client-history.ts';
import type { Step } from '../linearizability/history.ts';
import type { LogEntry, Occurrence, Violation } from './trace.ts';
import { answered, stepOf, tagOf } from './visits.ts';

/** Attempts and retried operations are each remembered up to this number: responses and retries come soon, or never. */
const OPEN_MAX = 1000;

/** One operation of a client. Within a session, it may take several attempts. */
interface ClientOperation {
  readonly step: Step;
  readonly recording: RecordedRequest;
  /** The session and the number of the operation in it. It is undefined for an operation that is not retried. */
  readonly tag: string | undefined;
  attemptCount: number;
  hasEnded: boolean;
}

export class TraceClients {
  readonly #history: ClientHistory;
  readonly #attempts: Map<number, { readonly server: number; readonly operation: ClientOperation }> =
    new Map();
  readonly #tagged: Map<string, ClientOperation> = new Map();

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#history = new ClientHistory(clock);
  }

  /** Records an attempt. Returns undefined for a request that is not about a single key. */
  begin(id: number, server: number, request: Request): Occurrence | undefined {
    const step = stepOf(request);
    if (step === undefined) {
      if (operationIn(request) !== undefined) this.#history.missedWrite();
      return undefined;
    }
    const tag = tagOf(request);
    const operation = this.#tagged.get(tag ?? '') ?? {
      step,
      tag,
      recording: this.#history.begin('others', withRequest(step, id)),
      attemptCount: 0,
      hasEnded: false,
    };
    operation.attemptCount += 1;
    if (tag !== undefined) setBounded(this.#tagged, tag, operation);
    setBounded(this.#attempts, id, { server, operation });
    const text = `${describeRequest(shortened(step))}${operation.attemptCount > 1 ? ' (retry)' : ''}`;
    return { kind: 'request', id, server, text };
  }

  /** Records the response to an attempt. @param findEntry looks an index up in the log of a server */
  end(
    id: number,
    answer: Answer,
    findEntry: (server: number, index: number) => LogEntry | undefined,
  ): Occurrence | undefined {
    const attempt = this.#attempts.get(id);
    if (attempt === undefined) return undefined;
    this.#attempts.delete(id);
    const { server, operation } = attempt;
    const { step, tag, recording, hasEnded } = operation;
    const response = { kind: 'response', id, server, entry: undefined } as const;
    if (answer !== 'lost' && answer.kind !== 'error') {
      const result = answered(step, answer);
      if (!hasEnded) recording.end('ok', withRequest(result, id));
      operation.hasEnded = true;
      const entry = answer.kind === 'done' ? findEntry(server, answer.index) : undefined;
      return { ...response, outcome: 'ok', text: describeResponse(shortened(result)), entry };
    }
    if (answer === 'lost' || answer.code === 'unknown') {
      // An operation of a session stays open, because its retry may still get the response.
      if (tag === undefined) recording.end('unknown', withRequest(step, id));
      return { ...response, outcome: 'unknown', text: 'outcome unknown' };
    }
    if (operation.attemptCount === 1) {
      recording.end('fail', step);
      this.#tagged.delete(tag ?? '');
    }
    return { ...response, outcome: 'rejected', text: answer.code.replaceAll('_', ' ') };
  }

  /** Returns the responses so far that no order of the operations explains, if there are any. */
  findViolation(): Pick<Violation, 'requests' | 'text'> | undefined {
    const lines = this.#history.verdict.contradiction?.lines;
    if (lines === undefined) return undefined;
    const actions = lines.map(({ operation }) => operation.action);
    const requests = actions.flatMap((action) => ('request' in action ? [Number(action.request)] : []));
    const texts = lines.flatMap(({ operation: { action, outcome } }) =>
      action.kind === 'txn'
        ? []
        : [`${describeRequest(action)} → ${outcome === 'ok' ? describeResponse(action) : 'no response'}`],
    );
    return {
      requests,
      text: `No single copy of the data could have responded like this: ${texts.join(', then ')}.`,
    };
  }
}

/** The history keeps all fields of a step, so its explanation can name the request. */
function withRequest(step: Step, request: number): Step & { readonly request: number } {
  return { ...step, request };
}

function setBounded<K, V>(map: Map<K, V>, key: K, value: V): void {
  map.set(key, value);
  if (map.size > OPEN_MAX) map.delete(map.keys().next().value ?? key);
}

function describeRequest(step: Step): string {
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
