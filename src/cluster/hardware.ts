/** Defines the faults of a node's disk and clock for real and simulated nodes, and shares them between threads. */

import { at } from '../lib/assert.ts';
import { checkArgument } from '../lib/options.ts';
import { expectEnum } from '../lib/validate.ts';
import type { Hardware } from './view.ts';

/** A slow disk delays each sync by this time, which is more than two heartbeat intervals. */
export const SLOW_SYNC_MS = 120;

/**
 * The rate of each kind of clock, relative to real time. Leases and locks tolerate `gaining` and `losing`, but not
 * `fast` and `slow`.
 */
export const CLOCK_RATES: Readonly<Record<Hardware['clock'], number>> = {
  normal: 1,
  fast: 10,
  slow: 0.1,
  gaining: 1.05,
  losing: 0.95,
};

const DISK_STATES = ['healthy', 'slow', 'full', 'failing'] as const;
const CLOCK_STATES = ['normal', 'fast', 'slow', 'gaining', 'losing'] as const;

/** @throws OxideError `bad_request` unless the value is a valid disk state */
export function checkDiskState(value: unknown): Hardware['disk'] {
  return checkArgument('setDisk()', 'state', value, expectEnum(...DISK_STATES));
}

/** @throws OxideError `bad_request` unless the value is a valid clock state */
export function checkClockState(value: unknown): Hardware['clock'] {
  return checkArgument('setClock()', 'state', value, expectEnum(...CLOCK_STATES));
}

/** The indexes of the disk state and the clock state in the shared array. */
const DISK_CELL = 0;
const CLOCK_CELL = 1;
const HEALTHY = DISK_STATES.indexOf('healthy');
const SLOW = DISK_STATES.indexOf('slow');
const FAILING = DISK_STATES.indexOf('failing');
/**
 * An internal state: a `failing` disk has failed its one sync, but the supervisor has not yet seen the node report the
 * failure.
 */
const SYNC_FAILED = DISK_STATES.length;

/**
 * The state of a real node's disk and clock, in shared memory. The supervisor sets it, and the node's threads read it.
 * It survives restarts of the threads.
 */
export class SharedHardwareFaults implements Hardware {
  readonly buffer: SharedArrayBuffer;
  readonly #cells: Int32Array;

  /** @param buffer the buffer of another thread's instance. By default the state is new and has no faults. */
  constructor(buffer: SharedArrayBuffer = new SharedArrayBuffer(2 * Int32Array.BYTES_PER_ELEMENT)) {
    this.buffer = buffer;
    this.#cells = new Int32Array(buffer);
  }

  get disk(): Hardware['disk'] {
    const state = Atomics.load(this.#cells, DISK_CELL);
    return state === SYNC_FAILED ? 'failing' : at(DISK_STATES, state);
  }

  set disk(state: Hardware['disk']) {
    Atomics.store(this.#cells, DISK_CELL, DISK_STATES.indexOf(state));
    Atomics.notify(this.#cells, DISK_CELL);
  }

  get clock(): Hardware['clock'] {
    return at(CLOCK_STATES, Atomics.load(this.#cells, CLOCK_CELL));
  }

  set clock(state: Hardware['clock']) {
    Atomics.store(this.#cells, CLOCK_CELL, CLOCK_STATES.indexOf(state));
  }

  /**
   * If the disk is slow, blocks for the duration of a slow sync or until the disk state changes. Otherwise it returns
   * at once.
   */
  waitIfSlow(): void {
    if (this.disk === 'slow') Atomics.wait(this.#cells, DISK_CELL, SLOW, SLOW_SYNC_MS);
  }

  /** Returns whether this sync must fail. A failing disk fails exactly one sync, whichever thread makes it. */
  consumeSyncFailure(): boolean {
    return Atomics.compareExchange(this.#cells, DISK_CELL, FAILING, SYNC_FAILED) === FAILING;
  }

  /** Makes a failing disk healthy again if it has failed its sync. */
  recoverFromFailure(): void {
    Atomics.compareExchange(this.#cells, DISK_CELL, SYNC_FAILED, HEALTHY);
  }
}
