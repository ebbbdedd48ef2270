/** Decides what the table of logs shows: the indexes that get a column, and the entries that were just overwritten. */
import type { LogEntry, ServerState, Trace } from '../../sim/time-travel/trace.ts';
import { findEntry, hasEntry, isSameEntry } from '../lessons/run-history.ts';

/** One index, or a range of indexes that is folded into a `⋯`. */
export interface Column {
  readonly first: number;
  readonly last: number;
  readonly isFolded: boolean;
}

/** An entry that a server had a moment ago, and that is neither in its log nor in its snapshot now. */
export interface RemovedEntry extends LogEntry {
  readonly server: number;
  /** An entry is lost by a crash, and overwritten by a leader (§5.3). */
  readonly cause: 'overwritten' | 'lost';
}

/** How long a removed entry stays in view, in virtual time. */
const REMOVED_ENTRY_VISIBLE_MS = 2000;

/** Returns the index and term at which the log ends, which may be the end of the snapshot. */
export function findLogEnd({ log, snapshot }: ServerState): Pick<LogEntry, 'index' | 'term'> {
  return log.at(-1) ?? { index: snapshot?.lastIncludedIndex ?? 0, term: snapshot?.lastIncludedTerm ?? 0 };
}

/** Returns the last index that the server has only in its snapshot, or 0. */
export function findCompactedEnd({ log, snapshot }: ServerState): number {
  return log[0] === undefined ? (snapshot?.lastIncludedIndex ?? 0) : log[0].index - 1;
}

/** Finds the entries that were removed shortly before a frame: the latest one for each server and index. */
export function findRemovedEntries(trace: Trace, frameIndex: number): readonly RemovedEntry[] {
  const { servers = [], atMs = 0 } = trace[frameIndex] ?? {};
  return servers.flatMap((server) => {
    const removed = new Map<number, RemovedEntry>();
    let after = server;
    for (let i = frameIndex; i > 0 && (trace[i]?.atMs ?? 0) >= atMs - REMOVED_ENTRY_VISIBLE_MS; i--) {
      const before = trace[i - 1]?.servers.find(({ id }) => id === server.id);
      if (before === undefined) break;
      const cause = before.status === 'crashed' || after.status === 'crashed' ? 'lost' : 'overwritten';
      for (const entry of before.log === after.log ? [] : before.log) {
        if (lacksEntry(after, entry) && lacksEntry(server, entry) && !removed.has(entry.index))
          removed.set(entry.index, { ...entry, server: server.id, cause });
      }
      after = before;
    }
    return [...removed.values()];
  });
}

function lacksEntry(server: ServerState, entry: LogEntry): boolean {
  return entry.index > findCompactedEnd(server) && !hasEntry(server, entry);
}

/**
 * Chooses about `capacity` columns. Some indexes are shown even if that takes more: the end of each log and snapshot, each
 * commitIndex, the first index at which any two logs conflict, and the `marked` ones. The newest indexes fill the rest.
 */
export function chooseColumns(
  servers: readonly ServerState[],
  marked: readonly number[],
  capacity: number,
): readonly Column[] {
  const conflicts = servers.flatMap((a, i) =>
    servers
      .slice(i + 1)
      .map((b) => a.log.find((entry) => !isSameEntry(entry, findEntry(b, entry.index) ?? entry))?.index ?? 0),
  );
  const ends = servers.flatMap((each) => [findLogEnd(each).index, findCompactedEnd(each), each.commitIndex]);
  const end = Math.max(3, ...ends, ...marked);
  const shownIndexes = new Set([end, ...ends, ...conflicts, ...marked].filter((index) => index > 0));
  const oldestIndex = Math.min(end, ...servers.map(({ log }) => log[0]?.index ?? end));
  const countFolds = (): number =>
    [...shownIndexes].filter((index) => index > 1 && !shownIndexes.has(index - 1)).length;
  for (let index = end; index >= (end <= capacity ? 1 : oldestIndex); index--) {
    if (end > capacity && shownIndexes.size + 1 + countFolds() / 2 > capacity) break;
    shownIndexes.add(index);
  }
  return [...shownIndexes]
    .toSorted((a, b) => a - b)
    .flatMap((index, i, all) => {
      const first = (all[i - 1] ?? 0) + 1;
      const column = { first: index, last: index, isFolded: false };
      return first < index ? [{ first, last: index - 1, isFolded: true }, column] : [column];
    });
}
