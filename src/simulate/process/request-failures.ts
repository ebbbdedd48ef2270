/**
 * Makes a read, a write or a watch of a simulated process fail. The error comes at once, and not after the client's
 * timeout, so that even a short test runs the code that handles it.
 */
import { PortTransport } from '../../client/port-transport.ts';
import { COORDINATOR_RECORD_PREFIX } from '../../client/sharding/reserved-keys.ts';
import type { Attempt, AttemptOutcome, ClientTransportListener, TransportWatch } from '../../client/transport.ts';
import type { Operation, TxnStep } from '../../kv/operation.ts';
import { at } from '../../lib/assert.ts';
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import { getSingleKey } from '../../lib/key-range.ts';
import { isObject } from '../../lib/validate.ts';
import type { Request } from '../../net/protocol.ts';
import { decodeWriteOperation } from '../../net/request-kinds.ts';
import { type StoreCall, isProgramRead } from '../events/event-log.ts';
import { hasWritten } from '../events/failure-trace.ts';
import type { FaultPoints, NumberedRequest } from './fault-points.ts';

/** What the client reports, and what has really happened. Every code but `unknown` means what `unavailable` does. */
export type RequestFailure =
  | { readonly code: 'unavailable'; readonly isExecuted: false }
  | { readonly code: 'unknown'; readonly isExecuted: boolean };

const UNAVAILABLE: RequestFailure = { code: 'unavailable', isExecuted: false };
/** The ways in which each kind of request can fail. */
export const FAILURES: Readonly<Record<'read' | 'write', readonly RequestFailure[]>> = {
  read: [UNAVAILABLE],
  write: [UNAVAILABLE, { code: 'unknown', isExecuted: true }, { code: 'unknown', isExecuted: false }],
};

/** The client copies errors, so an injected one is recognized by this part of its message. */
const INJECTED_TEXT = 'simulate() has injected this failure';
const MESSAGES: Readonly<Record<RequestFailure['code'], string>> = {
  unavailable: `The store is unavailable: ${INJECTED_TEXT}`,
  unknown: `The write may or may not have happened: ${INJECTED_TEXT}`,
};

export function isAssertionError(error: unknown): boolean {
  // Jest's assertion errors have no name of their own.
  return isObject(error) && (error['name'] === 'AssertionError' || 'matcherResult' in error);
}

/** Returns whether an error is an injected failure, or only wraps one: as its cause, or in its message. */
export function isInjectedError(error: unknown, wrappers: readonly unknown[] = []): boolean {
  if (!isObject(error) || wrappers.includes(error)) return false;
  // A failed assertion also quotes the failure if the program has mistaken it for data, and that is a finding.
  if (!isAssertionError(error) && getErrorMessage(error).includes(INJECTED_TEXT)) return true;

  const { cause, errors } = error;
  const causes: readonly unknown[] = Array.isArray(errors) && errors.length > 0 ? errors : [cause];
  return causes.every((each) => isInjectedError(each, [...wrappers, error]));
}

/** The parts of a `SimProcess` that its transports use. */
interface RequestingProcess {
  readonly requestCount: number;
  readonly faultPoints: FaultPoints | undefined;
  beginRequest(call: StoreCall): RequestFailure | undefined;
}

interface SentRequest extends NumberedRequest {
  readonly request: Request;
  readonly failure: RequestFailure | undefined;
}

/**
 * The transport of a simulated process. It reports requests as fault points, and fails the one that the run has chosen.
 */
export class FailingTransport extends PortTransport {
  readonly #process: RequestingProcess;
  readonly #sentRequests: Map<number, SentRequest> = new Map();
  #listener: ClientTransportListener | undefined;
  #failsNextRequest = false;

  constructor(process: RequestingProcess) {
    super();
    this.#process = process;
  }

  override start(listener: ClientTransportListener): void {
    this.#listener = listener;
    super.start({
      onAttemptEnded: (id, outcome) => listener.onAttemptEnded(id, this.#endAttempt(id, outcome)),
      retryNow: () => listener.retryNow(),
    });
  }

  override send(attempts: readonly Attempt[]): void {
    const places = this.#process.faultPoints?.takeRequestPlaces(attempts.length);
    const passedAttempts: Attempt[] = [];
    for (const [i, attempt] of attempts.entries()) {
      const { id, request } = attempt;
      const failure = this.#chooseFailure(request);
      if (failure?.isExecuted === false) {
        this.#listener?.onAttemptEnded(id, this.#fail(request, failure));
        continue;
      }

      const place = places === undefined ? '' : at(places, i);
      this.#sentRequests.set(id, { request, number: this.#process.requestCount, place, failure });
      passedAttempts.push(attempt);
    }
    if (passedAttempts.length > 0) super.send(passedAttempts);
  }

  /** A watch fails if its changes were compacted. That can happen when it begins, and after each batch of changes. */
  override watch(...[request, onEvent]: Parameters<PortTransport['watch']>): TransportWatch {
    // Only `lock()` watches a single key, and it handles the failures itself.
    if (getSingleKey(request.range) !== undefined) return super.watch(request, onEvent);

    const call: StoreCall = { kind: 'watch', prefix: request.range.start };
    const place = this.#process.faultPoints?.lastRequestPlace ?? '';
    attemptRead(this.#process, call, `${place} begins`);

    const watch = super.watch(request, onEvent);
    return {
      cancel: () => watch.cancel(),
      requestMore: () => {
        attemptRead(this.#process, call, `${place} continues`);
        watch.requestMore();
      },
    };
  }

  override abandon(id: number): boolean {
    this.#sentRequests.delete(id);
    return super.abandon(id);
  }

  #chooseFailure(request: Request): RequestFailure | undefined {
    if (!this.#failsNextRequest) return this.#process.beginRequest(request);
    this.#failsNextRequest = false;
    return UNAVAILABLE;
  }

  #fail(request: Request, failure: RequestFailure): AttemptOutcome {
    // A sharded client reports `unknown` only if it cannot look up its commit decision either.
    if (failure.code === 'unknown') {
      this.#failsNextRequest = writesCoordinatorRecord(decodeWriteOperation(request)?.operation);
    }
    return { kind: 'failed', cause: createError(failure) };
  }

  /** Returns the outcome that the client gets. */
  #endAttempt(id: number, outcome: AttemptOutcome): AttemptOutcome {
    const sent = this.#sentRequests.get(id);
    if (sent === undefined) return outcome;
    this.#sentRequests.delete(id);

    const { request, failure } = sent;
    if (failure !== undefined) return this.#fail(request, failure);
    if (outcome.kind !== 'responded') return outcome;

    const { faultPoints } = this.#process;
    const { response } = outcome;
    if (response.kind === 'done') faultPoints?.recordWrite(sent, request, hasWritten(response.result));
    else if (isProgramRead(request)) faultPoints?.recordRead(sent, request);
    return outcome;
  }
}

/** Counts a read that does not pass through `send()`, and throws if the run has chosen it to fail. */
export function attemptRead(process: RequestingProcess, call: StoreCall, place: string): void {
  const failure = process.beginRequest(call);
  if (failure !== undefined) throw createError(failure);
  process.faultPoints?.recordRead({ number: process.requestCount, place }, call);
}

function createError({ code }: RequestFailure): OxideError {
  return new OxideError(code, MESSAGES[code]);
}

function writesCoordinatorRecord(step: Operation | TxnStep | undefined): boolean {
  if (step?.kind === 'txn') return step.success.some(writesCoordinatorRecord);
  return step?.kind === 'put' && step.key.startsWith(COORDINATOR_RECORD_PREFIX);
}
