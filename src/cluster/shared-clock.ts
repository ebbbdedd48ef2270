/**
 * The clock that the supervisor and all nodes of the demo share, so that a pause begins at the same moment for all of
 * them. It shows the real time since the start, without the pauses. It lies in shared memory, because a thread that
 * learned of a pause from a message would learn it late, and its election timer could run out meanwhile.
 */

import { performance } from 'node:perf_hooks';
import { at } from '../lib/assert.ts';

const STATES = ['running', 'paused', 'advancing'] as const;

/**
 * While the cluster is `paused`, the clock stands still and messages wait. While it is `advancing`, a step lets the
 * clock run until there is a message to show.
 */
export type PauseState = (typeof STATES)[number];

const STATE_CELL = 0;
/** The number of steps that have delivered messages. */
const STEP_COUNT_CELL = 1;
/** The latest time that any thread has read, in microseconds. The clock never shows less, so it cannot go back. */
const TIME_CELL = 2;
/** See {@link SharedClock.originMs}. This cell counts microseconds too. */
const ORIGIN_CELL = 3;
const CELL_COUNT = 4;

export class SharedClock {
  readonly buffer: SharedArrayBuffer;
  readonly #cells: BigInt64Array;

  /** @param buffer the buffer of another thread's instance. By default the clock is new, and runs from 0. */
  constructor(buffer?: SharedArrayBuffer) {
    this.buffer = buffer ?? new SharedArrayBuffer(CELL_COUNT * BigInt64Array.BYTES_PER_ELEMENT);
    this.#cells = new BigInt64Array(this.buffer);
    if (buffer === undefined) Atomics.store(this.#cells, ORIGIN_CELL, readEpochUs());
  }

  get state(): PauseState {
    return at(STATES, Number(Atomics.load(this.#cells, STATE_CELL)));
  }

  /** Only the supervisor may call this. A node's thread can only call {@link stopAdvancing}. */
  setState(state: PauseState): void {
    // Reading the clock brings it up to date before it stops.
    const nowUs = this.#readUs();
    if (this.state === 'paused') Atomics.store(this.#cells, ORIGIN_CELL, readEpochUs() - nowUs);
    Atomics.store(this.#cells, STATE_CELL, encodeState(state));
  }

  /** Stops the clock if a step is letting it run. */
  stopAdvancing(): void {
    if (this.state !== 'advancing') return;
    this.#readUs();
    Atomics.compareExchange(this.#cells, STATE_CELL, encodeState('advancing'), encodeState('paused'));
  }

  /** A message waits until this count has risen. So a step delivers the messages before it, but not their replies. */
  get stepCount(): number {
    return Number(Atomics.load(this.#cells, STEP_COUNT_CELL));
  }

  countStep(): void {
    Atomics.add(this.#cells, STEP_COUNT_CELL, 1n);
  }

  nowMs(): number {
    return Number(this.#readUs()) / 1000;
  }

  /**
   * The epoch time minus the time on this clock. It is constant while the clock runs, and grows during a pause. All
   * events of a pause have the same time on this clock, and so they are ordered by their epoch times.
   */
  get originMs(): number {
    const isStopped = this.state === 'paused';
    return Number(isStopped ? readEpochUs() - this.#readUs() : Atomics.load(this.#cells, ORIGIN_CELL)) / 1000;
  }

  #readUs(): bigint {
    // The real time is read before the state. Otherwise a thread could read a time that lies within a pause.
    const epochUs = readEpochUs();
    const runningUs = this.state === 'paused' ? 0n : epochUs - Atomics.load(this.#cells, ORIGIN_CELL);

    // The exchange fails only if another thread has advanced the clock, which is then as recent as this reading.
    const latestUs = Atomics.load(this.#cells, TIME_CELL);
    if (runningUs > latestUs) Atomics.compareExchange(this.#cells, TIME_CELL, latestUs, runningUs);
    return Atomics.load(this.#cells, TIME_CELL);
  }
}

function encodeState(state: PauseState): bigint {
  return BigInt(STATES.indexOf(state));
}

function readEpochUs(): bigint {
  return BigInt(Math.floor((performance.timeOrigin + performance.now()) * 1000));
}
