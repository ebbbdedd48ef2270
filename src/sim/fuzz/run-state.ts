/** The state that the phases of a simulated run share. simulation.ts owns it, and calls the phases in order. */
import type { NodeId } from '../../raft/entry.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import type { RunPlan } from './generate.ts';
import type { Nemesis } from './nemesis.ts';
import type { TrafficMeter } from './availability.ts';
import type { Supervisor } from './supervisor.ts';
import type { Workload } from './workload.ts';

/** The part of a run that a phase may read and control. */
export interface RunState {
  readonly plan: RunPlan;
  readonly scheduler: Scheduler;
  readonly supervisor: Supervisor;
  readonly nemesis: Nemesis;
  readonly workload: Workload;
  readonly traffic: TrafficMeter;
  /** Nodes that still have their data. */
  readonly intactNodes: readonly NodeId[];
  /** Nodes that run on an old copy of their disk, and are not checked. */
  readonly uncheckedNodes: Set<NodeId>;
  /** Records that a node has lost durable data without noticing. */
  recordDataLoss(id: NodeId): void;
  /** From now on clients send requests only to these nodes, and begin no new operations. */
  restrictClientsTo(nodes: readonly NodeId[]): void;
  /** Lets the clients continue. Call this whenever a client may have something to do. */
  driveClients(): void;
}
