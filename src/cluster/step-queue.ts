/** Makes the steps and runs of a paused cluster one after the other, and cancels them together. */

/** A key that is held down repeats faster than steps are made, so only this many steps are remembered. */
const PENDING_STEPS_MAX = 12;

/** A job ends soon after its signal is aborted. That may already be so when the job begins. */
type Job<T> = (signal: AbortSignal) => Promise<T>;

export class StepQueue {
  #lastJob: Promise<unknown> = Promise.resolve();
  #pendingStepCount = 0;
  #cancellation = new AbortController();
  #isInRun = false;

  get isInRun(): boolean {
    return this.#isInRun;
  }

  /** Whether there is a run, or a step that waits its turn. */
  get hasBacklog(): boolean {
    return this.#isInRun || this.#pendingStepCount > 1;
  }

  /** Cancels the jobs that have been added so far. */
  cancel(): void {
    this.#isInRun = false;
    this.#cancellation.abort();
    this.#cancellation = new AbortController();
  }

  add<T>(job: Job<T>): Promise<T> {
    const { signal } = this.#cancellation;
    const result = this.#lastJob.then(() => job(signal));
    this.#lastJob = result.catch(() => undefined);
    return result;
  }

  async addStep<T>(step: Job<T>): Promise<T | 'cancelled'> {
    // A step that waited for the end of a run would go past its breakpoint.
    if (this.#isInRun || this.#pendingStepCount >= PENDING_STEPS_MAX) return 'cancelled';

    this.#pendingStepCount += 1;
    try {
      return await this.add(step);
    } finally {
      this.#pendingStepCount -= 1;
    }
  }

  /** Adds a series of steps that ends at a breakpoint. It takes the place of earlier steps and runs. */
  addRun<T>(run: Job<T>): Promise<T> {
    this.cancel();
    this.#isInRun = true;
    return this.add(async (signal) => {
      try {
        return await run(signal);
      } finally {
        if (!signal.aborted) this.cancel();
      }
    });
  }
}
