/**
 * Estimates the heap that the check of a history needs, apart from the cache of the search. V8 aborts a process whose
 * heap is full, so `oxide-kv check` must give up before that. The sizes were measured, and rounded up.
 */

/** The whole history stays in memory. */
const KEPT_BYTES = { operation: 160, step: 90, key: 500 };
/** Only one group of keys is compiled, searched and explained at a time. */
const SEARCH_BYTES = { operation: 600, step: 250 };

/** The estimate needs a step's key, and counts all its texts. */
interface Step {
  readonly key: string;
}

export class HeapEstimate {
  #keptBytes = 0;
  readonly #searchBytesByKey: Map<string, number> = new Map();
  #searchBytesOfKeyMax = 0;
  #searchBytesOfAllKeys = 0;
  /** Whether a transaction has several keys. All keys may then be one group. */
  #hasJoinedKeys = false;

  get bytes(): number {
    const searchBytes = this.#hasJoinedKeys ? this.#searchBytesOfAllKeys : this.#searchBytesOfKeyMax;
    return this.#keptBytes + this.#searchBytesByKey.size * KEPT_BYTES.key + searchBytes;
  }

  addOperation(steps: readonly Step[]): void {
    this.#keptBytes += KEPT_BYTES.operation;
    for (const step of steps) {
      this.#keptBytes += KEPT_BYTES.step + countTextBytes(step);
      this.#hasJoinedKeys ||= step.key !== steps[0]?.key;

      const addedBytes = SEARCH_BYTES.step + SEARCH_BYTES.operation / steps.length;
      const keyBytes = (this.#searchBytesByKey.get(step.key) ?? 0) + addedBytes;
      this.#searchBytesByKey.set(step.key, keyBytes);
      this.#searchBytesOfKeyMax = Math.max(this.#searchBytesOfKeyMax, keyBytes);
      this.#searchBytesOfAllKeys += addedBytes;
    }
  }
}

/** V8 stores a text with one byte for each character, unless one of them is beyond Latin-1. */
function countTextBytes(step: Step): number {
  const texts = Object.values(step).filter((value) => typeof value === 'string');
  return texts.reduce((bytes, text) => bytes + text.length * (/[\u0100-\uffff]/.test(text) ? 2 : 1), 0);
}
