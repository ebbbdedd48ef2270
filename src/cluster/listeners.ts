/** Calls the listeners that users have registered. */
import { setImmediate } from 'node:timers';
import { checkFunction } from '../lib/options.ts';

/** An error that a listener throws becomes an uncaught exception, and does not interrupt the code that notifies it. */
export class Listeners<T> {
  readonly #all: Set<(news: T) => void> = new Set();

  get size(): number {
    return this.#all.size;
  }

  /**
   * Adds a listener, passes it the `past` events at once, and returns a function that removes it. `call` names the public method,
   * such as `onView()`, for error messages.
   */
  add(call: string, listener: (news: T) => void, past: readonly T[] = []): () => void {
    checkFunction(call, listener);
    for (const news of past) notify(listener, news);
    this.#all.add(listener);
    return () => void this.#all.delete(listener);
  }

  notify(news: T): void {
    for (const listener of this.#all) notify(listener, news);
  }
}

function notify<T>(listener: (news: T) => void, news: T): void {
  try {
    listener(news);
  } catch (error) {
    setImmediate(() => {
      throw error;
    });
  }
}
