/** The types that all kinds of faults share: the cluster that they affect, and the function that injects a fault. */

import type { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import type { RunPlan } from './generate.ts';
import type { ServiceManager } from './service-manager.ts';

/** The cluster into which faults are injected. */
export interface FaultTarget {
  readonly scheduler: Scheduler;
  readonly serviceManager: ServiceManager;
  readonly plan: RunPlan;
  /** Called when a node is replaced by a new node, which has neither the log nor the votes of the old one. */
  readonly onNodeReplaced: (id: NodeId) => void;
}

/** Injects a fault at a node. Returns its description, or undefined if the fault was not possible. */
export type InjectFault = (id: NodeId, random: Random) => string | undefined;
