/**
 * Compiles a history into the input of the search for a linearization. A linearization, or *order* for short, is a
 * sequence in which the operations could have taken effect.
 *
 * Each relevant operation is compiled into a list of instructions that test and write keys. Keys and values are
 * replaced by numeric ids. The start and end times of all operations are sorted into one sequence, and each time is
 * replaced by its *position* in that sequence.
 */

import { at, defined, unreachable } from '../../lib/assert.ts';
import { compareTimes, getEnd, type Operation, type Step, listSteps } from './history.ts';

/**
 * An instruction of a compiled operation. `key` is the id of the key. `valueId` identifies one value of that key, or
 * the absence of the key. Different keys never share a value id.
 */
export type Instruction =
  /** The operation can take effect only while the key has this value. */
  | { readonly kind: 'expectEqual'; readonly key: number; readonly valueId: number }
  /** The operation can take effect only while the key does not have this value. */
  | { readonly kind: 'expectNotEqual'; readonly key: number; readonly valueId: number }
  | { readonly kind: 'write'; readonly key: number; readonly valueId: number }
  /**
   * Writes the value only if the key has the expected value. This represents a compare-and-set that got no response.
   */
  | { readonly kind: 'writeIfEqual'; readonly key: number; readonly expectedValueId: number; readonly valueId: number };

/**
 * An operation in the form that the search uses. A *certain* operation succeeded, so every order must contain it. An
 * *uncertain* operation has an unknown outcome, so an order may leave it out.
 */
export interface CompiledOperation {
  readonly originalOperation: Operation;
  readonly instructions: readonly Instruction[];
  readonly isCertain: boolean;
  /** Whether the operation is certain and has no instruction that writes. */
  readonly isReadOnly: boolean;
  /** The position of the operation's start in the sequence of starts and ends, counted from 1. */
  readonly start: number;
  /** The position of the operation's end. It is Infinity for an uncertain operation, which may never take effect. */
  readonly end: number;
  /**
   * Uncertain operations with the same instructions have the same signature, so the search needs to try only one of
   * them.
   */
  readonly signature: number;
}

/** The input of the search, for one group of keys. Operations are in the order of their starts. */
export interface CompiledHistory {
  readonly keys: readonly string[];
  readonly operations: readonly CompiledOperation[];
  /** The value for each value id, or undefined if the id stands for an absent key. */
  readonly values: readonly (string | undefined)[];
  /** The id of each key's initial value, or {@link UNKNOWN_VALUE_ID} if the key may have any value. */
  readonly initialValueIds: readonly number[];
  /** The length of the sequence of starts and ends. */
  readonly positionCount: number;
}

/**
 * The initial state of the keys. `empty` means that all keys are absent, and `unknown` that they may have any values.
 *
 * An unknown initial state restricts the history. A compare-and-set that depends on the initial state must normally
 * have a response. It may lack one only if it is outside a transaction and its outcome is unknown.
 */
export type InitialState = 'empty' | 'unknown';

/**
 * Used in place of a value id while a key's initial value is unknown. The first `expectEqual` instruction on the key
 * then determines the initial value.
 */
export const UNKNOWN_VALUE_ID = -1;

/**
 * Whether the operation matters for linearizability, which is the case if it succeeded or is a write with an unknown
 * outcome.
 */
export function isRelevant({ action, outcome }: Operation): boolean {
  if (outcome === 'fail') return false;
  return outcome === 'ok' || listSteps(action).some(({ kind }) => kind !== 'get');
}

/**
 * Compiles the operations of a group of keys. If one operation ends at the same time as another starts, the two count
 * as concurrent. The clock cannot tell which came first, and a correct history must never be reported as a violation.
 */
export function compileHistory(history: readonly Operation[], initialState: InitialState = 'empty'): CompiledHistory {
  const idTable = new IdTable();
  const relevantOperations = history.filter(isRelevant);
  const mapTime = createTimeMapper(relevantOperations);
  const signatures = new Map<string, number>();
  const drafts = relevantOperations.map((originalOperation): DraftOperation => {
    const isCertain = originalOperation.outcome === 'ok';
    const instructions = listSteps(originalOperation.action).flatMap((step) => compileStep(step, isCertain, idTable));
    return {
      originalOperation,
      instructions,
      isCertain,
      isReadOnly: isCertain && !instructions.some(isWriting),
      start: mapTime(originalOperation.start),
      end: isCertain ? mapTime(getEnd(originalOperation)) : Infinity,
      signature: isCertain ? -1 : internSignature(instructions, signatures),
    };
  });

  const operations = removeUselessOperations(drafts, idTable).toSorted((a, b) => a.start - b.start);
  const positionCount = replaceTimes(operations);

  const { keys, values } = idTable;
  const initialValueIds = keys.map((_, key) =>
    initialState === 'unknown' ? UNKNOWN_VALUE_ID : idTable.internValue(key, undefined),
  );
  return { keys, values, initialValueIds, operations, positionCount };
}

/** An operation under construction. Its `start` and `end` are times until `replaceTimes` turns them into positions. */
type DraftOperation = CompiledOperation & { start: number; end: number };

/**
 * Replaces times with positions, and returns the number of positions. The operations must be in the order of their
 * starts.
 */
function replaceTimes(operations: readonly DraftOperation[]): number {
  const operationsByEnd = operations.filter(({ isCertain }) => isCertain).toSorted((a, b) => a.end - b.end);
  let position = 0;
  let endedCount = 0;
  for (const operation of operations) {
    for (
      let next = operationsByEnd[endedCount];
      next !== undefined && next.end < operation.start;
      next = operationsByEnd[++endedCount]
    ) {
      next.end = ++position;
    }
    operation.start = ++position;
  }
  for (const operation of operationsByEnd.slice(endedCount)) operation.end = ++position;
  return position;
}

/**
 * Returns a function that maps bigint times to numbers and preserves their order. Numbers are much faster to sort than
 * bigints.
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
function isWriting(instruction: Instruction): boolean {
  return instruction.kind === 'write' || instruction.kind === 'writeIfEqual';
}

function internSignature(instructions: readonly Instruction[], signatures: Map<string, number>): number {
  const text = instructions.map(
    (instruction) =>
      `${instruction.kind} ${instruction.valueId} ${instruction.kind === 'writeIfEqual' ? instruction.expectedValueId : ''}`,
  );
  const signature = signatures.get(text.join()) ?? signatures.size;
  signatures.set(text.join(), signature);
  return signature;
}

/** Assigns ids to keys, and to the values of each key. */
class IdTable {
  readonly keys: string[] = [];
  readonly values: (string | undefined)[] = [];
  readonly #keyIds = new Map<string, number>();
  /** For each key, a map from its values to their ids. */
  readonly #valueIdsByKey: Map<string | undefined, number>[] = [];

  internKey(name: string): number {
    const existingId = this.#keyIds.get(name);
    if (existingId !== undefined) return existingId;
    const key = this.keys.push(name) - 1;
    this.#keyIds.set(name, key);
    this.#valueIdsByKey.push(new Map());
    return key;
  }

  internValue(key: number, value: string | undefined): number {
    const valueIds = at(this.#valueIdsByKey, key);
    const existingId = valueIds.get(value);
    if (existingId !== undefined) return existingId;
    const valueId = this.values.push(value) - 1;
    valueIds.set(value, valueId);
    return valueId;
  }
}

/**
 * Compiles a step. Its response becomes an `expectEqual` or `expectNotEqual` instruction. A step without a response
 * contributes only its possible writes.
 */
function compileStep(step: Step, isCertain: boolean, idTable: IdTable): readonly Instruction[] {
  const key = idTable.internKey(step.key);
  switch (step.kind) {
    case 'get':
      return isCertain ? [{ kind: 'expectEqual', key, valueId: idTable.internValue(key, step.value) }] : [];
    case 'set':
      return [{ kind: 'write', key, valueId: idTable.internValue(key, step.value) }];
    case 'delete': {
      const absentValueId = idTable.internValue(key, undefined);
      const existed = isCertain ? step.existed : undefined;
      if (existed === false) return [{ kind: 'expectEqual', key, valueId: absentValueId }];
      const write: Instruction = { kind: 'write', key, valueId: absentValueId };
      return existed === undefined ? [write] : [{ kind: 'expectNotEqual', key, valueId: absentValueId }, write];
    }
    case 'cas': {
      const expectedValueId = idTable.internValue(key, step.expected);
      const valueId = idTable.internValue(key, step.value);
      const swapped = isCertain ? step.swapped : undefined;
      if (swapped === undefined) return [{ kind: 'writeIfEqual', key, expectedValueId, valueId }];
      if (!swapped) return [{ kind: 'expectNotEqual', key, valueId: expectedValueId }];
      return [
        { kind: 'expectEqual', key, valueId: expectedValueId },
        { kind: 'write', key, valueId },
      ];
    }
    default:
      return unreachable(step);
  }
}

/**
 * Counts how many of the remaining operations (those not linearized yet) test or write each value. The search uses
 * these counts to skip branches that cannot succeed.
 */
export class ValueUsage {
  /** For each value id, the number of operations that are possible only while the key has this value. */
  readonly #expectEqualCounts: Int32Array;
  /** For each value id, the number of operations whose effect may depend on this value. */
  readonly #dependentCounts: Int32Array;
  /** For each key, the number of operations that expect the key not to have some value. */
  readonly #expectNotEqualCounts: Int32Array;
  /** For each value id, the number of operations that may write it. */
  readonly #writeCounts: Int32Array;

  constructor(operations: readonly CompiledOperation[], valueCount: number, keyCount: number) {
    this.#expectEqualCounts = new Int32Array(valueCount);
    this.#dependentCounts = new Int32Array(valueCount);
    this.#expectNotEqualCounts = new Int32Array(keyCount);
    this.#writeCounts = new Int32Array(valueCount);
    for (const { instructions } of operations) this.updateCounts(instructions, 1);
  }

  /** Adds instructions to the counts if `delta` is 1, and removes them if it is -1. */
  updateCounts(instructions: readonly Instruction[], delta: 1 | -1): void {
    for (const instruction of instructions) {
      switch (instruction.kind) {
        case 'expectEqual':
          // The expected value is counted even if an earlier step of the same transaction writes it. That is harmless:
          // the value is then also in `#writeCounts`, so at worst the search tries a useless operation.
          addToCount(this.#expectEqualCounts, instruction.valueId, delta);
          addToCount(this.#dependentCounts, instruction.valueId, delta);
          break;
        case 'expectNotEqual':
          addToCount(this.#expectNotEqualCounts, instruction.key, delta);
          break;
        case 'writeIfEqual':
          addToCount(this.#dependentCounts, instruction.expectedValueId, delta);
          addToCount(this.#writeCounts, instruction.valueId, delta);
          break;
        case 'write':
          addToCount(this.#writeCounts, instruction.valueId, delta);
          break;
        default:
          unreachable(instruction);
      }
    }
  }

  /**
   * Whether an uncertain operation can make a remaining operation possible. If it cannot, it can be left out of every
   * order.
   *
   * Proof: take an order that contains the operation, and remove the operation. Only the keys that it wrote now have
   * different values, and only until the next write of each key. No operation in between expects the removed values or
   * has an `expectNotEqual` instruction on these keys, so all certain operations get the same responses as before. A
   * `writeIfEqual` instruction may now write where it did not before. But it depends on and changes only its own key,
   * so that difference also ends with the next write of the key.
   */
  isUseful(instructions: readonly Instruction[]): boolean {
    return instructions.some(
      (instruction) =>
        isWriting(instruction) &&
        (getCount(this.#dependentCounts, instruction.valueId) > 0 ||
          getCount(this.#expectNotEqualCounts, instruction.key) > 0),
    );
  }

  /**
   * Whether a remaining operation expects this value, and no remaining operation can write it. The caller must check
   * that the key does not already have the value.
   */
  isUnsatisfiable(valueId: number): boolean {
    return getCount(this.#expectEqualCounts, valueId) > 0 && getCount(this.#writeCounts, valueId) === 0;
  }
}

function addToCount(table: Int32Array, index: number, delta: number): void {
  table[index] = getCount(table, index) + delta;
}

function getCount(table: Int32Array, index: number): number {
  return table[index] ?? 0;
}

/**
 * One compare-and-set with an unknown outcome may depend on the value of another, so removing one operation can make
 * another useless. Removal is repeated for at most this many rounds. Any useless operations that remain only slow down
 * the search.
 */
const REMOVAL_ROUNDS_MAX = 8;

/** Removes the uncertain operations whose writes no other operation depends on, so that the search never tries them. */
function removeUselessOperations(drafts: readonly DraftOperation[], idTable: IdTable): readonly DraftOperation[] {
  if (drafts.every(({ isCertain }) => isCertain)) return drafts;
  let keptOperations = drafts;
  const valueUsage = new ValueUsage(drafts, idTable.values.length, idTable.keys.length);
  for (let round = 0; round < REMOVAL_ROUNDS_MAX; round++) {
    const usefulOperations = keptOperations.filter(({ instructions, isCertain }) => {
      const isKept = isCertain || valueUsage.isUseful(instructions);
      if (!isKept) valueUsage.updateCounts(instructions, -1);
      return isKept;
    });
    if (usefulOperations.length === keptOperations.length) break;
    keptOperations = usefulOperations;
  }
  return keptOperations;
}
