/** Records the requests of other programs at the client ports in the history. */
import type { Step } from '../linearizability/history.ts';
import type { VisitListener } from './api.ts';
import type { Operation } from '../../kv/operation.ts';
import { at, unreachable } from '../../lib/assert.ts';
import { displayText, fromLatin1 } from '../../lib/bytes.ts';
import { singleKeyOf } from '../../lib/key-range.ts';
import { operationIn } from '../../net/request-kinds.ts';
import type { ClientHistory, RecordedRequest } from '../linearizability/client-history.ts';

type Request = Parameters<VisitListener>[0];
type Answer = Parameters<ReturnType<VisitListener>>[0];

/** The number of session requests that are remembered: clients retry soon, or never. */
const TAGS_MAX = 1000;

interface Attempt {
  /** The client has retried it before the first reply. */
  isRepeated: boolean;
}

/** Records each request once, however often its client retries it. */
export function visitRecorder(history: ClientHistory): VisitListener {
  const attempts = new Map<string, Attempt>();
  return (request) => {
    const step = stepOf(request);
    if (step === undefined) {
      if (operationIn(request) !== undefined) history.missedWrite();
      return () => undefined;
    }
    const tag = tagOf(request);
    const earlier = tag === undefined ? undefined : attempts.get(tag);
    if (earlier !== undefined) {
      earlier.isRepeated = true;
      return () => undefined;
    }
    const attempt: Attempt = { isRepeated: false };
    if (tag !== undefined) attempts.set(tag, attempt);
    if (attempts.size > TAGS_MAX) attempts.delete(at([...attempts.keys()], 0));
    const recording = history.begin('others', step);
    return (answer) => {
      const hasFailed = end(recording, step, answer, attempt);
      // A retry after a failure without effect is a new request.
      if (hasFailed && tag !== undefined) attempts.delete(tag);
    };
  };
}

/** @returns whether the request certainly had no effect */
function end(recording: RecordedRequest, step: Step, answer: Answer, { isRepeated }: Attempt): boolean {
  if (answer === 'lost' || answer.kind === 'error') {
    const isUnknown = answer === 'lost' || answer.code === 'unknown' || isRepeated;
    recording.end(isUnknown ? 'unknown' : 'fail', step);
    return !isUnknown;
  }
  recording.end('ok', answered(step, answer));
  return false;
}

/** A request as a step of the history; undefined for requests on several keys or on keys that expire, and for stale reads. */
export function stepOf(request: Request): Step | undefined {
  if (request.kind === 'query') {
    const { query, serializable } = request;
    return query.kind === 'row' && serializable !== true ? { kind: 'get', key: shown(query.key) } : undefined;
  }
  const operation = operationIn(request)?.operation;
  return operation && writeStepOf(operation);
}

function writeStepOf(operation: Operation): Step | undefined {
  if (operation.kind === 'deleteRange') {
    const key = singleKeyOf(operation.range);
    return key === undefined ? undefined : { kind: 'delete', key: shown(key) };
  }
  if (operation.kind !== 'put' || operation.lease !== 0n || operation.ignoreValue) return undefined;
  const { onlyIf } = operation;
  const [key, value] = [shown(operation.key), shown(operation.value)];
  if (onlyIf === undefined) return { kind: 'set', key, value };
  return { kind: 'cas', key, expected: onlyIf.value === undefined ? undefined : shown(onlyIf.value), value };
}

/** Decodes a key or value for display. */
function shown(bytes: string): string {
  return displayText(fromLatin1(bytes));
}

/** Identifies all attempts of one write in a session. It is undefined for other requests. */
export function tagOf(request: Request): string | undefined {
  const session = operationIn(request)?.session;
  return session && `${session.id}/${session.seq}`;
}

/** The step with its reply. */
export function answered(step: Step, answer: Exclude<Answer, 'lost'>): Step {
  const result = answer.kind === 'read' || answer.kind === 'done' ? answer.result : undefined;
  switch (step.kind) {
    case 'get': {
      const row = result?.kind === 'row' ? result.row : undefined;
      return { ...step, value: row && displayText(row.value) };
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
