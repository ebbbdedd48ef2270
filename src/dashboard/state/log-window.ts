/** Chooses which log indexes to show when the logs do not fit on the screen. */

import { findTerm } from '../queries.ts';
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

/** Whether an index must stay in sight: it is a commitIndex, the newest index, or the first at which two logs differ. */
export function isLandmark(nodes: readonly NodeSummary[], index: number): boolean {
  const newestIndex = Math.max(...nodes.map(({ lastIndex }) => lastIndex));
  if (index === newestIndex || nodes.some(({ commitIndex }) => commitIndex === index)) return true;
  const beginToDiffer = (a: NodeSummary, b: NodeSummary): boolean =>
    findLogTerm(a, index) !== findLogTerm(b, index) && findLogTerm(a, index - 1) === findLogTerm(b, index - 1);
  return nodes.some((a) => nodes.some((b) => beginToDiffer(a, b)));
}

/** Returns 0 beyond the end of the log. */
function findLogTerm({ terms, lastIndex }: NodeSummary, index: number): number | undefined {
  return index > lastIndex ? 0 : findTerm(terms, index);
}

/** Lets a gap stand for an index. Gaps that then meet become one, and a gap at the end is dropped. */
export function hideColumn(columns: readonly LogColumn[], index: number): readonly LogColumn[] {
  const replaced = columns.map((column) => (column === index ? 'gap' : column));
  return replaced.filter((column, i) => column !== 'gap' || typeof replaced[i + 1] === 'number');
}

function listIndexes(from: number, count: number): readonly number[] {
  return Array.from({ length: count }, (_, i) => from + i);
}
