/**
 * Finds the elections that are only counted. Without pre-vote, a node that cannot reach a majority begins a new term at
 * every timeout (§5.2). Within seconds, those elections would push everything else off the screen. So only the first
 * one after a fault or a repair is shown, and the node's rising term tells the rest.
 */

import type { RecordedMessage } from '../../cluster/arrivals.ts';
import type { ClusterEvent } from '../../cluster/view.ts';
import { EVENT_LEVELS } from '../../node/events.ts';
import type { InteractiveCluster } from '../../sim/virtual/api.ts';
import { canReachQuorum } from '../majorities.ts';
import { listUsableNodes } from '../queries.ts';
import type { ElectionFilter } from './message-log.ts';

type ObservedCluster = Pick<InteractiveCluster, 'view' | 'onEvent' | 'pause'>;

export class HopelessElections implements ElectionFilter {
  readonly #cluster: ObservedCluster;
  /**
   * The nodes that have begun a hopeless election since the last fault or repair, each with the term of the last one
   * that was shown. Their elections in later terms are only counted.
   */
  readonly #shownTerms = new Map<number, number>();
  /**
   * For each node, the term of its last election that was counted. This outlasts a repair, because a node that thaws
   * then receives the requests of all the elections that it has missed.
   */
  readonly #countedTerms = new Map<number, number>();

  /** Listens to the events of the cluster for as long as the cluster exists. */
  constructor(cluster: ObservedCluster) {
    this.#cluster = cluster;
    cluster.onEvent((event) => this.#observe(event));
  }

  hidesEvent({ node, detail }: ClusterEvent): boolean {
    if (detail.kind === 'vote') return !detail.isPreVote && this.#isCounted(detail.candidate, detail.term);
    if (detail.kind !== 'role') return false;
    if (detail.to === 'candidate') return this.#isCounted(node, detail.term);

    // A candidate that can send but not receive deposes leaders. That stays in sight, as the cause of their elections.
    const { from, cause } = detail;
    return from === 'candidate' && cause.kind === 'higherTerm' && this.#isCounted(cause.from, cause.term);
  }

  hidesMessage({ from, to, envelope, hasWaited }: RecordedMessage, recorderTerm: number): boolean {
    if (envelope.kind !== 'raft' || hasWaited === true) return false;
    const { message } = envelope;
    if (message.kind === 'vote') return !message.isPreVote && this.#isCounted(from, message.term);
    if (message.kind !== 'voteReply' || message.isPreVote) return false;

    // A voter that is in a later term replies with that term, and not with the term of the election.
    return this.#isCounted(to, Math.min(message.term, recorderTerm));
  }

  #observe({ node, level, detail }: ClusterEvent): void {
    // A client's request is no event, so a write does not clear the terms.
    if (level === EVENT_LEVELS.action) this.#shownTerms.clear();
    if (detail.kind !== 'role' || detail.to !== 'candidate') return;

    if (this.#isCounted(node, detail.term)) this.#countedTerms.set(node, detail.term);
    else if (this.#isHopeless(node)) this.#shownTerms.set(node, detail.term);
    else this.#shownTerms.delete(node);
  }

  /** The present state decides, because a node that was still starting can join an election that began without hope. */
  #isCounted(candidate: number, term: number): boolean {
    const shownTerm = this.#shownTerms.get(candidate) ?? Infinity;
    const wasCounted = term !== shownTerm && term <= (this.#countedTerms.get(candidate) ?? 0);
    const isRepeated = term > shownTerm || wasCounted;
    return isRepeated && this.#cluster.pause?.isPaused !== true && this.#isHopeless(candidate);
  }

  #isHopeless(candidate: number): boolean {
    const view = this.#cluster.view();
    return !canReachQuorum(candidate, listUsableNodes(view), view.links);
  }
}
