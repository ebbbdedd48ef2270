/**
 * Makes a write of a simulated process fail. The error comes at once, and not after the client's timeout, so that even
 * a short test runs the code that handles it.
 */
import { PortTransport } from '../../client/port-transport.ts';
import { COORDINATOR_RECORD_PREFIX } from '../../client/sharding/reserved-keys.ts';
import type { Attempt, AttemptOutcome, ClientTransportListener } from '../../client/transport.ts';
import type { Operation, TxnStep } from '../../kv/operation.ts';
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import { isObject } from '../../lib/validate.ts';
import type { Request } from '../../net/protocol.ts';
import { decodeWriteOperation } from '../../net/request-kinds.ts';
import { hasWritten } from './failure-trace.ts';
import type { FaultPoints } from './fault-points.ts';

/** With `unavailable`, the write never reaches the store. With `unknown`, the store has executed it. */
export const WRITE_FAILURE_CODES = ['unavailable', 'unknown'] as const;
export type WriteFailureCode = (typeof WRITE_FAILURE_CODES)[number];

/** The client copies errors, so an injected one is recognized by this part of its message. */
const INJECTED_TEXT = 'simulate() has injected this failure';
const MESSAGES: Readonly<Record<WriteFailureCode, string>> = {
  unavailable: `The store is unavailable: ${INJECTED_TEXT}`,
  unknown: `The write may or may not have happened: ${INJECTED_TEXT}`,
};

/** Returns whether an error is an injected failure, or only wraps one. */
export function isInjectedError(error: unknown, wrappers: readonly unknown[] = []): boolean {
  if (!isObject(error) || wrappers.includes(error)) return false;
  if (error['name'] === 'OxideError' && getErrorMessage(error).includes(INJECTED_TEXT)) return true;

  const { cause, errors } = error;
  const causes: readonly unknown[] = Array.isArray(errors) && errors.length > 0 ? errors : [cause];
  return causes.every((each) => isInjectedError(each, [...wrappers, error]));
}

/** The parts of a `SimProcess` that its transports use. */
interface WritingProcess {
  readonly writeCount: number;
  readonly faultPoints: FaultPoints | undefined;
  beginWrite(request: Request): WriteFailureCode | undefined;
}

interface SentWrite {
  readonly request: Request;
  readonly number: number;
  readonly place: string;
  readonly losesResponse: boolean;
}

/**
 * The transport of a simulated process. It reports writes as fault points, and fails the one that the run has chosen.
 */
export class FailingTransport extends PortTransport {
  readonly #process: WritingProcess;
  readonly #sentWrites: Map<number, SentWrite> = new Map();
  #listener: ClientTransportListener | undefined;
  #failsNextRequest = false;

  constructor(process: WritingProcess) {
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
    const passedAttempts: Attempt[] = [];
    for (const attempt of attempts) {
      const code = this.#beginAttempt(attempt);
      if (code === 'unavailable') this.#listener?.onAttemptEnded(attempt.id, createFailure(code));
      else passedAttempts.push(attempt);
    }
    if (passedAttempts.length > 0) super.send(passedAttempts);
  }

  override abandon(id: number): boolean {
    this.#sentWrites.delete(id);
    return super.abandon(id);
  }

  /** Returns the code with which the attempt must fail, if any. */
  #beginAttempt({ id, request }: Attempt): WriteFailureCode | undefined {
    if (this.#failsNextRequest) {
      this.#failsNextRequest = false;
      return 'unavailable';
    }
    if (request.kind !== 'write') return undefined;

    const code = this.#process.beginWrite(request);
    if (code === 'unavailable') return code;

    const { writeCount, faultPoints } = this.#process;
    const place = faultPoints?.lastRequestPlace ?? '';
    this.#sentWrites.set(id, { request, number: writeCount, place, losesResponse: code === 'unknown' });
    return code;
  }

  /** Returns the outcome that the client gets. */
  #endAttempt(id: number, outcome: AttemptOutcome): AttemptOutcome {
    const write = this.#sentWrites.get(id);
    if (write === undefined) return outcome;
    this.#sentWrites.delete(id);

    if (write.losesResponse) {
      // A sharded client reports `unknown` only if it cannot look up its commit decision either.
      this.#failsNextRequest = writesCoordinatorRecord(decodeWriteOperation(write.request)?.operation);
      return createFailure('unknown');
    }
    if (outcome.kind === 'responded' && outcome.response.kind === 'done') {
      this.#process.faultPoints?.recordWrite(
        write.number,
        write.request,
        write.place,
        hasWritten(outcome.response.result),
      );
    }
    return outcome;
  }
}

function createFailure(code: WriteFailureCode): AttemptOutcome {
  return { kind: 'failed', cause: new OxideError(code, MESSAGES[code]) };
}

function writesCoordinatorRecord(step: Operation | TxnStep | undefined): boolean {
  if (step?.kind === 'txn') return step.success.some(writesCoordinatorRecord);
  return step?.kind === 'put' && step.key.startsWith(COORDINATOR_RECORD_PREFIX);
}
