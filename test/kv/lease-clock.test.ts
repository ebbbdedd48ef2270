import { describe, expect, it } from 'vitest';
import {
  LeaseClock,
  CHECKPOINT_MS_MAX,
  CHECKPOINT_MS_MIN,
  REVOKE_RETRY_MS,
} from '../../src/kv/lease-clock.ts';
import { type Lease, LeaseTable } from '../../src/kv/leases.ts';
import type {
  LeaseClockCheckpoint,
  LeaseGrant,
  LeaseKeepAlive,
  LeaseRevoke,
} from '../../src/kv/operation.ts';
import { at, unreachable } from '../../src/lib/assert.ts';
import { Random } from '../../src/lib/random.ts';
import { scaleIterations } from '../support/iterations.ts';

const LEASE_COUNT = 30;
/** How much faster or slower than real time the clock of a node may run. */
const DRIFT = 0.1;

/** A model of a replica that applies the log with a delay and has its own drifting clock. */
class Replica {
  readonly table = new LeaseTable();
  readonly clock = new LeaseClock(this.table);
  readonly #beginMs: number;
  readonly #rate: number;
  applied = 0;
  /** Whether the replica believes that it is the leader. */
  leads = false;

  constructor(random: Random) {
    this.#beginMs = random.int(0, 1_000_000);
    this.#rate = 1 + DRIFT * (2 * random.ratio() - 1);
  }

  timeAt(nowMs: number): number {
    return this.#beginMs + nowMs * this.#rate;
  }
}

/** Three replicas with changing leaders, and one shared log that commits slowly. */
class LeaseCluster {
  readonly random: Random;
  readonly log: (LeaseGrant | LeaseKeepAlive | LeaseRevoke | LeaseClockCheckpoint)[] = [];
  readonly replicas: Replica[];
  leader = 0;
  isLeading = false;
  committed = 0;
  nowMs = 0;
  /** Until when the owner of each lease may rely on it, counted from when the leader applied the grant or renewal. */
  readonly promisedUntilMs = new Map<bigint, number>();
  endedCount = 0;

  constructor(seed: number) {
    this.random = new Random(`leases ${seed}`);
    this.replicas = [0, 1, 2].map(() => new Replica(this.random));
  }

  apply(replica: Replica, upTo: number): void {
    const isLeader = this.isLeading && replica === this.replicas[this.leader];
    while (replica.applied < upTo) {
      const operation = at(this.log, replica.applied);
      replica.applied += 1;
      const { table, applied: index } = replica;
      switch (operation.kind) {
        case 'leaseGrant': {
          const lease = table.grant(operation.id, operation.ttlSeconds, index);
          if (isLeader && typeof lease !== 'string') this.#promise(lease);
          break;
        }
        case 'leaseKeepAlive': {
          const lease = table.keepAlive(operation.id, index);
          if (isLeader && lease !== undefined) this.#promise(lease);
          break;
        }
        case 'leaseRevoke': {
          const { id, applied = 0 } = operation;
          if ((table.get(id)?.begunAt ?? Infinity) > applied) break;
          table.revoke(id);
          if (isLeader) this.#end(id);
          break;
        }
        case 'leaseClock':
          table.applyCheckpoint(operation.clockMs, operation.applied);
          break;
        default:
          unreachable(operation);
      }
    }
    // A deposed leader may apply entries of the next leader, including checkpoints, before it is demoted.
    if (replica.leads && !isLeader) replica.clock.demote();
    replica.leads = isLeader;
    replica.clock.syncToCheckpoint(replica.timeAt(this.nowMs));
  }

  #promise({ id, ttlMs }: Lease): void {
    this.promisedUntilMs.set(id, this.nowMs + ttlMs * (1 - 2 * DRIFT));
  }

  #end(id: bigint): void {
    const untilMs = this.promisedUntilMs.get(id) ?? 0;
    expect(this.nowMs, `lease ${id} ends before its time`).toBeGreaterThanOrEqual(untilMs);
    this.promisedUntilMs.delete(id);
    this.endedCount += 1;
  }

  step(): void {
    const { random } = this;
    this.nowMs += random.int(1, random.chance(0.02) ? 60_000 : 600);
    if (random.chance(0.4)) this.committed = random.int(this.committed, this.log.length);
    const leading = at(this.replicas, this.leader);
    this.apply(leading, this.committed);
    for (const each of this.replicas)
      if (each !== leading && random.chance(0.6)) this.apply(each, random.int(each.applied, this.committed));
    if (!this.isLeading && leading.applied === this.log.length) {
      leading.clock.promote(leading.timeAt(this.nowMs), 500);
      leading.leads = true;
      this.isLeading = true;
    }
    if (this.isLeading) this.#lead(leading);
    if (random.chance(0.03)) this.#changeLeader();
  }

  #lead(leading: Replica): void {
    const { random, log } = this;
    const { clock, applied } = leading;
    const timeMs = leading.timeAt(this.nowMs);
    for (const id of clock.takeExpired(timeMs, 3)) log.push({ kind: 'leaseRevoke', id, applied });
    const clockMs = clock.takeDueCheckpoint(timeMs);
    if (clockMs !== undefined) log.push({ kind: 'leaseClock', clockMs, applied });
    const id = BigInt(random.int(1, LEASE_COUNT));
    if (random.chance(0.2))
      log.push({ kind: 'leaseGrant', id, ttlSeconds: random.int(1, random.chance(0.5) ? 5 : 100) });
    else if (random.chance(0.3)) log.push({ kind: 'leaseKeepAlive', id });
  }

  /** Elects another leader. Some proposals of the old leader are lost, and a node may restart. */
  #changeLeader(): void {
    const { random } = this;
    this.isLeading = false;
    this.log.length = random.int(this.committed, this.log.length);
    this.committed = this.log.length;
    if (random.chance(0.4)) this.replicas[random.int(0, 2)] = new Replica(random);
    this.leader = random.int(0, 2);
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
  clock.promote(0, 0);
  const lease = table.grant(1n, 1000, 1);
  if (typeof lease === 'string') throw new Error(lease);
  table.applyCheckpoint(clock.takeDueCheckpoint(10_000, true) ?? 0, 1);
  clock.syncToCheckpoint(10_000);
  return { table, clock, lease };
}

describe('LeaseClock', () => {
  it('never expires a lease early, despite slow commits, new leaders, restarts and clock drift', () => {
    let endedCount = 0;
    for (let seed = 1; seed <= scaleIterations(100); seed++) {
      const world = new LeaseCluster(seed);
      for (let i = 0; i < 800; i++) world.step();
      endedCount += world.endedCount;
    }
    expect(endedCount).toBeGreaterThan(100);
  });

  it('keeps running when its node is no longer the leader', () => {
    const { clock, lease } = createLeaderClock();
    clock.demote();
    clock.syncToCheckpoint(200_000);
    expect(clock.remainingMs(lease, 200_000)).toBe(810_000);
  });

  it('follows a checkpoint of the next leader that was applied before this node was demoted', () => {
    const { table, clock, lease } = createLeaderClock();
    // The next leader was restarted, and continued from the last checkpoint.
    table.applyCheckpoint(50_000, 2);
    clock.demote();
    clock.syncToCheckpoint(200_000);
    expect(clock.remainingMs(lease, 200_000)).toBe(960_000);
  });

  it('reports when the next checkpoint or revocation is due', () => {
    const table = new LeaseTable();
    const clock = new LeaseClock(table);
    clock.promote(0, 0);
    expect(clock.nextDueMs(0)).toBe(Infinity);
    table.grant(1n, 10, 1);
    table.grant(2n, 100_000, 2);
    // The node has led for so long that the short checkpoint intervals of a new leader no longer apply.
    const beginMs = 10_000_000;
    expect(clock.nextDueMs(beginMs)).toBe(beginMs + CHECKPOINT_MS_MIN);
    expect(clock.takeDueCheckpoint(beginMs + CHECKPOINT_MS_MIN)).toBe(beginMs + CHECKPOINT_MS_MIN);
    expect(clock.takeDueCheckpoint(beginMs + 9_999)).toBe(beginMs + 9_999);
    expect(clock.nextDueMs(beginMs + 9_999)).toBe(beginMs + 10_000);
    expect(clock.takeExpired(beginMs + 10_000, 9)).toEqual([1n]);
    table.revoke(1n);
    expect(clock.takeExpired(beginMs + 10_000 + REVOKE_RETRY_MS, 9)).toEqual([]);
    expect(clock.takeDueCheckpoint(beginMs + 20_000)).toBe(beginMs + 20_000);
    expect(clock.nextDueMs(beginMs + 20_000)).toBe(beginMs + 20_000 + CHECKPOINT_MS_MAX);
    clock.demote();
    expect(clock.nextDueMs(beginMs + 20_000)).toBe(Infinity);
  });
});
