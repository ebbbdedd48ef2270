/**
 * The requests and replies of a cluster's clients, so that linearizability can be checked at any time. A request is recorded when it is
 * sent, because a pending one may have taken effect already.
 *
 * Memory is bounded: only the latest operations of each key are kept, and the key's initial value counts as unknown. Older ones
 * are dropped only at a point where one reply alone determines the value. So a linearizable history stays linearizable.
 */
import type { Clock } from '../../client/clock.ts';
import { type Action, endOf, HistoryClock, type Operation, type Outcome, type Step } from './history.ts';
import { judgeHistory } from './check.ts';
import type { Explanation } from './explanation.ts';
import { at, unreachable } from '../../lib/assert.ts';
import { utf8 } from '../../lib/bytes.ts';
import { crc32 } from '../../lib/crc32.ts';
import { hadNoEffect } from '../../lib/errors.ts';
import { WriteTally } from './tally.ts';

/** At least this many ended operations of a key are kept. */
const KEPT_MIN = 32;
/** Writes with unknown outcome may take effect at any time, so they are kept much longer. */
const KEPT_MAX = 500;
/** The keys that were used longest ago are forgotten beyond this number. */
export const KEYS_MAX = 1000;
/** Longer keys and values are cut, and get a checksum. */
const CHARACTERS_MAX = 200;
/** Operations recorded within this time belong to one moment. */
const MOMENT_MS = 0.001;
/** The steps of one check: a few milliseconds. */
const STEPS_MAX = 20_000;

/** The verdict over all replies so far. */
export interface HistoryVerdict {
  /** Requests that ended as done or refused. */
  readonly answerCount: number;
  /** The first replies that contradict each other in every possible order. Undefined: there are none. */
  readonly contradiction: Explanation | undefined;
  /** Keys that cannot be checked: other programs write them, or too many requests overlapped. */
  readonly unsure: readonly string[];
}

/** The source of a request. Each source is one process in the history. */
export type Source = 'screen' | 'load' | 'others';

/** The process of each source. */
export const PROCESSES: Readonly<Record<Source, number>> = { screen: 1, load: 2, others: 3 };

/** A step with its reply. `revision`: that of the store after a put or at a read; `modRevision`: that of the value that was read. */
export type Observed = Step & { readonly revision?: number; readonly modRevision?: number };

/** Records requests, and judges their replies. */
export interface History {
  readonly verdict: HistoryVerdict;
  /** Sends a request and records it. `answered` adds the reply to the step. */
  record<T>(
    source: Source,
    step: Step,
    ask: () => Promise<T>,
    answered?: (answer: T) => Observed,
  ): Promise<T>;
}

/** A pending request. */
export interface RecordedRequest {
  /** The request has ended. `step` includes the reply if the outcome is `ok`. */
  end(outcome: Outcome, step: Step): void;
}

interface KeyHistory {
  /** In the order of their ends. */
  ended: Operation[];
  /** Beyond this number, old operations are dropped. */
  endedMax: number;
  readonly underWay: Set<Operation>;
  /** Writes that may still take effect were dropped. */
  hasGaps: boolean;
  isJudged: boolean;
}

/** The history of all clients that report to it. */
export class ClientHistory implements History {
  readonly #clock: Pick<Clock, 'nowMs'>;
  #stamps = new HistoryClock();
  /** In the order of the last use. */
  readonly #keys = new Map<string, KeyHistory>();
  readonly #unsure = new Set<string>();
  /** Whether every write was recorded. Otherwise a contradiction may just be a write that is missing. */
  #seesAll = true;
  readonly #answers = new WriteTally();
  #contradiction: Explanation | undefined;

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#clock = clock;
  }

  /** Checks the new operations first. */
  get verdict(): HistoryVerdict {
    for (const [key, history] of this.#keys) this.#judge(key, history);
    return {
      answerCount: this.#answers.count,
      contradiction: this.#contradiction,
      unsure: [...this.#unsure],
    };
  }

  /** The run was rewound to `atMs`: later requests never happened, and those that were pending then may still take effect. */
  rewind(atMs: number): void {
    this.#stamps = new HistoryClock();
    const now = this.#stamps.stamp(atMs + MOMENT_MS);
    this.#contradiction = undefined;
    this.#unsure.clear();
    this.#answers.rewind(atMs);
    for (const history of this.#keys.values()) {
      const begun = [...history.ended, ...history.underWay].filter(({ start }) => start <= now);
      history.underWay.clear();
      history.ended = begun.flatMap((operation) =>
        operation.end !== undefined && operation.end <= now ? [operation] : unanswered(operation),
      );
      history.isJudged = false;
    }
  }

  /** Call it when a write could not be recorded. */
  missedWrite(): void {
    this.#seesAll = false;
  }

  /** Records a request that is about to be sent. */
  begin(source: Source, step: Step): RecordedRequest {
    const action = shortened(step);
    const { key } = action;
    const history = this.#historyOf(key);
    const start = this.#stamps.stamp(this.#clock.nowMs());
    const process = PROCESSES[source];
    const open: Operation = { process, action, start, end: undefined, outcome: 'unknown' };
    history.underWay.add(open);
    history.isJudged = false;
    return {
      end: (outcome, answered) => {
        history.underWay.delete(open);
        if (outcome !== 'unknown') this.#answers.add(this.#clock.nowMs());
        const end = outcome === 'ok' ? this.#stamps.stamp(this.#clock.nowMs()) : undefined;
        // A request without effect, or a read without reply, constrains nothing.
        if (outcome === 'fail' || (outcome === 'unknown' && answered.kind === 'get')) return;
        history.ended.push({ process, action: shortened(answered), start, end, outcome });
        history.isJudged = false;
        if (history.ended.length > history.endedMax) this.#shorten(key, history);
      },
    };
  }

  async record<T>(
    source: Source,
    step: Step,
    ask: () => Promise<T>,
    answered: (answer: T) => Step = () => step,
  ): Promise<T> {
    const recording = this.begin(source, step);
    try {
      const answer = await ask();
      recording.end('ok', answered(answer));
      return answer;
    } catch (error) {
      recording.end(hadNoEffect(error) ? 'fail' : 'unknown', step);
      throw error;
    }
  }

  #historyOf(key: string): KeyHistory {
    const known = this.#keys.get(key);
    const history = known ?? newHistory();
    this.#keys.delete(key);
    this.#keys.set(key, history);
    const [oldest] = this.#keys;
    if (this.#keys.size > KEYS_MAX && oldest !== undefined) this.#forget(...oldest);
    return history;
  }

  #forget(key: string, history: KeyHistory): void {
    this.#judge(key, history);
    this.#keys.delete(key);
    // A pending write would be missing if the key is used again.
    if (
      history.hasGaps ||
      history.underWay.size > 0 ||
      history.ended.some(({ outcome }) => outcome === 'unknown')
    )
      this.#seesAll = false;
  }

  #judge(key: string, history: KeyHistory): void {
    if (history.isJudged) return;
    history.isJudged = true;
    if (this.#contradiction !== undefined || this.#unsure.has(key)) return;
    const operations = [...history.ended, ...history.underWay];
    const verdict = judgeHistory(operations, { initialState: 'unknown', stepsMax: STEPS_MAX });
    if (verdict.kind === 'linearizable') return;
    if (verdict.kind === 'violation' && this.#seesAll && !history.hasGaps)
      this.#contradiction = verdict.explanation;
    else if (this.#unsure.size < KEYS_MAX) this.#unsure.add(key);
  }

  /** Drops all operations before the last reply that alone determines the value of the key. */
  #shorten(key: string, history: KeyHistory): void {
    this.#judge(key, history);
    const first = lastFixed(history)?.start ?? 0n;
    const kept = history.ended.filter(({ outcome, start }) => outcome === 'unknown' || start >= first);
    history.hasGaps ||= kept.length > KEPT_MAX;
    history.ended = kept.slice(-KEPT_MAX);
    history.endedMax = 2 * Math.max(KEPT_MIN, history.ended.length);
  }
}

/** The operation as it was before its reply. A pending read constrains nothing. */
function unanswered(operation: Operation): readonly Operation[] {
  return operation.action.kind === 'get' ? [] : [{ ...operation, end: undefined, outcome: 'unknown' }];
}

function newHistory(): KeyHistory {
  return { ended: [], endedMax: 2 * KEPT_MIN, underWay: new Set(), hasGaps: false, isJudged: true };
}

/** The last operation after which the value of the key was certain, since no other was pending. Excludes the latest ones. */
function lastFixed({ ended, underWay }: KeyHistory): Operation | undefined {
  const certain = ended.filter(({ outcome }) => outcome === 'ok');
  let nextStart = [...underWay].reduce<bigint | undefined>(
    (first, { start }) => earlier(first, start),
    undefined,
  );
  for (const [i, operation] of [...certain.entries()].toReversed()) {
    const isAlone =
      (nextStart === undefined || endOf(operation) < nextStart) &&
      (i === 0 || endOf(at(certain, i - 1)) < operation.start);
    if (isAlone && i < certain.length - KEPT_MIN && fixes(operation.action)) return operation;
    nextStart = earlier(nextStart, operation.start);
  }
  return undefined;
}

function earlier(a: bigint | undefined, b: bigint): bigint {
  return a === undefined || b < a ? b : a;
}

/** Whether this operation determines the value of its key. */
function fixes(action: Action): boolean {
  return action.kind !== 'txn' && (action.kind !== 'cas' || action.swapped === true);
}

/** Cuts the long keys and values of a step. Its other fields stay. */
export function shortened(step: Step): Step {
  const key = shortText(step.key);
  switch (step.kind) {
    case 'get':
      return { ...step, key, value: step.value && shortText(step.value) };
    case 'set':
      return { ...step, key, value: shortText(step.value) };
    case 'delete':
      return { ...step, key };
    case 'cas':
      return {
        ...step,
        key,
        expected: step.expected && shortText(step.expected),
        value: shortText(step.value),
      };
    default:
      return unreachable(step);
  }
}

function shortText(text: string): string {
  if (text.length <= CHARACTERS_MAX) return text;
  return `${text.slice(0, CHARACTERS_MAX)}… ${crc32(utf8(text)).toString(16)}`;
}
