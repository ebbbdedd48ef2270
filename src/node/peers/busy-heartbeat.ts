/**
 * Sends heartbeats during long synchronous work that the node can neither postpone nor split. For example, one entry
 * may delete all keys, and completing a snapshot or a log segment takes several syncs in a row. Without heartbeats, the
 * followers of a busy leader would start an election, and the leader of busy followers would step down.
 *
 * This module also tells the Raft core how long a computation took, because the followers are then busy with the same
 * entry, and may be unable to respond for as long.
 */

import type { Raft } from '../../raft/raft.ts';
import { RAFT_SETTINGS } from '../../raft/settings.ts';
import type { NodeEnv, NodeOptions } from '../env.ts';
import type { Outbox } from './outbox.ts';

interface BusyHeartbeatContext {
  readonly env: Pick<NodeEnv, 'nowMs'>;
  readonly options: Pick<NodeOptions, 'raft'>;
  readonly raft: Pick<Raft, 'keepAliveHeartbeats' | 'isLeader' | 'deadlineMs' | 'step'>;
  readonly outbox: Pick<Outbox, 'add' | 'flush'>;
  /** The time that the Raft core was last told. */
  readonly nowMs: number;
}

export class BusyHeartbeat {
  readonly #node: BusyHeartbeatContext;
  /** The time at which `sendHeartbeats` last sent heartbeats. */
  #lastSentMs = -Infinity;
  /** The time at which the current turn began. Between turns, nothing is sent. */
  turnStartMs: number | undefined;

  constructor(node: BusyHeartbeatContext) {
    this.#node = node;
  }

  get #heartbeatMs(): number {
    return this.#node.options.raft?.heartbeatMs ?? RAFT_SETTINGS.heartbeatMs;
  }

  /**
   * Call this before every sync, and every few milliseconds during long work. The heartbeats of a leader carry its
   * commit index, so that the followers apply the same entries in parallel with the leader.
   */
  sendHeartbeats(): void {
    if (this.turnStartMs === undefined) return;
    const { env, raft, outbox } = this.#node;
    const nowMs = env.nowMs();
    const dueMs = raft.isLeader ? raft.deadlineMs : this.turnStartMs + this.#heartbeatMs;
    if (nowMs < Math.max(dueMs, this.#lastSentMs + this.#heartbeatMs)) return;

    this.#lastSentMs = nowMs;
    for (const message of raft.keepAliveHeartbeats) outbox.add(message.to, { kind: 'raft', message });
    outbox.flush();
  }

  /**
   * Call this after work that may have been long, with the time at which the work began. It tells the Raft core that
   * the followers may need the same amount of time for the same work.
   */
  finishWork(startMs: number): void {
    const { env, raft, nowMs: turnMs } = this.#node;
    const nowMs = env.nowMs();
    const durationMs = nowMs - startMs;
    if (durationMs < this.#heartbeatMs) return;
    this.sendHeartbeats();
    raft.step(turnMs, { kind: 'busy', untilMs: nowMs + durationMs });
  }
}
