/** Shows what the student's nodes have applied as the dashboard's keyspace. */

import type { KeyspaceView, KeyspaceWindow } from '../../dashboard/state/keyspace.ts';
import { makePrintable } from '../../dashboard/terminal/text.ts';
import type { LiveNodeView } from './protocol.ts';

/** Each column shows only what that node has applied. The column `value` is that of the node that has applied most. */
export function buildKeyspace(nodes: readonly LiveNodeView[], window: KeyspaceWindow): KeyspaceView {
  const { filter, count } = window;
  const newestFirst = nodes.toSorted((a, b) => b.appliedCount - a.appliedCount);
  const keys = [...new Set(nodes.flatMap(({ values }) => [...values.keys()]))].filter((key) => key.includes(filter));
  const offset = Math.max(0, Math.min(window.offset, keys.length - count));
  const shownKeys = keys.toSorted().slice(offset, offset + count);
  const rows = shownKeys.map((key) => {
    const cells = newestFirst.map(({ id, values }) => {
      const value = values.get(key);
      return { node: id, value: value && makePrintable(value) };
    });
    const value = cells[0]?.value;
    const differences = cells.filter((cell) => cell.value !== value).toSorted((a, b) => a.node - b.node);
    return { key: makePrintable(key), value, differences, unknownNodeIds: [], isPinned: false };
  });
  return { filter, rows, offset, matchCount: keys.length, isTruncated: false };
}
