/**
 * Searches for an order in which operations could have taken effect one after the other. This is the algorithm of Wing and Gong
 * ("Testing and Verifying Concurrent Objects", 1993) with the cache of Lowe ("Testing for Linearizability", 2017), as in
 * Porcupine. The search works on compiled operations, which are called moves; moves.ts defines that term, as well as "pair",
 * "certain" and "uncertain".
 *
 * The next operation of an order can be any remaining operation that started before the earliest end of a remaining operation.
 * There are three optimizations.
 *
 * First, a read-only operation is linearized as soon as its response matches the current values, and is never tried later. It
 * does not affect other operations, so linearizing it early never rules out a valid order.
 *
 * Second, a write is not linearized while a remaining operation still needs the old value, unless a remaining operation can write
 * that value again.
 *
 * Third, only failed configurations are cached, so a history with an obvious order needs no memory. A configuration consists of
 * the values of the keys and the remaining operations. A cached failure also covers the same configuration with fewer uncertain
 * moves left.
 */
import { at, unreachable } from '../../lib/assert.ts';
import type { Operation } from './history.ts';
import {
  type InitialState,
  compileHistory,
  type Instruction,
  type ValueDemand,
  computeDemand,
  type Move,
  type CompiledHistory,
  UNKNOWN_PAIR,
} from './moves.ts';
import { checkRegister } from './register.ts';
import { FailedConfigurations, RemainingMoves } from './search-state.ts';

export interface SearchLimits {
  /** The maximum number of moves to try. */
  readonly stepsMax: number;
  /** Polled periodically. Returning true ends the search. */
  readonly shouldStop?: (() => boolean) | undefined;
}

/** An order that cannot be continued. */
export interface DeadEnd {
  /** The longest order, as indexes of moves. */
  readonly order: readonly number[];
  /** The moves that could come next according to their times. None of them is possible with the current values. */
  readonly pendingMoves: readonly number[];
  /** The pair of each key after that order. */
  readonly currentPairs: readonly number[];
}

/** The result of a search, and the number of moves tried. */
export interface SearchResult {
  readonly kind: 'linearizable' | 'violation' | 'undecided';
  readonly steps: number;
}

/**
 * Checks operations as one object, even if they have several keys. Uses the fast check where it applies, and a search otherwise.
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
 * Finds the longest valid prefix of an order for moves that are not linearizable. Returns undefined if the limits are too low to
 * find it.
 */
export function findDeadEnd(compiled: CompiledHistory, limits: SearchLimits): DeadEnd | undefined {
  const exhaustiveSearch = new Search(compiled, limits, true);
  return exhaustiveSearch.run().kind === 'violation' ? exhaustiveSearch.deepestDeadEnd : undefined;
}

const STEPS_BETWEEN_POLLS = 1024;

class Search {
  readonly #moves: readonly Move[];
  readonly #limits: SearchLimits;
  /** Whether the search follows every order to its end and keeps the longest, as an explanation needs. */
  readonly #isExhaustive: boolean;
  readonly #demand: ValueDemand;
  readonly #remainingMoves: RemainingMoves;
  readonly #failedConfigurations: FailedConfigurations;
  /** The current pair of each key. */
  readonly #currentPairs: Int32Array;
  /** Alternating keys and their previous pairs, with which writes are undone. */
  readonly #undoLog: number[] = [];
  /** The indexes of the moves that have been linearized so far, in that order. */
  readonly #order: number[] = [];
  readonly #linearizedUncertainMoves: number[] = [];
  #steps = 0;
  #nextPollStep = 0;
  deepestDeadEnd: DeadEnd = { order: [], pendingMoves: [], currentPairs: [] };

  constructor({ moves, initialPairs, positionCount }: CompiledHistory, limits: SearchLimits, isExhaustive: boolean) {
    this.#moves = moves;
    this.#limits = limits;
    this.#isExhaustive = isExhaustive;
    this.#demand = computeDemand(moves);
    this.#remainingMoves = new RemainingMoves(moves, positionCount);
    this.#currentPairs = Int32Array.from(initialPairs);
    this.#failedConfigurations = new FailedConfigurations(this.#currentPairs, moves.length);
  }

  run(): SearchResult {
    if (!this.#isExhaustive && this.#hasUnsatisfiableMove()) return { kind: 'violation', steps: 0 };
    const configurations: Configuration[] = [];
    let configuration = this.#enterConfiguration();
    for (;;) {
      if (configuration === undefined) return { kind: 'linearizable', steps: this.#steps };
      const move = this.#tryNextCandidate(configuration);
      if (move === 'stopped') return { kind: 'undecided', steps: this.#steps };
      if (move !== undefined) {
        configurations.push(configuration);
        configuration = this.#enterConfiguration();
        continue;
      }
      if (this.#isExhaustive) this.#recordDeadEnd(configuration);
      if (!configuration.isKnownToFail)
        this.#failedConfigurations.add(
          configuration.firstEnd,
          configuration.pendingMoves,
          this.#linearizedUncertainMoves,
        );
      this.#leaveConfiguration(configuration);
      configuration = configurations.pop();
      if (configuration === undefined) return { kind: 'violation', steps: this.#steps };
      this.#undoMove(configuration.undoStart);
    }
  }

  /** Whether some move requires a value that the key does not have initially, and that no move writes. */
  #hasUnsatisfiableMove(): boolean {
    return this.#moves.some(({ instructions }) =>
      instructions.some(
        (instruction) =>
          instruction.kind === 'require' &&
          !this.#canHavePair(instruction.key, instruction.pair) &&
          this.#demand.isUnsatisfiable(instruction.pair),
      ),
    );
  }

  /**
   * Linearizes all read-only moves whose responses match the current values, and lists the moves that may come next. Returns
   * undefined when no certain move remains.
   */
  #enterConfiguration(): Configuration | undefined {
    const orderStart = this.#order.length;
    const pendingMoves: number[] = [];
    const remaining = this.#remainingMoves;
    let position = remaining.getFirst();
    for (; !remaining.isEnd(position); position = remaining.getNext(position)) {
      const index = remaining.getMoveAt(position);
      const move = at(this.#moves, index);
      if (move.isReadOnly && this.#isPossible(move.instructions)) this.#linearize(index, move);
      else pendingMoves.push(index);
    }
    if (remaining.isEmpty) return undefined;
    const candidates = pendingMoves.filter((index) => this.#isCandidate(at(this.#moves, index)));
    // The move that ends first is the best guess.
    candidates.sort((a, b) => at(this.#moves, a).end - at(this.#moves, b).end);
    const signatures = new Set<number>();
    for (const index of remaining.listUncertainBefore(position)) {
      const { instructions, signature } = at(this.#moves, index);
      if (signatures.has(signature) || !this.#demand.isUseful(instructions)) continue;
      signatures.add(signature);
      candidates.push(index);
    }
    const isKnownToFail = this.#failedConfigurations.has(position, pendingMoves);
    return {
      firstEnd: position,
      pendingMoves,
      candidates,
      triedCount: 0,
      orderStart,
      undoStart: 0,
      isKnownToFail,
    };
  }

  /**
   * Linearizes the next possible candidate of this configuration, and returns its index. Returns undefined when no candidate is
   * left.
   */
  #tryNextCandidate(configuration: Configuration): number | undefined | 'stopped' {
    this.#steps += 1;
    if (configuration.isKnownToFail) return undefined;
    while (configuration.triedCount < configuration.candidates.length) {
      const index = at(configuration.candidates, configuration.triedCount);
      configuration.triedCount += 1;
      this.#steps += 1;
      if (this.#shouldStop()) return 'stopped';
      configuration.undoStart = this.#undoLog.length;
      if (this.#tryMove(index)) return index;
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
   * Executes and linearizes a move. Returns false, and changes nothing, if the move is impossible or cannot lead to a complete
   * order.
   */
  #tryMove(index: number): boolean {
    const move = at(this.#moves, index);
    const undoStart = this.#undoLog.length;
    if (!this.#execute(move.instructions) || (!move.isCertain && !this.#hasChangedSince(undoStart))) {
      this.#revert(undoStart);
      return false;
    }
    this.#linearize(index, move);
    if (this.#isExhaustive || !this.#hasLostNeededValue(undoStart)) return true;
    this.#undoLinearize();
    this.#revert(undoStart);
    return false;
  }

  /**
   * Whether a move is worth trying. Read-only moves that match the current values have already been linearized. A remaining
   * read-only move is therefore worth trying only if it reads a key whose initial value is still unknown.
   */
  #isCandidate({ isReadOnly, instructions }: Move): boolean {
    return !isReadOnly || instructions.some(({ key }) => this.#currentPairs[key] === UNKNOWN_PAIR);
  }

  #canHavePair(key: number, pair: number): boolean {
    return this.#currentPairs[key] === pair || this.#currentPairs[key] === UNKNOWN_PAIR;
  }

  #execute(instructions: readonly Instruction[]): boolean {
    for (const instruction of instructions) {
      switch (instruction.kind) {
        case 'write':
          this.#write(instruction.key, instruction.pair);
          break;
        case 'swap':
          if (this.#canHavePair(instruction.key, instruction.expected)) this.#write(instruction.key, instruction.pair);
          break;
        case 'require':
          if (!this.#canHavePair(instruction.key, instruction.pair)) return false;
          if (this.#currentPairs[instruction.key] === UNKNOWN_PAIR) this.#write(instruction.key, instruction.pair);
          break;
        case 'forbid':
          if (this.#currentPairs[instruction.key] === instruction.pair) return false;
          break;
        default:
          unreachable(instruction);
      }
    }
    return true;
  }

  /** Whether all instructions of a read-only move hold for the current values. */
  #isPossible(instructions: readonly Instruction[]): boolean {
    for (const { kind, key, pair } of instructions) {
      if ((this.#currentPairs[key] === pair) !== (kind === 'require')) return false;
    }
    return true;
  }

  #write(key: number, pair: number): void {
    const oldPair = at(this.#currentPairs, key);
    this.#undoLog.push(key, oldPair);
    this.#failedConfigurations.updatePair(oldPair, pair);
    this.#currentPairs[key] = pair;
  }

  #revert(undoStart: number): void {
    while (this.#undoLog.length > undoStart) {
      const oldPair = this.#undoLog.pop() ?? 0;
      const key = this.#undoLog.pop() ?? 0;
      this.#failedConfigurations.updatePair(at(this.#currentPairs, key), oldPair);
      this.#currentPairs[key] = oldPair;
    }
  }

  #hasChangedSince(undoStart: number): boolean {
    for (let i = undoStart; i < this.#undoLog.length; i += 2) {
      const key = at(this.#undoLog, i);
      const isFirstWriteOfKey = !this.#undoLog.slice(undoStart, i).some((other, n) => n % 2 === 0 && other === key);
      if (isFirstWriteOfKey && this.#currentPairs[key] !== this.#undoLog[i + 1]) return true;
    }
    return false;
  }

  /** Whether a write since `undoStart` overwrote a value that a remaining move requires and that cannot be written again. */
  #hasLostNeededValue(undoStart: number): boolean {
    for (let i = undoStart; i < this.#undoLog.length; i += 2) {
      const oldPair = at(this.#undoLog, i + 1);
      if (this.#currentPairs[at(this.#undoLog, i)] !== oldPair && this.#demand.isUnsatisfiable(oldPair)) return true;
    }
    return false;
  }

  #linearize(index: number, move: Move): void {
    this.#order.push(index);
    this.#remainingMoves.remove(index);
    this.#demand.updateCounts(move.instructions, -1);
    if (move.isCertain) return;
    this.#linearizedUncertainMoves.push(index);
    this.#failedConfigurations.setLinearized(index, true);
  }

  #undoLinearize(): void {
    const index = this.#order.pop() ?? 0;
    const { instructions, isCertain } = at(this.#moves, index);
    if (!isCertain) {
      this.#linearizedUncertainMoves.pop();
      this.#failedConfigurations.setLinearized(index, false);
    }
    this.#demand.updateCounts(instructions, 1);
    this.#remainingMoves.restore(index);
  }

  /** Undoes the read-only moves that were linearized when the configuration was entered. */
  #leaveConfiguration({ orderStart }: Configuration): void {
    while (this.#order.length > orderStart) this.#undoLinearize();
  }

  /** Undoes the last move with its writes. */
  #undoMove(undoStart: number): void {
    this.#undoLinearize();
    this.#revert(undoStart);
  }

  #recordDeadEnd({ pendingMoves }: Configuration): void {
    if (this.deepestDeadEnd.pendingMoves.length > 0 && this.#order.length <= this.deepestDeadEnd.order.length) return;
    this.deepestDeadEnd = { order: [...this.#order], pendingMoves, currentPairs: [...this.#currentPairs] };
  }
}

/** A node of the search tree. */
interface Configuration {
  /** The position of the first end among the remaining moves. Together with `pendingMoves`, it identifies the remaining moves. */
  readonly firstEnd: number;
  /** The remaining certain moves that started before `firstEnd`. */
  readonly pendingMoves: readonly number[];
  /** Moves that may come next, the best guess first. */
  readonly candidates: readonly number[];
  triedCount: number;
  /** The length of the order before this configuration was entered. */
  readonly orderStart: number;
  /** The length of the undo log before the current move. */
  undoStart: number;
  readonly isKnownToFail: boolean;
}
