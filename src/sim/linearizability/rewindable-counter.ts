/** A counter of the events of a run, which can be rewound together with the run. */

/** The times of this many of the latest events are kept. A recorded run keeps about the same number of requests. */
const TIMES_MAX = 100_000;

export class RewindableCounter {
  /** The number of events whose times were dropped. */
  #earlierCount = 0;
  /** The times of the latest events, in ascending order. */
  #times: number[] = [];

  get count(): number {
    return this.#earlierCount + this.#times.length;
  }

  /** Returns the number of events up to `atMs`. Events whose times were dropped always count. */
  countUntil(atMs: number): number {
    return this.#earlierCount + this.#times.findLastIndex((time) => time <= atMs) + 1;
  }

  /** Counts one event. `atMs` never decreases. */
  add(atMs: number): void {
    this.#times.push(atMs);
    if (this.#times.length <= TIMES_MAX) return;
    const forgottenCount = TIMES_MAX / 2;
    this.#earlierCount += forgottenCount;
    this.#times = this.#times.slice(forgottenCount);
  }

  /** Removes all events after `atMs`. */
  rewind(atMs: number): void {
    this.#times.length = this.#times.findLastIndex((time) => time <= atMs) + 1;
  }
}
