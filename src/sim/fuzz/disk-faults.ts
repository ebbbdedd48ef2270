/**
 * Injects disk faults: failed calls, full and slow disks, disks that ignore syncs, bit rot, and wiped disks.
 *
 * So that the cluster can survive them, faults that destroy data affect at most a minority of the disks. For the same
 * reason, a run either loses data or corrupts data, but never does both. Only runs with `mayDamageMajority` corrupt
 * more disks.
 *
 * A "lying" disk acknowledges syncs without writing. When it loses power, its node loses votes and acknowledged entries
 * without noticing, and could become part of a majority that lacks an acknowledged write. The node is therefore
 * restarted in isolation, only to check that it either starts or cleanly refuses to start. Then its disk is wiped.
 */

import type { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { CrashMode, DiskFault, Errno } from '../engine/disk.ts';
import { type DiskFaultSettings, HEALTHY_DISK, type Observation } from '../engine/host.ts';
import type { FaultSchedule } from './fault-schedule.ts';
import { generateDuration } from './generate.ts';
import type { InjectFault, FaultTarget } from './target.ts';

/** An injected fault hits one of the next `FAULT_WINDOW_CALLS` disk calls. */
const FAULT_WINDOW_CALLS = 60;

type DataLossFault = 'wipe' | 'bitRot' | 'corruptLog' | 'corruptSeveral' | 'ignoredSyncs';
type TransientFault =
  | ('powerCutInDiskCall' | 'powerCutAfterSend' | 'ioError' | 'shortWrite' | 'dropPages')
  | ('fullDisk' | 'fullDisks' | 'noDescriptors' | 'slowDisk');

/** The random parameters that all transient faults share. */
interface FaultOptions {
  readonly durationMs: number;
  /** The number of the call that fails. */
  readonly atCall: number;
  readonly errno: Errno;
}

export class DiskFaults {
  /** Nodes with damaged data. Such a node may refuse to start, and its peers may reject it. */
  readonly damagedNodes: Set<NodeId> = new Set();
  /**
   * Nodes that have lost their votes and the entries that they had acknowledged. They no longer count as members, and
   * are not checked.
   */
  readonly wipedNodes: Set<NodeId> = new Set();
  readonly injectors: Readonly<Record<DataLossFault | TransientFault, InjectFault>>;
  readonly #target: FaultTarget;
  readonly #schedule: FaultSchedule;
  #damageKind: 'lost' | 'corrupt' | undefined;
  /**
   * The damaged nodes whose damage is limited to the log. Once its log is repaired, a node counts as undamaged, and
   * another fault may follow.
   */
  readonly #repairableNodes: Set<NodeId> = new Set();
  /** Nodes whose disks acknowledge syncs without writing, until their power is cut. */
  readonly #lyingDisks: Map<NodeId, Random> = new Map();
  /** Nodes that are partitioned from the others because their disk ignored syncs and then lost power. */
  readonly #isolatedNodes: Set<NodeId> = new Set();
  /** The nodes that have ever stored an entry, and so have finished their first start. */
  readonly #startedNodes: Set<NodeId> = new Set();

  constructor(target: FaultTarget, schedule: FaultSchedule) {
    this.#target = target;
    this.#schedule = schedule;
    this.injectors = { ...this.#createDataLossFaults(), ...this.#createTransientFaults() };
  }

  /** Ends all faults, and wipes the nodes whose disks have silently lost data. */
  end(): void {
    for (const id of this.#isolatedNodes) this.#target.scheduler.wipe(id, false);
    this.#isolatedNodes.clear();
  }

  /** Must be called after each turn of a node, to detect when the node has finished repairing its log. */
  onTurnFinished(id: NodeId, { isAbstaining, raft, storage }: Observation): void {
    if (raft.durable > 0) this.#startedNodes.add(id);
    const isRepaired = storage === 'ok' && !isAbstaining && raft.durable === raft.last.index;
    if (isRepaired && this.#repairableNodes.delete(id)) this.damagedNodes.delete(id);
  }

  /**
   * The peers may accept a node that was wiped during the first start. It then gets a term, and is a member like any
   * other. Returns true for the turn in which that happens.
   */
  detectRejoin(id: NodeId, { raft }: Observation): boolean {
    const isAccepted = raft.term > 0 && !this.#startedNodes.has(id) && !this.#isolatedNodes.has(id);
    return isAccepted && this.wipedNodes.delete(id);
  }

  /** Corruption can stop a node for good, and a new store would then wait for it without end. */
  get #mayCorrupt(): boolean {
    return (
      this.#target.plan.hasWarmUp || this.#target.plan.nodeSettings.voters.every((id) => this.#startedNodes.has(id))
    );
  }

  /** Cuts the power of a running node. If its disk has been ignoring syncs, the unwritten data is lost now. */
  cutPower(id: NodeId, mode: CrashMode): void {
    const random = this.#lyingDisks.get(id);
    if (random === undefined) this.#target.scheduler.cutPower(id, mode);
    else this.#cutPowerOfLyingDisk(id, random);
  }

  /** Returns the faults that destroy data. Such a fault is skipped if the cluster could not survive it. */
  #createDataLossFaults(): Readonly<Record<DataLossFault, InjectFault>> {
    const { plan, scheduler, serviceManager } = this.#target;
    return {
      wipe: (id) => {
        if (!this.#tryMarkDamaged(id, 'lost')) return undefined;
        this.wipedNodes.add(id);
        scheduler.wipe(id, false);
        serviceManager.scheduleRestart(id);
        return `wipe n${id}`;
      },
      bitRot: (id) => (this.#tryMarkDamaged(id, 'corrupt') ? this.#corrupt(id, 'flip') : undefined),
      corruptLog: (id) => {
        if (!scheduler.node(id).isUp) return undefined;
        // A log may be damaged again while it is being repaired.
        const mayCorrupt = this.#repairableNodes.has(id) || this.#tryMarkDamaged(id, 'corrupt');
        if (!mayCorrupt) return undefined;
        return this.#corrupt(id, 'flipRecent');
      },
      corruptSeveral: (_, random) => {
        const nodes = random.toShuffled(scheduler.runningNodes).slice(0, random.int(2, 3));
        if (nodes.length < 2 || this.damagedNodes.size > 0 || !this.#mayCorrupt) return undefined;
        return nodes.map(({ id }) => this.#corrupt(id, random.pick(['flip', 'flipRecent'] as const))).join(', ');
      },
      ignoredSyncs: (id, random) => {
        const durationMs = generateDuration(plan, random);
        if (!this.#tryMarkDamaged(id, 'lost')) return undefined;
        this.#lyingDisks.set(id, random);
        scheduler.setDiskFaults(id, { ...HEALTHY_DISK, ignoresSyncs: true });
        this.#schedule.after(durationMs, () => this.#cutPowerOfLyingDisk(id, random));
        return `let the disk of n${id} ignore syncs for ${Math.round(durationMs)} ms, and cut its power`;
      },
    };
  }

  /**
   * Crashes a node, and flips a bit in any of its files (`flip`) or in the newest records of its log (`flipRecent`).
   */
  #corrupt(id: NodeId, method: 'flip' | 'flipRecent'): string {
    const { scheduler } = this.#target;
    this.damagedNodes.add(id);
    if (method === 'flipRecent') this.#repairableNodes.add(id);
    scheduler.crash(id);
    const part = method === 'flip' ? 'a file' : 'the log';
    return `corrupt ${part} of n${id}: ${scheduler.tamperWithDisk(id, { kind: 'damage', method })}`;
  }

  /** Returns the faults after which the disk works again. */
  #createTransientFaults(): Readonly<Record<TransientFault, InjectFault>> {
    const { plan, scheduler } = this.#target;
    const scheduleFault = (id: NodeId, fault: DiskFault): void =>
      scheduler.setDiskFaults(id, { ...HEALTHY_DISK, faults: [fault] });
    const defineDiskFault =
      (inject: (id: NodeId, options: FaultOptions, random: Random) => string): InjectFault =>
      (id, random) => {
        const durationMs = generateDuration(plan, random);
        if (this.#hasLyingDisk(id)) return undefined;
        const atCall = random.int(1, FAULT_WINDOW_CALLS);
        return inject(id, { durationMs, atCall, errno: random.chance(0.5) ? 'EIO' : 'ENOSPC' }, random);
      };

    return {
      powerCutInDiskCall: defineDiskFault((id, { atCall }) => {
        scheduleFault(id, { atCall, fault: { kind: 'powerCut' } });
        return `cut the power of n${id} during disk call ${atCall}`;
      }),
      powerCutAfterSend: defineDiskFault((id, _, random) => {
        // A node sends the messages of a turn before it syncs.
        scheduleFault(id, { atCall: random.int(1, 8), kind: 'sync', fault: { kind: 'powerCut' } });
        return `cut the power of n${id} during a sync, after it has sent its messages`;
      }),
      ioError: defineDiskFault((id, { atCall, errno }) => {
        scheduleFault(id, { atCall, fault: { kind: 'error', errno } });
        return `fail disk call ${atCall} of n${id} with ${errno}`;
      }),
      shortWrite: defineDiskFault((id, { atCall, errno }, random) => {
        scheduleFault(id, {
          atCall,
          kind: 'write',
          fault: { kind: 'shortWrite', errno, bytes: random.int(0, 80) },
        });
        return `cut a write of n${id} short`;
      }),
      dropPages: defineDiskFault((id, { atCall, errno }) => {
        scheduleFault(id, { atCall, kind: 'sync', fault: { kind: 'dropPages', errno } });
        return `fail a sync of n${id} and drop the unwritten pages`;
      }),
      fullDisk: defineDiskFault((id, { durationMs }, random) => this.#fillDisk(id, durationMs, random)),
      /** All disks fill up at once, as if the nodes shared one disk. */
      fullDisks: (_, random) => {
        const durationMs = generateDuration(plan, random);
        const ids = plan.nodes.filter((id) => !this.#hasLyingDisk(id));
        return ids.map((id) => this.#fillDisk(id, durationMs, random)).join(', ');
      },
      noDescriptors: defineDiskFault((id, { durationMs }) =>
        this.#applyTemporaryFault(
          id,
          { isOutOfDescriptors: true },
          durationMs,
          `exhaust the file descriptors of n${id}`,
        ),
      ),
      slowDisk: defineDiskFault((id, { durationMs }, random) => {
        const syncMs = random.fraction() * random.fraction() * plan.electionMs * 4;
        return this.#applyTemporaryFault(
          id,
          { syncMs },
          durationMs,
          `let each sync of n${id} take ${syncMs.toFixed(1)} ms`,
        );
      }),
    };
  }

  #fillDisk(id: NodeId, durationMs: number, random: Random): string {
    const freeBytes = random.int(0, 4000);
    return this.#applyTemporaryFault(
      id,
      { freeBytes },
      durationMs,
      `leave ${freeBytes} bytes free on the disk of n${id}`,
    );
  }

  #applyTemporaryFault(id: NodeId, state: Partial<DiskFaultSettings>, durationMs: number, description: string): string {
    const { scheduler } = this.#target;
    scheduler.setDiskFaults(id, { ...HEALTHY_DISK, ...state });
    this.#schedule.after(durationMs, () => {
      if (!this.#lyingDisks.has(id)) scheduler.setDiskFaults(id, HEALTHY_DISK);
    });
    return `${description} for ${Math.round(durationMs)} ms`;
  }

  /** Whether the node's disk acknowledges syncs without writing, or has done so. */
  #hasLyingDisk(id: NodeId): boolean {
    return this.#lyingDisks.has(id) || this.#isolatedNodes.has(id);
  }

  #tryMarkDamaged(id: NodeId, kind: 'lost' | 'corrupt'): boolean {
    const { nodeSettings, mayDamageMajority } = this.#target.plan;
    const minority = Math.floor((nodeSettings.voters.length - 1) / 2);
    const isOverBudget = this.damagedNodes.size >= Math.max(minority, mayDamageMajority ? 1 : 0);
    if (isOverBudget || this.damagedNodes.has(id)) return false;
    if (kind === 'corrupt' && !this.#mayCorrupt) return false;
    if (this.#damageKind !== undefined && this.#damageKind !== kind) return false;
    this.#damageKind = kind;
    this.damagedNodes.add(id);
    return true;
  }

  #cutPowerOfLyingDisk(id: NodeId, random: Random): void {
    if (!this.#lyingDisks.delete(id)) return;
    const { plan, scheduler, serviceManager } = this.#target;
    const others = plan.nodes.filter((other) => other !== id);
    this.wipedNodes.add(id);
    this.#isolatedNodes.add(id);
    for (const other of others) {
      scheduler.network.cut(id, other);
      scheduler.network.cut(other, id);
      scheduler.network.reset(id, other);
    }
    scheduler.setDiskFaults(id, HEALTHY_DISK);
    scheduler.cutPower(id, random.pick(['random', 'random', 'loseAll'] as const));
    serviceManager.scheduleRestart(id);
    this.#schedule.after(plan.electionMs * (2 + 4 * random.fraction()), () => this.#replaceDisk(id, others));
  }

  #replaceDisk(id: NodeId, others: readonly NodeId[]): void {
    if (!this.#isolatedNodes.delete(id)) return;
    const { scheduler, serviceManager } = this.#target;
    scheduler.wipe(id, false);
    serviceManager.scheduleRestart(id);
    for (const other of others) {
      scheduler.network.restore(id, other);
      scheduler.network.restore(other, id);
    }
  }
}
