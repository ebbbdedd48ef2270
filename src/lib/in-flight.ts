/**
 * A map from numbers to short-lived items, such as requests in flight, that is cheaper for the garbage collector than a Map. V8
 * links each table that a Map has outgrown to the next one, so items that pass through an old Map are kept, and copied twice,
 * until the next full collection. Here each number has a slot in a ring, and a deleted item can be collected at once.
 */

const SLOTS_MIN = 16;
const FREE_SLOT = -1;

/** The keys must be non-negative safe integers. Consecutive keys are fastest. */
export class InFlight<T> {
  /** A number and its item are stored in the slot `number % length` of these two arrays. */
  #numbers: number[] = Array.from({ length: SLOTS_MIN }, () => FREE_SLOT);
  #items: (T | undefined)[] = Array.from({ length: SLOTS_MIN });
  #usedSlots = 0;
  /** Long-lived items, which were moved here when another number needed their slot. */
  readonly #longLived: Map<number, T | undefined> = new Map();

  get size(): number {
    return this.#usedSlots + this.#longLived.size;
  }

  get(number: number): T | undefined {
    const slot = number & (this.#numbers.length - 1);
    return this.#numbers[slot] === number ? this.#items[slot] : this.#longLived.get(number);
  }

  has(number: number): boolean {
    return this.#numbers[number & (this.#numbers.length - 1)] === number || this.#longLived.has(number);
  }

  set(number: number, item: T): void {
    if (this.#longLived.has(number)) return void this.#longLived.set(number, item);
    const slot = number & (this.#numbers.length - 1);
    const occupant = this.#numbers[slot] ?? FREE_SLOT;
    if (occupant === FREE_SLOT) this.#usedSlots += 1;
    else if (occupant !== number) {
      if (this.#usedSlots * 2 > this.#numbers.length) {
        this.#grow();
        return this.set(number, item);
      }
      this.#longLived.set(occupant, this.#items[slot]);
    }
    this.#numbers[slot] = number;
    this.#items[slot] = item;
  }

  /** @returns whether the item existed */
  delete(number: number): boolean {
    const slot = number & (this.#numbers.length - 1);
    if (this.#numbers[slot] !== number) return this.#longLived.delete(number);
    this.#numbers[slot] = FREE_SLOT;
    this.#items[slot] = undefined;
    this.#usedSlots -= 1;
    return true;
  }

  /** Iterates over the items in ascending order of their numbers, skipping those that are deleted during the iteration. */
  *[Symbol.iterator](): IterableIterator<[number, T]> {
    const numbers = [...this.#longLived.keys(), ...this.#numbers.filter((number) => number !== FREE_SLOT)];
    for (const number of numbers.toSorted((a, b) => a - b)) {
      const item = this.get(number);
      if (item !== undefined) yield [number, item];
    }
  }

  #grow(): void {
    const numbers = this.#numbers;
    const items = this.#items;
    this.#numbers = Array.from({ length: 2 * numbers.length }, () => FREE_SLOT);
    this.#items = Array.from({ length: 2 * numbers.length });
    for (const [slot, number] of numbers.entries()) {
      if (number === FREE_SLOT) continue;
      const next = number & (this.#numbers.length - 1);
      this.#numbers[next] = number;
      this.#items[next] = items[slot];
    }
  }
}
