/** Acknowledged writes, and whether the store still has them. */
import type { LogCell } from '../../cluster/view.ts';
import type { ShownView } from '../time-travel/view.ts';

/** An acknowledged write. Index and term identify its entry (Log Matching, Raft §5.3). */
export interface SafeWrite {
  /** `color = red`. It may contain data of clients: sanitize it before showing it. */
  readonly what: string;
  readonly index: number;
  /** Undefined: the entry was in no visible log, so that it cannot be checked. */
  readonly term: number | undefined;
  /** The highest term at the time of the reply. A deposed leader of an earlier term may lack the write. */
  readonly sinceTerm: number;
}

/** The write at `index`, which was just acknowledged. */
export function safeWrite(what: string, index: number, { nodes, term }: ShownView): SafeWrite {
  const committed = nodes.flatMap(({ status }): readonly LogCell[] =>
    status !== undefined && status.raft.commit >= index ? status.local.log : [],
  );
  return { what, index, term: committed.find((cell) => cell.index === index)?.term, sinceTerm: term };
}

/** Whether the leader lacks the write. Every leader of a later term must have it (Leader Completeness, Raft §5.4.3). */
export function isLost(write: SafeWrite, { nodes, leader }: Pick<ShownView, 'nodes' | 'leader'>): boolean {
  const status = nodes.find(({ id }) => id === leader)?.status;
  if (status === undefined || write.term === undefined || status.raft.term < write.sinceTerm) return false;
  const found = status.local.log.find(({ index }) => index === write.index);
  // The status has only the end of the log. Entries before it were not replaced.
  return found === undefined ? status.raft.last.index < write.index : found.term !== write.term;
}
