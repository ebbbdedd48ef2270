// Tests the lease clock, which measures the time to live of leases. The leader writes checkpoints of this clock to the
// log, so that the next leader can continue from them.

import { describe, expect, it } from 'vitest';
import { LeaseClock, CHECKPOINT_MS_MAX, CHECKPOINT_MS_MIN, REVOKE_RETRY_MS } from '../../src/kv/lease-clock.ts';
import { type Lease, LeaseTable } from '../../src/kv/leases.ts';
import type { LeaseClockCheckpoint, LeaseGrant, LeaseKeepAlive, LeaseRevoke } from '../../src/kv/operation.ts';
import { at, unreachable } from '../../src/lib/assert.ts';
import { Random } from '../../src/lib/random.ts';
import { scaleIterations } from '../support/iterations.ts';

const LEASE_COUNT = 30;
/** The largest fraction by which the clock of a node may run faster or slower than real time. */
const DRIFT_MAX = 0.1;

/** A model of a replica that applies the log with a delay and has its own drifting clock. */
class Replica {
  readonly table = new LeaseTable();
  readonly clock = new LeaseClock(this.table);
  readonly #offsetMs: number;
  readonly #rate: number;
  appliedIndex = 0;
  believesItIsLeader = false;

  constructor(random: Random) {
    this.#offsetMs = random.int(0, 1_000_000);
    this.#rate = 1 + DRIFT_MAX * (2 * random.fraction() - 1);
  }

  toLocalMs(nowMs: number): number {
    return this.#offsetMs + nowMs * this.#rate;
  }
}

/**
 * A model of three replicas that share one log. Entries commit with a random delay, and the leader changes at random.
 */
class LeaseCluster {
  readonly random: Random;
  readonly log: (LeaseGrant | LeaseKeepAlive | LeaseRevoke | LeaseClockCheckpoint)[] = [];
  readonly replicas: Replica[];
  /** The position of the leader in `replicas`. */
  leaderPosition = 0;
  /** Whether the leader has applied the whole log and has called `promote()` on its lease clock. */
  isLeaderPromoted = false;
  commitIndex = 0;
  nowMs = 0;
  /**
   * For each lease, the time until which its owner may rely on holding it. The time is set when the leader applies a
   * grant or a renewal.
   */
  readonly validUntilMs = new Map<bigint, number>();
  revokedCount = 0;

  constructor(seed: number) {
    this.random = new Random(`leases ${seed}`);
    this.replicas = [0, 1, 2].map(() => new Replica(this.random));
  }

  apply(replica: Replica, upToIndex: number): void {
    const isLeader = this.isLeaderPromoted && replica === this.replicas[this.leaderPosition];
    while (replica.appliedIndex < upToIndex) {
      const operation = at(this.log, replica.appliedIndex);
      replica.appliedIndex += 1;
      const { table, appliedIndex: index } = replica;
      switch (operation.kind) {
        case 'leaseGrant': {
          const lease = table.grant(operation.id, operation.ttlSeconds, index);
          if (isLeader && typeof lease !== 'string') this.#recordValidUntil(lease);
          break;
        }
        case 'leaseKeepAlive': {
          const lease = table.keepAlive(operation.id, index);
          if (isLeader && lease !== undefined) this.#recordValidUntil(lease);
          break;
        }
        case 'leaseRevoke': {
          const { id, leaderAppliedIndex = 0 } = operation;
          // Ignore the revocation if the lease is gone, or was renewed after the leader proposed the revocation.
          if ((table.get(id)?.renewedAtIndex ?? Infinity) > leaderAppliedIndex) break;
          table.revoke(id);
          if (isLeader) this.#checkRevocation(id);
          break;
        }
        case 'leaseClock':
          table.applyClockCheckpoint(operation.clockMs, operation.leaderAppliedIndex);
          break;
        default:
          unreachable(operation);
      }
    }
    // A former leader may apply entries of the next leader, including clock checkpoints, before its lease clock is
    // demoted.
    if (replica.believesItIsLeader && !isLeader) replica.clock.stepDown();
    replica.believesItIsLeader = isLeader;
    replica.clock.syncToClockCheckpoint(replica.toLocalMs(this.nowMs));
  }

  #recordValidUntil({ id, ttlMs }: Lease): void {
    // The clocks of two nodes may drift in opposite directions, so the margin is twice the drift.
    this.validUntilMs.set(id, this.nowMs + ttlMs * (1 - 2 * DRIFT_MAX));
  }

  #checkRevocation(id: bigint): void {
    const untilMs = this.validUntilMs.get(id) ?? 0;
    expect(this.nowMs, `lease ${id} was revoked too early`).toBeGreaterThanOrEqual(untilMs);
    this.validUntilMs.delete(id);
    this.revokedCount += 1;
  }

  step(): void {
    const { random } = this;
    this.nowMs += random.int(1, random.chance(0.02) ? 60_000 : 600);
    if (random.chance(0.4)) this.commitIndex = random.int(this.commitIndex, this.log.length);
    const leader = at(this.replicas, this.leaderPosition);
    this.apply(leader, this.commitIndex);
    for (const each of this.replicas) {
      if (each !== leader && random.chance(0.6)) this.apply(each, random.int(each.appliedIndex, this.commitIndex));
    }
    if (!this.isLeaderPromoted && leader.appliedIndex === this.log.length) {
      leader.clock.becomeLeader(leader.toLocalMs(this.nowMs), 500);
      leader.believesItIsLeader = true;
      this.isLeaderPromoted = true;
    }
    if (this.isLeaderPromoted) this.#proposeEntries(leader);
    if (random.chance(0.03)) this.#changeLeader();
  }

  #proposeEntries(leader: Replica): void {
    const { random, log } = this;
    const { clock, appliedIndex } = leader;
    const timeMs = leader.toLocalMs(this.nowMs);
    for (const id of clock.takeExpired(timeMs, 3)) {
      log.push({ kind: 'leaseRevoke', id, leaderAppliedIndex: appliedIndex });
    }
    const clockMs = clock.takeDueClockCheckpoint(timeMs);
    if (clockMs !== undefined) log.push({ kind: 'leaseClock', clockMs, leaderAppliedIndex: appliedIndex });
    const id = BigInt(random.int(1, LEASE_COUNT));
    if (random.chance(0.2)) {
      log.push({ kind: 'leaseGrant', id, ttlSeconds: random.int(1, random.chance(0.5) ? 5 : 100) });
    } else if (random.chance(0.3)) {
      log.push({ kind: 'leaseKeepAlive', id });
    }
  }

  /** Elects another leader. Some proposals of the old leader are lost, and a node may restart. */
  #changeLeader(): void {
    const { random } = this;
    this.isLeaderPromoted = false;
    this.log.length = random.int(this.commitIndex, this.log.length);
    this.commitIndex = this.log.length;
    if (random.chance(0.4)) this.replicas[random.int(0, 2)] = new Replica(random);
    this.leaderPosition = random.int(0, 2);
  }
}

/** Creates the clock of a leader that granted a lease of 1,000 s and logged a checkpoint after 10 s. */
function createLeaderClock(): {
  readonly table: LeaseTable;
  readonly clock: LeaseClock;
  readonly lease: Lease;
} {
  const table = new LeaseTable();
  const clock = new LeaseClock(table);
  clock.becomeLeader(0, 0);
  const lease = table.grant(1n, 1000, 1);
  if (typeof lease === 'string') throw new Error(lease);
  table.applyClockCheckpoint(clock.takeDueClockCheckpoint(10_000, true) ?? 0, 1);
  clock.syncToClockCheckpoint(10_000);
  return { table, clock, lease };
}

describe('LeaseClock', () => {
  it('never expires a lease early, despite slow commits, new leaders, restarts and clock drift', () => {
    let revokedCount = 0;
    for (let seed = 1; seed <= scaleIterations(100); seed++) {
      const cluster = new LeaseCluster(seed);
      for (let i = 0; i < 800; i++) cluster.step();
      revokedCount += cluster.revokedCount;
    }
    expect(revokedCount).toBeGreaterThan(100);
  });

  it('keeps running when its node is no longer the leader', () => {
    const { clock, lease } = createLeaderClock();
    clock.stepDown();
    clock.syncToClockCheckpoint(200_000);
    expect(clock.remainingMs(lease, 200_000)).toBe(810_000);
  });

  it('follows a checkpoint of the next leader that was applied before this node was demoted', () => {
    const { table, clock, lease } = createLeaderClock();
    // The next leader had restarted, so its lease clock continued from the last checkpoint and is behind this node's
    // clock.
    table.applyClockCheckpoint(50_000, 2);
    clock.stepDown();
    clock.syncToClockCheckpoint(200_000);
    expect(clock.remainingMs(lease, 200_000)).toBe(960_000);
  });

  it('reports when the next checkpoint or revocation is due', () => {
    const table = new LeaseTable();
    const clock = new LeaseClock(table);
    clock.becomeLeader(0, 0);
    expect(clock.nextDueMs(0)).toBe(Infinity);
    table.grant(1n, 10, 1);
    table.grant(2n, 100_000, 2);
    // A new leader writes checkpoints more often. By this time, the node has been the leader long enough to use the
    // normal intervals.
    const startMs = 10_000_000;
    expect(clock.nextDueMs(startMs)).toBe(startMs + CHECKPOINT_MS_MIN);
    expect(clock.takeDueClockCheckpoint(startMs + CHECKPOINT_MS_MIN)).toBe(startMs + CHECKPOINT_MS_MIN);
    expect(clock.takeDueClockCheckpoint(startMs + 9_999)).toBe(startMs + 9_999);
    expect(clock.nextDueMs(startMs + 9_999)).toBe(startMs + 10_000);
    expect(clock.takeExpired(startMs + 10_000, 9)).toEqual([1n]);
    table.revoke(1n);
    expect(clock.takeExpired(startMs + 10_000 + REVOKE_RETRY_MS, 9)).toEqual([]);
    expect(clock.takeDueClockCheckpoint(startMs + 20_000)).toBe(startMs + 20_000);
    expect(clock.nextDueMs(startMs + 20_000)).toBe(startMs + 20_000 + CHECKPOINT_MS_MAX);
    clock.stepDown();
    expect(clock.nextDueMs(startMs + 20_000)).toBe(Infinity);
  });
});
