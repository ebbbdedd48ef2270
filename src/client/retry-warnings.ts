/**
 * Locks and watches retry for as long as it takes, so their callers never see the errors. That is right for an
 * election or a restart. But a full store or an expired certificate stays until a person acts, and that person must be
 * told. So the client warns once, and keeps retrying.
 */

import { type ErrorCode, OxideError, getErrorMessage } from '../lib/errors.ts';
import { sanitize } from '../lib/text.ts';
import type { Clock } from './clock.ts';
import { isMisconfiguration } from './node-connection.ts';

/** The codes that a healthy cluster also returns for a while, during an election or a restart. */
const OUTAGE_CODES: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'unavailable',
  'unknown',
  'not_leader',
  'session_expired',
  'closed',
]);
/** The client cannot tell whether an outage will end by itself, so it reports one that has lasted this long. */
export const OUTAGE_WARNING_MS = 30_000;
/** The time between two failures counts at most this much, because the process may have been suspended. */
const FAILURE_GAP_MS_MAX = 10_000;

/** Reports a problem to the user. */
export type Warn = (message: string) => void;

export function emitProcessWarning(message: string): void {
  // Browsers do not have `process.emitWarning`.
  process.emitWarning?.(sanitize(message));
}

/** The consecutive failures of one operation. */
export interface FailureStreak {
  /**
   * Records a failure that will be retried, and warns if a person may have to act.
   *
   * @param graceMs how long the streak must have lasted before any warning. The default is 0
   */
  record(error: unknown, graceMs?: number): void;
  /** Must be called when the operation succeeds or ends. A later failure begins a new streak, which may warn again. */
  reset(): void;
}

/** The warnings of one client. Operations with the same subject and the same problem share one warning. */
export class RetryWarnings {
  readonly #clock: Clock;
  readonly #warn: Warn;
  /** The number of streaks that have each problem at present. A problem is named by its subject and its kind. */
  readonly #streakCounts: Map<string, number> = new Map();

  constructor(clock: Clock, warn: Warn = emitProcessWarning) {
    this.#clock = clock;
    this.#warn = warn;
  }

  /** @param subject names the operation at the start of a sentence, such as `The lock "leader"` */
  createStreak(subject: string): FailureStreak {
    const problems = new Set<string>();
    let lastFailureMs: number | undefined;
    let durationMs = 0;

    const record = (error: unknown, graceMs = 0): void => {
      const nowMs = this.#clock.nowMs();
      durationMs += Math.min(nowMs - (lastFailureMs ?? nowMs), FAILURE_GAP_MS_MAX);
      lastFailureMs = nowMs;

      const kind = classifyFailure(error);
      // An outage adds nothing to a more specific warning. For example, one node is down and the others are full.
      const isDue = kind === 'outage' ? problems.size === 0 && durationMs >= OUTAGE_WARNING_MS : durationMs >= graceMs;
      const problem = `${subject} ${kind}`;
      if (!isDue || problems.has(problem)) return;

      problems.add(problem);
      this.#addProblem(problem, `${subject} keeps waiting for the store: ${getErrorMessage(error)}`);
    };

    const reset = (): void => {
      for (const problem of problems) this.#removeProblem(problem);
      problems.clear();
      lastFailureMs = undefined;
      durationMs = 0;
    };
    return { record, reset };
  }

  #addProblem(problem: string, warning: string): void {
    const count = this.#streakCounts.get(problem) ?? 0;
    this.#streakCounts.set(problem, count + 1);
    if (count === 0) this.#warn(warning);
  }

  #removeProblem(problem: string): void {
    const count = this.#streakCounts.get(problem) ?? 0;
    if (count > 1) this.#streakCounts.set(problem, count - 1);
    else this.#streakCounts.delete(problem);
  }
}

/** Classifies an error by its causes too, because a request that was retried until its timeout fails as `unavailable`. */
function classifyFailure(error: unknown): ErrorCode | 'misconfiguration' | 'dispute' | 'outage' {
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    if (isMisconfiguration(cause)) return 'misconfiguration';
    if (!(cause instanceof OxideError)) continue;
    if (cause.reason === 'dispute') return 'dispute';
    if (!OUTAGE_CODES.has(cause.code)) return cause.code;
  }
  return 'outage';
}
