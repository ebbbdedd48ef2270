import type { Entry } from '../types.ts';

/** Indexes begin at 1, and there is no placeholder. */
export class Log {
  #entries: Entry[];

  constructor(entries: Entry[]) {
    this.#entries = entries;
  }

  get lastIndex() {
    return this.#entries.length;
  }

  get lastTerm() {
    return this.termAt(this.lastIndex);
  }

  at(index: number) {
    return this.#entries[index - 1];
  }

  termAt(index: number) {
    return index === 0 ? 0 : (this.at(index)?.term ?? -1);
  }

  after(index: number) {
    return this.#entries.slice(index);
  }

  put(index: number, entry: Entry) {
    if (this.termAt(index) !== entry.term) this.#entries = [...this.#entries.slice(0, index - 1), entry];
  }
}
