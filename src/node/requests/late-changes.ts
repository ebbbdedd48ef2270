/**
 * Keeps a membership change from taking effect after its client has given up on it. A change has no session. If the
 * network or a hanging node holds a removal back, the client repeats the removal elsewhere, and may then add the member
 * again. The old request would remove that new member. Likewise, an old addition would bring a removed member back.
 *
 * So a change says how far its sender knew the log. The leader refuses the change if the member was added after that,
 * and an addition also if the member may have been removed after that. Our client sends a read index. The other
 * protocols have no field for it, so the node that takes the change adds its own index, which covers a hang of that
 * node, but no delay in the network.
 */

import { type ErrorReply, type LeaderRequest, createErrorReply } from '../../net/protocol.ts';
import { LATE_CHANGE_TEXT } from '../../net/request-kinds.ts';
import type { LogIndex, Term } from '../../raft/entry.ts';
import type { Raft } from '../../raft/raft.ts';

/** A node that has not been awake for this long may have hung. No client gives up on a request sooner. */
const HANG_MS_MIN = 500;
/** A node that wakes up has read the requests in its sockets within this time. */
const WAKE_UP_MS = 250;

type ChangeRequest = Extract<LeaderRequest, { readonly kind: 'changeMembers' }>;

interface LateChangesContext {
  readonly raft: Pick<Raft, 'log' | 'isLeader' | 'term'>;
  /** Between turns, this is the time of the last turn. */
  readonly nowMs: number;
}

export class LateChanges {
  readonly #node: LateChangesContext;
  /** What this node knew before it last hung. The requests that it reads until `untilMs` may be as old as that. */
  #hang: { readonly knownIndex: LogIndex; readonly term: Term; readonly untilMs: number } | undefined;
  #awakeAtMs = -Infinity;

  constructor(node: LateChangesContext) {
    this.#node = node;
  }

  /**
   * Call this method before each turn, and regularly in between. A node that wakes up may learn of the new members
   * before it reads an old request, for example if it has yet to accept the request's connection.
   */
  recordAwake(nowMs: number): void {
    const gapMs = nowMs - Math.max(this.#awakeAtMs, this.#node.nowMs);
    this.#awakeAtMs = nowMs;
    if (this.#hang !== undefined && nowMs > this.#hang.untilMs) this.#hang = undefined;
    if (gapMs <= HANG_MS_MIN) return;
    this.#hang = { knownIndex: this.#knownIndex, term: this.#node.raft.term, untilMs: nowMs + WAKE_UP_MS };
  }

  get #knownIndex(): LogIndex {
    const { log, isLeader, term } = this.#node.raft;
    // While a leader hung, nobody can have changed the members without deposing it.
    const isSameLeader = isLeader && term === this.#hang?.term;
    if (this.#hang !== undefined && !isSameLeader) return this.#hang.knownIndex;

    // The newest configuration counts even before its commit is known, because its client may already have the reply.
    return Math.max(log.commit, log.configIndex);
  }

  /** Adds the known index to a change, unless its client or the node that has forwarded it has done so. */
  addKnownIndex(request: LeaderRequest): LeaderRequest {
    if (request.kind !== 'changeMembers') return request;
    return { ...request, knownIndex: request.knownIndex ?? this.#knownIndex };
  }

  /** Returns the leader's refusal of a late change. A client that still waits may simply try again. */
  findRejection({ changes, knownIndex = Infinity }: ChangeRequest): ErrorReply | undefined {
    const { log } = this.#node.raft;
    for (const { kind, node } of changes) {
      if (log.findLastAddition(node) > knownIndex) return createLateReply(`that node ${node} was added`);
      const isAddition = kind === 'add' || kind === 'addLearner';
      if (isAddition && log.findLastRemoval(node) > knownIndex) {
        return createLateReply(`of entries that may have removed node ${node}`);
      }
    }
    return undefined;
  }
}

function createLateReply(missedText: string): ErrorReply {
  const problem = `${LATE_CHANGE_TEXT} ${missedText}`;
  return createErrorReply('unavailable', `${problem}; check the members, and try again at another node`);
}
