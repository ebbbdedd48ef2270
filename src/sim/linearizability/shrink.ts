/**
 * Shrinks a history that is not linearizable to a small one that still shows the violation.
 *
 * It only weakens the history: it drops the response of an operation, its end, or the certainty that it happened. A linearizable
 * history stays linearizable when it is weakened, so a violation in the weakened history is also one in the original.
 */
import { at, unreachable } from '../../lib/assert.ts';
import { compareTimes, getEnd, type Operation, type Step, listSteps } from './history.ts';
import { checkOperations } from './search.ts';
import { type InitialState, compile, isRelevant, type Moves } from './moves.ts';
import { checkRegister } from './register.ts';

/** An operation that contributes to the violation, and the weakest form of it that does. */
export interface Suspect {
  readonly original: Operation;
  readonly weaker: Operation;
}

/**
 * The maximum number of operations checked and moves tried, in all checks together. Beyond it, the result is not shrunk further.
 */
const WORK_MAX = 3_000_000;
/** A check may take this many steps, or twice as many as the first check. A check that needs more counts as "no violation". */
const CHECK_STEPS = 10_000;

/** Operations that are not linearizable. */
export interface Suspects {
  /** The operations, in the order of their starts. */
  readonly list: readonly Suspect[];
  /** `unknown` means that the operations are not linearizable for any initial values. */
  readonly initialState: InitialState;
}

/**
 * Shrinks the non-linearizable operations of one object.
 *
 * @param steps the number of steps of the check that found the violation
 */
export function shrink(
  operations: readonly Operation[],
  steps: number,
  initialState: InitialState,
): Suspects {
  const suspects = operations.map((original) => ({ original, weaker: original }));
  const shrinker = new Shrinker(suspects, initialState, Math.max(CHECK_STEPS, 2 * steps));
  shrinker.run();
  const list = shrinker.suspects.toSorted((a, b) => compareTimes(a.original.start, b.original.start));
  return { list, initialState: shrinker.initialState };
}

class Shrinker {
  suspects: readonly Suspect[];
  initialState: InitialState;
  readonly #stepsMax: number;
  #work = 0;

  constructor(suspects: readonly Suspect[], initialState: InitialState, stepsMax: number) {
    this.suspects = suspects;
    this.initialState = initialState;
    this.#stepsMax = stepsMax;
  }

  run(): void {
    if (!this.#takeCulprits()) {
      this.#trimEnd();
      if (this.suspects.every(canStartUnknown)) this.#trimBeginning();
    }
    // Reads are removed first. Without them, many writes of unknown outcome make no other move possible, and can be removed, too.
    for (const isWriter of [false, true]) {
      this.#weakenInParts(
        () =>
          this.suspects.filter(
            ({ weaker }) => weaker.outcome === 'ok' && listSteps(weaker.action).some(isWrite) === isWriter,
          ),
        (suspect, chosen) => (chosen.has(suspect) ? dropResponse(suspect) : suspect),
      );
    }
    this.#weakenInParts(() => this.suspects.flatMap(({ weaker }) => listReadSteps(weaker)), withoutSteps);
  }

  /** For one key with plain reads and writes, the fast check returns the operations that exclude each other. */
  #takeCulprits(): boolean {
    const moves = compileSuspects(this.suspects, this.initialState);
    const registerResult = checkRegister(moves);
    if (registerResult.kind !== 'violation') return false;
    const culprits = new Set(registerResult.culprits.map((index) => at(moves.moves, index).operation));
    return this.#acceptIfViolation(this.suspects.filter(({ weaker }) => culprits.has(weaker)));
  }

  /** Finds the shortest prefix of the history that is not linearizable, and drops the operations after it. */
  #trimEnd(): void {
    const ends = this.suspects.flatMap(({ weaker }) => (weaker.outcome === 'ok' ? [getEnd(weaker)] : []));
    ends.sort(compareTimes);
    let low = 0;
    let high = ends.length - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#isViolation(takePrefix(this.suspects, at(ends, middle)))) high = middle;
      else low = middle + 1;
    }
    const end = ends[high];
    if (end !== undefined) this.#acceptIfViolation(takePrefix(this.suspects, end));
  }

  /**
   * Finds the shortest suffix of the history that is not linearizable for any initial values, and drops the operations that ended
   * before it. The dropped operations precede all that start in the suffix, so they only determine the initial values. Operations
   * that were pending when the suffix began may have taken effect before it, so they become optional.
   */
  #trimBeginning(): void {
    const starts = this.suspects.map(({ weaker }) => weaker.start).toSorted(compareTimes);
    // Short suffixes are fast to check, so the length is doubled until the suffix is not linearizable, and then bisected.
    let length = 1;
    while (length < starts.length && !this.#isViolationSince(starts, length)) length *= 2;
    let low = Math.floor(length / 2);
    let high = Math.min(length, starts.length);
    while (low + 1 < high) {
      const middle = (low + high) >>> 1;
      if (this.#isViolationSince(starts, middle)) high = middle;
      else low = middle;
    }
    if (!this.#isViolationSince(starts, high)) return;
    const cut = takeSuffix(this.suspects, at(starts, starts.length - high));
    this.initialState = 'unknown';
    this.#acceptIfViolation(cut);
  }

  /** Whether the suffix that begins with the last `length` operations is not linearizable. */
  #isViolationSince(starts: readonly bigint[], length: number): boolean {
    return this.#isViolation(takeSuffix(this.suspects, at(starts, starts.length - length)), 'unknown');
  }

  /**
   * Weakens ever smaller parts of the list, and keeps each change after which the history is still not linearizable (Zeller's
   * delta debugging).
   */
  #weakenInParts<T>(
    list: () => readonly T[],
    weaken: (suspect: Suspect, chosen: ReadonlySet<T>) => Suspect,
  ): void {
    for (let size = list().length; size >= 1; size = Math.floor(size / 2)) {
      const all = list();
      for (let to = all.length; to > 0; to -= size) {
        const chosen = new Set(all.slice(Math.max(0, to - size), to));
        const weakened = this.suspects.map((suspect) => weaken(suspect, chosen));
        if (weakened.some((suspect, index) => suspect !== this.suspects[index]))
          this.#acceptIfViolation(weakened);
      }
    }
  }

  #acceptIfViolation(suspects: readonly Suspect[]): boolean {
    if (!this.#isViolation(suspects)) return false;
    const { moves } = compileSuspects(suspects, this.initialState);
    const needed = new Set(moves.map(({ operation }) => operation));
    this.suspects = suspects.filter(({ weaker }) => needed.has(weaker));
    return true;
  }

  #isViolation(suspects: readonly Suspect[], initialState: InitialState = this.initialState): boolean {
    if (this.#work > WORK_MAX) return false;
    const operations = suspects.map(({ weaker }) => weaker);
    const result = checkOperations(operations, { stepsMax: this.#stepsMax }, initialState);
    this.#work += suspects.length + result.steps;
    return result.kind === 'violation';
  }
}

function compileSuspects(suspects: readonly Suspect[], initialState: InitialState): Moves {
  return compile(
    suspects.map(({ weaker }) => weaker),
    initialState,
  );
}

/**
 * Returns the history as it was known at this time, without later operations and without the responses of pending ones. Every
 * such prefix of a linearizable history is linearizable.
 */
export function takePrefix(suspects: readonly Suspect[], end: bigint): readonly Suspect[] {
  return suspects
    .filter(({ weaker }) => weaker.start <= end)
    .map((suspect) => {
      const { weaker } = suspect;
      return weaker.outcome === 'ok' && getEnd(weaker) > end ? dropResponse(suspect) : suspect;
    })
    .filter(({ weaker }) => isRelevant(weaker));
}

/**
 * Returns the history since this time, without operations that ended before and without the responses of those that were pending
 * then. Every such suffix of a linearizable history is linearizable for some initial values.
 */
export function takeSuffix(suspects: readonly Suspect[], start: bigint): readonly Suspect[] {
  return suspects
    .filter(({ weaker }) => weaker.outcome === 'unknown' || getEnd(weaker) >= start)
    .map((suspect) => (suspect.weaker.start < start ? dropResponse(suspect) : suspect))
    .filter(({ weaker }) => isRelevant(weaker));
}

/** Whether the search supports this operation with unknown initial values; see {@link InitialState}. */
function canStartUnknown({ weaker: { action, outcome } }: Suspect): boolean {
  if (action.kind === 'txn') return action.steps.every(({ kind }) => kind !== 'cas');
  return action.kind !== 'cas' || outcome === 'unknown' || action.swapped !== undefined;
}

/** Drops the response of an operation. Its writes may then have happened at any time or never, and its reads are removed. */
function dropResponse({ original, weaker }: Suspect): Suspect {
  const steps = listSteps(weaker.action).filter(isWrite);
  if (steps.length === 0) return { original, weaker: { ...weaker, outcome: 'fail' } };
  const action = weaker.action.kind === 'txn' ? { ...weaker.action, steps } : weaker.action;
  return { original, weaker: { ...weaker, action, end: undefined, outcome: 'unknown' } };
}

/** Whether a step with a response may have changed something. */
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
  return action.steps.filter(
    (step) => step.kind === 'get' || (step.kind === 'cas' && step.swapped === false),
  );
}

function withoutSteps(suspect: Suspect, droppedSteps: ReadonlySet<Step>): Suspect {
  const { original, weaker } = suspect;
  if (weaker.outcome !== 'ok' || weaker.action.kind !== 'txn') return suspect;
  if (!weaker.action.steps.some((step) => droppedSteps.has(step))) return suspect;
  const steps = listSteps(weaker.action).filter((step) => !droppedSteps.has(step));
  return { original, weaker: { ...weaker, action: { kind: 'txn', steps } } };
}
