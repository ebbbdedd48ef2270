/**
 * A node whose disk has lost votes or acknowledged entries abstains from elections until its log is restored (see
 * `Rules.mustAbstain`). The paper assumes that a disk loses nothing, so a first reading can skip this file.
 */

import type { LostEntries } from './causes.ts';
import type { NodeId } from './entry.ts';
import type { LogReader } from './log.ts';
import { isVoter } from './membership.ts';
import type { Event, LogPosition, LostLog } from './messages.ts';
import type { Rules } from './rules.ts';

/** A position that is greater than any position in a log. */
const AFTER_EVERY_LOG: LogPosition = { index: Infinity, term: Infinity };

/** The part of the core that abstention uses. */
interface AbstentionContext {
  readonly id: NodeId;
  readonly rules: Rules;
  readonly log: LogReader;
  emitEvent(event: Event): void;
}

export class Abstention {
  readonly #core: AbstentionContext;
  /** The part of the log that the disk has lost. It is cleared once this node no longer has to abstain. */
  #lostLog: LostLog | undefined;
  /** Whether the next write must persist `#lostLog`. */
  #isLossUnsaved = false;

  /** @param lostLog the loss that the host has found on the disk at the start */
  constructor(core: AbstentionContext, lostLog: LostLog | undefined) {
    this.#core = core;
    this.#lostLog = lostLog;
    if (core.log.config.voters.length === 0) this.markAsJoining();
  }

  /** Whether this node abstains from elections. */
  get isActive(): boolean {
    return this.lostLog !== undefined;
  }

  /** The lost part of the log, or undefined if nothing is lost or the loss is restored. */
  get lostLog(): LostLog | undefined {
    const { rules, log } = this.#core;
    const lostLog = this.#lostLog;
    return lostLog !== undefined && rules.mustAbstain(lostLog, log.last) ? lostLog : undefined;
  }

  /** Why this node abstains, or undefined if it does not. */
  get cause(): LostEntries | undefined {
    const { lostLog } = this;
    return lostLog === undefined ? undefined : { kind: 'lostEntries', lostLog, lastIndex: this.#core.log.last.index };
  }

  /** Returns why this node must not vote for a candidate whose log ends at `candidateLast`, or undefined if it may. */
  findReasonNotToVote(candidateLast: LogPosition): LostEntries | undefined {
    const { lostLog } = this;
    if (lostLog === undefined || this.#core.rules.canVoteAfterLoss(lostLog, candidateLast)) return undefined;
    return this.cause;
  }

  /**
   * Records that this node is joining an existing cluster. If its log is empty, it abstains from elections, because it
   * may be a former member that lost its disk.
   */
  markAsJoining(): void {
    const { rules, log } = this.#core;
    if (log.last.index === 0) this.#lostLog ??= rules.assumedLostLogOnJoin(AFTER_EVERY_LOG);
  }

  /**
   * Records the position from which a leader begins to replicate to this node's empty log. The node abstains from
   * elections until its log has reached that position (see `Rules.assumedLostLogOnJoin`). The next write persists the
   * position.
   */
  recordJoinPosition(position: LogPosition): void {
    const { rules, log } = this.#core;
    const lostLog = this.#lostLog;
    if (lostLog === undefined || log.last.index > 0) return;
    if (lostLog.term < Infinity && !rules.mustAbstain(position, lostLog)) return;
    this.#lostLog = rules.assumedLostLogOnJoin(position);
    this.#isLossUnsaved = true;
  }

  /**
   * Records a leader's report that this node's disk has lost acknowledged entries. The next write persists the loss.
   *
   * @returns false if the loss was already known
   */
  recordLoss({ index, term }: LostLog): boolean {
    const knownLoss = this.#lostLog ?? { index: 0, term: 0 };
    if (index <= knownLoss.index && term <= (knownLoss.lastTerm ?? knownLoss.term)) return false;
    this.#lostLog = { index: Math.max(index, knownLoss.index), term: Math.max(term, knownLoss.term) };
    this.#isLossUnsaved = true;
    return true;
  }

  /** Forgets the loss once this node's log is at least as up to date as the log that it lost. */
  endIfRestored(): void {
    if (this.#lostLog === undefined || this.isActive) return;
    this.#lostLog = undefined;
    const { id, log } = this.#core;
    if (isVoter(log.config, id)) this.#core.emitEvent({ kind: 'logRestored', lastIndex: log.last.index });
  }

  /** The loss that the next write must persist, if there is one. */
  get unsavedLoss(): LostLog | undefined {
    return this.#isLossUnsaved ? this.#lostLog : undefined;
  }

  /** Records that a write with {@link unsavedLoss} has been given to the host. */
  markWriteIssued(): void {
    this.#isLossUnsaved = false;
  }
}
