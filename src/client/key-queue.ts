/**
 * Queues the transactions of one client that touch the same keys: otherwise each commit would make all others retry. The queue is
 * an optimization, not a lock: the store still detects every conflict, also with other clients.
 */
import type { Clock } from './clock.ts';

/** A transaction that takes longer is no longer waited for. It may itself wait for one that is queued behind it. */
const TURN_MS_MAX = 1000;

export class Turns {
  /** The end of the last turn at each key. */
  readonly #ends: Map<string, Promise<void>> = new Map();

  /** Waits until all earlier turns at these keys have ended. @returns a function that ends this turn */
  async take(keys: readonly string[], clock: Clock): Promise<() => void> {
    const earlier = keys.flatMap((key) => this.#ends.get(key) ?? []);
    let resolve: (() => void) | undefined;
    const ended = new Promise<void>((done) => (resolve = done));
    const end = (): void => resolve?.();
    // In one step for all keys, so that no two wait for each other.
    for (const key of keys) this.#ends.set(key, ended);
    await Promise.all(earlier);
    const stop = clock.every(TURN_MS_MAX, end, false);
    return () => {
      stop();
      end();
      for (const key of keys) if (this.#ends.get(key) === ended) this.#ends.delete(key);
    };
  }
}
