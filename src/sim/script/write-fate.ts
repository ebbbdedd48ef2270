/**
 * Finds out from the logs of the nodes what becomes of a write that has no response. The functions are pure, and are fed one view
 * of the cluster at a time. Nodes show only the ends of their logs, so entries that come and go between two views are missed.
 */
import type { LogEntrySummary, NodeView } from '../../cluster/view.ts';
import type { ShownView } from '../time-travel/view.ts';
import { at, unreachable } from '../../lib/assert.ts';
import type { ClientRequest } from './client-request.ts';

/** A `logged` write is in some node's log but is not committed. A `dropped` write is in no log, and can never be committed. */
type WriteOutcome = 'logged' | 'committed' | 'dropped';

/** Index and term identify an entry (Log Matching, Raft §5.3). */
type EntryId = Pick<LogEntrySummary, 'index' | 'term'>;

/** A write that is tracked through the logs. */
export interface FollowedWrite {
  readonly request: ClientRequest;
  /** The last index of each node when the write was sent. The write's entry has a higher index. */
  readonly ends: ReadonlyMap<number, number>;
  /** The log entries of the write. There are several if the client has retried it. */
  readonly entries: readonly EntryId[];
  /** This is undefined until a view shows the write in a log. */
  readonly fate: WriteOutcome | undefined;
}

/** Starts to follow a write that is about to be sent. */
export function followWrite(request: ClientRequest, { nodes }: Pick<ShownView, 'nodes'>): FollowedWrite {
  const lastIndexes = new Map(nodes.map(({ id, status }) => [id, status?.raft.last.index ?? 0]));
  return { request, ends: lastIndexes, entries: [], fate: undefined };
}

/** Updates the write from one more view. The fates `committed` and `dropped` are final. */
export function updateFollowedWrite(
  write: FollowedWrite,
  { nodes }: Pick<ShownView, 'nodes'>,
): FollowedWrite {
  if (write.fate === 'committed' || write.fate === 'dropped') return write;
  const entries = [...write.entries];
  for (const { id, status } of nodes) {
    for (const logEntry of status?.local.log ?? []) {
      const isKnown = entries.some((entry) => isSame(entry, logEntry));
      const isNew =
        logEntry.index > (write.ends.get(id) ?? 0) && matchesSummary(write.request, logEntry.summary);
      if (isNew && !isKnown) entries.push({ index: logEntry.index, term: logEntry.term });
    }
  }
  return { ...write, entries, fate: findOutcome(entries, nodes) ?? write.fate };
}

/** Returns undefined if the log entries in the view do not reveal the outcome of the write. */
function findOutcome(entries: readonly EntryId[], nodes: readonly NodeView[]): WriteOutcome | undefined {
  const committed = nodes.flatMap(
    ({ status }) => status?.local.log.filter(({ index }) => index <= status.raft.commit) ?? [],
  );
  if (entries.some((entry) => committed.some((logEntry) => isSame(logEntry, entry)))) return 'committed';
  if (listHolders({ entries }, nodes).length > 0) return 'logged';
  // Terms never decrease along a log, so a committed entry at another index can rule an entry out, too.
  const isRuledOut = ({ index, term }: EntryId): boolean =>
    committed.some(
      (logEntry) =>
        (logEntry.index <= index && logEntry.term > term) ||
        (logEntry.index >= index && logEntry.term < term),
    );
  return entries.length > 0 && entries.every(isRuledOut) ? 'dropped' : undefined;
}

/** Lists the nodes that have an entry of the write in their logs. */
export function listHolders(
  { entries }: Pick<FollowedWrite, 'entries'>,
  nodes: readonly NodeView[],
): readonly number[] {
  const hasEntry = ({ status }: NodeView): boolean =>
    status?.local.log.some((logEntry) => entries.some((entry) => isSame(entry, logEntry))) === true;
  return nodes.filter(hasEntry).map(({ id }) => id);
}

function isSame(a: EntryId, b: EntryId): boolean {
  return a.index === b.index && a.term === b.term;
}

/** Whether the entry with this summary may belong to the request. In long summaries, `…` stands for omitted text. */
function matchesSummary(request: ClientRequest, summary: string): boolean {
  const parts = summary.split('…');
  const fullSummary = summarizeRequest(request);
  if (parts.length === 1 || !fullSummary.startsWith(at(parts, 0))) return fullSummary === summary;
  let from = 0;
  for (const part of parts) {
    const found = fullSummary.indexOf(part, from);
    if (found === -1) return false;
    from = found + part.length;
  }
  return true;
}

/** Returns the summary that nodes report for the entry of a request. */
function summarizeRequest(request: ClientRequest): string {
  switch (request.kind) {
    case 'set':
      return `${request.key}=${request.value}`;
    case 'delete':
      return `del ${request.key}`;
    case 'cas':
      return `cas ${request.key} ${request.expected}→${request.value}`;
    case 'get':
      return '';
    default:
      return unreachable(request);
  }
}
