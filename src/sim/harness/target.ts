/** The interface through which faults act on the processes and nodes of a run. */
import type { FaultControls } from './api.ts';

/** A process or a node. */
export interface Target extends FaultControls {
  readonly name: string;
  /** Its clock is wrong from now on. */
  skew(): void;
  /** Its clock is right again. */
  adjust(): void;
}
