/** Decides which turns of a run have changed something, and after which of them a view is published. */

import type { HostResult, Observation } from '../engine/host.ts';

/**
 * After an event or a request, a view is published for every turn (event loop iteration) during this many
 * milliseconds. That is long enough for a message and its reply.
 */
const CAPTURE_WINDOW_MS = 12;
/**
 * Requests that follow each other within this interval count as a continuous workload. Views are published only for
 * the first request of a workload.
 */
const WORKLOAD_GAP_MS = 100;

/**
 * The kind of change that a turn has made:
 *
 * - `event`: a new role, a new term, a truncated log or a crash.
 * - `request`: progress of a client request, such as a commit or a reply.
 * - `turn`: any other change.
 */
export type ChangeKind = 'event' | 'request' | 'turn';

/** Classifies the turns of nodes. Most turns change nothing, such as those that only handle heartbeats. */
export class TurnClassifier {
  readonly #observations: Map<number, Observation> = new Map();
  #highestTerm = 0;
  #highestCommitIndex = 0;
  #captureUntilMs = 0;
  /** When a request was last sent or last received its response. */
  #lastRequestMs = -Infinity;

  /**
   * Records a change, and returns whether a view of it should be published. Building a view of every turn would cost
   * too much under load.
   */
  recordChange(kind: ChangeKind, nowMs: number): boolean {
    const isCapturing = nowMs < this.#captureUntilMs;
    if (kind === 'turn') return isCapturing;
    const isWorkload = kind === 'request' && !isCapturing && nowMs - this.#lastRequestMs < WORKLOAD_GAP_MS;
    if (kind === 'request') this.#lastRequestMs = nowMs;
    if (!isWorkload) this.#captureUntilMs = nowMs + CAPTURE_WINDOW_MS;
    return !isWorkload;
  }

  /** Returns undefined for a turn that has changed nothing. */
  classify(id: number, { events, observation }: Extract<HostResult, { readonly kind: 'up' }>): ChangeKind | undefined {
    const previous = this.#observations.get(id);
    const { raft, truncatedAfter } = observation;
    const isNewTerm = raft.term > this.#highestTerm;
    const hasNewCommit = raft.commit > this.#highestCommitIndex;
    this.#observations.set(id, observation);
    this.#highestTerm = Math.max(this.#highestTerm, raft.term);
    this.#highestCommitIndex = Math.max(this.#highestCommitIndex, raft.commit);
    if (isNewTerm || truncatedAfter !== undefined || (previous !== undefined && previous.raft.role !== raft.role)) {
      return 'event';
    }
    if (hasNewCommit) return 'request';
    return events.length > 0 || previous === undefined || hasChanged(previous, observation) ? 'turn' : undefined;
  }

  handleNodeDown(id: number): void {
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
