/**
 * Makes the writes of simulated cores durable, and reports that to the cores. A sync may be slow, hang, fail or find
 * the disk full.
 */

import type { Random } from '../../../lib/random.ts';
import type { Input } from '../../../raft/messages.ts';
import type { CoreChecker } from './checker.ts';
import type { CorePlan } from './plan.ts';
import { compareLogs } from './recovery-check.ts';
import type { Replica } from './replica.ts';
import type { StabilityChecker } from './stability.ts';
import type { Timeline } from './timeline.ts';

/** The part of `CoreCluster` that syncs need. */
interface SyncContext {
  readonly plan: CorePlan;
  readonly time: Timeline;
  readonly checker: CoreChecker;
  enqueueInput(node: Replica, input: Input, delayMs?: number): void;
  scheduleUnlessCrashed(node: Replica, delayMs: number, callback: () => void): void;
  traceLine(text: () => string): void;
}

export class DiskSyncs {
  /** The probability that a core learns of a completed disk sync only when the next sync completes. */
  delayedSyncReportChance = 0;
  readonly #cluster: SyncContext;
  readonly #stability: StabilityChecker;
  readonly #random: Random;

  constructor(cluster: SyncContext, stability: StabilityChecker, random: Random) {
    this.#cluster = cluster;
    this.#stability = stability;
    this.#random = random;
  }

  /** Begins a sync of all pending writes of a node, if its disk works and is idle. */
  startSync(node: Replica): void {
    const { disk, syncSpeed } = node;
    const isIdle = !node.isSyncing && !node.isDiskStalled && !node.hasDiskFailed;
    if (node.raft === undefined || !isIdle || disk.pendingCount === 0) return;
    node.isSyncing = true;
    const delayMs = syncSpeed.latencyMsMin + syncSpeed.jitterMs * this.#random.fraction();
    const { submittedSeq } = disk;
    this.#cluster.scheduleUnlessCrashed(node, delayMs, () => this.#finishSync(node, submittedSeq));
  }

  /** Ends a disk stall, so that syncs complete again. */
  unblockDisk(node: Replica): void {
    node.isDiskStalled = false;
    this.startSync(node);
  }

  /**
   * Starts a sync. If the disk has no latency, the sync completes at once, and the inputs that report it are returned.
   */
  persistPending(node: Replica): readonly Input[] {
    const isInstant = node.syncSpeed.latencyMsMin + node.syncSpeed.jitterMs === 0;
    if (isInstant && !node.isSyncing && !node.isDiskStalled && !node.shouldFailNextSync && !node.isPaused) {
      return this.#flush(node, node.disk.submittedSeq);
    }
    this.startSync(node);
    return [];
  }

  /** Completes a sync of all writes up to `seq`. */
  #finishSync(node: Replica, seq: number): void {
    node.isSyncing = false;
    if (node.isDiskStalled) return;
    if (node.shouldFailNextSync) {
      node.hasDiskFailed = true;
      node.shouldFailNextSync = false;
      node.disk.realLog?.failSync(node.disk.listPendingUpTo(seq));
      this.#cluster.traceLine(() => `the disk of n${node.id} fails`);
      return this.#cluster.enqueueInput(node, { kind: 'persistFailed' });
    }

    const reports = this.#flush(node, seq);
    this.startSync(node);

    // Sometimes the core is not told immediately that this sync has completed. If another sync is running, the
    // `persisted` input of that sync covers this one as well. Otherwise, the input is delivered after a delay.
    const isLate = this.delayedSyncReportChance > 0 && this.#random.chance(this.delayedSyncReportChance);
    for (const report of reports) {
      if (report.kind !== 'persisted' || !isLate) {
        this.#cluster.enqueueInput(node, report);
      } else if (!node.isSyncing) {
        this.#cluster.enqueueInput(node, report, 1 + this.#random.fraction() * this.#cluster.plan.raft.electionMs);
      }
    }
  }

  /**
   * Makes all writes up to `seq` durable, or schedules a retry if the disk is full. Returns the inputs that report the
   * result to the core.
   */
  #flush(node: Replica, seq: number): readonly Input[] {
    const { disk } = node;
    const wasDiskFull = node.isDiskFull;
    node.isDiskFull = disk.realLog?.write(disk.listPendingUpTo(seq)) === false;
    if (node.isDiskFull || wasDiskFull) this.#stability.resetDeadlines(node, node.clock.read(this.#cluster.time.nowMs));
    if (node.isDiskFull) {
      node.isSyncing = true;
      this.#cluster.scheduleUnlessCrashed(node, this.#cluster.plan.raft.electionMs / 4, () =>
        this.#finishSync(node, disk.submittedSeq),
      );
      return [{ kind: 'exhaustion', isOutOfResources: true }];
    }
    for (let write = disk.oldestPending; write !== undefined && write.seq <= seq; write = disk.oldestPending) {
      this.persistOldestWrite(node);
    }
    if (disk.realLog?.shouldCheckRecovery === true) compareLogs(node, disk.realLog.recoverFromDiskCopy());
    const persisted: Input = { kind: 'persisted', seq };
    return wasDiskFull ? [{ kind: 'exhaustion', isOutOfResources: false }, persisted] : [persisted];
  }

  persistOldestWrite(node: Replica): void {
    this.#cluster.checker.checkPersisted(node, node.disk.syncOldest());
  }
}
