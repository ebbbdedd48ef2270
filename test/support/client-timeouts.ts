/** Lets a test decide when the requests of real clients time out, so that no timeout races with the steps before it. */

import { expect, onTestFinished, vi } from 'vitest';
import { SYSTEM_CLOCK } from '../../src/client/clock.ts';
import { Dispatcher } from '../../src/client/dispatcher.ts';
import { PortTransport } from '../../src/client/port-transport.ts';
import { RemoteTransport } from '../../src/client/remote-transport.ts';

/** This timeout outlasts every test, so it expires only when the test skips time. */
export const LONG_TIMEOUT_MS = 600_000;
export const LONG_TIMEOUT = { timeoutMs: LONG_TIMEOUT_MS };
export const LONG_TIMEOUT_ARGS = ['--timeout', String(LONG_TIMEOUT_MS)];

/** A client would take a much larger step for a stall of its process, and extend its deadlines. */
const STEP_MS = 100;

/**
 * Controls the clock of all clients in this thread until the test ends. It does not suit concurrent tests.
 *
 * Create it before the clients. It cannot fire a timer that was set earlier, so a client with such a timer would take
 * each skip for a stall, and its requests would never time out.
 */
export class ClientTimeouts {
  readonly #timers = new Set<{ readonly intervalMs: number; readonly run: () => void; skippedMs: number }>();
  readonly #sendSpies = [vi.spyOn(PortTransport.prototype, 'send'), vi.spyOn(RemoteTransport.prototype, 'send')];
  #skippedMs = 0;

  constructor() {
    const realClock = { ...SYSTEM_CLOCK };
    SYSTEM_CLOCK.nowMs = () => realClock.nowMs() + this.#skippedMs;
    SYSTEM_CLOCK.runEvery = (intervalMs, run, keepsProcessAlive) => {
      const timer = { intervalMs, run, skippedMs: 0 };
      const stop = realClock.runEvery(intervalMs, run, keepsProcessAlive);
      this.#timers.add(timer);
      return () => {
        this.#timers.delete(timer);
        stop();
      };
    };

    onTestFinished(() => {
      Object.assign(SYSTEM_CLOCK, realClock);
      for (const spy of this.#sendSpies) spy.mockRestore();
    });
  }

  /** Moves the clock forward, and fires the timers on the way. */
  skip(ms: number): void {
    for (let leftMs = ms; leftMs > 0; leftMs -= STEP_MS) {
      this.#skippedMs += STEP_MS;
      for (const timer of this.#timers) {
        timer.skippedMs += STEP_MS;
        if (timer.skippedMs < timer.intervalMs) continue;
        timer.skippedMs = 0;
        timer.run();
      }
    }
  }

  /** Waits until a client has set a timer. While it connects, it does so only after an attempt has failed. */
  async waitForTimer(): Promise<void> {
    await expect.poll(() => this.#timers.size).toBeGreaterThan(0);
  }

  /**
   * Waits until the clients have made `count` further attempts. A retry shows that the attempt before it has failed.
   */
  async waitForAttempts(count: number): Promise<void> {
    const expectedCount = this.#countAttempts() + count;
    await expect.poll(() => this.#countAttempts()).toBeGreaterThanOrEqual(expectedCount);
  }

  /** Lets a call that has just begun time out after `count` attempts, and returns its outcome. */
  async expireAfterAttempts<T>(count: number, call: Promise<T>): Promise<T> {
    const expectedCount = this.#countAttempts() + count;
    let hasEnded = false;
    void Promise.allSettled([call]).then(() => (hasEnded = true));

    // The poll must end with the call. If it only lost a race, it would go on advancing the fake timers of later tests.
    await expect.poll(() => hasEnded || this.#countAttempts() >= expectedCount).toBe(true);
    return this.expire(call);
  }

  /**
   * Lets a call that has just begun time out as soon as `count` attempts have failed. No attempt is in flight then,
   * which would make the outcome of a write unknown.
   */
  expireAfterFailures<T>(count: number, call: Promise<T>): Promise<T> {
    return this.expireWhen((reasons) => reasons.length === count, call);
  }

  /** Is like {@link expireAfterFailures}, but waits until the reasons of the failed attempts meet a condition. */
  async expireWhen<T>(isDue: (reasons: readonly string[]) => boolean, call: Promise<T>): Promise<T> {
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to its instance below
    const { onAttemptEnded } = Dispatcher.prototype;
    const spy = vi.spyOn(Dispatcher.prototype, 'onAttemptEnded');
    const reasons: string[] = [];
    const failures = new Promise<void>((resolve) => {
      spy.mockImplementation(function (this: Dispatcher, id, outcome) {
        onAttemptEnded.call(this, id, outcome);
        reasons.push(outcome.kind === 'responded' ? outcome.response.kind : outcome.cause.message);
        if (isDue(reasons)) resolve();
      });
    });

    await Promise.race([call, failures]).finally(() => spy.mockRestore());
    return this.expire(call);
  }

  /** Lets a call time out now, and returns its outcome. */
  expire<T>(call: Promise<T>): Promise<T> {
    // The surplus covers the time by which real stalls have extended the deadline.
    this.skip(1.1 * LONG_TIMEOUT_MS);
    return call;
  }

  #countAttempts(): number {
    return this.#sendSpies.flatMap((spy) => spy.mock.calls.flatMap(([attempts]) => attempts)).length;
  }
}
