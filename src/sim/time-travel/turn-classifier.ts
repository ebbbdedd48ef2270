/** Decides which moments of a run the user can step to. */
import type { HostResult, Observation } from '../engine/host.ts';

/** Every turn is kept as a view for this long after an event, which is enough for a message and its reply. */
const WATCH_MS = 12;
/** Requests that are closer together than this count as a workload, and only the first of them gets views. */
const WORKLOAD_GAP_MS = 100;

/**
 * An `event` is a new role, a new term, a truncated log or a crash. A `request` is a commit or a reply. A `turn` is any other
 * change.
 */
export type TurnKind = 'event' | 'request' | 'turn';

/** Classifies the turns of nodes. Most change nothing, such as those with heartbeats only. */
export class TurnClassifier {
  readonly #observations: Map<number, Observation> = new Map();
  /** The highest term and commit index of any node. */
  #term = 0;
  #commit = 0;
  #watchUntilMs = 0;
  /** When the last request was sent or answered. */
  #requestMs = -Infinity;

  /** Returns whether the user may want to step back to this change. A view of every turn under load would cost too much. */
  watch(kind: TurnKind, nowMs: number): boolean {
    const isWatching = nowMs < this.#watchUntilMs;
    if (kind === 'turn') return isWatching;
    const isLoad = kind === 'request' && !isWatching && nowMs - this.#requestMs < WORKLOAD_GAP_MS;
    if (kind === 'request') this.#requestMs = nowMs;
    if (!isLoad) this.#watchUntilMs = nowMs + WATCH_MS;
    return !isLoad;
  }

  /** Returns undefined for a turn that has changed nothing. */
  classify(id: number, { events, seen }: Extract<HostResult, { readonly kind: 'up' }>): TurnKind | undefined {
    const before = this.#observations.get(id);
    const { raft, cutAfter } = seen;
    const isNewTerm = raft.term > this.#term;
    const isCommitted = raft.commit > this.#commit;
    this.#observations.set(id, seen);
    this.#term = Math.max(this.#term, raft.term);
    this.#commit = Math.max(this.#commit, raft.commit);
    if (isNewTerm || cutAfter !== undefined || (before !== undefined && before.raft.role !== raft.role))
      return 'event';
    if (isCommitted) return 'request';
    return events.length > 0 || before === undefined || hasChanged(before, seen) ? 'turn' : undefined;
  }

  /** Must be called when a node goes down. */
  forget(id: number): void {
    this.#observations.delete(id);
  }
}

function hasChanged({ raft: before }: Observation, { raft }: Observation): boolean {
  return (
    before.term !== raft.term ||
    before.vote !== raft.vote ||
    before.leader !== raft.leader ||
    before.commit !== raft.commit ||
    before.applied !== raft.applied ||
    before.last.index !== raft.last.index ||
    before.peers.some(({ match }, i) => match !== raft.peers[i]?.match)
  );
}
