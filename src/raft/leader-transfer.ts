/**
 * Leadership transfer (thesis §3.10). The leader lets the target catch up and then sends it `timeoutNow`, which makes it start an
 * election immediately. The leader gives up after an election timeout. leader-stickiness.ts explains why a late `timeoutNow` does
 * no harm.
 */
import { assert } from '../lib/assert.ts';
import type { Core } from './core.ts';
import type { NodeId } from './entry.ts';
import type { LeaderShortages } from './leader-shortages.ts';
import type { LeaderRounds } from './leader-rounds.ts';
import type { Refusal, Role, TransferProblem } from './messages.ts';
import { membersOf, successorsIn } from './membership.ts';
import { type Progress, progressOf } from './progress.ts';

/** After it has stepped down, the old leader waits this many election timeouts for a message from the next leader. */
const WAIT_ELECTIONS = 2;

export class LeaderTransfer {
  readonly #core: Core;
  readonly #progress: ReadonlyMap<NodeId, Progress>;
  readonly #rounds: Readonly<LeaderRounds>;
  readonly #shortages: LeaderShortages;
  /** The target, or 0 without a transfer. During a transfer the leader rejects proposals, so that the target can catch up. */
  to: NodeId = 0;
  /** When the transfer is aborted, or Infinity if there is no transfer. */
  deadlineMs: number = Infinity;

  constructor(
    core: Core,
    progress: ReadonlyMap<NodeId, Progress>,
    rounds: Readonly<LeaderRounds>,
    shortages: LeaderShortages,
  ) {
    this.#core = core;
    this.#progress = progress;
    this.#rounds = rounds;
    this.#shortages = shortages;
  }

  /** Begins a transfer, or rejects it with a reason. If `to` is 0, the target is the most up-to-date voter. */
  begin(id: number, to: NodeId): void {
    const { nowMs, config, log } = this.#core;
    const refuse = (reason: Refusal): void => this.#core.refuse([id], reason);
    if (this.to !== 0) return refuse({ kind: 'transferring', to: this.to });
    const target = to === 0 ? this.#best() : to;
    const problem = this.#problemOf(target);
    if (problem !== undefined) return refuse({ kind: 'invalidTarget', problem, node: target });
    // An election cannot succeed unless the target and a majority can persist their votes.
    if (this.#shortages.lacksWriteQuorum || this.#progress.get(target)?.isShort === true)
      return refuse({ kind: 'shortage', mayCommit: false });
    this.to = target;
    this.deadlineMs = nowMs + config.electionMs;
    assert(this.#core.handover === undefined, 'Leadership is handed to one node at a time');
    this.#core.handover = { id, to: target, leftMs: undefined };
    const match = this.#progress.get(target)?.match ?? 0;
    const why = `requested; it holds ${match} of ${log.last.index} entries`;
    this.#core.event({ kind: 'transfer', to: target, phase: 'started', why });
  }

  /** Sends `timeoutNow` once the target has the whole log. It is called during a transfer, before output is taken. */
  flush(): void {
    if (this.#rounds.isFrozen) return;
    const { log } = this.#core;
    if (this.#problemOf(this.to) !== undefined) return this.#giveUp('it is no longer a voter');
    // The log must also be committed, so that no client's write ends with an unknown outcome.
    const isReady = this.#progress.get(this.to)?.match === log.last.index && log.commit === log.last.index;
    if (!isReady) return;
    this.#rounds.freeze();
    this.#sendTimeoutNow(this.to);
  }

  /** Aborts an overdue transfer or resends `timeoutNow`. It is called when a heartbeat is due. */
  heartbeat(): void {
    const { nowMs, config } = this.#core;
    if (this.to === 0) return;
    if (nowMs >= this.deadlineMs) return this.#giveUp(`it did not take over within ${config.electionMs} ms`);
    if (this.#rounds.isFrozen) this.#sendTimeoutNow(this.to);
  }

  /** Sends `timeoutNow` to a successor when this leader steps down, so that the cluster need not wait for a timeout. */
  notifySuccessor(): void {
    const to = this.to === 0 ? this.#best() : this.to;
    if (to !== 0) this.#sendTimeoutNow(to);
  }

  #sendTimeoutNow(to: NodeId): void {
    this.#core.send(to, { kind: 'timeoutNow', round: this.#rounds.newest });
  }

  #giveUp(why: string): void {
    this.#core.event({ kind: 'transfer', to: this.to, phase: 'aborted', why: `given up: ${why}` });
    this.to = 0;
    this.deadlineMs = Infinity;
    if (this.#rounds.isFrozen) this.#rounds.thaw();
    abortHandover(this.#core);
  }

  #problemOf(target: NodeId): TransferProblem | undefined {
    const { log, id } = this.#core;
    if (target === 0) return 'no_other_voter';
    if (target === id) return 'leads_already';
    if (log.config.voters.includes(target)) return undefined;
    return membersOf(log.config).includes(target) ? 'not_voter' : 'not_member';
  }

  /** Returns the other voter with the highest match index, preferably one that is reachable and can write, or 0. */
  #best(): NodeId {
    const { log, id, nowMs, config } = this.#core;
    const answers = (one: Progress): boolean => !one.isShort && one.hasAnswered(nowMs, config.electionMs);
    let best: Progress | undefined;
    for (const voter of successorsIn(log.config, id)) {
      const progress = progressOf(this.#progress, voter);
      const isBetter =
        best === undefined ||
        (answers(progress) === answers(best) ? progress.match > best.match : answers(progress));
      if (isBetter) best = progress;
    }
    return best?.id ?? 0;
  }
}

/** Ends the request for a transfer once its outcome is known. */
export function settleHandover(core: Core, handover: NonNullable<Core['handover']>, role: Role): void {
  if (role === 'leader' && handover.leftMs === undefined) return;
  const { id, to } = handover;
  handover.leftMs ??= core.nowMs;
  const isLate = core.nowMs - handover.leftMs >= WAIT_ELECTIONS * core.config.electionMs;
  if (core.leader === to) {
    core.handover = undefined;
    return core.outcome({ id, ok: true, kind: 'transferred', leader: to });
  }
  // The transfer has failed if another node leads, if this node campaigns or has failed, or if no leader appears in time.
  if (core.leader !== 0 || role !== 'follower' || core.failed || isLate) abortHandover(core);
}

function abortHandover(core: Core): void {
  if (core.handover === undefined) return;
  const { id, to } = core.handover;
  core.handover = undefined;
  core.refuse([id], { kind: 'transferAborted', to });
}
