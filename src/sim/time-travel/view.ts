/** The view of a cluster, extended with the state of virtual time. */
import type { ClusterView } from '../../cluster/view.ts';

export interface TimeView {
  readonly isRunning: boolean;
  /** Whether the view shows the past. */
  readonly isPast: boolean;
  /** The current speed as a multiple of real time. Infinity means full speed. */
  readonly speed: number;
}

export interface ClusterViewWithTime extends ClusterView {
  /** This is undefined for a cluster in real time. */
  readonly time?: TimeView;
}
