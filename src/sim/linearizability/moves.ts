/**
 * Compiles a history into the input of the search for a linearization (an "order"). The relevant operations become tests and
 * writes on numbered keys and values, and their starts and ends become positions in one sequence.
 */
import { at, defined, unreachable } from '../../lib/assert.ts';
import { compareTimes, getEnd, type Operation, type Step, listSteps } from './history.ts';

/**
 * An instruction of an operation. A *pair* is a number that stands for a key with one value, or for an absent key.
 * `key` is the key of the pair.
 */
export type Instruction =
  /** The instruction is possible only while the key has the pair's value. */
  | { readonly kind: 'require'; readonly key: number; readonly pair: number }
  /** The instruction is possible only while the key does not have the pair's value. */
  | { readonly kind: 'forbid'; readonly key: number; readonly pair: number }
  | { readonly kind: 'write'; readonly key: number; readonly pair: number }
  /** Writes if the key has the value `expected`. This represents a cas without a response. */
  | { readonly kind: 'swap'; readonly key: number; readonly expected: number; readonly pair: number };

/** An operation that an order must contain (`isCertain`) or may contain. */
export interface Move {
  readonly operation: Operation;
  readonly instructions: readonly Instruction[];
  readonly isCertain: boolean;
  /** Whether the move is certain and never changes anything. */
  readonly isReadOnly: boolean;
  /** The position of the move's start in the sequence of starts and ends, counted from 1. */
  readonly start: number;
  /** The position of the move's end. It is Infinity for an uncertain move, which may never take effect. */
  readonly end: number;
  /** A number that is equal for two uncertain moves with the same instructions. */
  readonly signature: number;
}

/** The input of the search, for one group of keys. Moves are in the order of their starts. */
export interface Moves {
  readonly keys: readonly string[];
  readonly moves: readonly Move[];
  /** The value of each pair, or undefined for an absent key. */
  readonly values: readonly (string | undefined)[];
  /** The initial pair of each key, or {@link UNKNOWN} if any pair is possible. */
  readonly first: readonly number[];
  /** The length of the sequence of starts and ends. */
  readonly positions: number;
}

/**
 * The initial state of the keys: absent, or any value that makes an order possible. The latter is for explanations. It is
 * allowed only if each cas without a response that depends on the initial state is a whole operation with an unknown outcome.
 */
export type InitialState = 'empty' | 'unknown';

/** Used in place of a pair when the key has whatever value the first instruction that reads it expects. */
export const UNKNOWN = -1;

/** Whether the operation can restrict an order. It can if it succeeded, or if it is a write with an unknown outcome. */
export function isRelevant({ action, outcome }: Operation): boolean {
  if (outcome === 'fail') return false;
  return outcome === 'ok' || listSteps(action).some(({ kind }) => kind !== 'get');
}

/**
 * Compiles the operations of some keys. An operation that ends at the moment at which another starts counts as concurrent with it: the
 * clock cannot tell which came first, and a correct history must never be reported as a violation.
 */
export function compile(operations: readonly Operation[], initialState: InitialState = 'empty'): Moves {
  const pairs = new Pairs();
  const kept = operations.filter(isRelevant);
  const mapTime = createTimeMapper(kept);
  const signatures = new Map<string, number>();
  const drafts = kept.map((operation): DraftMove => {
    const isCertain = operation.outcome === 'ok';
    const instructions = listSteps(operation.action).flatMap((step) => compileStep(step, isCertain, pairs));
    return {
      operation,
      instructions,
      isCertain,
      isReadOnly: isCertain && !instructions.some(isWriting),
      start: mapTime(operation.start),
      end: isCertain ? mapTime(getEnd(operation)) : Infinity,
      signature: isCertain ? -1 : internSignature(instructions, signatures),
    };
  });
  const moves = removeUselessMoves(drafts).toSorted((a, b) => a.start - b.start);
  const positions = replaceTimes(moves);
  const { keys, values } = pairs;
  const first = keys.map((_, key) => (initialState === 'unknown' ? UNKNOWN : pairs.pair(key, undefined)));
  return { keys, values, first, moves, positions };
}

/** A move whose start and end are times at first, and later positions. */
type DraftMove = Move & { start: number; end: number };

/** Replaces times with positions, and returns the number of positions. The moves must be in the order of their starts. */
function replaceTimes(moves: readonly DraftMove[]): number {
  const byEnd = moves.filter(({ isCertain }) => isCertain).toSorted((a, b) => a.end - b.end);
  let position = 0;
  let ended = 0;
  for (const move of moves) {
    for (let next = byEnd[ended]; next !== undefined && next.end < move.start; next = byEnd[++ended])
      next.end = ++position;
    move.start = ++position;
  }
  for (const move of byEnd.slice(ended)) move.end = ++position;
  return position;
}

/** Maps times to numbers in the same order, which are much faster to sort than bigints. */
function createTimeMapper(operations: readonly Operation[]): (time: bigint) => number {
  let first = operations[0]?.start ?? 0n;
  let last = first;
  for (const { start, end } of operations) {
    if (start < first) first = start;
    if (end !== undefined && end > last) last = end;
    if (start > last) last = start;
  }
  if (last - first <= BigInt(Number.MAX_SAFE_INTEGER)) return (time) => Number(time - first);
  const times = operations.flatMap(({ start, end }) => (end === undefined ? [start] : [start, end]));
  const ranks = new Map(times.toSorted(compareTimes).map((time, rank) => [time, rank]));
  return (time) => defined(ranks.get(time), 'rank of a time');
}

/** Whether the instruction can change the value of its key. */
export function isWriting(instruction: Instruction): boolean {
  return instruction.kind === 'write' || instruction.kind === 'swap';
}

function internSignature(instructions: readonly Instruction[], known: Map<string, number>): number {
  const text = instructions.map(
    (instruction) =>
      `${instruction.kind} ${instruction.pair} ${instruction.kind === 'swap' ? instruction.expected : ''}`,
  );
  const found = known.get(text.join());
  if (found !== undefined) return found;
  known.set(text.join(), known.size);
  return known.size - 1;
}

/** Assigns numbers to keys, and to the pairs of a key and a value. */
class Pairs {
  readonly keys: string[] = [];
  readonly values: (string | undefined)[] = [];
  readonly #keyNumbers = new Map<string, number>();
  /** For each key, a map from its values to their pairs. */
  readonly #pairs: Map<string | undefined, number>[] = [];

  key(name: string): number {
    const known = this.#keyNumbers.get(name);
    if (known !== undefined) return known;
    const key = this.keys.push(name) - 1;
    this.#keyNumbers.set(name, key);
    this.#pairs.push(new Map());
    return key;
  }

  pair(key: number, value: string | undefined): number {
    const pairs = at(this.#pairs, key);
    const known = pairs.get(value);
    if (known !== undefined) return known;
    const pair = this.values.push(value) - 1;
    pairs.set(value, pair);
    return pair;
  }
}

/** Compiles a step. A response becomes a test, and a step without a response contributes only its possible writes. */
function compileStep(step: Step, isCertain: boolean, pairs: Pairs): readonly Instruction[] {
  const key = pairs.key(step.key);
  switch (step.kind) {
    case 'get':
      return isCertain ? [{ kind: 'require', key, pair: pairs.pair(key, step.value) }] : [];
    case 'set':
      return [{ kind: 'write', key, pair: pairs.pair(key, step.value) }];
    case 'delete': {
      const absence = pairs.pair(key, undefined);
      const existed = isCertain ? step.existed : undefined;
      if (existed === false) return [{ kind: 'require', key, pair: absence }];
      const write: Instruction = { kind: 'write', key, pair: absence };
      return existed === undefined ? [write] : [{ kind: 'forbid', key, pair: absence }, write];
    }
    case 'cas': {
      const expected = pairs.pair(key, step.expected);
      const pair = pairs.pair(key, step.value);
      const swapped = isCertain ? step.swapped : undefined;
      if (swapped === undefined) return [{ kind: 'swap', key, expected, pair }];
      if (!swapped) return [{ kind: 'forbid', key, pair: expected }];
      return [
        { kind: 'require', key, pair: expected },
        { kind: 'write', key, pair },
      ];
    }
    default:
      return unreachable(step);
  }
}

/** Counts how the remaining moves depend on the values of keys. */
export class ValueDemand {
  /** For each pair, the number of moves that are possible only while the key has this value. */
  readonly #requireCounts: Int32Array;
  /** For each pair, the number of moves whose effect may depend on this value. */
  readonly #dependentCounts: Int32Array;
  /** For each key, the number of moves that are impossible while the key has a certain value. */
  readonly #forbidCounts: Int32Array;
  /** For each pair, the number of moves that may write it. */
  readonly #writeCounts: Int32Array;

  constructor(counts: { readonly pairs: number; readonly keys: number }) {
    this.#requireCounts = new Int32Array(counts.pairs);
    this.#dependentCounts = new Int32Array(counts.pairs);
    this.#forbidCounts = new Int32Array(counts.keys);
    this.#writeCounts = new Int32Array(counts.pairs);
  }

  /** Adds (`by` 1) or removes (`by` -1) instructions. */
  count(instructions: readonly Instruction[], by: 1 | -1): void {
    for (const instruction of instructions) {
      switch (instruction.kind) {
        case 'require':
          // This counts even if the operation has written the value itself. The value is then also in `#writeCounts`, which at worst
          // keeps a useless move.
          add(this.#requireCounts, instruction.pair, by);
          add(this.#dependentCounts, instruction.pair, by);
          break;
        case 'forbid':
          add(this.#forbidCounts, instruction.key, by);
          break;
        case 'swap':
          add(this.#dependentCounts, instruction.expected, by);
          add(this.#writeCounts, instruction.pair, by);
          break;
        case 'write':
          add(this.#writeCounts, instruction.pair, by);
          break;
        default:
          unreachable(instruction);
      }
    }
  }

  /**
   * Whether an uncertain move can make a remaining one possible. If not, it can be left out of every order: take an order that
   * contains it, and remove it. Only the keys that it wrote then have other values, and only up to the next write of the same
   * key. No move in between needs its values or depends on them, and none needs the key to have another value than now, so all
   * certain moves read the same as before. A swap without a response may now succeed where it did not. But each step depends on
   * its own key alone, so the difference is limited to that key and ends with the same write.
   */
  isUseful(instructions: readonly Instruction[]): boolean {
    return instructions.some(
      (instruction) =>
        isWriting(instruction) &&
        (count(this.#dependentCounts, instruction.pair) > 0 ||
          count(this.#forbidCounts, instruction.key) > 0),
    );
  }

  /** Whether a remaining move needs this pair, which its key does not have, and no remaining move can write it. */
  isUnsatisfiable(pair: number): boolean {
    return count(this.#requireCounts, pair) > 0 && count(this.#writeCounts, pair) === 0;
  }
}

function add(table: Int32Array, index: number, by: number): void {
  table[index] = count(table, index) + by;
}

function count(table: Int32Array, index: number): number {
  return table[index] ?? 0;
}

/**
 * Swaps with unknown outcomes may depend on each other's values. After this many rounds of removal, the remaining moves are kept,
 * which only costs time.
 */
const REMOVAL_ROUNDS_MAX = 8;

/** Removes uncertain moves that make no other one possible, so that the search never tries them. */
function removeUselessMoves(drafts: readonly DraftMove[]): readonly DraftMove[] {
  if (drafts.every(({ isCertain }) => isCertain)) return drafts;
  let kept = drafts;
  const demand = computeDemand(kept);
  for (let round = 0; round < REMOVAL_ROUNDS_MAX; round++) {
    const useful = kept.filter(({ instructions, isCertain }) => {
      const isKept = isCertain || demand.isUseful(instructions);
      if (!isKept) demand.count(instructions, -1);
      return isKept;
    });
    if (useful.length === kept.length) break;
    kept = useful;
  }
  return kept;
}

export function computeDemand(
  moves: readonly { readonly instructions: readonly Instruction[] }[],
): ValueDemand {
  let pairs = 0;
  let keys = 0;
  for (const { instructions } of moves) {
    for (const instruction of instructions) {
      pairs = Math.max(
        pairs,
        instruction.pair + 1,
        instruction.kind === 'swap' ? instruction.expected + 1 : 0,
      );
      keys = Math.max(keys, instruction.key + 1);
    }
  }
  const demand = new ValueDemand({ pairs, keys });
  for (const { instructions } of moves) demand.count(instructions, 1);
  return demand;
}
