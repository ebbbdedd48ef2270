/**
 * Records the requests and responses of a cluster's clients, so that linearizability can be checked at any time. A
 * request is recorded when it is sent, because it may take effect while it is still pending.
 *
 * To bound memory, only the latest operations of each key are kept, and the key's initial value is treated as unknown.
 * Older operations are dropped only up to an operation that determines the key's value regardless of what came before.
 * Trimming therefore never makes a linearizable history look like a violation.
 */

import type { Clock } from '../../client/clock.ts';
import { at, unreachable } from '../../lib/assert.ts';
import { encodeUtf8 } from '../../lib/bytes.ts';
import { crc32 } from '../../lib/crc32.ts';
import { hadNoEffect } from '../../lib/errors.ts';
import { checkHistory } from './check.ts';
import type { Explanation } from './explanation.ts';
import { type Action, getEnd, HistoryClock, type Operation, type Outcome, type Step } from './history.ts';

/** At least this many ended operations of a key are kept. */
const KEPT_OPERATIONS_MIN = 32;
/**
 * The maximum number of ended operations that are kept for a key. The limit is high because writes with an unknown
 * outcome may take effect at any later time, and so should be kept.
 */
const KEPT_OPERATIONS_MAX = 500;
/** Beyond this number of keys, the histories of the least recently used keys are evicted. */
export const KEYS_MAX = 1000;
/** Longer keys and values are truncated, and a checksum is appended. */
const CHARACTERS_MAX = 200;
/** The limit on the search steps of one check, which amounts to a few milliseconds. */
const SEARCH_STEPS_MAX = 20_000;

/** The result of checking all responses so far. */
export interface HistoryStatus {
  /** The number of requests that succeeded or were rejected. */
  readonly responseCount: number;
  /** The first linearizability violation that was found, if any. */
  readonly violation: Explanation | undefined;
  /** The keys that cannot be checked, because other programs write them or too many requests overlapped. */
  readonly uncheckableKeys: readonly string[];
}

/**
 * Where a request came from: the user's commands, the generated load, or any client of a traced run. Each source is one
 * process in the history.
 */
export type RequestSource = 'user' | 'load' | 'trace';

export const PROCESS_IDS: Readonly<Record<RequestSource, number>> = { user: 1, load: 2, trace: 3 };

/**
 * An operation on one key, with its response. `revision` is the revision of the store after a put or at a read.
 * `modRevision` is the revision of the value that was read.
 */
export type ObservedStep = Step & { readonly revision?: number; readonly modRevision?: number };

/** Records requests, and checks their responses. */
export interface History {
  readonly status: HistoryStatus;
  /** Sends a request and records it. `withResponse` returns a copy of `step` that includes the response. */
  record<T>(
    source: RequestSource,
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
  endedOperations: Operation[];
  /** When `endedOperations` grows beyond this length, old operations are dropped. */
  trimThreshold: number;
  readonly pendingOperations: Set<Operation>;
  /** Whether trimming had to drop operations that may still matter, so that an apparent violation proves nothing. */
  hasGaps: boolean;
  /** Whether the history has been checked since it last changed. */
  isChecked: boolean;
}

/** The resets that are under way. */
interface PendingResets {
  count: number;
  /** The keys that were uncheckable before the first of these resets. */
  readonly uncheckableKeys: readonly string[];
  /** Whether a disk was wiped meanwhile, so that a missing key may have been lost instead of deleted. */
  hasWipe?: true;
}

/** The combined history of all clients that record their requests here. */
export class ClientHistory implements History {
  readonly #clock: Pick<Clock, 'nowMs'>;
  #historyClock = new HistoryClock();
  /** The history of each key, least recently used first. */
  readonly #keyHistories = new Map<string, KeyHistory>();
  #uncheckableKeys = new Set<string>();
  /** Whether every write was recorded. If not, an apparent violation may be caused by a missing write. */
  #hasAllWrites = true;
  #resets: PendingResets | undefined;
  #completedResetCount = 0;
  #responseCount = 0;
  #violation: Explanation | undefined;

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#clock = clock;
  }

  /** Checks the operations that are new since the last call, and returns the result. */
  get status(): HistoryStatus {
    for (const [key, history] of this.#keyHistories) this.#check(key, history);
    return {
      responseCount: this.#responseCount,
      violation: this.#violation,
      uncheckableKeys: [...this.#uncheckableKeys],
    };
  }

  /** Forgets all requests, because the cluster has begun another run with an empty store. */
  clear(): void {
    this.#historyClock = new HistoryClock();
    this.#keyHistories.clear();
    this.#uncheckableKeys.clear();
    this.#hasAllWrites = true;
    this.#responseCount = 0;
    this.#violation = undefined;
  }

  /** Must be called when a write could not be recorded. */
  noteUnrecordedWrite(): void {
    this.#hasAllWrites = false;
  }

  /** Must be called when a disk is wiped, if resets are recorded. */
  noteWipe(): void {
    if (this.#resets !== undefined) this.#resets.hasWipe = true;
  }

  /**
   * Runs `reset`, which deletes all keys at unknown moments and ends the writes that were given up. A new history
   * begins if it succeeds. What the earlier responses have shown is kept.
   */
  async recordReset(reset: () => Promise<void>): Promise<void> {
    const resets = (this.#resets ??= { count: 0, uncheckableKeys: this.status.uncheckableKeys });
    if (resets.count === 0) for (const history of this.#keyHistories.values()) history.endedOperations = [];
    resets.count += 1;
    this.#hasAllWrites = false;
    try {
      await reset();
    } finally {
      resets.count -= 1;
      if (resets.count === 0) this.#resets = undefined;
    }
    if (resets.count > 0) return;

    this.#uncheckableKeys = new Set(resets.hasWipe ? this.status.uncheckableKeys : resets.uncheckableKeys);
    // A write that was given up during the reset may still take effect.
    for (const history of this.#keyHistories.values()) {
      history.endedOperations = history.endedOperations.filter(({ outcome }) => outcome === 'unknown');
    }
    this.#hasAllWrites = true;
    this.#completedResetCount += 1;
  }

  /** Records a request that is about to be sent. */
  begin(source: RequestSource, step: Step): RecordedRequest {
    const action = shortenStep(step);
    const { key } = action;
    const history = this.#touchHistory(key);
    const start = this.#historyClock.createTimestamp(this.#clock.nowMs());
    const process = PROCESS_IDS[source];
    const pendingOperation: Operation = { process, action, start, end: undefined, outcome: 'unknown' };
    history.pendingOperations.add(pendingOperation);
    history.isChecked = false;

    const resetCountAtStart = this.#completedResetCount;
    return {
      end: (reportedOutcome, reportedStep) => {
        history.pendingOperations.delete(pendingOperation);
        if (reportedOutcome !== 'unknown') this.#responseCount += 1;
        // A response that arrives after a reset may tell of the store before it.
        const isOutdated = reportedOutcome === 'ok' && resetCountAtStart !== this.#completedResetCount;
        const outcome = isOutdated ? 'unknown' : reportedOutcome;
        const completedStep = isOutdated ? step : reportedStep;
        const end = outcome === 'ok' ? this.#historyClock.createTimestamp(this.#clock.nowMs()) : undefined;

        // A request without effect, or a read without a response, does not constrain the order.
        if (outcome === 'fail' || (outcome === 'unknown' && completedStep.kind === 'get')) return;
        history.endedOperations.push({ process, action: shortenStep(completedStep), start, end, outcome });
        history.isChecked = false;
        if (history.endedOperations.length > history.trimThreshold) this.#trimHistory(key, history);
      },
    };
  }

  async record<T>(
    source: RequestSource,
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

  /** Returns the history of a key, and marks it as the most recently used. */
  #touchHistory(key: string): KeyHistory {
    const existingHistory = this.#keyHistories.get(key);
    const history = existingHistory ?? createHistory();
    this.#keyHistories.delete(key);
    this.#keyHistories.set(key, history);
    const [oldestEntry] = this.#keyHistories;
    if (this.#keyHistories.size > KEYS_MAX && oldestEntry !== undefined) this.#evictKey(...oldestEntry);
    return history;
  }

  #evictKey(key: string, history: KeyHistory): void {
    this.#check(key, history);
    this.#keyHistories.delete(key);
    // Writes that are pending or have an unknown outcome may still take effect. If the key is used again, its new
    // history will lack them.
    const hasOpenOutcome =
      history.pendingOperations.size > 0 || history.endedOperations.some(({ outcome }) => outcome === 'unknown');
    if (history.hasGaps || hasOpenOutcome) {
      this.#hasAllWrites = false;
    }
  }

  #check(key: string, history: KeyHistory): void {
    if (history.isChecked) return;
    history.isChecked = true;
    if (this.#violation !== undefined || this.#uncheckableKeys.has(key)) return;
    const operations = [...history.endedOperations, ...history.pendingOperations];
    const result = checkHistory(operations, { initialState: 'unknown', stepsMax: SEARCH_STEPS_MAX });
    if (result.kind === 'linearizable') return;
    if (result.kind === 'violation' && this.#hasAllWrites && !history.hasGaps) this.#violation = result.explanation;
    else if (this.#uncheckableKeys.size < KEYS_MAX) this.#uncheckableKeys.add(key);
  }

  /**
   * Drops the operations that started before the trim point (see `findTrimPoint`), except writes with an unknown
   * outcome.
   */
  #trimHistory(key: string, history: KeyHistory): void {
    this.#check(key, history);
    const cutoffTime = findTrimPoint(history)?.start ?? 0n;
    const keptOperations = history.endedOperations.filter(
      ({ outcome, start }) => outcome === 'unknown' || start >= cutoffTime,
    );
    history.hasGaps ||= keptOperations.length > KEPT_OPERATIONS_MAX;
    history.endedOperations = keptOperations.slice(-KEPT_OPERATIONS_MAX);
    history.trimThreshold = 2 * Math.max(KEPT_OPERATIONS_MIN, history.endedOperations.length);
  }
}

function createHistory(): KeyHistory {
  return {
    endedOperations: [],
    trimThreshold: 2 * KEPT_OPERATIONS_MIN,
    pendingOperations: new Set(),
    hasGaps: false,
    isChecked: true,
  };
}

/**
 * Finds the last operation that determines the value of the key and overlaps with no other operation. Operations before
 * it cannot affect later responses. The latest `KEPT_OPERATIONS_MIN` operations are not considered.
 */
function findTrimPoint({ endedOperations, pendingOperations }: KeyHistory): Operation | undefined {
  const okOperations = endedOperations.filter(({ outcome }) => outcome === 'ok');
  let nextStart = [...pendingOperations].reduce<bigint | undefined>(
    (earliest, { start }) => pickEarlier(earliest, start),
    undefined,
  );
  for (const [i, operation] of [...okOperations.entries()].toReversed()) {
    const hasNoOverlap =
      (nextStart === undefined || getEnd(operation) < nextStart) &&
      (i === 0 || getEnd(at(okOperations, i - 1)) < operation.start);
    if (hasNoOverlap && i < okOperations.length - KEPT_OPERATIONS_MIN && isValueDetermining(operation.action)) {
      return operation;
    }
    nextStart = pickEarlier(nextStart, operation.start);
  }
  return undefined;
}

function pickEarlier(a: bigint | undefined, b: bigint): bigint {
  return a === undefined || b < a ? b : a;
}

/** Whether the value of the key is known after this action, regardless of the previous value. */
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
