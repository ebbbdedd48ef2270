/** How much virtual time the work of simulated nodes takes. */

export interface NodeTiming {
  /** A turn keeps a node busy for this long, and up to `turnJitterMs` more. */
  readonly turnMs: number;
  readonly turnJitterMs: number;
  /** One-way latency between a client and a node. */
  readonly clientMs: number;
  /** After a pause, timers run before the input that arrived meanwhile. */
  readonly timersFirst: boolean;
  /** Frames of a connection are lost when one of its ends restarts. */
  readonly dropsOldFrames: boolean;
  /**
   * Lets any number of requests be served at the same instant. Simultaneous events then keep their order, and cancelled timers
   * are pruned.
   */
  readonly isInstant?: boolean;
}

/** The minimum time between a turn and the timer that it sets, so that time advances even if turns take no time. */
export const TIMER_MS_MIN = 0.001;
