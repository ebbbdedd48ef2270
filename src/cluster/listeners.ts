/** Calls the listeners that users have registered. */
import { setImmediate } from 'node:timers';
import { checkFunction } from '../lib/options.ts';

/** An error that a listener throws becomes an uncaught exception, and does not interrupt the code that notifies it. */
export class Listeners<T> {
  readonly #listeners: Set<(event: T) => void> = new Set();

  get size(): number {
    return this.#listeners.size;
  }

  /**
   * Adds a listener, passes it the `pastEvents` events at once, and returns a function that removes it. `call` names the public method,
   * such as `onView()`, for error messages.
   */
  add(call: string, listener: (event: T) => void, pastEvents: readonly T[] = []): () => void {
    checkFunction(call, listener);
    for (const event of pastEvents) notify(listener, event);
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  notify(event: T): void {
    for (const listener of this.#listeners) notify(listener, event);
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
