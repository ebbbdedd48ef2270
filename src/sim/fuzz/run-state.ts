/**
 * The state that the phases of a simulated run share. `Simulation` in simulation.ts implements it, and runs the phases
 * in order.
 */

import type { NodeId } from '../../raft/entry.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import type { TrafficMeter } from './availability.ts';
import type { RunPlan } from './generate.ts';
import type { Nemesis } from './nemesis.ts';
import type { ServiceManager } from './service-manager.ts';
import type { Workload } from './workload.ts';

/** The part of a run that a phase may read and control. */
export interface RunState {
  readonly plan: RunPlan;
  readonly scheduler: Scheduler;
  readonly serviceManager: ServiceManager;
  readonly nemesis: Nemesis;
  readonly workload: Workload;
  readonly traffic: TrafficMeter;
  /** The nodes whose data directory was not deleted, and that have not stopped permanently because of corruption. */
  readonly recoverableNodes: readonly NodeId[];
  /** The nodes to which the invariants do not apply, because they run on an old copy of their disk. */
  readonly uncheckedNodes: Set<NodeId>;
  /** Records that a node has lost durable data, and cannot detect the loss. */
  recordDataLoss(id: NodeId): void;
  /** Records that all members have gone back to an earlier state on purpose. */
  recordReset(): void;
  /** Makes the clients send requests only to these nodes, and stops them from beginning new operations. */
  restrictClientsTo(nodes: readonly NodeId[]): void;
  /**
   * Lets the clients send the requests that are due, and schedules the next call. Call this whenever a client may have
   * work to do.
   */
  driveClients(): void;
}
