/** Detects stalled writes from the node's state, since clients may have given up. The quotas report a full store. */

import type { Raft } from '../raft/raft.ts';
import type { Conditions } from './conditions.ts';
import type { BackPressure } from './space/back-pressure.ts';

export const STALL_MS = 10_000;

interface StallContext {
  readonly raft: Pick<Raft, 'log' | 'leader' | 'isLeader'>;
  readonly machine: { readonly appliedIndex: number };
  readonly backPressure: Pick<BackPressure, 'waitsForEngine' | 'throttledCount'>;
  readonly conditions: Conditions;
  logEvent(level: 'notice', kind: string, text: string): void;
}

export class WriteStall {
  problem: string | undefined;
  /** The time at which the current wait becomes a problem. */
  #dueMs: number | undefined;
  /** The last value of a counter that grows while writes advance. */
  #progress = 0;

  get deadlineMs(): number {
    return this.problem === undefined ? (this.#dueMs ?? Infinity) : Infinity;
  }

  /** Call this method at the end of each turn. */
  update(node: StallContext, nowMs: number): void {
    const { backPressure, machine } = node;
    const progress =
      node.raft.isLeader && backPressure.waitsForEngine ? backPressure.throttledCount : machine.appliedIndex;
    const cause = this.#findCause(node);
    if (cause === undefined) this.#dueMs = undefined;
    else if (this.#dueMs === undefined || progress !== this.#progress) this.#dueMs = nowMs + STALL_MS;
    this.#progress = progress;

    const isStalled = nowMs >= (this.#dueMs ?? Infinity);
    const text = isStalled ? `has stalled writes for over ${STALL_MS / 1000} s: ${cause}` : undefined;
    if (text !== undefined && this.problem === undefined) node.logEvent('notice', 'stall', text);
    this.problem = text === undefined ? undefined : `It ${text}`;
  }

  /** Returns what a write would wait for. A node that has stopped or is no member is not expected to write. */
  #findCause(node: StallContext): string | undefined {
    const { raft, machine, backPressure, conditions } = node;
    if (!conditions.allow('work')) return undefined;
    const expectsLeader = conditions.allow('awaitLeader') && conditions.allow('awaitLeaderLong');
    if (raft.leader === 0) return expectsLeader ? 'it knows no leader' : undefined;
    if (!raft.isLeader) return undefined;
    if (backPressure.waitsForEngine) return 'its LSM flushes or compactions are behind';
    return raft.log.last.index > machine.appliedIndex ? 'its new entries are not committed' : undefined;
  }
}
