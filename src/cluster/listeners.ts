/** Calls the listeners that users have registered. */

import { setImmediate } from 'node:timers';
import { checkFunction } from '../lib/options.ts';

/**
 * A set of listeners. An error that a listener throws becomes an uncaught exception, and does not interrupt the caller
 * of `notify()`.
 */
export class Listeners<T> {
  readonly #listeners: Set<(event: T) => void> = new Set();

  get size(): number {
    return this.#listeners.size;
  }

  /**
   * Adds a listener, calls it at once with each of `pastEvents`, and returns a function that removes it. `methodName`
   * is the public method, such as `onView()`, that error messages mention.
   */
  add(methodName: string, listener: (event: T) => void, pastEvents: readonly T[] = []): () => void {
    checkFunction(methodName, listener);
    for (const event of pastEvents) callListener(listener, event);
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  notify(event: T): void {
    for (const listener of this.#listeners) callListener(listener, event);
  }
}

function callListener<T>(listener: (event: T) => void, event: T): void {
  try {
    listener(event);
  } catch (error) {
    setImmediate(() => {
      throw error;
    });
  }
}
