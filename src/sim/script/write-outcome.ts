/**
 * Inspects the nodes' logs to determine the outcome of a write whose client got no response. The functions are pure, and are
 * given one view of the cluster at a time. A view shows only the tail of each log, so entries that appear and disappear between
 * two views are missed.
 */
import type { LogEntrySummary, NodeView } from '../../cluster/view.ts';
import type { ClusterViewWithTime } from '../time-travel/view.ts';
import { at, unreachable } from '../../lib/assert.ts';
import type { ClientRequest } from './client-request.ts';

/**
 * A `logged` write is in some node's log but is not committed. A `dropped` write is not in any log, and can never be committed.
 */
type WriteOutcome = 'logged' | 'committed' | 'dropped';

/** Index and term identify an entry (Log Matching, Raft §5.3). */
type EntryId = Pick<LogEntrySummary, 'index' | 'term'>;

export interface TrackedWrite {
  readonly request: ClientRequest;
  /** The last index of each node when the write was sent. The write's entry has a higher index. */
  readonly lastIndexes: ReadonlyMap<number, number>;
  /** The log entries of the write. There are several if the client has retried it. */
  readonly entries: readonly EntryId[];
  /** This is undefined until a view shows the write in a log. */
  readonly outcome: WriteOutcome | undefined;
}

/** Creates the tracking state for a write that is about to be sent. */
export function createTrackedWrite(
  request: ClientRequest,
  { nodes }: Pick<ClusterViewWithTime, 'nodes'>,
): TrackedWrite {
  const lastIndexes = new Map(nodes.map(({ id, status }) => [id, status?.raft.last.index ?? 0]));
  return { request, lastIndexes, entries: [], outcome: undefined };
}

/** Updates a tracked write from a new view. The outcomes `committed` and `dropped` are final. */
export function updateTrackedWrite(write: TrackedWrite, { nodes }: Pick<ClusterViewWithTime, 'nodes'>): TrackedWrite {
  if (write.outcome === 'committed' || write.outcome === 'dropped') return write;
  const entries = [...write.entries];
  for (const { id, status } of nodes) {
    for (const logEntry of status?.local.log ?? []) {
      const isKnown = entries.some((entry) => isSameEntry(entry, logEntry));
      const isNew =
        logEntry.index > (write.lastIndexes.get(id) ?? 0) && matchesSummary(write.request, logEntry.summary);
      if (isNew && !isKnown) entries.push({ index: logEntry.index, term: logEntry.term });
    }
  }
  return { ...write, entries, outcome: findOutcome(entries, nodes) ?? write.outcome };
}

/** Returns undefined if the log entries in the view do not reveal the outcome of the write. */
function findOutcome(entries: readonly EntryId[], nodes: readonly NodeView[]): WriteOutcome | undefined {
  const committedEntries = nodes.flatMap(
    ({ status }) => status?.local.log.filter(({ index }) => index <= status.raft.commit) ?? [],
  );
  if (entries.some((entry) => committedEntries.some((logEntry) => isSameEntry(logEntry, entry)))) return 'committed';
  if (listNodesWithWrite({ entries }, nodes).length > 0) return 'logged';
  // An entry can never be committed if it conflicts with a committed entry. Terms never decrease along a log, so a committed
  // entry at another index can conflict too: an earlier entry with a higher term, or a later entry with a lower term.
  const isRuledOut = ({ index, term }: EntryId): boolean =>
    committedEntries.some(
      (logEntry) =>
        (logEntry.index <= index && logEntry.term > term) || (logEntry.index >= index && logEntry.term < term),
    );
  return entries.length > 0 && entries.every(isRuledOut) ? 'dropped' : undefined;
}

/** Lists the nodes that have an entry of the write in their logs. */
export function listNodesWithWrite(
  { entries }: Pick<TrackedWrite, 'entries'>,
  nodes: readonly NodeView[],
): readonly number[] {
  const hasEntry = ({ status }: NodeView): boolean =>
    status?.local.log.some((logEntry) => entries.some((entry) => isSameEntry(entry, logEntry))) === true;
  return nodes.filter(hasEntry).map(({ id }) => id);
}

function isSameEntry(a: EntryId, b: EntryId): boolean {
  return a.index === b.index && a.term === b.term;
}

/** Whether the entry with this summary may belong to the request. In long summaries, `…` stands for omitted text. */
function matchesSummary(request: ClientRequest, summary: string): boolean {
  const parts = summary.split('…');
  const fullSummary = summarizeRequest(request);
  if (parts.length === 1 || !fullSummary.startsWith(at(parts, 0))) return fullSummary === summary;
  let searchStart = 0;
  for (const part of parts) {
    const partIndex = fullSummary.indexOf(part, searchStart);
    if (partIndex === -1) return false;
    searchStart = partIndex + part.length;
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
