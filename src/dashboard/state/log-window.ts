/** Chooses which log indexes to show when the logs do not fit on the screen. */
import type { NodeSummary } from './dashboard-state.ts';

/** A column shows one index of all logs. A `gap` stands for the indexes that are left out. */
export type LogColumn = number | 'gap';

/**
 * Returns `count` columns that end with the newest entries. If a node's commitIndex or the start of the latest term is
 * older than those entries, the first columns show the indexes around that older position instead.
 */
export function chooseColumns(nodes: readonly NodeSummary[], count: number): readonly LogColumn[] {
  const end = Math.max(count, ...nodes.map(({ lastIndex }) => lastIndex));
  const newestIndexes = listIndexes(end - count + 1, count);
  if (end === count) return newestIndexes;

  const start = end - count + 2;
  const focusCount = Math.max(2, Math.floor(count * 0.35));
  const lowestCommitIndex = Math.min(...nodes.map(({ commitIndex }) => commitIndex));
  const termStartIndex = Math.max(...nodes.map(({ terms }) => (terms.length > 1 ? (terms.at(-1)?.index ?? 0) : 0)));
  // The first columns show the start of the latest term only if every node's commitIndex then remains visible.
  const focusIndex =
    termStartIndex > 1 && lowestCommitIndex > start + focusCount ? termStartIndex - 1 : lowestCommitIndex;
  if (focusIndex >= start) return ['gap', ...newestIndexes.slice(1)];

  const focusStartIndex = Math.max(1, focusIndex - Math.floor(focusCount / 2) + 1);
  const olderColumns: LogColumn[] = [
    ...(focusStartIndex > 1 ? ['gap' as const] : []),
    ...listIndexes(focusStartIndex, focusCount),
  ];
  return [...olderColumns, 'gap', ...newestIndexes.slice(olderColumns.length + 1)];
}

function listIndexes(from: number, count: number): readonly number[] {
  return Array.from({ length: count }, (_, i) => from + i);
}
