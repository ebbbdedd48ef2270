/** Chooses the indexes of the logs that fit on the screen. */
import type { NodeSummary } from './snapshot.ts';

/** A column shows one index of all logs. A `gap` stands for the indexes that are left out. */
export type LogColumn = number | 'gap';

/**
 * Returns `count` columns that end with the newest entries. If a node has fallen behind those entries, or the term changed before
 * them, the first columns show the indexes where that happened.
 */
export function chooseColumns(nodes: readonly NodeSummary[], count: number): readonly LogColumn[] {
  const end = Math.max(count, ...nodes.map(({ lastIndex }) => lastIndex));
  const newestIndexes = listIndexes(end - count + 1, count);
  if (end === count) return newestIndexes;

  const start = end - count + 2;
  const focusCount = Math.max(2, Math.floor(count * 0.35));
  const slowestCommit = Math.min(...nodes.map(({ commitIndex }) => commitIndex));
  const termStart = Math.max(
    ...nodes.map(({ terms }) => (terms.length > 1 ? (terms.at(-1)?.index ?? 0) : 0)),
  );
  // The change of term is shown only if that hides no node's commitIndex.
  const focus = termStart > 1 && slowestCommit > start + focusCount ? termStart - 1 : slowestCommit;
  if (focus >= start) return ['gap', ...newestIndexes.slice(1)];

  const from = Math.max(1, focus - Math.floor(focusCount / 2) + 1);
  const olderColumns: LogColumn[] = [...(from > 1 ? ['gap' as const] : []), ...listIndexes(from, focusCount)];
  return [...olderColumns, 'gap', ...newestIndexes.slice(olderColumns.length + 1)];
}

function listIndexes(from: number, count: number): readonly number[] {
  return Array.from({ length: count }, (_, i) => from + i);
}
