/** The virtual time of a run, with a queue of future events and a hash of past ones. */

import type { Random } from '../../../lib/random.ts';
import { EventQueue } from '../../engine/event-queue.ts';
import { RunHash } from '../../engine/run-hash.ts';
import { fail } from '../violation.ts';

/**
 * A run with more events than this is assumed to be stuck in an endless loop, and fails the `bounded traffic`
 * invariant.
 */
const EVENTS_MAX = 600_000;

export class Timeline {
  nowMs = 0;
  eventCount = 0;
  readonly hash: RunHash = new RunHash();
  readonly #queue: EventQueue<() => void>;

  /** @param random decides the order of simultaneous events */
  constructor(random: Random) {
    this.#queue = new EventQueue(random);
  }

  /** Schedules an event and returns its time. */
  schedule(delayMs: number, run: () => void): number {
    const atMs = this.nowMs + delayMs;
    this.#queue.push(atMs, run);
    return atMs;
  }

  /**
   * Runs the next event if it is due by `untilMs`, and otherwise advances the time to `untilMs`. Returns whether an
   * event ran.
   */
  runNext(untilMs: number): boolean {
    const atMs = this.#queue.nextMs;
    const run = atMs > untilMs ? undefined : this.#queue.pop();
    if (run === undefined) {
      this.nowMs = untilMs;
      return false;
    }
    // A test script may have advanced `nowMs` past this event, and time must not go backwards.
    this.nowMs = Math.max(this.nowMs, atMs);
    this.eventCount += 1;
    if (this.eventCount > EVENTS_MAX) {
      fail('bounded traffic', `more than ${EVENTS_MAX} events, and the run is not idle`);
    }
    this.hash.addNumber(Math.floor(atMs * 1024));
    run();
    return true;
  }
}
