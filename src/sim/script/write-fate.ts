/**
 * Finds out what becomes of an unanswered write, from the logs of the nodes. Pure: each view of the cluster adds its entries. Nodes show
 * only the ends of their logs, so entries that come and go between two views are missed.
 */
import type { LogCell, NodeView } from '../../cluster/view.ts';
import type { ShownView } from '../time-travel/view.ts';
import { at, unreachable } from '../../lib/assert.ts';
import type { ClientRequest } from './client-request.ts';

/**
 * `logged`: `nodes` have it in their logs, but it is not committed. `overruled`: they still have it, but it never will be
 * committed.
 */
export type Fate =
  | { readonly kind: 'logged' | 'overruled'; readonly nodes: readonly number[] }
  | { readonly kind: 'committed' }
  | { readonly kind: 'dropped' };

/** A write that is tracked through the logs. */
export interface FollowedWrite {
  readonly request: ClientRequest;
  /** The last index of each node when the write was sent: its entry comes later. */
  readonly ends: ReadonlyMap<number, number>;
  /** Its entries: several if the client has retried it. */
  readonly entries: readonly Pick<LogCell, 'index' | 'term'>[];
  /** Undefined: no view has shown it in a log. */
  readonly fate: Fate | undefined;
}

/** Starts to follow a write that is about to be sent. */
export function followWrite(request: ClientRequest, { nodes }: Pick<ShownView, 'nodes'>): FollowedWrite {
  const ends = new Map(nodes.map(({ id, status }) => [id, status?.raft.last.index ?? 0]));
  return { request, ends, entries: [], fate: undefined };
}

/** Updates the write from one more view. The fates `committed` and `dropped` are final. */
export function seenIn(write: FollowedWrite, { nodes }: Pick<ShownView, 'nodes'>): FollowedWrite {
  if (isSettled(write)) return write;
  const entries = [...write.entries];
  for (const { id, status } of nodes) {
    for (const cell of status?.local.log ?? []) {
      const isKnown = entries.some((entry) => isSame(entry, cell));
      const isNew = cell.index > (write.ends.get(id) ?? 0) && isOf(write.request, cell.summary);
      if (isNew && !isKnown) entries.push({ index: cell.index, term: cell.term });
    }
  }
  return { ...write, entries, fate: fateOf(entries, nodes) ?? write.fate };
}

/** Whether its fate is final. */
function isSettled({ fate }: FollowedWrite): boolean {
  return fate?.kind === 'committed' || fate?.kind === 'dropped';
}

/** Undefined if the ends of the logs do not show it. */
function fateOf(entries: FollowedWrite['entries'], nodes: readonly NodeView[]): Fate | undefined {
  const standings = entries.map((entry) => standingOf(entry, nodes));
  if (standings.includes('safe')) return { kind: 'committed' };
  const holders = holdersOf({ entries }, nodes);
  const isOver = entries.length > 0 && standings.every((standing) => standing === 'lost');
  if (holders.length === 0) return isOver ? { kind: 'dropped' } : undefined;
  return { kind: isOver ? 'overruled' : 'logged', nodes: holders };
}

/** The nodes with an entry of the write in their logs. */
export function holdersOf(
  { entries }: Pick<FollowedWrite, 'entries'>,
  nodes: readonly NodeView[],
): readonly number[] {
  const hasIt = ({ status }: NodeView): boolean =>
    status?.local.log.some((cell) => entries.some((entry) => isSame(entry, cell))) === true;
  return nodes.filter(hasIt).map(({ id }) => id);
}

/** `safe`: committed. `open`: it may still be committed or not. `lost`: it never will be. */
export type Standing = 'safe' | 'open' | 'lost';

/** Whether an entry is committed, according to the logs of all nodes. */
export function standingOf(entry: Pick<LogCell, 'index' | 'term'>, nodes: readonly NodeView[]): Standing {
  const isSafe = nodes.some(
    ({ status }) =>
      status !== undefined &&
      status.raft.commit >= entry.index &&
      status.local.log.some((cell) => isSame(cell, entry)),
  );
  if (isSafe) return 'safe';
  return isReplaced(entry, nodes) ? 'lost' : 'open';
}

/** Whether another entry is committed at its index, or has to be: terms never decrease along a log (Raft §5.3). */
function isReplaced({ index, term }: Pick<LogCell, 'index' | 'term'>, nodes: readonly NodeView[]): boolean {
  return nodes.some(
    ({ status }) =>
      status !== undefined &&
      status.local.log
        .filter((cell) => cell.index <= status.raft.commit)
        .some(
          (cell) => (cell.index <= index && cell.term > term) || (cell.index >= index && cell.term < term),
        ),
  );
}

function isSame(a: Pick<LogCell, 'index' | 'term'>, b: Pick<LogCell, 'index' | 'term'>): boolean {
  return a.index === b.index && a.term === b.term;
}

/** Whether an entry with this summary may be the request. In long summaries, `…` replaces a part. */
function isOf(request: ClientRequest, summary: string): boolean {
  const parts = summary.split('…');
  const whole = summaryOf(request);
  if (parts.length === 1 || !whole.startsWith(at(parts, 0))) return whole === summary;
  let from = 0;
  for (const part of parts) {
    const found = whole.indexOf(part, from);
    if (found === -1) return false;
    from = found + part.length;
  }
  return true;
}

/** The summary that nodes report for the entry of a request. */
function summaryOf(request: ClientRequest): string {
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
