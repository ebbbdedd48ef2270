/**
 * The heartbeat rounds of a leader, and what depends on them: linearizable reads, its own and those of followers (thesis §6.4),
 * the lease (§6.4.1), and check-quorum (§6.2). Every heartbeat and append carries the number of the newest round; an answer
 * proves that its sender still followed this leader after the round began.
 */
import type { Core } from './core.ts';
import type { LogIndex, NodeId } from './entry.ts';
import { READS_MAX } from './follower-reads.ts';
import type { ReadMode, Round } from './messages.ts';
import { type Progress, progressOf } from './progress.ts';

/** Limit of rounds that no majority has answered yet. Above it, reads wait for the next heartbeat. */
const ROUNDS_OPEN_MAX = 64;
/** Limit of pending requests of followers. Further ones are ignored, and repeated by the followers. */
const REQUESTS_MAX = 4_096;

interface PendingRead {
  /** The follower that sent the request; 0 for this node. */
  readonly from: NodeId;
  readonly id: number;
  readonly index: LogIndex;
  readonly round: Round;
}

/** Other classes get it as `Readonly<LeaderRounds>`. */
export class LeaderRounds {
  readonly #core: Core;
  /** Index of the no-op with which this term begins: once it is committed, so is everything before it (§8). */
  readonly noop: LogIndex;
  readonly #progress: ReadonlyMap<NodeId, Progress>;
  newest: Round = 0;
  /** The send time of the newest round that a majority has answered. This node was certainly the leader at that time. */
  quorumSentMs: number;
  /** Until then, followers that do not answer do not count as lost. */
  #excusedMs = -Infinity;
  /** End of the lease; -Infinity without one. */
  leaseUntilMs: number = -Infinity;
  /** `timeoutNow` was sent to the target of a transfer: no new round begins. */
  isFrozen = false;
  /** Rounds not answered by a majority yet, oldest first. */
  #open: { readonly round: Round; readonly sentMs: number }[] = [];
  /** The newest round at the last transfer: no lease rests on it or an earlier one. */
  #transferRound: Round = 0;
  /** In the order of their rounds. */
  #reads: PendingRead[] = [];
  /** The followers' requests among them. */
  readonly #requests: Set<string> = new Set();

  /** @param progress kept by the leader */
  constructor(core: Core, progress: ReadonlyMap<NodeId, Progress>, noop: LogIndex) {
    this.#core = core;
    this.#progress = progress;
    this.noop = noop;
    this.quorumSentMs = core.nowMs;
  }

  get hasReads(): boolean {
    return this.#reads.length > 0;
  }

  /**
   * When a majority was last known to follow this leader, for check-quorum. If the leader's own process was paused and sent
   * nothing, that must not count against the followers. So the result is at most one heartbeat interval before the oldest
   * unanswered round.
   */
  get provedMs(): number {
    const { nowMs, config } = this.#core;
    const sentMs = (this.#open[0]?.sentMs ?? nowMs) - config.heartbeatMs;
    return Math.max(this.quorumSentMs, sentMs, this.#excusedMs);
  }

  /** Check-quorum does not expect answers before `untilMs`: see the input `busy`. */
  excuse(untilMs: number): void {
    this.#excusedMs = untilMs;
  }

  /** Begins a round. `quiesce`: the last one before quiescence. */
  start(quiesce = false): void {
    const { stickiness, term, nowMs, config } = this.#core;
    this.newest += 1;
    stickiness.begin(term, this.newest);
    // Without check-quorum, an isolated leader begins rounds for ever. Reads do not need the old ones, and there is no lease.
    if (!config.checkQuorum && this.#open.length >= ROUNDS_OPEN_MAX) this.#open.shift();
    this.#open.push({ round: this.newest, sentMs: nowMs });
    for (const progress of this.#progress.values()) this.heartbeat(progress, quiesce);
    // A leader may be a majority by itself.
    this.confirm();
  }

  /** Sends the newest round once more. */
  repeat(): void {
    for (const progress of this.#progress.values()) this.heartbeat(progress);
  }

  heartbeat(progress: Progress, quiesce = false): void {
    this.#send(progress, this.newest, quiesce);
  }

  /** Sends a follower the commit index, in a heartbeat that needs no answer. */
  sendCommit(progress: Progress): void {
    this.#send(progress, 0, false);
  }

  #send(progress: Progress, round: Round, quiesce: boolean): void {
    const commit = Math.min(this.#core.log.commit, progress.match);
    progress.commitSent = commit;
    if (quiesce) this.#core.send(progress.id, { kind: 'heartbeat', commit, round, quiesce });
    else this.#core.send(progress.id, { kind: 'heartbeat', commit, round });
  }

  /** A follower has answered `round`. */
  answered(progress: Progress, round: Round): void {
    progress.heardMs = this.#core.nowMs;
    if (round <= progress.answered) return;
    progress.answered = round;
    this.confirm();
  }

  /** Reads at this node: confirmed by the lease at once, or by a round that begins after now. */
  read(ids: readonly number[], mode: ReadMode): void {
    const { nowMs } = this.#core;
    const validUntilMs = this.leaseUntilMs;
    if (mode === 'index' || nowMs >= validUntilMs) {
      const room = Math.max(0, READS_MAX - this.#reads.length);
      for (const id of ids.slice(0, room)) this.#add(0, id);
      return this.#core.refuse(ids.slice(room), { kind: 'tooManyReads', readsMax: READS_MAX });
    }
    const index = this.#readIndex;
    for (const id of ids) this.#core.outcome({ id, ok: true, kind: 'readable', index, validUntilMs });
  }

  /** A follower requests a read index. A repeated request is ignored. */
  readFor(from: NodeId, id: number): void {
    const request = `${from}/${id}`;
    if (this.#requests.size >= REQUESTS_MAX || this.#requests.has(request)) return;
    this.#requests.add(request);
    this.#add(from, id);
  }

  /**
   * Called when `timeoutNow` is sent to the target of a transfer. No round begins until {@link thaw}, since voters that heard a
   * later round would refuse the target. The rounds so far no longer support a lease: leader-stickiness.ts explains why.
   */
  freeze(): void {
    this.isFrozen = true;
    this.#transferRound = this.newest;
    if (!this.#core.rules.mayLeaseOn(this.newest, this.#transferRound)) this.leaseUntilMs = -Infinity;
  }

  /** The transfer was aborted, or quiescence is over. No round was sent meanwhile, so missing answers do not count. */
  thaw(): void {
    const { nowMs, config } = this.#core;
    this.isFrozen = false;
    this.quorumSentMs = Math.max(this.quorumSentMs, nowMs - config.heartbeatMs);
  }

  /** The cluster quiesces: open rounds will not be answered. */
  sleep(): void {
    this.#open = [];
  }

  /** Called before output is taken: all new reads share one round. */
  flush(): void {
    const last = this.#reads.at(-1);
    if (last === undefined || last.round <= this.newest || this.isFrozen) return;
    if (this.#open.length < ROUNDS_OPEN_MAX) this.start();
  }

  /** Leadership ends: this node's own reads are refused. Followers refuse theirs when they notice the change. */
  leave(): void {
    const own = this.#reads.filter(({ from }) => from === 0).map(({ id }) => id);
    this.#core.refuse(own, { kind: 'lostLeadership', mayCommit: false });
    this.#reads = [];
  }

  /** Closes the rounds that a majority has answered, renews the lease and answers reads. */
  confirm(): void {
    const { rules, quorums, id, nowMs, config } = this.#core;
    if (this.#open.length === 0 && this.#reads.length === 0) return;
    const confirmed = rules.confirmedRound(quorums, (voter) =>
      voter === id ? this.newest : progressOf(this.#progress, voter).answered,
    );
    let done = 0;
    for (const { round, sentMs } of this.#open) {
      if (round > confirmed) break;
      this.quorumSentMs = sentMs;
      if (config.leaseReads && rules.mayLeaseOn(round, this.#transferRound)) {
        const { electionMs, leaseDrift: drift } = config;
        this.leaseUntilMs = rules.leaseExpiry({ sentMs, answeredMs: nowMs, electionMs, drift });
      }
      done += 1;
    }
    if (done > 0) this.#open.splice(0, done);
    this.#settleReads(confirmed);
  }

  #settleReads(confirmed: Round): void {
    let done = 0;
    for (const { from, id, index, round } of this.#reads) {
      if (round > confirmed) break;
      done += 1;
      if (from === 0) this.#core.outcome({ id, ok: true, kind: 'readable', index });
      else {
        this.#requests.delete(`${from}/${id}`);
        this.#core.send(from, { kind: 'readReply', id, index });
      }
    }
    if (done > 0) this.#reads.splice(0, done);
  }

  get #readIndex(): LogIndex {
    const { rules, log } = this.#core;
    return rules.readIndex(log.commit, this.noop);
  }

  #add(from: NodeId, id: number): void {
    const round = this.#core.rules.readRound(this.newest, from === 0 ? 'leader' : 'follower');
    this.#reads.push({ from, id, index: this.#readIndex, round });
  }
}
