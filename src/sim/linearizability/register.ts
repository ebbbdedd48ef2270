/**
 * A fast check for a single key that has only plain reads and writes, where no value is written twice. It needs no search, and
 * takes O(n log n) time (Gibbons and Korach, "Testing Shared Memories", 1997).
 *
 * A write and the reads that saw it form a group, which the paper calls a cluster. Let f be the first end and s the last start in
 * a group. If f < s, the group is *fixed*: the key must have had this value throughout the interval [f, s]. Otherwise the group
 * can be linearized anywhere within [s, f]. An unread write with an unknown outcome has an infinite f, and conflicts with nothing.
 * The history is linearizable if and only if no two fixed intervals overlap, and no fixed interval contains the [s, f] of another
 * group.
 */
import { at } from '../../lib/assert.ts';
import { type Move, type CompiledHistory, UNKNOWN_PAIR } from './moves.ts';

export type RegisterResult =
  /** The check does not apply, because the history has several keys, a cas or a deletion, or writes a value twice. */
  | { readonly kind: 'inapplicable' }
  | { readonly kind: 'linearizable' }
  /** The compiled operations (moves) with these indexes are enough to prove the violation. */
  | { readonly kind: 'violation'; readonly conflictingMoves: readonly number[] };

export function checkRegister({ keys, moves, initialPairs }: CompiledHistory): RegisterResult {
  if (keys.length !== 1 || at(initialPairs, 0) === UNKNOWN_PAIR) return { kind: 'inapplicable' };
  // The initial value counts as written before everything else.
  const initialGroup: ValueGroup = { writeIndex: undefined, firstEnd: -1, lastStart: -2, members: [] };
  const groups = new Map<number, ValueGroup>([[at(initialPairs, 0), initialGroup]]);
  for (const [index, move] of moves.entries()) {
    const [instruction, ...others] = move.instructions;
    if (instruction === undefined || others.length > 0) return { kind: 'inapplicable' };
    if (instruction.kind === 'require') continue;
    if (instruction.kind !== 'write' || groups.has(instruction.pair)) return { kind: 'inapplicable' };
    groups.set(instruction.pair, createGroup(index, move));
  }
  for (const [index, move] of moves.entries()) {
    const [instruction] = move.instructions;
    if (instruction?.kind !== 'require') continue;
    const group = groups.get(instruction.pair);
    if (group === undefined) return { kind: 'violation', conflictingMoves: [index] };
    if (group.writeIndex !== undefined && move.end < at(moves, group.writeIndex).start)
      return { kind: 'violation', conflictingMoves: [group.writeIndex, index] };
    addRead(group, index, move, moves);
  }
  const conflictingMoves = findConflict([...groups.values()]);
  return conflictingMoves === undefined ? { kind: 'linearizable' } : { kind: 'violation', conflictingMoves };
}

/** A write and the reads that saw its value. */
interface ValueGroup {
  readonly writeIndex: number | undefined;
  firstEnd: number;
  lastStart: number;
  /** The indexes of the write and of the moves that determine `firstEnd` and `lastStart`. */
  members: readonly number[];
}

function createGroup(index: number, { start, end }: Move): ValueGroup {
  return { writeIndex: index, firstEnd: end, lastStart: start, members: [index] };
}

function addRead(group: ValueGroup, index: number, { start, end }: Move, moves: readonly Move[]): void {
  if (end >= group.firstEnd && start <= group.lastStart) return;
  group.firstEnd = Math.min(group.firstEnd, end);
  group.lastStart = Math.max(group.lastStart, start);
  const { firstEnd, lastStart, writeIndex } = group;
  group.members = [...group.members, index].filter((member) => {
    const move = at(moves, member);
    return member === writeIndex || move.end === firstEnd || move.start === lastStart;
  });
}

/** Finds two groups whose intervals conflict, and returns their members. */
function findConflict(groups: readonly ValueGroup[]): readonly number[] | undefined {
  const fixedGroups = groups.filter(({ firstEnd, lastStart }) => firstEnd < lastStart);
  fixedGroups.sort((a, b) => a.firstEnd - b.firstEnd);
  for (const [i, group] of fixedGroups.entries()) {
    const next = fixedGroups[i + 1];
    if (next !== undefined && next.firstEnd < group.lastStart) return [...group.members, ...next.members];
  }
  for (const group of groups) {
    if (group.firstEnd < group.lastStart) continue;
    const enclosingGroup = findLastBefore(fixedGroups, group.lastStart);
    if (enclosingGroup !== undefined && group.firstEnd < enclosingGroup.lastStart)
      return [...group.members, ...enclosingGroup.members];
  }
  return undefined;
}

/** Finds the last fixed group whose interval begins before this position. The intervals must be sorted and disjoint. */
function findLastBefore(fixedGroups: readonly ValueGroup[], position: number): ValueGroup | undefined {
  let low = 0;
  let high = fixedGroups.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (at(fixedGroups, middle).firstEnd < position) low = middle + 1;
    else high = middle;
  }
  return fixedGroups[low - 1];
}
