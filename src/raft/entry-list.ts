/**
 * The entries of a log in memory. The list stores the chunk (byte buffer) and offset of each entry, and creates
 * {@link Entry} objects on demand. A node keeps hundreds of thousands of entries, and if each were a long-lived object,
 * V8's garbage collector would copy it twice before promoting it to the old generation.
 */

import { at } from '../lib/assert.ts';
import { type Entry, type Term, readEntry, readEntrySize, readEntryTerm } from './entry.ts';

/**
 * Behaves like an array of entries, indexed from 0. A chunk is not garbage collected while the list has an entry in it.
 */
export class EntryList {
  readonly #chunks: Uint8Array[] = [];
  readonly #starts: number[] = [];

  constructor(entries: readonly Entry[]) {
    for (const entry of entries) this.push(entry);
  }

  get length(): number {
    return this.#starts.length;
  }

  termAt(position: number): Term | undefined {
    const chunk = this.#chunks[position];
    return chunk === undefined ? undefined : readEntryTerm(chunk, at(this.#starts, position));
  }

  /** Returns the size in bytes of an entry, which must exist. */
  sizeAt(position: number): number {
    return readEntrySize(at(this.#chunks, position), at(this.#starts, position));
  }

  push({ chunk, start }: Entry): void {
    this.#chunks.push(chunk);
    this.#starts.push(start);
  }

  slice(from: number, to: number = this.length): readonly Entry[] {
    const entries: Entry[] = [];
    for (let i = from; i < to; i++) entries.push(readEntry(at(this.#chunks, i), at(this.#starts, i)));
    return entries;
  }

  truncate(length: number): void {
    this.#chunks.length = length;
    this.#starts.length = length;
  }

  dropFirst(count: number): void {
    this.#chunks.splice(0, count);
    this.#starts.splice(0, count);
  }
}
