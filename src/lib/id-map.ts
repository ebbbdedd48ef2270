/**
 * A map for ids that a client chooses. No choice of ids makes it slow, whereas a Map has two weaknesses in V8:
 *
 * - Numbers and bigints are hashed without a seed, so a client can compute ids that all share one bucket. Here each id
 *   becomes a string, whose hash has a random seed.
 * - A deleted key stays in its bucket until the table is rebuilt, so a large Map slows down if one key is deleted and
 *   added again and again. Here a deleted id keeps its key for reuse, and unused keys are removed together.
 *
 * The seed has no influence on the order of iteration, so the replicated state may use this class.
 */

/** So many unused keys are always tolerated, so that a small map does not search for them at every deletion. */
const UNUSED_KEYS_MIN = 16;

type Entry<Id, T> = readonly [id: Id, item: T];

/** Iteration follows the order in which the ids were last set. Items may be deleted during an iteration. */
export class IdMap<Id extends number | bigint, T> {
  /** The key of a deleted id maps to undefined. */
  readonly #entriesByKey: Map<string, Entry<Id, T> | undefined> = new Map();
  /** Each entry is a new object, which V8 gives a random hash. */
  readonly #entries: Set<Entry<Id, T>> = new Set();
  /** Several calls in a row usually concern one id, and then share its key. */
  #lastId: Id | undefined;
  #lastKey = '';

  get size(): number {
    return this.#entries.size;
  }

  get(id: Id): T | undefined {
    return this.#findEntry(id)?.[1];
  }

  has(id: Id): boolean {
    return this.#findEntry(id) !== undefined;
  }

  /** Unlike in a Map, an id that is already present moves to the end. */
  set(id: Id, item: T): void {
    const key = this.#toKey(id);
    const oldEntry = this.#entriesByKey.get(key);
    if (oldEntry !== undefined) this.#entries.delete(oldEntry);

    const entry: Entry<Id, T> = [id, item];
    this.#entriesByKey.set(key, entry);
    this.#entries.add(entry);
  }

  /** @returns whether the item existed */
  delete(id: Id): boolean {
    const entry = this.#findEntry(id);
    if (entry === undefined) return false;
    this.#entries.delete(entry);
    this.#entriesByKey.set(this.#toKey(id), undefined);

    const unusedKeyCount = this.#entriesByKey.size - this.size;
    if (unusedKeyCount > this.size + UNUSED_KEYS_MIN) this.#removeUnusedKeys();
    return true;
  }

  clear(): void {
    this.#entriesByKey.clear();
    this.#entries.clear();
  }

  *keys(): IterableIterator<Id> {
    for (const [id] of this.#entries) yield id;
  }

  *values(): IterableIterator<T> {
    for (const [, item] of this.#entries) yield item;
  }

  [Symbol.iterator](): IterableIterator<Entry<Id, T>> {
    return this.#entries.values();
  }

  #findEntry(id: Id): Entry<Id, T> | undefined {
    // Many of these maps are nearly always empty, and then need not pay for the string.
    return this.size === 0 ? undefined : this.#entriesByKey.get(this.#toKey(id));
  }

  #removeUnusedKeys(): void {
    for (const [key, entry] of this.#entriesByKey) if (entry === undefined) this.#entriesByKey.delete(key);
  }

  #toKey(id: Id): string {
    // Without the prefix, V8 would take the digits for an array index, whose hash has a seed only in some builds.
    if (id !== this.#lastId) this.#lastKey = `#${id}`;
    this.#lastId = id;
    return this.#lastKey;
  }
}
