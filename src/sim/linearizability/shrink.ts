/**
 * Shrinks a history that is not linearizable to a small one that still shows the violation.
 *
 * Shrinking only weakens the history, by dropping an operation's response, its end time, or the certainty that it
 * happened. A linearizable history stays linearizable when it is weakened, so a violation in the weakened history is
 * also a violation in the original.
 */

import { at, unreachable } from '../../lib/assert.ts';
import { type InitialState, compileHistory, isRelevant, type CompiledHistory } from './compile.ts';
import { compareTimes, getEnd, type Operation, type Step, listSteps } from './history.ts';
import { checkRegister } from './register.ts';
import { type SharedLimits, checkOperations } from './search.ts';

/**
 * An operation that may be needed to show the violation. `weakened` is its weakest known version that still shows the
 * violation.
 */
export interface CandidateOperation {
  readonly original: Operation;
  readonly weakened: Operation;
}

/**
 * The limit on the total work of all checks, counted in operations and search steps. When it is reached, shrinking
 * stops.
 */
const WORK_MAX = 3_000_000;
/**
 * The step limit of each check is twice the steps of the check that found the violation, but at least this number. A
 * check that exceeds its limit counts as "no violation".
 */
const CHECK_STEPS_MIN = 10_000;

/** Operations that are not linearizable. */
export interface ShrunkHistory {
  /** The operations, in the order of their starts. */
  readonly candidates: readonly CandidateOperation[];
  /** `unknown` means that the operations are not linearizable, whatever the initial values are. */
  readonly initialState: InitialState;
}

/**
 * Shrinks a set of operations that is not linearizable.
 *
 * @param steps the number of steps of the check that found the violation
 * @param limits if `shouldStop` returns true, the shrinking ends with what it has achieved so far.
 */
export function shrink(
  operations: readonly Operation[],
  steps: number,
  initialState: InitialState,
  limits: SharedLimits,
): ShrunkHistory {
  const candidates = operations.map((original) => ({ original, weakened: original }));
  const shrinker = new Shrinker(candidates, initialState, Math.max(CHECK_STEPS_MIN, 2 * steps), limits);
  shrinker.run();
  const sortedCandidates = shrinker.candidates.toSorted((a, b) => compareTimes(a.original.start, b.original.start));
  return { candidates: sortedCandidates, initialState: shrinker.initialState };
}

class Shrinker {
  candidates: readonly CandidateOperation[];
  initialState: InitialState;
  readonly #stepsMax: number;
  readonly #limits: SharedLimits;
  #workDone = 0;

  constructor(
    candidates: readonly CandidateOperation[],
    initialState: InitialState,
    stepsMax: number,
    limits: SharedLimits,
  ) {
    this.candidates = candidates;
    this.initialState = initialState;
    this.#stepsMax = stepsMax;
    this.#limits = limits;
  }

  /** Every loop tests this, because preparing a check costs about as much as running it. */
  get #isExhausted(): boolean {
    return this.#workDone > WORK_MAX || this.#limits.shouldStop();
  }

  run(): void {
    if (this.#isExhausted) return;
    if (!this.#tryRegisterCheck()) {
      this.#trimEnd();
      if (this.candidates.every(supportsUnknownInitialState)) this.#trimBeginning();
    }
    // Reads are removed first. Once they are gone, nothing depends on many of the writes with an unknown outcome, so
    // those writes can be removed too.
    for (const isWriter of [false, true]) {
      this.#weakenInChunks(
        () =>
          this.candidates.filter(
            ({ weakened }) => weakened.outcome === 'ok' && listSteps(weakened.action).some(isWrite) === isWriter,
          ),
        (candidate, chunk) => (chunk.has(candidate) ? dropResponse(candidate) : candidate),
      );
    }
    this.#weakenInChunks(() => this.candidates.flatMap(({ weakened }) => listReadSteps(weakened)), withoutSteps);
  }

  /**
   * Keeps only the conflicting operations that the fast register check finds, and returns whether that check applied.
   */
  #tryRegisterCheck(): boolean {
    const compiled = compileCandidates(this.candidates, this.initialState);
    const registerResult = checkRegister(compiled);
    if (registerResult.kind !== 'violation') return false;
    const conflictingOperations = new Set(
      registerResult.conflictingIndexes.map((index) => at(compiled.operations, index).originalOperation),
    );
    return this.#acceptIfViolation(this.candidates.filter(({ weakened }) => conflictingOperations.has(weakened)));
  }

  /** Finds the shortest prefix of the history that is not linearizable, and drops the operations after it. */
  #trimEnd(): void {
    const ends = this.candidates.flatMap(({ weakened }) => (weakened.outcome === 'ok' ? [getEnd(weakened)] : []));
    ends.sort(compareTimes);
    let low = 0;
    let high = ends.length - 1;
    while (low < high && !this.#isExhausted) {
      const middle = (low + high) >>> 1;
      if (this.#isViolation(takePrefix(this.candidates, at(ends, middle)))) high = middle;
      else low = middle + 1;
    }
    const end = ends[high];
    if (end !== undefined && !this.#isExhausted) this.#acceptIfViolation(takePrefix(this.candidates, end));
  }

  /**
   * Finds the shortest suffix of the history that is not linearizable, whatever the initial values, and drops the
   * operations that ended before the suffix. The dropped operations precede all operations that start in the suffix, so
   * they only determine the initial values. Operations that were pending when the suffix began may have taken effect
   * earlier, so their outcome becomes unknown.
   */
  #trimBeginning(): void {
    const starts = this.candidates.map(({ weakened }) => weakened.start).toSorted(compareTimes);
    // Short suffixes are fast to check, so the length is doubled until the suffix is not linearizable, and then
    // bisected.
    let length = 1;
    while (length < starts.length && !this.#isExhausted && !this.#isViolationInSuffix(starts, length)) length *= 2;
    let low = Math.floor(length / 2);
    let high = Math.min(length, starts.length);
    while (low + 1 < high && !this.#isExhausted) {
      const middle = (low + high) >>> 1;
      if (this.#isViolationInSuffix(starts, middle)) high = middle;
      else low = middle;
    }
    if (this.#isExhausted) return;
    this.#acceptIfViolation(takeSuffix(this.candidates, at(starts, starts.length - high)), 'unknown');
  }

  /** Whether the suffix that begins with the last `length` operations is not linearizable. */
  #isViolationInSuffix(starts: readonly bigint[], length: number): boolean {
    return this.#isViolation(takeSuffix(this.candidates, at(starts, starts.length - length)), 'unknown');
  }

  /**
   * Weakens ever smaller chunks of the items, and keeps each change after which the history is still not linearizable
   * (Zeller's delta debugging).
   */
  #weakenInChunks<T>(
    listItems: () => readonly T[],
    weaken: (candidate: CandidateOperation, chunk: ReadonlySet<T>) => CandidateOperation,
  ): void {
    for (let chunkSize = listItems().length; chunkSize >= 1; chunkSize = Math.floor(chunkSize / 2)) {
      const items = listItems();
      for (let end = items.length; end > 0; end -= chunkSize) {
        if (this.#isExhausted) return;
        const chunk = new Set(items.slice(Math.max(0, end - chunkSize), end));
        const weakenedCandidates = this.candidates.map((candidate) => weaken(candidate, chunk));
        if (weakenedCandidates.some((candidate, index) => candidate !== this.candidates[index])) {
          this.#acceptIfViolation(weakenedCandidates);
        }
      }
    }
  }

  #acceptIfViolation(
    candidates: readonly CandidateOperation[],
    initialState: InitialState = this.initialState,
  ): boolean {
    if (!this.#isViolation(candidates, initialState)) return false;
    this.initialState = initialState;
    const { operations } = compileCandidates(candidates, this.initialState);
    const neededOperations = new Set(operations.map(({ originalOperation }) => originalOperation));
    this.candidates = candidates.filter(({ weakened }) => neededOperations.has(weakened));
    return true;
  }

  #isViolation(candidates: readonly CandidateOperation[], initialState: InitialState = this.initialState): boolean {
    if (this.#isExhausted) return false;
    const operations = candidates.map(({ weakened }) => weakened);
    const result = checkOperations(operations, { ...this.#limits, stepsMax: this.#stepsMax }, initialState);
    this.#workDone += candidates.length + result.steps;
    return result.kind === 'violation';
  }
}

function compileCandidates(candidates: readonly CandidateOperation[], initialState: InitialState): CompiledHistory {
  return compileHistory(
    candidates.map(({ weakened }) => weakened),
    initialState,
  );
}

/**
 * Returns the history as it was known at time `end`. Later operations are dropped, and pending operations lose their
 * responses. Every such prefix of a linearizable history is linearizable.
 */
export function takePrefix(candidates: readonly CandidateOperation[], end: bigint): readonly CandidateOperation[] {
  return candidates
    .filter(({ weakened }) => weakened.start <= end)
    .map((candidate) => {
      const { weakened } = candidate;
      return weakened.outcome === 'ok' && getEnd(weakened) > end ? dropResponse(candidate) : candidate;
    })
    .filter(({ weakened }) => isRelevant(weakened));
}

/**
 * Returns the history from time `start` on. Operations that ended earlier are dropped, and those that were pending lose
 * their responses. Every such suffix of a linearizable history is linearizable for some initial values.
 */
export function takeSuffix(candidates: readonly CandidateOperation[], start: bigint): readonly CandidateOperation[] {
  return candidates
    .filter(({ weakened }) => weakened.outcome === 'unknown' || getEnd(weakened) >= start)
    .map((candidate) => (candidate.weakened.start < start ? dropResponse(candidate) : candidate))
    .filter(({ weakened }) => isRelevant(weakened));
}

/** Whether the search supports this operation with unknown initial values; see {@link InitialState}. */
function supportsUnknownInitialState({ weakened: { action, outcome } }: CandidateOperation): boolean {
  if (action.kind === 'txn') return action.steps.every(({ kind }) => kind !== 'cas');
  return action.kind !== 'cas' || outcome === 'unknown' || action.swapped !== undefined;
}

/**
 * Drops the response of an operation. Its writes may then have happened at any time or never, and its reads are
 * removed.
 */
function dropResponse({ original, weakened }: CandidateOperation): CandidateOperation {
  const steps = listSteps(weakened.action).filter(isWrite);
  if (steps.length === 0) return { original, weakened: { ...weakened, outcome: 'fail' } };
  const action = weakened.action.kind === 'txn' ? { ...weakened.action, steps } : weakened.action;
  return { original, weakened: { ...weakened, action, end: undefined, outcome: 'unknown' } };
}

/** Whether the step may have changed its key, according to its response. */
function isWrite(step: Step): boolean {
  switch (step.kind) {
    case 'get':
      return false;
    case 'set':
      return true;
    case 'delete':
      return step.existed !== false;
    case 'cas':
      return step.swapped !== false;
    default:
      return unreachable(step);
  }
}

/** Returns the read-only steps of a transaction, which can be dropped one by one. */
function listReadSteps({ action, outcome }: Operation): readonly Step[] {
  if (outcome !== 'ok' || action.kind !== 'txn' || action.steps.length < 2) return [];
  return action.steps.filter((step) => step.kind === 'get' || (step.kind === 'cas' && step.swapped === false));
}

function withoutSteps(candidate: CandidateOperation, droppedSteps: ReadonlySet<Step>): CandidateOperation {
  const { original, weakened } = candidate;
  if (weakened.outcome !== 'ok' || weakened.action.kind !== 'txn') return candidate;
  if (!weakened.action.steps.some((step) => droppedSteps.has(step))) return candidate;
  const steps = listSteps(weakened.action).filter((step) => !droppedSteps.has(step));
  return { original, weakened: { ...weakened, action: { kind: 'txn', steps } } };
}
