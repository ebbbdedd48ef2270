/** Lets a caller's `AbortSignal` cancel a promise or an iteration. */

import { ignoreExpectedError } from '../lib/errors.ts';
import { InFlightMap } from '../lib/in-flight.ts';
import { isAbortSignal, getValueAtPath } from '../lib/validate.ts';

/**
 * The abort callbacks of all pending calls that use one signal. They share one event listener, because Node.js reports
 * more than ten listeners as a leak.
 */
class AbortListeners {
  readonly #signal: AbortSignal;
  readonly #abortCallbacks: InFlightMap<() => void> = new InFlightMap();
  #nextKey = 0;
  readonly #notifyAll = (): void => {
    for (const [, onAbort] of this.#abortCallbacks) onAbort();
  };

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** Returns the key with which to delete the callback. */
  add(onAbort: () => void): number {
    if (this.#abortCallbacks.size === 0) this.#signal.addEventListener('abort', this.#notifyAll);
    const key = this.#nextKey++;
    this.#abortCallbacks.set(key, onAbort);
    return key;
  }

  delete(key: number): void {
    this.#abortCallbacks.delete(key);
    if (this.#abortCallbacks.size === 0) this.#signal.removeEventListener('abort', this.#notifyAll);
  }
}

const LISTENERS_BY_SIGNAL: WeakMap<AbortSignal, AbortListeners> = new WeakMap();

/** Returns the result of `run`, but rejects with the reason of `signal` as soon as the signal is aborted. */
export function runAbortable<T>(signal: AbortSignal | undefined, run: () => Promise<T>): Promise<T> {
  if (signal === undefined) return run();
  const listeners = LISTENERS_BY_SIGNAL.get(signal) ?? new AbortListeners(signal);
  LISTENERS_BY_SIGNAL.set(signal, listeners);
  return new Promise((resolve, reject) => {
    const onAbort = (): void => reject(signal.reason);
    if (signal.aborted) return onAbort();
    const key = listeners.add(onAbort);
    void run()
      .then(resolve, reject)
      .finally(() => listeners.delete(key));
  });
}

/** Yields `items` until `options.signal`, if given, is aborted. Then the iteration throws the signal's reason. */
export function iterateAbortable<T>(options: object, items: AsyncIterableIterator<T>): AsyncIterableIterator<T> {
  const signal = getValueAtPath(options, 'signal');
  // An invalid `signal` is not reported here, because the function that created `items` validates its own options.
  if (!isAbortSignal(signal)) return items;
  const next = async (): Promise<IteratorResult<T, unknown>> => {
    try {
      return await runAbortable(signal, () => items.next());
    } catch (error) {
      // `return()` is not awaited, because it could block while the store is unreachable.
      items.return?.().catch(ignoreExpectedError);
      throw error;
    }
  };
  return { ...items, next };
}
