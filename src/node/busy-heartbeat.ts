/**
 * Sends heartbeats during long synchronous work that the node can neither postpone nor split. For example, one entry may delete
 * all keys, and a snapshot first serializes all leases and sessions. Without heartbeats, the followers of a busy leader would
 * start an election.
 *
 * This module also tells the Raft core how long the work took. Otherwise the leader would step down after the work, because its
 * followers are then busy with the same entry and do not respond.
 */
import { RAFT_CONFIG } from '../raft/config.ts';
import type { Raft } from '../raft/raft.ts';
import type { NodeEnv, NodeOptions } from './env.ts';
import type { Outbox } from './outbox.ts';

interface BusyHeartbeatContext {
  readonly env: Pick<NodeEnv, 'nowMs'>;
  readonly options: Pick<NodeOptions, 'raft'>;
  readonly raft: Pick<Raft, 'keepAliveHeartbeats' | 'step'>;
  readonly outbox: Pick<Outbox, 'add' | 'flush'>;
  /** The time at which the current turn (one iteration of the node's event loop) began. */
  readonly nowMs: number;
}

export class BusyHeartbeat {
  readonly #node: BusyHeartbeatContext;
  /** The time at which `sendHeartbeats` last sent heartbeats. */
  #lastSentMs = -Infinity;

  constructor(node: BusyHeartbeatContext) {
    this.#node = node;
  }

  get #heartbeatMs(): number {
    return this.#node.options.raft?.heartbeatMs ?? RAFT_CONFIG.heartbeatMs;
  }

  /**
   * Call this every few milliseconds during long work. The heartbeats of a leader carry its commit index, so that the followers
   * apply the same entries in parallel with the leader.
   */
  sendHeartbeats(): void {
    const { env, raft, outbox, nowMs: turnMs } = this.#node;
    const nowMs = env.nowMs();
    if (nowMs < Math.max(this.#lastSentMs, turnMs) + this.#heartbeatMs) return;
    this.#lastSentMs = nowMs;
    for (const message of raft.keepAliveHeartbeats) outbox.add(message.to, { kind: 'raft', message });
    outbox.flush();
  }

  /**
   * Call this after work that may have been long, with the time at which the work began. It tells the Raft core that the
   * followers may need the same amount of time for the same work.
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
