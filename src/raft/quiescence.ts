/**
 * Quiescence stops heartbeats and election timers when the cluster is idle and all followers are up to date. This file
 * decides when quiescence begins, and which inputs end it. The leader announces quiescence in a final heartbeat. A
 * follower that misses this heartbeat starts an election when its timer fires, and that election wakes the other nodes.
 */
import { unreachable } from '../lib/assert.ts';
import type { Core } from './core.ts';
import type { LogIndex, NodeId } from './entry.ts';
import { isJoint } from './membership.ts';
import type { Input, Round } from './messages.ts';
import type { Progress } from './progress.ts';

export class Quiescence {
  readonly #core: Core;
  readonly #progress: ReadonlyMap<NodeId, Progress>;
  /**
   * The current idle period. Since the heartbeat round `round` began, the whole log has been committed and stored on
   * every member. The log ends at `lastIndex`.
   */
  #idlePeriod: { readonly lastIndex: LogIndex; readonly round: Round; readonly sinceMs: number } | undefined;

  constructor(core: Core, progress: ReadonlyMap<NodeId, Progress>) {
    this.#core = core;
    this.#progress = progress;
  }

  /** Restarts the idle period. The leader calls this method whenever it has work. */
  resetIdleTimer(): void {
    this.#idlePeriod = undefined;
  }

  /**
   * Returns whether the cluster may quiesce after the heartbeat round `nextRound`. The leader calls this method before
   * it begins that round.
   */
  canQuiesce(nextRound: Round): boolean {
    const { config, log, nowMs } = this.#core;
    if (config.quiesceAfterMs === 0 || config.leaseReads) return false;

    const { last } = log;
    if (!this.#isCaughtUp(last.index)) {
      this.#idlePeriod = undefined;
    } else if (this.#idlePeriod?.lastIndex !== last.index) {
      this.#idlePeriod = { lastIndex: last.index, round: nextRound, sinceMs: nowMs };
    }
    const idlePeriod = this.#idlePeriod;
    if (idlePeriod === undefined || nowMs - idlePeriod.sinceMs < config.quiesceAfterMs) return false;

    // Heartbeats carry the commit index, so a follower that has replied to a heartbeat of the idle period knows that
    // the whole log is committed.
    for (const progress of this.#progress.values()) if (progress.ackedRound < idlePeriod.round) return false;
    return true;
  }

  #isCaughtUp(lastIndex: LogIndex): boolean {
    const { log } = this.#core;
    if (log.commit < lastIndex || log.durable < lastIndex) return false;
    const isChangingMembers = isJoint(log.config) || log.config.promoting.length > 0;
    if (isChangingMembers) return false;

    // A node that has run out of a resource reports its recovery only in replies to heartbeats, so heartbeats must
    // continue while any node cannot write.
    if (this.#core.isOutOfResources) return false;
    for (const progress of this.#progress.values()) {
      if (progress.match < lastIndex || progress.isOutOfResources) return false;
    }
    return true;
  }
}

/** Returns why an input other than a message ends quiescence, or undefined if it does not. */
export function findReasonToWake(input: Input, isLeader: boolean, leader: NodeId): string | undefined {
  switch (input.kind) {
    case 'propose':
    case 'read':
    case 'changeMembers':
    case 'transfer':
    case 'wake':
      return 'a client request';
    case 'campaign':
    case 'timeout':
      return 'election requested';
    case 'snapshotArrived':
      return 'a snapshot arrived';
    case 'connectionRefused':
    case 'unreachable':
      return isLeader || input.peer === leader ? `the connection to n${input.peer} broke` : undefined;
    case 'tick':
    case 'message':
    case 'persisted':
    case 'persistFailed':
    case 'exhaustion':
    case 'waitingRequest':
    case 'previouslyRemoved':
    case 'rejectedByPeers':
    case 'applied':
    case 'busy':
    case 'reconnected':
    case 'compact':
    case 'snapshotPart':
    case 'snapshotSent':
      return undefined;
    default:
      return unreachable(input);
  }
}
