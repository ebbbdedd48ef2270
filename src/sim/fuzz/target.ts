/** The types that all kinds of disturbances share: the cluster that they act on, and how each one begins. */
import type { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { RunPlan } from './generate.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import type { Supervisor } from './supervisor.ts';

/** The cluster to disturb. */
export interface Target {
  readonly scheduler: Scheduler;
  readonly supervisor: Supervisor;
  readonly plan: RunPlan;
  /** Called when a node is replaced by a new one, without its log and votes. */
  readonly replaced: (id: NodeId) => void;
}

/** Begins a disturbance of a node. @returns its description; undefined when it was impossible */
export type Disturb = (id: NodeId, random: Random) => string | undefined;
