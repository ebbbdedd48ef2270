/**
 * Quiescence stops heartbeats and election timers when the cluster is idle and all followers are up to date. This file decides
 * when it begins, and which inputs end it. If a follower misses the last heartbeat, it starts an election when its timer fires,
 * which wakes the other nodes.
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
   * The current idle period. Since `round` began, the whole log, which ends at `lastIndex`, has been committed and stored on
   * every member.
   */
  #idlePeriod: { readonly lastIndex: LogIndex; readonly round: Round; readonly sinceMs: number } | undefined;

  constructor(core: Core, progress: ReadonlyMap<NodeId, Progress>) {
    this.#core = core;
    this.#progress = progress;
  }

  /** Restarts the idle timer, because there is work. */
  postpone(): void {
    this.#idlePeriod = undefined;
  }

  /** Returns whether the cluster may quiesce after `nextRound`. It is called before the heartbeat that begins that round. */
  isDue(nextRound: Round): boolean {
    const { config, log, nowMs } = this.#core;
    if (config.quiesceAfterMs === 0 || config.leaseReads) return false;
    const { last } = log;
    if (!this.#isCaughtUp(last.index)) this.#idlePeriod = undefined;
    else if (this.#idlePeriod?.lastIndex !== last.index)
      this.#idlePeriod = { lastIndex: last.index, round: nextRound, sinceMs: nowMs };
    const idlePeriod = this.#idlePeriod;
    if (idlePeriod === undefined || nowMs - idlePeriod.sinceMs < config.quiesceAfterMs) return false;
    // Heartbeats carry the commit index, so a follower that has replied to one since then knows that the whole log is committed.
    for (const progress of this.#progress.values()) if (progress.ackedRound < idlePeriod.round) return false;
    return true;
  }

  #isCaughtUp(lastIndex: LogIndex): boolean {
    const { log } = this.#core;
    if (log.commit < lastIndex || log.durable < lastIndex || isJoint(log.config) || log.config.promoting.length > 0)
      return false;
    // Only replies to heartbeats report that a node can write again, so heartbeats must continue while any node cannot.
    if (this.#core.isExhausted) return false;
    for (const progress of this.#progress.values())
      if (progress.match < lastIndex || progress.isExhausted) return false;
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
      return 'a client request';
    case 'campaign':
    case 'timeout':
      return 'election requested';
    case 'snapshotArrived':
      return 'a snapshot arrives';
    case 'unreachable':
      return isLeader || input.peer === leader ? `the connection to n${input.peer} broke` : undefined;
    case 'tick':
    case 'message':
    case 'persisted':
    case 'persistFailed':
    case 'exhaustion':
    case 'waitingRequest':
    case 'removedBefore':
    case 'rejectedByPeers':
    case 'applied':
    case 'busy':
    case 'compact':
    case 'snapshotPart':
    case 'snapshotSent':
      return undefined;
    default:
      return unreachable(input);
  }
}
