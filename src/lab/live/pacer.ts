/** Keeps a free run at the speed of real time. It decides only when an event is handled, and never which one. */

/** Events come in bursts, so a clock that is late makes up this much. Any further delay is lost. */
const SLACK_MS = 100;
const WINDOW_MS = 1000;
/** A clock that is at least this fast is not worth a word. */
const SPEED_MIN = 0.9;

export class Pacer {
  /** The clock's recent share of the real time, if it has been too slow. */
  lowSpeed: number | undefined;
  /** The real time at which a clock that had never been late would have started. It is undefined at a standstill. */
  #originMs: number | undefined;
  #window: { readonly realMs: number; readonly clockMs: number } | undefined;

  /** The real time until the next call of `measureWait` does not count. */
  stop(): void {
    this.#originMs = undefined;
    this.lowSpeed = undefined;
    this.restartWindow();
  }

  /** The clock also waits for a thread to start, which says nothing about its speed. */
  restartWindow(): void {
    this.#window = undefined;
  }

  /** Returns the real time that must pass before the clock may go from `nowMs` to `dueMs`. */
  measureWait(nowMs: number, dueMs: number): number {
    const realMs = performance.now();
    this.#originMs = Math.max(this.#originMs ?? realMs - nowMs, realMs - dueMs - SLACK_MS);

    const clockMs = realMs - this.#originMs;
    this.#window ??= { realMs, clockMs };
    if (realMs - this.#window.realMs >= WINDOW_MS) {
      const speed = (clockMs - this.#window.clockMs) / (realMs - this.#window.realMs);
      this.lowSpeed = speed < SPEED_MIN ? speed : undefined;
      this.#window = { realMs, clockMs };
    }
    return dueMs - clockMs;
  }
}
