/** The interface through which faults are injected into the processes and nodes of a run. */
import type { FaultControls } from './api.ts';

export interface FaultTarget extends FaultControls {
  readonly name: string;
  /** Makes the target's clock wrong. */
  skew(): void;
  /** Makes the target's clock correct again. */
  resetClock(): void;
}
