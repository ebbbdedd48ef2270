/**
 * Leader stickiness: a voter does not help to depose a leader that it has heard within an election timeout (thesis §4.2.3). With
 * leases this is a promise that outlasts changes of its role and term (thesis §6.4.1).
 *
 * Why leases that rely on these promises stay safe with leadership transfer, however late a `timeoutNow` arrives:
 *
 *   Leader L of term T sends `timeoutNow` in its newest round R. Until the transfer is over it begins no other round, and from
 *   then on no lease rests on rounds up to R. If the transfer fails, L begins round R + 1, and has a lease again only once a
 *   quorum Q has answered a round above R. Suppose that `timeoutNow`, or the target's request for votes, arrives late: the
 *   target needs a majority, which shares a voter v with Q.
 *   - If v heard the later round first, it refuses, because the request names R, and v has heard a higher round. This includes
 *     L itself, which counts the rounds it has begun, and the target, whose own vote obeys the same rule.
 *   - If v voted first, it is in term T + 1, never answers the round in term T, and is no member of Q.
 *   - If v restarted in between and has forgotten what it heard, it does not vote for an election timeout.
 *   So a lease and a late transfer exclude each other, without any assumption about clocks or delays.
 */
import type { RaftConfig } from './config.ts';
import type { Term } from './entry.ts';
import type { LeaderRound, Round } from './messages.ts';
import type { Rules } from './rules.ts';

/** What leader stickiness reads of the core. */
interface StickinessContext {
  readonly config: RaftConfig;
  readonly rules: Rules;
  /** The time of the current step. */
  readonly nowMs: number;
}

export class LeaderStickiness {
  readonly #core: StickinessContext;
  /** The newest term whose leader was heard, and the highest round of that leader. */
  #term: Term = 0;
  #round: Round = 0;
  #heardMs = -Infinity;
  readonly #startedMs: number;
  /** Until then a promise from before the restart may be in force. */
  readonly #forgottenUntilMs: number;

  /** @param isFresh this node has never run before */
  constructor(core: StickinessContext, isFresh: boolean) {
    const { rules, nowMs, config } = core;
    const { electionMs, leaseReads } = config;
    this.#core = core;
    this.#startedMs = nowMs;
    this.#forgottenUntilMs = leaseReads
      ? rules.promiseAfterRestart({ isFresh, nowMs, electionMs })
      : -Infinity;
  }

  /** Notes that the leader of `term` was heard, in its round `round`. */
  hear(term: Term, round: Round, nowMs: number): void {
    this.begin(term, round);
    this.#heardMs = nowMs;
  }

  /** Notes that this replica, as the leader of `term`, has begun `round`. This is not a promise to withhold its vote. */
  begin(term: Term, round: Round): void {
    if (term < this.#term) return;
    this.#round = term > this.#term ? round : Math.max(this.#round, round);
    this.#term = term;
  }

  /**
   * Why this replica must not vote now; undefined when it may.
   *
   * @param roleMs when its role last had proof of a live leader
   * @param term of the election
   * @param transfer the round in which the leader chose the candidate as its successor; undefined after an election timeout
   */
  obstacle(roleMs: number, term: Term, transfer: LeaderRound | undefined): string | undefined {
    const { rules, nowMs, config } = this.#core;
    const { electionMs, leaseReads } = config;
    if (nowMs < this.#forgottenUntilMs) {
      return `restarted ${Math.round(nowMs - this.#startedMs)} ms ago and may have promised its vote before`;
    }
    const heard = { term: this.#term, round: this.#round };
    if (transfer !== undefined && rules.mayBypassLease({ term, transfer, heard })) return undefined;
    const heardMs = leaseReads ? rules.promisedMs({ roleMs, everMs: this.#heardMs }) : roleMs;
    if (!rules.hasLiveLeader({ nowMs, heardMs, electionMs })) return undefined;
    return `heard from the leader ${Math.round(nowMs - heardMs)} ms ago`;
  }
}
