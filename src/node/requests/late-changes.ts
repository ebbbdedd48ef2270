/**
 * Keeps a membership change from taking effect after its client has given up on it. A change has no session. If a node
 * hangs with a removal in its socket, the client repeats the removal elsewhere, and may then add the member again. The
 * old request would remove that new member.
 *
 * So the node that takes a change from a client notes how far it knew the log, and the leader refuses the change if the
 * member was added after that.
 */

import { type ErrorReply, type LeaderRequest, createErrorReply } from '../../net/protocol.ts';
import type { LogIndex } from '../../raft/entry.ts';
import { listMembers } from '../../raft/membership.ts';
import type { Raft } from '../../raft/raft.ts';
import { RAFT_SETTINGS } from '../../raft/settings.ts';
import type { NodeOptions } from '../env.ts';

type ChangeRequest = Extract<LeaderRequest, { readonly kind: 'changeMembers' }>;

interface LateChangesContext {
  readonly options: Pick<NodeOptions, 'raft'>;
  readonly raft: Pick<Raft, 'log'>;
  /** Between turns, this is the time of the last turn. */
  readonly nowMs: number;
}

export class LateChanges {
  readonly #node: LateChangesContext;
  /** What this node knew before it last hung. The requests that it reads until `untilMs` may be as old as that. */
  #hang: { readonly knownIndex: LogIndex; readonly untilMs: number } | undefined;

  constructor(node: LateChangesContext) {
    this.#node = node;
  }

  /**
   * Call this method before each turn. A node that wakes up may learn of the new members before it reads an old
   * request, for example if it has yet to accept the request's connection.
   */
  beginTurn(nowMs: number): void {
    const { options, raft, nowMs: lastTurnMs } = this.#node;
    const electionMs = options.raft?.electionMs ?? RAFT_SETTINGS.electionMs;

    // Heartbeats cause far more frequent turns, unless the node is the only member.
    const hasHung = nowMs - lastTurnMs > electionMs && listMembers(raft.log.config).length > 1;
    if (hasHung) this.#hang = { knownIndex: this.#knownIndex, untilMs: nowMs + electionMs };
    else if (this.#hang !== undefined && nowMs > this.#hang.untilMs) this.#hang = undefined;
  }

  /** The newest configuration counts even before its commit is known, because its client may already have the reply. */
  get #knownIndex(): LogIndex {
    const { commit, configIndex } = this.#node.raft.log;
    return this.#hang?.knownIndex ?? Math.max(commit, configIndex);
  }

  /** Adds the known index to a change, unless the node that has forwarded it has done so. */
  addKnownIndex(request: LeaderRequest): LeaderRequest {
    if (request.kind !== 'changeMembers') return request;
    return { ...request, knownIndex: request.knownIndex ?? this.#knownIndex };
  }

  /** Returns the leader's refusal of a late change. A client that still waits may simply try again. */
  findRejection({ changes, knownIndex = Infinity }: ChangeRequest): ErrorReply | undefined {
    const lateChange = changes.find(({ node }) => this.#node.raft.log.findLastAddition(node) > knownIndex);
    if (lateChange === undefined) return undefined;
    const problem = `The node that took this request did not know yet that node ${lateChange.node} was added`;
    return createErrorReply('unavailable', `${problem}; check the members, and try again at another node`);
  }
}
