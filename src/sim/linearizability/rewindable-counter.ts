/** A counter of the events of a run, which can be rewound together with the run. */

/**
 * The maximum number of event times that are kept. It matches the number of actions that a recording holds, which
 * limits how far a run can be rewound.
 */
const TIMES_MAX = 100_000;

export class RewindableCounter {
  /** The number of events whose times are no longer kept. */
  #droppedCount = 0;
  /** The times of the latest events, in ascending order. */
  #timesMs: number[] = [];

  get count(): number {
    return this.#droppedCount + this.#timesMs.length;
  }

  /** Returns the number of events up to `atMs`. Events whose times were dropped always count. */
  countUntil(atMs: number): number {
    return this.#droppedCount + this.#timesMs.findLastIndex((time) => time <= atMs) + 1;
  }

  /** Counts one event. `atMs` never decreases. */
  add(atMs: number): void {
    this.#timesMs.push(atMs);
    if (this.#timesMs.length <= TIMES_MAX) return;
    const dropCount = TIMES_MAX / 2;
    this.#droppedCount += dropCount;
    this.#timesMs = this.#timesMs.slice(dropCount);
  }

  /** Removes all events after `atMs`. */
  rewind(atMs: number): void {
    this.#timesMs.length = this.#timesMs.findLastIndex((time) => time <= atMs) + 1;
  }
}
