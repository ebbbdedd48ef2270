/** Calls the listeners that users have registered. */
import { setImmediate } from 'node:timers';
import { checkFunction } from '../lib/options.ts';

/** An error that a listener throws becomes an uncaught exception, and does not interrupt the code that notifies it. */
export class Listeners<T> {
  readonly #all: Set<(event: T) => void> = new Set();

  get size(): number {
    return this.#all.size;
  }

  /**
   * Adds a listener, passes it the `past` events at once, and returns a function that removes it. `call` names the public method,
   * such as `onView()`, for error messages.
   */
  add(call: string, listener: (event: T) => void, past: readonly T[] = []): () => void {
    checkFunction(call, listener);
    for (const event of past) notify(listener, event);
    this.#all.add(listener);
    return () => void this.#all.delete(listener);
  }

  notify(event: T): void {
    for (const listener of this.#all) notify(listener, event);
  }
}

function notify<T>(listener: (event: T) => void, event: T): void {
  try {
    listener(event);
  } catch (error) {
    setImmediate(() => {
      throw error;
    });
  }
}
