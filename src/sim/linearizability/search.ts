/**
 * Searches for an order in which operations could have taken effect one after the other. This is the algorithm of Wing
 * and Gong ("Testing and Verifying Concurrent Objects", 1993) with the cache of Lowe ("Testing for Linearizability",
 * 2017), as in Porcupine. An operation is *certain* if it succeeded, and *uncertain* if its outcome is unknown.
 *
 * The next operation of an order can be any remaining operation that started before the earliest end of a remaining
 * operation. There are three optimizations.
 *
 * First, a read-only operation is linearized as soon as its response matches the current values, and is never tried
 * later. It does not affect other operations, so linearizing it early never rules out a valid order.
 *
 * Second, a write is not linearized while a remaining operation still needs the old value, unless a remaining operation
 * can write that value again.
 *
 * Third, only failed search states are cached, so a history with an obvious order needs no memory. A state consists of
 * the values of the keys and the remaining operations. A cached failure also covers the same state with fewer uncertain
 * operations left.
 */

import { at, unreachable } from '../../lib/assert.ts';
import {
  type InitialState,
  compileHistory,
  type Instruction,
  ValueUsage,
  type CompiledOperation,
  type CompiledHistory,
  UNKNOWN_VALUE_ID,
} from './compile.ts';
import type { Operation } from './history.ts';
import { checkRegister } from './register.ts';
import { FailedStateCache, RemainingOperations } from './search-state.ts';

interface SearchLimits {
  /** The maximum number of operations to try. */
  readonly stepsMax: number;
  /** Polled periodically. Returning true ends the search. */
  readonly shouldStop?: (() => boolean) | undefined;
  /** The memory that the cache of failed states may take. By default, only the cache's own limit applies. */
  readonly cacheBytesMax?: number | undefined;
}

/** The limits that all searches of one check share, including those that explain a violation. */
export interface SharedLimits extends Pick<SearchLimits, 'cacheBytesMax'> {
  readonly shouldStop: () => boolean;
}

/** An order that cannot be continued. */
interface DeadEnd {
  /** The longest order, as indexes of operations. */
  readonly order: readonly number[];
  /**
   * The indexes of the operations that could come next according to their times. None of them is possible with the
   * current values.
   */
  readonly eligibleIndexes: readonly number[];
  /** The value id of each key after that order. */
  readonly currentValueIds: readonly number[];
}

/** The result of a search, and the number of operations tried. */
interface SearchResult {
  readonly kind: 'linearizable' | 'violation' | 'undecided';
  readonly steps: number;
}

/**
 * Checks the operations as a single history, without splitting them by key. Uses the fast register check where it
 * applies, and a search otherwise.
 */
export function checkOperations(
  operations: readonly Operation[],
  limits: SearchLimits,
  initialState: InitialState = 'empty',
): SearchResult {
  const compiled = compileHistory(operations, initialState);
  const registerResult = checkRegister(compiled);
  return registerResult.kind === 'inapplicable' ? search(compiled, limits) : { kind: registerResult.kind, steps: 1 };
}

export function search(compiled: CompiledHistory, limits: SearchLimits): SearchResult {
  return new Search(compiled, limits, false).run();
}

/**
 * For a history that is not linearizable, finds the longest partial linearization. Returns undefined if the limits are
 * too low to find it.
 */
export function findDeadEnd(compiled: CompiledHistory, limits: SearchLimits): DeadEnd | undefined {
  const exhaustiveSearch = new Search(compiled, limits, true);
  return exhaustiveSearch.run().kind === 'violation' ? exhaustiveSearch.deepestDeadEnd : undefined;
}

const STEPS_BETWEEN_POLLS = 1024;

class Search {
  readonly #operations: readonly CompiledOperation[];
  readonly #limits: SearchLimits;
  /**
   * Whether the search follows every order to its end and keeps the longest one, which is used to explain a violation.
   */
  readonly #isExhaustive: boolean;
  readonly #valueUsage: ValueUsage;
  readonly #remainingOperations: RemainingOperations;
  readonly #failedStates: FailedStateCache;
  /** The current value id of each key. */
  readonly #currentValueIds: Int32Array;
  /**
   * The log for undoing writes. Each write appends two numbers: the id of the key, and the id of its previous value.
   */
  readonly #undoLog: number[] = [];
  /** The indexes of the operations that have been linearized so far, in that order. */
  readonly #order: number[] = [];
  readonly #linearizedUncertainIndexes: number[] = [];
  #steps = 0;
  #nextPollStep = 0;
  deepestDeadEnd: DeadEnd = { order: [], eligibleIndexes: [], currentValueIds: [] };

  constructor(
    { keys, values, operations, initialValueIds, positionCount }: CompiledHistory,
    limits: SearchLimits,
    isExhaustive: boolean,
  ) {
    this.#operations = operations;
    this.#limits = limits;
    this.#isExhaustive = isExhaustive;
    this.#valueUsage = new ValueUsage(operations, values.length, keys.length);
    this.#remainingOperations = new RemainingOperations(operations, positionCount);
    this.#currentValueIds = Int32Array.from(initialValueIds);
    this.#failedStates = new FailedStateCache(this.#currentValueIds, operations.length, limits.cacheBytesMax);
  }

  run(): SearchResult {
    if (!this.#isExhaustive && this.#hasUnsatisfiableOperation()) return { kind: 'violation', steps: 0 };

    const stateStack: SearchState[] = [];
    let state = this.#enterState();
    for (;;) {
      if (state === undefined) return { kind: 'linearizable', steps: this.#steps };
      const chosenIndex = this.#tryNextCandidate(state);
      if (chosenIndex === 'stopped') return { kind: 'undecided', steps: this.#steps };
      if (chosenIndex !== undefined) {
        stateStack.push(state);
        state = this.#enterState();
        continue;
      }

      // No candidate is left, so the search backtracks, and remembers the state in order not to try it again.
      if (this.#isExhaustive) this.#recordDeadEnd(state);
      if (!state.isKnownToFail) {
        this.#failedStates.add(state.earliestEnd, state.eligibleIndexes, this.#linearizedUncertainIndexes);
      }
      this.#leaveState(state);
      state = stateStack.pop();
      if (state === undefined) return { kind: 'violation', steps: this.#steps };
      this.#undoOperation(state.undoStart);
    }
  }

  /** Whether some operation requires a value that the key does not have initially, and that no operation writes. */
  #hasUnsatisfiableOperation(): boolean {
    return this.#operations.some(({ instructions }) =>
      instructions.some(
        (instruction) =>
          instruction.kind === 'expectEqual' &&
          !this.#canHaveValue(instruction.key, instruction.valueId) &&
          this.#valueUsage.isUnsatisfiable(instruction.valueId),
      ),
    );
  }

  /**
   * Linearizes all read-only operations whose responses match the current values, and lists the operations that may
   * come next. Returns undefined when no certain operation remains.
   */
  #enterState(): SearchState | undefined {
    const orderLengthAtEntry = this.#order.length;
    const eligibleIndexes: number[] = [];
    const remaining = this.#remainingOperations;
    let position = remaining.getFirst();
    for (; !remaining.isEnd(position); position = remaining.getNext(position)) {
      const index = remaining.getOperationIndexAt(position);
      const operation = at(this.#operations, index);
      // A read that fits now changes nothing, so taking it at once cannot rule out any order.
      if (operation.isReadOnly && this.#isPossible(operation.instructions)) this.#linearize(index, operation);
      else eligibleIndexes.push(index);
    }
    if (remaining.isEmpty) return undefined;

    const candidates = eligibleIndexes.filter((index) => this.#isCandidate(at(this.#operations, index)));
    // The operation that ends first is the best guess.
    candidates.sort((a, b) => at(this.#operations, a).end - at(this.#operations, b).end);

    const signatures = new Set<number>();
    for (const index of remaining.listUncertainBefore(position)) {
      const { instructions, signature } = at(this.#operations, index);
      if (signatures.has(signature) || !this.#valueUsage.isUseful(instructions)) continue;
      signatures.add(signature);
      candidates.push(index);
    }

    const isKnownToFail = this.#failedStates.has(position, eligibleIndexes);
    return {
      earliestEnd: position,
      eligibleIndexes,
      candidates,
      triedCount: 0,
      orderLengthAtEntry,
      undoStart: 0,
      isKnownToFail,
    };
  }

  /**
   * Linearizes the next possible candidate of this state, and returns its index. Returns undefined when no candidate is
   * left.
   */
  #tryNextCandidate(state: SearchState): number | undefined | 'stopped' {
    this.#steps += 1;
    if (state.isKnownToFail) return undefined;
    while (state.triedCount < state.candidates.length) {
      const index = at(state.candidates, state.triedCount);
      state.triedCount += 1;
      this.#steps += 1;
      if (this.#shouldStop()) return 'stopped';
      state.undoStart = this.#undoLog.length;
      if (this.#tryOperation(index)) return index;
    }
    return undefined;
  }

  #shouldStop(): boolean {
    if (this.#steps > this.#limits.stepsMax) return true;
    if (this.#steps < this.#nextPollStep) return false;
    this.#nextPollStep = this.#steps + STEPS_BETWEEN_POLLS;
    return this.#limits.shouldStop?.() === true;
  }

  /**
   * Executes and linearizes an operation. Returns false, and changes nothing, if the operation is impossible or cannot
   * lead to a complete order.
   */
  #tryOperation(index: number): boolean {
    const operation = at(this.#operations, index);
    const undoStart = this.#undoLog.length;
    if (!this.#execute(operation.instructions) || (!operation.isCertain && !this.#hasChangedSince(undoStart))) {
      this.#revert(undoStart);
      return false;
    }
    this.#linearize(index, operation);
    if (this.#isExhaustive || !this.#hasLostNeededValue(undoStart)) return true;
    this.#undoOperation(undoStart);
    return false;
  }

  /**
   * Whether an operation is worth trying. Read-only operations that match the current values have already been
   * linearized. A remaining read-only operation is therefore worth trying only if it reads a key whose initial value is
   * still unknown.
   */
  #isCandidate({ isReadOnly, instructions }: CompiledOperation): boolean {
    return !isReadOnly || instructions.some(({ key }) => this.#currentValueIds[key] === UNKNOWN_VALUE_ID);
  }

  #canHaveValue(key: number, valueId: number): boolean {
    return this.#currentValueIds[key] === valueId || this.#currentValueIds[key] === UNKNOWN_VALUE_ID;
  }

  #execute(instructions: readonly Instruction[]): boolean {
    for (const instruction of instructions) {
      switch (instruction.kind) {
        case 'write':
          this.#write(instruction.key, instruction.valueId);
          break;
        case 'writeIfEqual':
          if (this.#canHaveValue(instruction.key, instruction.expectedValueId)) {
            this.#write(instruction.key, instruction.valueId);
          }
          break;
        case 'expectEqual':
          if (!this.#canHaveValue(instruction.key, instruction.valueId)) return false;
          if (this.#currentValueIds[instruction.key] === UNKNOWN_VALUE_ID) {
            this.#write(instruction.key, instruction.valueId);
          }
          break;
        case 'expectNotEqual':
          if (this.#currentValueIds[instruction.key] === instruction.valueId) return false;
          break;
        default:
          unreachable(instruction);
      }
    }
    return true;
  }

  /** Whether all instructions of a read-only operation hold for the current values. */
  #isPossible(instructions: readonly Instruction[]): boolean {
    for (const { kind, key, valueId } of instructions) {
      if ((this.#currentValueIds[key] === valueId) !== (kind === 'expectEqual')) return false;
    }
    return true;
  }

  #write(key: number, valueId: number): void {
    const oldValueId = at(this.#currentValueIds, key);
    this.#undoLog.push(key, oldValueId);
    this.#failedStates.updateValue(oldValueId, valueId);
    this.#currentValueIds[key] = valueId;
  }

  #revert(undoStart: number): void {
    while (this.#undoLog.length > undoStart) {
      const oldValueId = this.#undoLog.pop() ?? 0;
      const key = this.#undoLog.pop() ?? 0;
      this.#failedStates.updateValue(at(this.#currentValueIds, key), oldValueId);
      this.#currentValueIds[key] = oldValueId;
    }
  }

  #hasChangedSince(undoStart: number): boolean {
    for (let i = undoStart; i < this.#undoLog.length; i += 2) {
      const key = at(this.#undoLog, i);
      const isFirstWriteOfKey = !this.#undoLog.slice(undoStart, i).some((other, n) => n % 2 === 0 && other === key);
      if (isFirstWriteOfKey && this.#currentValueIds[key] !== this.#undoLog[i + 1]) return true;
    }
    return false;
  }

  /**
   * Whether a write since `undoStart` overwrote a value that a remaining operation requires and that cannot be written
   * again.
   */
  #hasLostNeededValue(undoStart: number): boolean {
    for (let i = undoStart; i < this.#undoLog.length; i += 2) {
      const oldValueId = at(this.#undoLog, i + 1);
      if (this.#currentValueIds[at(this.#undoLog, i)] !== oldValueId && this.#valueUsage.isUnsatisfiable(oldValueId)) {
        return true;
      }
    }
    return false;
  }

  #linearize(index: number, operation: CompiledOperation): void {
    this.#order.push(index);
    this.#remainingOperations.remove(index);
    this.#valueUsage.updateCounts(operation.instructions, -1);
    if (operation.isCertain) return;
    this.#linearizedUncertainIndexes.push(index);
    this.#failedStates.setLinearized(index, true);
  }

  #undoLinearize(): void {
    const index = this.#order.pop() ?? 0;
    const { instructions, isCertain } = at(this.#operations, index);
    if (!isCertain) {
      this.#linearizedUncertainIndexes.pop();
      this.#failedStates.setLinearized(index, false);
    }
    this.#valueUsage.updateCounts(instructions, 1);
    this.#remainingOperations.restore(index);
  }

  /** Undoes the read-only operations that were linearized when the state was entered. */
  #leaveState({ orderLengthAtEntry }: SearchState): void {
    while (this.#order.length > orderLengthAtEntry) this.#undoLinearize();
  }

  /** Undoes the last operation with its writes. */
  #undoOperation(undoStart: number): void {
    this.#undoLinearize();
    this.#revert(undoStart);
  }

  #recordDeadEnd({ eligibleIndexes }: SearchState): void {
    if (this.deepestDeadEnd.eligibleIndexes.length > 0 && this.#order.length <= this.deepestDeadEnd.order.length) {
      return;
    }
    this.deepestDeadEnd = { order: [...this.#order], eligibleIndexes, currentValueIds: [...this.#currentValueIds] };
  }
}

/** A node of the search tree. */
interface SearchState {
  /**
   * The position of the earliest end among the remaining operations. Together with `eligibleIndexes`, it identifies the
   * remaining operations.
   */
  readonly earliestEnd: number;
  /** The indexes of the remaining certain operations that started before `earliestEnd`. */
  readonly eligibleIndexes: readonly number[];
  /** Operations that may come next, the best guess first. */
  readonly candidates: readonly number[];
  triedCount: number;
  /** The length of the order before this state was entered. */
  readonly orderLengthAtEntry: number;
  /** The length of the undo log before the current operation. */
  undoStart: number;
  readonly isKnownToFail: boolean;
}
