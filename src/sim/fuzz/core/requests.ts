/** Checks the outcomes of all requests against the committed log. */

import { assert, at } from '../../../lib/assert.ts';
import type { LogIndex, NodeId } from '../../../raft/entry.ts';
import type { RequestOutcome, Rejection } from '../../../raft/messages.ts';
import { fail } from '../violation.ts';

/** The state of a request. `unknown` means that the client cannot know whether the request had an effect. */
type RequestState = 'open' | 'ok' | 'failed' | 'unknown';

/** Maps each kind of request to the kind of outcome that it has when it succeeds. */
const SUCCESS_KINDS: Readonly<Record<TrackedRequest['kind'], string>> = {
  propose: 'committed',
  read: 'readable',
  change: 'committed',
  transfer: 'transferred',
};

/** A request of a client. The payload of a proposal contains the request's id. */
export interface TrackedRequest {
  readonly id: number;
  readonly kind: 'propose' | 'read' | 'change' | 'transfer';
  readonly node: NodeId;
  /** The highest committed index in the cluster when the request began. */
  readonly commitIndexAtStart: LogIndex;
  state: RequestState;
  /** The core's response, or undefined while there is none. */
  outcome: RequestOutcome | undefined;
  /** The index at which the proposal was committed, or 0 if it is not committed. */
  committedAtIndex: LogIndex;
}

export class RequestTracker {
  readonly #requests: TrackedRequest[] = [];
  readonly counts: Record<RequestState, number> = { open: 0, ok: 0, failed: 0, unknown: 0 };

  get length(): number {
    return this.#requests.length;
  }

  begin(kind: TrackedRequest['kind'], node: NodeId, commitIndexAtStart: LogIndex): TrackedRequest {
    const request: TrackedRequest = {
      id: this.#requests.length + 1,
      kind,
      node,
      commitIndexAtStart,
      state: 'open',
      outcome: undefined,
      committedAtIndex: 0,
    };
    this.#requests.push(request);
    this.counts.open += 1;
    return request;
  }

  get(id: number): TrackedRequest {
    return at(this.#requests, id - 1);
  }

  /** Moves a request to its final state. Reports a violation if the request has already ended. */
  end(id: number, state: Exclude<RequestState, 'open'>): void {
    const request = this.get(id);
    if (request.state !== 'open') fail('correct outcome', `request ${id} was answered twice`);
    request.state = state;
    this.counts.open -= 1;
    this.counts[state] += 1;
  }

  /**
   * Checks an outcome that a core has reported, and ends its request.
   *
   * @param getProposalId returns the id of the proposal that is committed at an index
   */
  recordOutcome(node: NodeId, outcome: RequestOutcome, getProposalId: (index: LogIndex) => number | undefined): void {
    const request = this.get(outcome.id);
    if (request.node !== node) {
      fail('correct outcome', `n${node} responded to request ${outcome.id}, which was sent to n${request.node}`);
    }
    request.outcome = outcome;

    if (!outcome.ok) {
      this.end(outcome.id, isDefiniteRejection(outcome.reason) ? 'failed' : 'unknown');
      if (request.state === 'failed' && request.committedAtIndex > 0) {
        fail('correct outcome', `request ${request.id} was rejected but is committed at ${request.committedAtIndex}`);
      }
      return;
    }

    this.end(outcome.id, 'ok');
    if (SUCCESS_KINDS[request.kind] !== outcome.kind) {
      fail('correct outcome', `request ${request.id}, a ${request.kind}, was answered ${outcome.kind}`);
    }
    if (outcome.kind === 'readable') {
      this.#checkRead(request, outcome.index);
    } else if (outcome.kind === 'committed' && request.kind === 'propose') {
      const committedId = getProposalId(outcome.index);
      if (committedId === request.id) return;

      const claim = `request ${request.id} is reported as committed at ${outcome.index}`;
      fail('correct outcome', `${claim}, but the proposal committed at that index is ${committedId ?? 'none'}`);
    }
  }

  /**
   * Records that a proposal was committed. The leader that committed the proposal may differ from the leader that
   * received it.
   */
  recordCommit(id: number, index: LogIndex): void {
    assert(id >= 1 && id <= this.#requests.length, 'An unknown proposal is committed');
    const request = this.get(id);
    if (request.committedAtIndex !== 0) {
      fail('correct outcome', `request ${id} is committed at ${request.committedAtIndex} and again at ${index}`);
    }
    if (request.state === 'failed') fail('correct outcome', `request ${id} was rejected but is committed at ${index}`);
    request.committedAtIndex = index;
  }

  #checkRead(request: TrackedRequest, index: LogIndex): void {
    if (index >= request.commitIndexAtStart) return;
    fail(
      'linearizable read',
      `read ${request.id} at n${request.node} sees the log up to ${index}, but ${request.commitIndexAtStart} was committed before it began`,
    );
  }
}

/** Whether a rejection guarantees that the request had no effect. */
export function isDefiniteRejection(reason: Rejection): boolean {
  return !('mayCommit' in reason) || !reason.mayCommit;
}
