/**
 * A fast check for a single key that has only plain reads and writes, where no value is written twice. It needs no
 * search, and takes O(n log n) time (Gibbons and Korach, "Testing Shared Memories", 1997).
 *
 * A write and the reads that saw its value form a group. Among the operations of a group, take the earliest end time
 * and the latest start time. The interval between these two times is the group's *zone*. There are two kinds:
 *
 * In a *forward* zone, the earliest end comes before the latest start. The key must have had the group's value
 * throughout the zone.
 *
 * In a *backward* zone, all operations of the group overlap, so the group can be linearized anywhere within the zone. A
 * write with an unknown outcome that no read saw has a backward zone without an end, which conflicts with nothing.
 *
 * The history is linearizable if and only if no two forward zones overlap, and no forward zone contains a backward
 * zone.
 */

import { at } from '../../lib/assert.ts';
import { type CompiledOperation, type CompiledHistory, UNKNOWN_VALUE_ID } from './compile.ts';

type RegisterResult =
  /**
   * The check does not apply, because the history has several keys, a compare-and-set or a deletion, or writes a value
   * twice.
   */
  | { readonly kind: 'inapplicable' }
  | { readonly kind: 'linearizable' }
  /** The operations with these indexes are enough to prove the violation. */
  | { readonly kind: 'violation'; readonly conflictingIndexes: readonly number[] };

export function checkRegister({ keys, operations, initialValueIds }: CompiledHistory): RegisterResult {
  if (keys.length !== 1 || at(initialValueIds, 0) === UNKNOWN_VALUE_ID) return { kind: 'inapplicable' };

  // The initial value counts as written before everything else.
  const initialGroup: ValueGroup = { writeIndex: undefined, earliestEnd: -1, latestStart: -2, evidenceIndexes: [] };
  const groups = new Map<number, ValueGroup>([[at(initialValueIds, 0), initialGroup]]);
  for (const [index, operation] of operations.entries()) {
    const [instruction, ...others] = operation.instructions;
    if (instruction === undefined || others.length > 0) return { kind: 'inapplicable' };
    if (instruction.kind === 'expectEqual') continue;
    if (instruction.kind !== 'write' || groups.has(instruction.valueId)) return { kind: 'inapplicable' };
    groups.set(instruction.valueId, createGroup(index, operation));
  }

  // Each value is written only once, so a read identifies the write that it saw.
  for (const [index, operation] of operations.entries()) {
    const [instruction] = operation.instructions;
    if (instruction?.kind !== 'expectEqual') continue;
    const group = groups.get(instruction.valueId);
    if (group === undefined) return { kind: 'violation', conflictingIndexes: [index] };
    if (group.writeIndex !== undefined && operation.end < at(operations, group.writeIndex).start) {
      return { kind: 'violation', conflictingIndexes: [group.writeIndex, index] };
    }
    addRead(group, index, operation, operations);
  }

  const conflictingIndexes = findConflict([...groups.values()]);
  return conflictingIndexes === undefined ? { kind: 'linearizable' } : { kind: 'violation', conflictingIndexes };
}

/** A write and the reads that saw its value. */
interface ValueGroup {
  readonly writeIndex: number | undefined;
  earliestEnd: number;
  latestStart: number;
  /** The indexes of the write and of the operations that determine `earliestEnd` and `latestStart`. */
  evidenceIndexes: readonly number[];
}

function createGroup(index: number, { start, end }: CompiledOperation): ValueGroup {
  return { writeIndex: index, earliestEnd: end, latestStart: start, evidenceIndexes: [index] };
}

function addRead(
  group: ValueGroup,
  index: number,
  { start, end }: CompiledOperation,
  operations: readonly CompiledOperation[],
): void {
  if (end >= group.earliestEnd && start <= group.latestStart) return;
  group.earliestEnd = Math.min(group.earliestEnd, end);
  group.latestStart = Math.max(group.latestStart, start);
  const { earliestEnd, latestStart, writeIndex } = group;
  group.evidenceIndexes = [...group.evidenceIndexes, index].filter((evidenceIndex) => {
    const operation = at(operations, evidenceIndex);
    return evidenceIndex === writeIndex || operation.end === earliestEnd || operation.start === latestStart;
  });
}

/** Finds two groups whose zones conflict, and returns the indexes of the operations that prove the conflict. */
function findConflict(groups: readonly ValueGroup[]): readonly number[] | undefined {
  const forwardGroups = groups.filter(({ earliestEnd, latestStart }) => earliestEnd < latestStart);
  forwardGroups.sort((a, b) => a.earliestEnd - b.earliestEnd);
  for (const [i, group] of forwardGroups.entries()) {
    const next = forwardGroups[i + 1];
    if (next !== undefined && next.earliestEnd < group.latestStart) {
      return [...group.evidenceIndexes, ...next.evidenceIndexes];
    }
  }
  for (const group of groups) {
    if (group.earliestEnd < group.latestStart) continue;
    const enclosingGroup = findLastBefore(forwardGroups, group.latestStart);
    if (enclosingGroup !== undefined && group.earliestEnd < enclosingGroup.latestStart) {
      return [...group.evidenceIndexes, ...enclosingGroup.evidenceIndexes];
    }
  }
  return undefined;
}

/** Finds the last group whose forward zone begins before this position. The zones must be sorted and disjoint. */
function findLastBefore(forwardGroups: readonly ValueGroup[], position: number): ValueGroup | undefined {
  let low = 0;
  let high = forwardGroups.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (at(forwardGroups, middle).earliestEnd < position) low = middle + 1;
    else high = middle;
  }
  return forwardGroups[low - 1];
}
