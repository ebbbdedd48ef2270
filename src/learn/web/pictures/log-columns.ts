/** Decides what the table of logs shows: the indexes that get a column, and the entries that were just overwritten. */

import type { LogEntry, ServerState, Trace } from '../../../sim/trace/trace.ts';
import { findEntry, findLogEnd, hasEntry, isSameEntry } from '../../lessons/run-history.ts';

/** A column of the table. It shows one index, or a range of indexes that is collapsed into a `⋯`. */
export interface Column {
  readonly first: number;
  readonly last: number;
  readonly isCollapsed: boolean;
}

/** An entry that a server had a moment ago, and that is now neither in its log nor in its snapshot. */
export interface RemovedEntry extends LogEntry {
  readonly server: number;
  /** The cause is `lost` if a crash removed the entry, and `overwritten` if a leader did (§5.3). */
  readonly cause: 'overwritten' | 'lost';
}

/** How long a removed entry stays in view, in virtual time. */
const REMOVED_ENTRY_VISIBLE_MS = 2000;

/** Returns the highest index that the server has compacted out of its log, or 0 if it has compacted nothing. */
export function findCompactedIndex({ log, snapshot }: ServerState): number {
  return log[0] === undefined ? (snapshot?.lastIncludedIndex ?? 0) : log[0].index - 1;
}

/**
 * Returns the keys in the snapshot of a server, which are those of its state machine when it had applied exactly the
 * entries that the snapshot replaces. Returns undefined if no frame shows that moment.
 */
export function findSnapshotState(trace: Trace, { id, snapshot }: ServerState): string | undefined {
  if (snapshot === undefined) return undefined;
  const isAtSnapshot = (server: ServerState): boolean =>
    server.id === id && server.lastApplied === snapshot.lastIncludedIndex;
  return trace.findLast(({ servers }) => servers.some(isAtSnapshot))?.servers.find(isAtSnapshot)?.stateMachine;
}

/**
 * Finds the entries that were removed shortly before a frame. For each server and index, only the most recently removed
 * entry is returned.
 */
export function findRemovedEntries(trace: Trace, frameIndex: number): readonly RemovedEntry[] {
  const { servers = [], atMs = 0 } = trace[frameIndex] ?? {};
  return servers.flatMap((server) => {
    const removedByIndex = new Map<number, RemovedEntry>();
    let laterState = server;
    for (let i = frameIndex; i > 0 && (trace[i]?.atMs ?? 0) >= atMs - REMOVED_ENTRY_VISIBLE_MS; i--) {
      const earlierState = trace[i - 1]?.servers.find(({ id }) => id === server.id);
      if (earlierState === undefined) break;
      const cause = earlierState.status === 'crashed' || laterState.status === 'crashed' ? 'lost' : 'overwritten';
      for (const entry of earlierState.log === laterState.log ? [] : earlierState.log) {
        if (lacksEntry(laterState, entry) && lacksEntry(server, entry) && !removedByIndex.has(entry.index)) {
          removedByIndex.set(entry.index, { ...entry, server: server.id, cause });
        }
      }
      laterState = earlierState;
    }
    return [...removedByIndex.values()];
  });
}

function lacksEntry(server: ServerState, entry: LogEntry): boolean {
  return entry.index > findCompactedIndex(server) && !hasEntry(server, entry);
}

/**
 * Chooses about `capacity` columns. Some indexes are always shown, even beyond that capacity: the end of each log and
 * snapshot, each commitIndex, the first index at which any two logs conflict, and `markedIndexes`. The newest indexes
 * fill the remaining columns. The long label of a joint configuration takes the room of two.
 */
export function chooseColumns(
  servers: readonly ServerState[],
  markedIndexes: readonly number[],
  capacity: number,
): readonly Column[] {
  const conflictIndexes = servers.flatMap((a, i) =>
    servers
      .slice(i + 1)
      .map((b) => a.log.find((entry) => !isSameEntry(entry, findEntry(b, entry.index) ?? entry))?.index ?? 0),
  );
  const boundaries = servers.flatMap((each) => [findLogEnd(each).index, findCompactedIndex(each), each.commitIndex]);
  const lastIndex = Math.max(3, ...boundaries, ...markedIndexes);
  const shownIndexes = new Set(
    [lastIndex, ...boundaries, ...conflictIndexes, ...markedIndexes].filter((index) => index > 0),
  );

  const jointEntries = servers.flatMap(({ log }) => log.filter(({ command }) => command === 'C-old,new'));
  const wideIndexes = new Set(jointEntries.map(({ index }) => index));
  const measure = (indexes: readonly number[]): number =>
    indexes.length + indexes.filter((index) => wideIndexes.has(index)).length;
  const fitsWhole = lastIndex + wideIndexes.size <= capacity;

  // A collapsed range takes half a column.
  const oldestIndex = Math.min(lastIndex, ...servers.map(({ log }) => log[0]?.index ?? lastIndex));
  const countCollapsedRanges = (): number =>
    [...shownIndexes].filter((index) => index > 1 && !shownIndexes.has(index - 1)).length;
  for (let index = lastIndex; index >= (fitsWhole ? 1 : oldestIndex); index--) {
    if (!fitsWhole && measure([...shownIndexes, index]) + countCollapsedRanges() / 2 > capacity) break;
    shownIndexes.add(index);
  }

  return [...shownIndexes]
    .toSorted((a, b) => a - b)
    .flatMap((index, i, all) => {
      const first = (all[i - 1] ?? 0) + 1;
      const column = { first: index, last: index, isCollapsed: false };
      return first < index ? [{ first, last: index - 1, isCollapsed: true }, column] : [column];
    });
}
