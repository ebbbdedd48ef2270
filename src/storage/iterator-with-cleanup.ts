/**
 * An iterator that calls `onEnd` exactly once, when it is exhausted, throws, or is ended with `return()`. Unlike the
 * `finally` block of a generator, `onEnd` also runs if `return()` is called before the first `next()`.
 */
export class IteratorWithCleanup<T> implements IterableIterator<T> {
  readonly #items: Iterator<T>;
  readonly #onEnd: (iterator: IteratorWithCleanup<T>) => void;
  #isOpen = true;

  constructor(items: Iterator<T>, onEnd: (iterator: IteratorWithCleanup<T>) => void) {
    this.#items = items;
    this.#onEnd = onEnd;
  }

  [Symbol.iterator](): this {
    return this;
  }

  next(): IteratorResult<T, undefined> {
    try {
      const result = this.#isOpen ? this.#items.next() : undefined;
      return result === undefined || result.done === true ? this.return() : result;
    } catch (error) {
      this.return();
      throw error;
    }
  }

  return(): IteratorResult<T, undefined> {
    if (this.#isOpen) {
      this.#isOpen = false;
      this.#items.return?.();
      this.#onEnd(this);
    }
    return { done: true, value: undefined };
  }
}
