/** A bounded FIFO queue, backed by a ring buffer that grows up to the limit. */

import { assert } from './assert.ts';

export class Deque<T> {
  readonly limit: number;
  #ring: (T | undefined)[] = Array.from({ length: 16 });
  #head = 0;
  #length = 0;

  constructor(limit: number) {
    assert(limit > 0, 'The limit of a queue must be positive');
    this.limit = limit;
  }

  get length(): number {
    return this.#length;
  }

  /** Appends a value. Returns false, and adds nothing, if the queue is full. */
  push(value: T): boolean {
    if (this.#length >= this.limit) return false;
    if (this.#length === this.#ring.length) this.#grow();
    this.#ring[(this.#head + this.#length) & (this.#ring.length - 1)] = value;
    this.#length += 1;
    return true;
  }

  shift(): T | undefined {
    if (this.#length === 0) return undefined;
    const value = this.#ring[this.#head];
    this.#ring[this.#head] = undefined;
    this.#head = (this.#head + 1) & (this.#ring.length - 1);
    this.#length -= 1;
    return value;
  }

  peek(): T | undefined {
    return this.#length === 0 ? undefined : this.#ring[this.#head];
  }

  clear(): void {
    this.#ring = Array.from({ length: 16 });
    this.#head = 0;
    this.#length = 0;
  }

  #grow(): void {
    const newRing: (T | undefined)[] = Array.from({ length: this.#ring.length * 2 });
    for (let i = 0; i < this.#length; i++) newRing[i] = this.#ring[(this.#head + i) & (this.#ring.length - 1)];
    this.#ring = newRing;
    this.#head = 0;
  }
}
