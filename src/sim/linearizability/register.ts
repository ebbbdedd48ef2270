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
  const initial: Cluster = { write: undefined, firstEnd: -1, lastStart: -2, members: [] };
  const clusters = new Map<number, Cluster>([[at(first, 0), initial]]);
  for (const [index, move] of moves.entries()) {
    const [instruction, ...others] = move.instructions;
    if (instruction === undefined || others.length > 0) return { kind: 'inapplicable' };
    if (instruction.kind === 'require') continue;
    if (instruction.kind !== 'write' || clusters.has(instruction.pair)) return { kind: 'inapplicable' };
    clusters.set(instruction.pair, createCluster(index, move));
  }
  for (const [index, move] of moves.entries()) {
    const [instruction] = move.instructions;
    if (instruction?.kind !== 'require') continue;
    const cluster = clusters.get(instruction.pair);
    if (cluster === undefined) return { kind: 'violation', culprits: [index] };
    if (cluster.write !== undefined && move.end < at(moves, cluster.write).start)
      return { kind: 'violation', culprits: [cluster.write, index] };
    join(cluster, index, move, moves);
  }
  const culprits = findConflict([...clusters.values()]);
  return culprits === undefined ? { kind: 'linearizable' } : { kind: 'violation', culprits };
}

interface Cluster {
  readonly write: number | undefined;
  firstEnd: number;
  lastStart: number;
  /** The write and the moves that `firstEnd` and `lastStart` come from. */
  members: readonly number[];
}

function createCluster(index: number, { start, end }: Move): Cluster {
  return { write: index, firstEnd: end, lastStart: start, members: [index] };
}

function join(cluster: Cluster, index: number, { start, end }: Move, moves: readonly Move[]): void {
  if (end >= cluster.firstEnd && start <= cluster.lastStart) return;
  cluster.firstEnd = Math.min(cluster.firstEnd, end);
  cluster.lastStart = Math.max(cluster.lastStart, start);
  const { firstEnd, lastStart, write } = cluster;
  cluster.members = [...cluster.members, index].filter((member) => {
    const move = at(moves, member);
    return member === write || move.end === firstEnd || move.start === lastStart;
  });
}

/** Finds two groups that exclude each other, and returns their members. */
function findConflict(clusters: readonly Cluster[]): readonly number[] | undefined {
  const certain = clusters.filter(({ firstEnd, lastStart }) => firstEnd < lastStart);
  certain.sort((a, b) => a.firstEnd - b.firstEnd);
  for (const [i, cluster] of certain.entries()) {
    const next = certain[i + 1];
    if (next !== undefined && next.firstEnd < cluster.lastStart) return [...cluster.members, ...next.members];
  }
  for (const cluster of clusters) {
    if (cluster.firstEnd < cluster.lastStart) continue;
    const holder = findLastBefore(certain, cluster.lastStart);
    if (holder !== undefined && cluster.firstEnd < holder.lastStart)
      return [...cluster.members, ...holder.members];
  }
  return undefined;
}

/** Finds the last of these disjoint intervals that begins before this position. */
function findLastBefore(certain: readonly Cluster[], position: number): Cluster | undefined {
  let low = 0;
  let high = certain.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (at(certain, middle).firstEnd < position) low = middle + 1;
    else high = middle;
  }
  return certain[low - 1];
}
