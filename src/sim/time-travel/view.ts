/** The view of a cluster in virtual time: it adds the state of time. */
import type { ClusterView } from '../../cluster/view.ts';

/** The state of virtual time. */
export interface TimeView {
  readonly isRunning: boolean;
  /** Whether the view shows the past. */
  readonly isPast: boolean;
  /** The present speed, as a multiple of real time; Infinity: full speed. */
  readonly speed: number;
}

export interface ShownView extends ClusterView {
  /** Undefined in real time. */
  readonly time?: TimeView;
}
