/**
 * Keeps the writes of one connection to one key in order. The node sends a write again if a message is lost or the
 * leader changes, and a later write may then overtake it. So a write begins only when no write in flight conflicts with
 * it. Transactions that only read the same key, such as the key of a lock, do not conflict.
 */

import type { Operation, TxnStep } from '../../kv/operation.ts';

/**
 * V8 hashes a longer string only by its length, so a set of them would take quadratic time. Keys that agree in this
 * many characters count as one.
 */
const KEY_CHARS_MAX = 16_383;

/** The keys that a write compares or reads, and those that it may change. A key may be listed several times. */
export interface KeyUse {
  readonly readKeys: string[];
  readonly writtenKeys: string[];
}

/** Lists the keys of an operation. In JSON lines, every range of a write is a single key. */
export function listKeys(step: Operation | TxnStep, use: KeyUse = { readKeys: [], writtenKeys: [] }): KeyUse {
  if (step.kind === 'put') {
    use.writtenKeys.push(shorten(step.key));
  } else if (step.kind === 'deleteRange') {
    use.writtenKeys.push(shorten(step.range.start));
  } else if (step.kind === 'range') {
    use.readKeys.push(shorten(step.range.start));
  } else if (step.kind === 'txn') {
    for (const { range } of step.compares) use.readKeys.push(shorten(range.start));
    for (const each of [...step.success, ...step.failure]) listKeys(each, use);
  }
  return use;
}

function shorten(key: string): string {
  return key.slice(0, KEY_CHARS_MAX);
}

/** The keys of the writes in flight. A key has either one writer or any number of readers. */
export class KeyLocks {
  readonly #writtenKeys: Set<string> = new Set();
  readonly #readerCounts: Map<string, number> = new Map();

  /** Takes all keys of a write, or returns false and takes none. */
  tryAcquire({ readKeys, writtenKeys }: KeyUse): boolean {
    if (writtenKeys.some((key) => this.#writtenKeys.has(key) || this.#readerCounts.has(key))) return false;
    if (readKeys.some((key) => this.#writtenKeys.has(key))) return false;

    for (const key of writtenKeys) this.#writtenKeys.add(key);
    for (const key of readKeys) this.#readerCounts.set(key, (this.#readerCounts.get(key) ?? 0) + 1);
    return true;
  }

  release({ readKeys, writtenKeys }: KeyUse): void {
    for (const key of writtenKeys) this.#writtenKeys.delete(key);
    for (const key of readKeys) {
      const count = this.#readerCounts.get(key) ?? 0;
      if (count > 1) this.#readerCounts.set(key, count - 1);
      else this.#readerCounts.delete(key);
    }
  }
}
