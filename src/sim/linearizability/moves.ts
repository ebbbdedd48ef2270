/**
 * Compiles a history into the input of the search for a linearization. A linearization, or *order* for short, is a sequence in
 * which the operations could have taken effect.
 *
 * Each relevant operation becomes a *move*: a list of instructions that test and write keys. Keys and values are replaced by
 * numbers. The start and end times of all operations are sorted into one sequence, and each time is replaced by its *position* in
 * that sequence.
 */
import { at, defined, unreachable } from '../../lib/assert.ts';
import { compareTimes, getEnd, type Operation, type Step, listSteps } from './history.ts';

/**
 * An instruction of a move. A *pair* is a number that identifies a key together with one of its values, or with its absence.
 * `key` is the number of that key.
 */
export type Instruction =
  /** The instruction is possible only while the key has the pair's value. */
  | { readonly kind: 'require'; readonly key: number; readonly pair: number }
  /** The instruction is possible only while the key does not have the pair's value. */
  | { readonly kind: 'forbid'; readonly key: number; readonly pair: number }
  | { readonly kind: 'write'; readonly key: number; readonly pair: number }
  /** Writes if the key has the value `expected`. This represents a cas without a response. */
  | { readonly kind: 'swap'; readonly key: number; readonly expected: number; readonly pair: number };

/**
 * A compiled operation. A *certain* move succeeded, so every order must contain it. An *uncertain* move has an unknown outcome,
 * so an order may leave it out.
 */
export interface Move {
  readonly operation: Operation;
  readonly instructions: readonly Instruction[];
  readonly isCertain: boolean;
  /** Whether the move is certain and has no instruction that writes. */
  readonly isReadOnly: boolean;
  /** The position of the move's start in the sequence of starts and ends, counted from 1. */
  readonly start: number;
  /** The position of the move's end. It is Infinity for an uncertain move, which may never take effect. */
  readonly end: number;
  /** A number that is equal for two uncertain moves with the same instructions. */
  readonly signature: number;
}

/** The input of the search, for one group of keys. Moves are in the order of their starts. */
export interface CompiledHistory {
  readonly keys: readonly string[];
  readonly moves: readonly Move[];
  /** The value of each pair, or undefined for an absent key. */
  readonly values: readonly (string | undefined)[];
  /** The initial pair of each key, or {@link UNKNOWN_PAIR} if any pair is possible. */
  readonly initialPairs: readonly number[];
  /** The length of the sequence of starts and ends. */
  readonly positionCount: number;
}

/**
 * The initial state of the keys. `empty` means that all keys are absent, and `unknown` that they may have any values.
 *
 * `unknown` has a restriction. If a cas has no response and depends on the initial state, then it must not be part of a
 * transaction, and its outcome must be `unknown`.
 */
export type InitialState = 'empty' | 'unknown';

/**
 * Used in place of a pair while a key's initial value is unknown. The first `require` instruction on the key then determines the
 * initial value.
 */
export const UNKNOWN_PAIR = -1;

/** Whether the operation matters for linearizability, which is the case if it succeeded or is a write with an unknown outcome. */
export function isRelevant({ action, outcome }: Operation): boolean {
  if (outcome === 'fail') return false;
  return outcome === 'ok' || listSteps(action).some(({ kind }) => kind !== 'get');
}

/**
 * Compiles the operations of a group of keys. If one operation ends at the same time as another starts, the two count as
 * concurrent. The clock cannot tell which came first, and a correct history must never be reported as a violation.
 */
export function compileHistory(
  operations: readonly Operation[],
  initialState: InitialState = 'empty',
): CompiledHistory {
  const pairs = new PairTable();
  const relevantOperations = operations.filter(isRelevant);
  const mapTime = createTimeMapper(relevantOperations);
  const signatures = new Map<string, number>();
  const drafts = relevantOperations.map((operation): DraftMove => {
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
  const positionCount = replaceTimes(moves);
  const { keys, values } = pairs;
  const initialPairs = keys.map((_, key) =>
    initialState === 'unknown' ? UNKNOWN_PAIR : pairs.internPair(key, undefined),
  );
  return { keys, values, initialPairs, moves, positionCount };
}

/** A move under construction. Its `start` and `end` are times until `replaceTimes` turns them into positions. */
type DraftMove = Move & { start: number; end: number };

/** Replaces times with positions, and returns the number of positions. The moves must be in the order of their starts. */
function replaceTimes(moves: readonly DraftMove[]): number {
  const movesByEnd = moves.filter(({ isCertain }) => isCertain).toSorted((a, b) => a.end - b.end);
  let position = 0;
  let endedCount = 0;
  for (const move of moves) {
    for (
      let next = movesByEnd[endedCount];
      next !== undefined && next.end < move.start;
      next = movesByEnd[++endedCount]
    )
      next.end = ++position;
    move.start = ++position;
  }
  for (const move of movesByEnd.slice(endedCount)) move.end = ++position;
  return position;
}

/**
 * Returns a function that maps bigint times to numbers and preserves their order. Numbers are much faster to sort than bigints.
 */
function createTimeMapper(operations: readonly Operation[]): (time: bigint) => number {
  let minTime = operations[0]?.start ?? 0n;
  let maxTime = minTime;
  for (const { start, end } of operations) {
    if (start < minTime) minTime = start;
    if (end !== undefined && end > maxTime) maxTime = end;
    if (start > maxTime) maxTime = start;
  }
  if (maxTime - minTime <= BigInt(Number.MAX_SAFE_INTEGER)) return (time) => Number(time - minTime);
  const times = operations.flatMap(({ start, end }) => (end === undefined ? [start] : [start, end]));
  const ranks = new Map(times.toSorted(compareTimes).map((time, rank) => [time, rank]));
  return (time) => defined(ranks.get(time), 'rank of a time');
}

/** Whether the instruction can change the value of its key. */
export function isWriting(instruction: Instruction): boolean {
  return instruction.kind === 'write' || instruction.kind === 'swap';
}

function internSignature(instructions: readonly Instruction[], signatures: Map<string, number>): number {
  const text = instructions.map(
    (instruction) =>
      `${instruction.kind} ${instruction.pair} ${instruction.kind === 'swap' ? instruction.expected : ''}`,
  );
  const signature = signatures.get(text.join());
  if (signature !== undefined) return signature;
  signatures.set(text.join(), signatures.size);
  return signatures.size - 1;
}

/** Assigns numbers to keys, and to the pairs of a key and a value. */
class PairTable {
  readonly keys: string[] = [];
  readonly values: (string | undefined)[] = [];
  readonly #keyNumbers = new Map<string, number>();
  /** For each key, a map from its values to their pairs. */
  readonly #pairs: Map<string | undefined, number>[] = [];

  internKey(name: string): number {
    const existingKey = this.#keyNumbers.get(name);
    if (existingKey !== undefined) return existingKey;
    const key = this.keys.push(name) - 1;
    this.#keyNumbers.set(name, key);
    this.#pairs.push(new Map());
    return key;
  }

  internPair(key: number, value: string | undefined): number {
    const pairs = at(this.#pairs, key);
    const existingPair = pairs.get(value);
    if (existingPair !== undefined) return existingPair;
    const pair = this.values.push(value) - 1;
    pairs.set(value, pair);
    return pair;
  }
}

/**
 * Compiles a step. Its response becomes a `require` or `forbid` instruction. A step without a response contributes only its
 * possible writes.
 */
function compileStep(step: Step, isCertain: boolean, pairs: PairTable): readonly Instruction[] {
  const key = pairs.internKey(step.key);
  switch (step.kind) {
    case 'get':
      return isCertain ? [{ kind: 'require', key, pair: pairs.internPair(key, step.value) }] : [];
    case 'set':
      return [{ kind: 'write', key, pair: pairs.internPair(key, step.value) }];
    case 'delete': {
      const absentPair = pairs.internPair(key, undefined);
      const existed = isCertain ? step.existed : undefined;
      if (existed === false) return [{ kind: 'require', key, pair: absentPair }];
      const write: Instruction = { kind: 'write', key, pair: absentPair };
      return existed === undefined ? [write] : [{ kind: 'forbid', key, pair: absentPair }, write];
    }
    case 'cas': {
      const expected = pairs.internPair(key, step.expected);
      const pair = pairs.internPair(key, step.value);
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

/**
 * Counts how many of the moves that are not linearized yet require, forbid or write each value. The search prunes with these
 * counts.
 */
export class ValueDemand {
  /** For each pair, the number of moves that are possible only while the key has this value. */
  readonly #requireCounts: Int32Array;
  /** For each pair, the number of moves whose effect may depend on this value. */
  readonly #dependentCounts: Int32Array;
  /** For each key, the number of moves that forbid one of its values. */
  readonly #forbidCounts: Int32Array;
  /** For each pair, the number of moves that may write it. */
  readonly #writeCounts: Int32Array;

  constructor(counts: { readonly pairCount: number; readonly keyCount: number }) {
    this.#requireCounts = new Int32Array(counts.pairCount);
    this.#dependentCounts = new Int32Array(counts.pairCount);
    this.#forbidCounts = new Int32Array(counts.keyCount);
    this.#writeCounts = new Int32Array(counts.pairCount);
  }

  /** Adds instructions to the counts if `delta` is 1, and removes them if it is -1. */
  updateCounts(instructions: readonly Instruction[], delta: 1 | -1): void {
    for (const instruction of instructions) {
      switch (instruction.kind) {
        case 'require':
          // The requirement is counted even if an earlier step of the same transaction writes the value. That is harmless: the
          // value is then also in `#writeCounts`, so at worst the search tries a useless move.
          addToCount(this.#requireCounts, instruction.pair, delta);
          addToCount(this.#dependentCounts, instruction.pair, delta);
          break;
        case 'forbid':
          addToCount(this.#forbidCounts, instruction.key, delta);
          break;
        case 'swap':
          addToCount(this.#dependentCounts, instruction.expected, delta);
          addToCount(this.#writeCounts, instruction.pair, delta);
          break;
        case 'write':
          addToCount(this.#writeCounts, instruction.pair, delta);
          break;
        default:
          unreachable(instruction);
      }
    }
  }

  /**
   * Whether an uncertain move can make a remaining move possible. If it cannot, it can be left out of every order.
   *
   * Proof: take an order that contains the move, and remove the move. Only the keys that it wrote now have different values, and
   * only until the next write of each key. No move in between requires the removed values or forbids a value of these keys, so
   * all certain moves get the same responses as before. A swap without a response may now succeed where it failed before. But
   * each step depends only on its own key, so that difference is also limited to this key and ends with the same write.
   */
  isUseful(instructions: readonly Instruction[]): boolean {
    return instructions.some(
      (instruction) =>
        isWriting(instruction) &&
        (getCount(this.#dependentCounts, instruction.pair) > 0 || getCount(this.#forbidCounts, instruction.key) > 0),
    );
  }

  /**
   * Whether a remaining move requires this pair, and no remaining move can write it. The caller must check that the pair is not
   * already the key's current value.
   */
  isUnsatisfiable(pair: number): boolean {
    return getCount(this.#requireCounts, pair) > 0 && getCount(this.#writeCounts, pair) === 0;
  }
}

function addToCount(table: Int32Array, index: number, delta: number): void {
  table[index] = getCount(table, index) + delta;
}

function getCount(table: Int32Array, index: number): number {
  return table[index] ?? 0;
}

/**
 * Swaps with unknown outcomes may depend on each other's values, so removing one move can make another useless. Removal is
 * repeated for at most this many rounds. Any useless moves that remain only slow down the search.
 */
const REMOVAL_ROUNDS_MAX = 8;

/** Removes the uncertain moves whose writes no other move depends on, so that the search never tries them. */
function removeUselessMoves(drafts: readonly DraftMove[]): readonly DraftMove[] {
  if (drafts.every(({ isCertain }) => isCertain)) return drafts;
  let keptMoves = drafts;
  const demand = computeDemand(keptMoves);
  for (let round = 0; round < REMOVAL_ROUNDS_MAX; round++) {
    const usefulMoves = keptMoves.filter(({ instructions, isCertain }) => {
      const isKept = isCertain || demand.isUseful(instructions);
      if (!isKept) demand.updateCounts(instructions, -1);
      return isKept;
    });
    if (usefulMoves.length === keptMoves.length) break;
    keptMoves = usefulMoves;
  }
  return keptMoves;
}

export function computeDemand(moves: readonly { readonly instructions: readonly Instruction[] }[]): ValueDemand {
  let pairCount = 0;
  let keyCount = 0;
  for (const { instructions } of moves) {
    for (const instruction of instructions) {
      pairCount = Math.max(pairCount, instruction.pair + 1, instruction.kind === 'swap' ? instruction.expected + 1 : 0);
      keyCount = Math.max(keyCount, instruction.key + 1);
    }
  }
  const demand = new ValueDemand({ pairCount, keyCount });
  for (const { instructions } of moves) demand.updateCounts(instructions, 1);
  return demand;
}
