/**
 * Quiescence: when the cluster is idle and all followers are up to date, heartbeats and election timers stop. This file decides when,
 * and which inputs end it. It is safe: a follower that missed the last heartbeat stands for election when its timer fires, and that
 * wakes the others.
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
  /** Since `round` began, the whole log, up to `last`, has been committed and on every member. */
  #idle: { readonly last: LogIndex; readonly round: Round; readonly sinceMs: number } | undefined;

  /** @param progress kept by the leader */
  constructor(core: Core, progress: ReadonlyMap<NodeId, Progress>) {
    this.#core = core;
    this.#progress = progress;
  }

  /** There is work: restarts the idle timer. */
  postpone(): void {
    this.#idle = undefined;
  }

  /** Called before each heartbeat, which begins `nextRound`. @returns whether the cluster may quiesce after it */
  isDue(nextRound: Round): boolean {
    const { config, log, nowMs } = this.#core;
    if (config.quiesceAfterMs === 0 || config.leaseReads) return false;
    const { last } = log;
    if (!this.#isLevel(last.index)) this.#idle = undefined;
    else if (this.#idle?.last !== last.index)
      this.#idle = { last: last.index, round: nextRound, sinceMs: nowMs };
    const idle = this.#idle;
    if (idle === undefined || nowMs - idle.sinceMs < config.quiesceAfterMs) return false;
    // Heartbeats carry the commit index: a follower that has answered one since then knows that all is committed.
    for (const progress of this.#progress.values()) if (progress.answered < idle.round) return false;
    return true;
  }

  #isLevel(last: LogIndex): boolean {
    const { log } = this.#core;
    if (log.commit < last || log.durable < last || isJoint(log.config) || log.config.promoting.length > 0)
      return false;
    // Only answers to heartbeats report the end of a shortage.
    if (this.#core.isShort) return false;
    for (const progress of this.#progress.values())
      if (progress.match < last || progress.isShort) return false;
    return true;
  }
}

/** Why an input other than a message ends quiescence; undefined when it does not. */
export function reasonToWake(input: Input, isLeader: boolean, leader: NodeId): string | undefined {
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
    case 'shortage':
    case 'awaited':
    case 'removedBefore':
    case 'refused':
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
