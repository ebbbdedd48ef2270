/**
 * Searches for an order in which operations could have taken effect one after the other: the algorithm of Wing and Gong ("Testing and
 * Verifying Concurrent Objects", 1993) with the cache of Lowe ("Testing for Linearizability", 2017), as in Porcupine.
 *
 * The next operation of an order can be any that started before the first end among the remaining ones. Beyond the textbook:
 *
 * - An operation that changes nothing is placed as soon as it is possible, and never tried later: it does not affect the others, so an
 *   order that has it later can also have it now.
 * - A move is not tried when it overwrites a value that a remaining operation needs and none can write again.
 * - Only failed configurations are cached, so that a history with an obvious order needs no memory. A configuration is the values of the
 *   keys and the remaining operations. It also fails if it has failed before with more writes of unknown outcome left.
 */
import { at, unreachable } from '../../lib/assert.ts';
import type { Operation } from './history.ts';
import {
  type InitialState,
  compile,
  type Instruction,
  type ValueDemand,
  computeDemand,
  type Move,
  type Moves,
  UNKNOWN,
} from './moves.ts';
import { checkRegister } from './register.ts';
import { FailedConfigurations, RemainingMoves } from './search-state.ts';

export interface SearchLimits {
  /** The maximum number of moves to try. */
  readonly stepsMax: number;
  /** Polled periodically. Returning true ends the search. */
  readonly isOver?: (() => boolean) | undefined;
}

/** An order that cannot be continued. */
export interface DeadEnd {
  /** The longest order, as indexes of moves. */
  readonly order: readonly number[];
  /** The moves of which one would have to come next, although none is possible. */
  readonly pending: readonly number[];
  /** The pair of each key after that order. */
  readonly held: readonly number[];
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
  const moves = compile(operations, initialState);
  const registerResult = checkRegister(moves);
  return registerResult.kind === 'inapplicable'
    ? search(moves, limits)
    : { kind: registerResult.kind, steps: 1 };
}

export function search(moves: Moves, limits: SearchLimits): SearchResult {
  return new Search(moves, limits, false).run();
}

/**
 * Finds the longest valid prefix of an order for moves that are not linearizable. Returns undefined if the limits are too low to
 * find it.
 */
export function findDeadEnd(moves: Moves, limits: SearchLimits): DeadEnd | undefined {
  const exhaustive = new Search(moves, limits, true);
  return exhaustive.run().kind === 'violation' ? exhaustive.furthest : undefined;
}

const STEPS_BETWEEN_CHECKS = 1024;

class Search {
  readonly #moves: readonly Move[];
  readonly #limits: SearchLimits;
  /** Whether the search follows every order to its end and keeps the longest, as an explanation needs. */
  readonly #isExhaustive: boolean;
  readonly #demand: ValueDemand;
  readonly #remaining: RemainingMoves;
  readonly #failedConfigurations: FailedConfigurations;
  /** The current pair of each key. */
  readonly #currentPairs: Int32Array;
  /** Keys and their previous pairs, to undo writes. */
  readonly #undoLog: number[] = [];
  /** Moves placed so far, in their order. */
  readonly #order: number[] = [];
  readonly #placedUncertainMoves: number[] = [];
  #steps = 0;
  #nextCheck = 0;
  furthest: DeadEnd = { order: [], pending: [], held: [] };

  constructor({ moves, first, positions }: Moves, limits: SearchLimits, isExhaustive: boolean) {
    this.#moves = moves;
    this.#limits = limits;
    this.#isExhaustive = isExhaustive;
    this.#demand = computeDemand(moves);
    this.#remaining = new RemainingMoves(moves, positions);
    this.#currentPairs = Int32Array.from(first);
    this.#failedConfigurations = new FailedConfigurations(this.#currentPairs, moves.length);
  }

  run(): SearchResult {
    if (!this.#isExhaustive && this.#hasUnsatisfiableMove()) return { kind: 'violation', steps: 0 };
    const configurations: Configuration[] = [];
    let configuration = this.#enter();
    for (;;) {
      if (configuration === undefined) return { kind: 'linearizable', steps: this.#steps };
      const move = this.#tryNext(configuration);
      if (move === 'over') return { kind: 'undecided', steps: this.#steps };
      if (move !== undefined) {
        configurations.push(configuration);
        configuration = this.#enter();
        continue;
      }
      if (this.#isExhaustive) this.#keepFurthest(configuration);
      if (!configuration.isKnown)
        this.#failedConfigurations.add(
          configuration.firstEnd,
          configuration.pending,
          this.#placedUncertainMoves,
        );
      this.#leave(configuration);
      configuration = configurations.pop();
      if (configuration === undefined) return { kind: 'violation', steps: this.#steps };
      this.#undoMove(configuration.undoFrom);
    }
  }

  /** Whether some move needs a value that is neither there at first nor ever written. */
  #hasUnsatisfiableMove(): boolean {
    return this.#moves.some(({ instructions }) =>
      instructions.some(
        (instruction) =>
          instruction.kind === 'require' &&
          !this.#canHold(instruction.key, instruction.pair) &&
          this.#demand.isUnsatisfiable(instruction.pair),
      ),
    );
  }

  /** Places the moves that change nothing, and lists those that may come next. Returns undefined when no certain move remains. */
  #enter(): Configuration | undefined {
    const orderFrom = this.#order.length;
    const pending: number[] = [];
    const remaining = this.#remaining;
    let position = remaining.first();
    for (; !remaining.isEnd(position); position = remaining.after(position)) {
      const index = remaining.moveAt(position);
      const move = at(this.#moves, index);
      if (move.isReadOnly && this.#isPossible(move.instructions)) this.#place(index, move);
      else pending.push(index);
    }
    if (remaining.isEmpty) return undefined;
    const candidates = pending.filter((index) => this.#isCandidate(at(this.#moves, index)));
    // The move that ends first is the best guess.
    candidates.sort((a, b) => at(this.#moves, a).end - at(this.#moves, b).end);
    const signatures = new Set<number>();
    for (const index of remaining.unknownBefore(position)) {
      const { instructions, signature } = at(this.#moves, index);
      if (signatures.has(signature) || !this.#demand.isUseful(instructions)) continue;
      signatures.add(signature);
      candidates.push(index);
    }
    const isKnown = this.#failedConfigurations.has(position, pending);
    return { firstEnd: position, pending, candidates, tried: 0, orderFrom, undoFrom: 0, isKnown };
  }

  /** Makes the next possible move of this configuration. Returns undefined when none is left. */
  #tryNext(configuration: Configuration): number | undefined | 'over' {
    this.#steps += 1;
    if (configuration.isKnown) return undefined;
    while (configuration.tried < configuration.candidates.length) {
      const index = at(configuration.candidates, configuration.tried);
      configuration.tried += 1;
      this.#steps += 1;
      if (this.#isOver()) return 'over';
      configuration.undoFrom = this.#undoLog.length;
      if (this.#tryMove(index)) return index;
    }
    return undefined;
  }

  #isOver(): boolean {
    if (this.#steps > this.#limits.stepsMax) return true;
    if (this.#steps < this.#nextCheck) return false;
    this.#nextCheck = this.#steps + STEPS_BETWEEN_CHECKS;
    return this.#limits.isOver?.() === true;
  }

  /** Makes a move. Returns false, and changes nothing, if it is impossible or cannot lead to an order. */
  #tryMove(index: number): boolean {
    const move = at(this.#moves, index);
    const undoFrom = this.#undoLog.length;
    if (!this.#perform(move.instructions) || (!move.isCertain && !this.#isChanged(undoFrom))) {
      this.#revert(undoFrom);
      return false;
    }
    this.#place(index, move);
    if (this.#isExhaustive || !this.#hasLostNeededValue(undoFrom)) return true;
    this.#unplace();
    this.#revert(undoFrom);
    return false;
  }

  /**
   * Whether a move is worth trying. A read-only move that is not placed yet is impossible now, unless it can determine the
   * unknown initial value of a key.
   */
  #isCandidate({ isReadOnly, instructions }: Move): boolean {
    return !isReadOnly || instructions.some(({ key }) => this.#currentPairs[key] === UNKNOWN);
  }

  #canHold(key: number, pair: number): boolean {
    return this.#currentPairs[key] === pair || this.#currentPairs[key] === UNKNOWN;
  }

  #perform(instructions: readonly Instruction[]): boolean {
    for (const instruction of instructions) {
      switch (instruction.kind) {
        case 'write':
          this.#write(instruction.key, instruction.pair);
          break;
        case 'swap':
          if (this.#canHold(instruction.key, instruction.expected))
            this.#write(instruction.key, instruction.pair);
          break;
        case 'require':
          if (!this.#canHold(instruction.key, instruction.pair)) return false;
          if (this.#currentPairs[instruction.key] === UNKNOWN) this.#write(instruction.key, instruction.pair);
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

  #isPossible(instructions: readonly Instruction[]): boolean {
    for (const { kind, key, pair } of instructions) {
      if ((this.#currentPairs[key] === pair) !== (kind === 'require')) return false;
    }
    return true;
  }

  #write(key: number, pair: number): void {
    const old = at(this.#currentPairs, key);
    this.#undoLog.push(key, old);
    this.#failedConfigurations.change(old, pair);
    this.#currentPairs[key] = pair;
  }

  #revert(undoFrom: number): void {
    while (this.#undoLog.length > undoFrom) {
      const old = this.#undoLog.pop() ?? 0;
      const key = this.#undoLog.pop() ?? 0;
      this.#failedConfigurations.change(at(this.#currentPairs, key), old);
      this.#currentPairs[key] = old;
    }
  }

  #isChanged(undoFrom: number): boolean {
    for (let i = undoFrom; i < this.#undoLog.length; i += 2) {
      const key = at(this.#undoLog, i);
      const isFirst = !this.#undoLog.slice(undoFrom, i).some((other, n) => n % 2 === 0 && other === key);
      if (isFirst && this.#currentPairs[key] !== this.#undoLog[i + 1]) return true;
    }
    return false;
  }

  #hasLostNeededValue(undoFrom: number): boolean {
    for (let i = undoFrom; i < this.#undoLog.length; i += 2) {
      const old = at(this.#undoLog, i + 1);
      if (this.#currentPairs[at(this.#undoLog, i)] !== old && this.#demand.isUnsatisfiable(old)) return true;
    }
    return false;
  }

  #place(index: number, move: Move): void {
    this.#order.push(index);
    this.#remaining.lift(index);
    this.#demand.count(move.instructions, -1);
    if (move.isCertain) return;
    this.#placedUncertainMoves.push(index);
    this.#failedConfigurations.use(index, true);
  }

  #unplace(): void {
    const index = this.#order.pop() ?? 0;
    const { instructions, isCertain } = at(this.#moves, index);
    if (!isCertain) {
      this.#placedUncertainMoves.pop();
      this.#failedConfigurations.use(index, false);
    }
    this.#demand.count(instructions, 1);
    this.#remaining.unlift(index);
  }

  /** Removes the moves that were placed when the configuration was entered. */
  #leave({ orderFrom }: Configuration): void {
    while (this.#order.length > orderFrom) this.#unplace();
  }

  /** Undoes the last move with its writes. */
  #undoMove(undoFrom: number): void {
    this.#unplace();
    this.#revert(undoFrom);
  }

  #keepFurthest({ pending }: Configuration): void {
    if (this.furthest.pending.length > 0 && this.#order.length <= this.furthest.order.length) return;
    this.furthest = { order: [...this.#order], pending, held: [...this.#currentPairs] };
  }
}

/** A node in the tree of orders. */
interface Configuration {
  /** The position of the first end among the remaining moves. Together with `pending`, it identifies the remaining moves. */
  readonly firstEnd: number;
  /** The remaining certain moves that started before `firstEnd`. */
  readonly pending: readonly number[];
  /** Moves that may come next, the best guess first. */
  readonly candidates: readonly number[];
  tried: number;
  /** The length of the order before this configuration was entered. */
  readonly orderFrom: number;
  /** The length of the undo list before the current move. */
  undoFrom: number;
  /** Whether this configuration has failed before. */
  readonly isKnown: boolean;
}
