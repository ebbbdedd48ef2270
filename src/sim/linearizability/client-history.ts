/**
 * Records the requests and responses of a cluster's clients, so that linearizability can be checked at any time. A request is
 * recorded when it is sent, because a pending one may have taken effect already.
 *
 * To bound memory, only the latest operations of each key are kept, and the key's initial value counts as unknown. Older
 * operations are dropped only at a point where one response alone determines the value, so a linearizable history stays
 * linearizable.
 */
import type { Clock } from '../../client/clock.ts';
import { type Action, getEnd, HistoryClock, type Operation, type Outcome, type Step } from './history.ts';
import { checkHistory } from './check.ts';
import type { Explanation } from './explanation.ts';
import { at, unreachable } from '../../lib/assert.ts';
import { encodeUtf8 } from '../../lib/bytes.ts';
import { crc32 } from '../../lib/crc32.ts';
import { hadNoEffect } from '../../lib/errors.ts';
import { RewindableCounter } from './rewindable-counter.ts';

/** At least this many ended operations of a key are kept. */
const KEPT_MIN = 32;
/**
 * The maximum number of ended operations that are kept for a key. It is high because a write with an unknown outcome may take
 * effect at any time.
 */
const KEPT_MAX = 500;
/** Beyond this number of keys, the least recently used are forgotten. */
export const KEYS_MAX = 1000;
/** Longer keys and values are truncated, and a checksum is appended. */
const CHARACTERS_MAX = 200;
/** Operations recorded within this time belong to one moment. */
const MOMENT_MS = 0.001;
/** The step limit of one check, which amounts to a few milliseconds. */
const STEPS_MAX = 20_000;

/** The result of checking all responses so far. */
export interface HistoryStatus {
  /** The number of requests that succeeded or were rejected. */
  readonly answerCount: number;
  /** The first responses that contradict each other in every possible order, if there are any. */
  readonly contradiction: Explanation | undefined;
  /** The keys that cannot be checked, because other programs write them or too many requests overlapped. */
  readonly unsure: readonly string[];
}

/** The source of a request. Each source is one process in the history. */
export type Source = 'screen' | 'load' | 'others';

export const PROCESSES: Readonly<Record<Source, number>> = { screen: 1, load: 2, others: 3 };

/**
 * A step with its response. `revision` is the revision of the store after a put or at a read. `modRevision` is the revision of
 * the value that was read.
 */
export type ObservedStep = Step & { readonly revision?: number; readonly modRevision?: number };

/** Records requests, and checks their responses. */
export interface History {
  readonly verdict: HistoryStatus;
  /** Sends a request and records it. `withResponse` adds the response to the step. */
  record<T>(
    source: Source,
    step: Step,
    send: () => Promise<T>,
    withResponse?: (response: T) => ObservedStep,
  ): Promise<T>;
}

/** A pending request. */
export interface RecordedRequest {
  /** Ends the request. `step` includes the response if the outcome is `ok`. */
  end(outcome: Outcome, step: Step): void;
}

interface KeyHistory {
  /** The operations that have ended, in the order of their ends. */
  ended: Operation[];
  /** When more operations than this have ended, the old ones are dropped. */
  endedMax: number;
  readonly pending: Set<Operation>;
  /** Whether writes that may still take effect were dropped. */
  hasGaps: boolean;
  isChecked: boolean;
}

/** The history of all clients that report to it. */
export class ClientHistory implements History {
  readonly #clock: Pick<Clock, 'nowMs'>;
  #historyClock = new HistoryClock();
  /** The history of each key, least recently used first. */
  readonly #keys = new Map<string, KeyHistory>();
  readonly #uncheckableKeys = new Set<string>();
  /** Whether every write was recorded. Otherwise a contradiction may just be a write that is missing. */
  #hasAllWrites = true;
  readonly #responses = new RewindableCounter();
  #contradiction: Explanation | undefined;

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#clock = clock;
  }

  /** Checks the operations that are new since the last call, and returns the result. */
  get verdict(): HistoryStatus {
    for (const [key, history] of this.#keys) this.#check(key, history);
    return {
      answerCount: this.#responses.count,
      contradiction: this.#contradiction,
      unsure: [...this.#uncheckableKeys],
    };
  }

  /**
   * Rewinds the history to `atMs`. Later requests never happened, and those that were pending at that time may still take effect.
   */
  rewind(atMs: number): void {
    this.#historyClock = new HistoryClock();
    const now = this.#historyClock.stamp(atMs + MOMENT_MS);
    this.#contradiction = undefined;
    this.#uncheckableKeys.clear();
    this.#responses.rewind(atMs);
    for (const history of this.#keys.values()) {
      const startedOperations = [...history.ended, ...history.pending].filter(({ start }) => start <= now);
      history.pending.clear();
      history.ended = startedOperations.flatMap((operation) =>
        operation.end !== undefined && operation.end <= now ? [operation] : withoutResponse(operation),
      );
      history.isChecked = false;
    }
  }

  /** Must be called when a write could not be recorded. */
  missedWrite(): void {
    this.#hasAllWrites = false;
  }

  /** Records a request that is about to be sent. */
  begin(source: Source, step: Step): RecordedRequest {
    const action = shortenStep(step);
    const { key } = action;
    const history = this.#touchHistory(key);
    const start = this.#historyClock.stamp(this.#clock.nowMs());
    const process = PROCESSES[source];
    const pendingOperation: Operation = { process, action, start, end: undefined, outcome: 'unknown' };
    history.pending.add(pendingOperation);
    history.isChecked = false;
    return {
      end: (outcome, completed) => {
        history.pending.delete(pendingOperation);
        if (outcome !== 'unknown') this.#responses.add(this.#clock.nowMs());
        const end = outcome === 'ok' ? this.#historyClock.stamp(this.#clock.nowMs()) : undefined;
        // A request without effect, or a read without a response, does not constrain the order.
        if (outcome === 'fail' || (outcome === 'unknown' && completed.kind === 'get')) return;
        history.ended.push({ process, action: shortenStep(completed), start, end, outcome });
        history.isChecked = false;
        if (history.ended.length > history.endedMax) this.#shorten(key, history);
      },
    };
  }

  async record<T>(
    source: Source,
    step: Step,
    send: () => Promise<T>,
    withResponse: (response: T) => Step = () => step,
  ): Promise<T> {
    const recording = this.begin(source, step);
    try {
      const response = await send();
      recording.end('ok', withResponse(response));
      return response;
    } catch (error) {
      recording.end(hadNoEffect(error) ? 'fail' : 'unknown', step);
      throw error;
    }
  }

  #touchHistory(key: string): KeyHistory {
    const known = this.#keys.get(key);
    const history = known ?? createHistory();
    this.#keys.delete(key);
    this.#keys.set(key, history);
    const [oldest] = this.#keys;
    if (this.#keys.size > KEYS_MAX && oldest !== undefined) this.#forget(...oldest);
    return history;
  }

  #forget(key: string, history: KeyHistory): void {
    this.#check(key, history);
    this.#keys.delete(key);
    // A pending write would be missing if the key is used again.
    if (
      history.hasGaps ||
      history.pending.size > 0 ||
      history.ended.some(({ outcome }) => outcome === 'unknown')
    )
      this.#hasAllWrites = false;
  }

  #check(key: string, history: KeyHistory): void {
    if (history.isChecked) return;
    history.isChecked = true;
    if (this.#contradiction !== undefined || this.#uncheckableKeys.has(key)) return;
    const operations = [...history.ended, ...history.pending];
    const verdict = checkHistory(operations, { initialState: 'unknown', stepsMax: STEPS_MAX });
    if (verdict.kind === 'linearizable') return;
    if (verdict.kind === 'violation' && this.#hasAllWrites && !history.hasGaps)
      this.#contradiction = verdict.explanation;
    else if (this.#uncheckableKeys.size < KEYS_MAX) this.#uncheckableKeys.add(key);
  }

  /** Drops all operations before the last response that alone determines the value of the key. */
  #shorten(key: string, history: KeyHistory): void {
    this.#check(key, history);
    const first = findLastDetermining(history)?.start ?? 0n;
    const kept = history.ended.filter(({ outcome, start }) => outcome === 'unknown' || start >= first);
    history.hasGaps ||= kept.length > KEPT_MAX;
    history.ended = kept.slice(-KEPT_MAX);
    history.endedMax = 2 * Math.max(KEPT_MIN, history.ended.length);
  }
}

/** Returns the operation as it was before its response. A pending read is dropped, because it does not constrain the order. */
function withoutResponse(operation: Operation): readonly Operation[] {
  return operation.action.kind === 'get' ? [] : [{ ...operation, end: undefined, outcome: 'unknown' }];
}

function createHistory(): KeyHistory {
  return { ended: [], endedMax: 2 * KEPT_MIN, pending: new Set(), hasGaps: false, isChecked: true };
}

/**
 * Finds the last operation after which the value of the key was certain, because no other was pending. The latest `KEPT_MIN`
 * operations are excluded.
 */
function findLastDetermining({ ended, pending }: KeyHistory): Operation | undefined {
  const succeeded = ended.filter(({ outcome }) => outcome === 'ok');
  let nextStart = [...pending].reduce<bigint | undefined>(
    (first, { start }) => pickEarlier(first, start),
    undefined,
  );
  for (const [i, operation] of [...succeeded.entries()].toReversed()) {
    const isAlone =
      (nextStart === undefined || getEnd(operation) < nextStart) &&
      (i === 0 || getEnd(at(succeeded, i - 1)) < operation.start);
    if (isAlone && i < succeeded.length - KEPT_MIN && isValueDetermining(operation.action)) return operation;
    nextStart = pickEarlier(nextStart, operation.start);
  }
  return undefined;
}

function pickEarlier(a: bigint | undefined, b: bigint): bigint {
  return a === undefined || b < a ? b : a;
}

/** Whether this operation determines the value of its key. */
function isValueDetermining(action: Action): boolean {
  return action.kind !== 'txn' && (action.kind !== 'cas' || action.swapped === true);
}

/** Truncates the long keys and values of a step, and keeps its other fields. */
export function shortenStep(step: Step): Step {
  const key = shortenText(step.key);
  switch (step.kind) {
    case 'get':
      return { ...step, key, value: step.value && shortenText(step.value) };
    case 'set':
      return { ...step, key, value: shortenText(step.value) };
    case 'delete':
      return { ...step, key };
    case 'cas':
      return {
        ...step,
        key,
        expected: step.expected && shortenText(step.expected),
        value: shortenText(step.value),
      };
    default:
      return unreachable(step);
  }
}

function shortenText(text: string): string {
  if (text.length <= CHARACTERS_MAX) return text;
  return `${text.slice(0, CHARACTERS_MAX)}… ${crc32(encodeUtf8(text)).toString(16)}`;
}
