/**
 * The fast check for one key that was only set and read, where each value was set once. It needs no search, and takes O(n log n)
 * time (Gibbons and Korach, "Testing Shared Memories", 1997).
 *
 * A write and the reads that saw it form a group, which the paper calls a cluster. Let f be the earliest end and s the latest
 * start in a group. If f < s, the key certainly had this value during the interval [f, s]. Otherwise the group fits anywhere
 * within [s, f]. An unread write with an unknown outcome has an infinite f, and conflicts with nothing. The history is
 * linearizable if and only if no two intervals [f, s] overlap, and none contains the [s, f] of another group.
 */
import { at } from '../../lib/assert.ts';
import { type Move, type Moves, UNKNOWN } from './moves.ts';

export type RegisterResult =
  /** The check does not apply, because there are several keys, conditions or deletions, or a value was set twice. */
  | { readonly kind: 'inapplicable' }
  | { readonly kind: 'linearizable' }
  /** The moves with these indexes are enough to prove the violation. */
  | { readonly kind: 'violation'; readonly culprits: readonly number[] };

export function checkRegister({ keys, moves, first }: Moves): RegisterResult {
  if (keys.length !== 1 || at(first, 0) === UNKNOWN) return { kind: 'inapplicable' };
  // The initial value counts as written before everything else.
  const initial: ValueGroup = { write: undefined, firstEnd: -1, lastStart: -2, members: [] };
  const groups = new Map<number, ValueGroup>([[at(first, 0), initial]]);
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
    if (group === undefined) return { kind: 'violation', culprits: [index] };
    if (group.write !== undefined && move.end < at(moves, group.write).start)
      return { kind: 'violation', culprits: [group.write, index] };
    addRead(group, index, move, moves);
  }
  const culprits = findConflict([...groups.values()]);
  return culprits === undefined ? { kind: 'linearizable' } : { kind: 'violation', culprits };
}

interface ValueGroup {
  readonly write: number | undefined;
  firstEnd: number;
  lastStart: number;
  /** The write and the moves that `firstEnd` and `lastStart` come from. */
  members: readonly number[];
}

function createGroup(index: number, { start, end }: Move): ValueGroup {
  return { write: index, firstEnd: end, lastStart: start, members: [index] };
}

function addRead(group: ValueGroup, index: number, { start, end }: Move, moves: readonly Move[]): void {
  if (end >= group.firstEnd && start <= group.lastStart) return;
  group.firstEnd = Math.min(group.firstEnd, end);
  group.lastStart = Math.max(group.lastStart, start);
  const { firstEnd, lastStart, write } = group;
  group.members = [...group.members, index].filter((member) => {
    const move = at(moves, member);
    return member === write || move.end === firstEnd || move.start === lastStart;
  });
}

/** Finds two groups that exclude each other, and returns their members. */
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

/** Finds the last of these disjoint intervals that begins before this position. */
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
