/**
 * Remembers where the newest row of each key is in a backup. A backup may have far more keys than fit into the heap, so
 * this is a hash table in typed arrays, which knows a key only by a digest. Entries are appended, so they stay in the
 * order of their revisions. A replaced entry stays behind, empty, until the table is full and is rebuilt.
 */

// oxlint-disable-next-line no-restricted-imports -- only SHA-256 is used, which is deterministic
import { hash } from 'node:crypto';
import { createView } from '../../lib/bytes.ts';

/** A row of the bucket `key`. */
export interface RowLocation {
  readonly offset: number;
  /** The size of the row, which is never 0. */
  readonly bytes: number;
  readonly keyBytes: number;
  /** The id of the key's lease in the backup, or 0n. */
  readonly lease: bigint;
}

/** Among four billion keys, two have the same digest with a probability of about 10^-10. */
const DIGEST_BYTES = 12;
/** The offsets of the fields of an entry, which begins with the digest. */
const FIELDS = { offset: 12, bytes: 20, keyBytes: 24, lease: 28 } as const;
const ENTRY_BYTES = 36;
const CAPACITY_MIN = 1024;
/** After a rebuild, the table has room for this many times its keys. */
const GROWTH_FACTOR = 2;
const SLOTS_PER_ENTRY = 1.5;

export class NewestRows {
  /** The number of keys. */
  size = 0;
  #entries = createView(new Uint8Array(CAPACITY_MIN * ENTRY_BYTES));
  #entryCount = 0;
  /** Each slot holds the index of an entry plus one, or 0 if it is free. Collisions are resolved by linear probing. */
  #slots = new Uint32Array(CAPACITY_MIN * SLOTS_PER_ENTRY);

  /** Replaces the row of a key, and moves the key to the end. Without a row, the key is deleted. */
  set(key: string, row: RowLocation | undefined): void {
    if (this.#entryCount * ENTRY_BYTES === this.#entries.byteLength) this.#rebuild();
    const entries = this.#entries;
    const start = this.#entryCount * ENTRY_BYTES;
    const digest = hash('sha256', key, 'binary');
    for (let i = 0; i < DIGEST_BYTES; i++) entries.setUint8(start + i, digest.charCodeAt(i));

    const slot = this.#findSlot(start);
    const oldStart = this.#getEntryStart(slot);
    if (oldStart >= 0 && entries.getUint32(oldStart + FIELDS.bytes) > 0) {
      entries.setUint32(oldStart + FIELDS.bytes, 0);
      this.size -= 1;
    }
    if (row === undefined) return;

    entries.setFloat64(start + FIELDS.offset, row.offset);
    entries.setUint32(start + FIELDS.bytes, row.bytes);
    entries.setUint32(start + FIELDS.keyBytes, row.keyBytes);
    entries.setBigInt64(start + FIELDS.lease, row.lease);
    this.#entryCount += 1;
    this.#slots[slot] = this.#entryCount;
    this.size += 1;
  }

  *[Symbol.iterator](): Generator<RowLocation, void> {
    const entries = this.#entries;
    for (let start = 0; start < this.#entryCount * ENTRY_BYTES; start += ENTRY_BYTES) {
      const bytes = entries.getUint32(start + FIELDS.bytes);
      if (bytes === 0) continue;
      yield {
        offset: entries.getFloat64(start + FIELDS.offset),
        bytes,
        keyBytes: entries.getUint32(start + FIELDS.keyBytes),
        lease: entries.getBigInt64(start + FIELDS.lease),
      };
    }
  }

  /** Returns a negative number for a free slot. */
  #getEntryStart(slot: number): number {
    return ((this.#slots[slot] ?? 0) - 1) * ENTRY_BYTES;
  }

  /** Returns the slot that has the same digest as the entry at `start`, or else the free slot for that digest. */
  #findSlot(start: number): number {
    const slotCount = this.#slots.length;
    for (let slot = this.#entries.getUint32(start) % slotCount; ; slot = (slot + 1) % slotCount) {
      const otherStart = this.#getEntryStart(slot);
      if (otherStart < 0 || this.#hasSameDigest(start, otherStart)) return slot;
    }
  }

  #hasSameDigest(start: number, otherStart: number): boolean {
    for (let i = 0; i < DIGEST_BYTES; i += 4) {
      if (this.#entries.getUint32(start + i) !== this.#entries.getUint32(otherStart + i)) return false;
    }
    return true;
  }

  /** Copies the entries that are not empty into a table with room to spare. */
  #rebuild(): void {
    const oldEntries = this.#entries;
    const capacity = Math.max(CAPACITY_MIN, this.size * GROWTH_FACTOR);
    this.#entries = createView(new Uint8Array(capacity * ENTRY_BYTES));
    this.#slots = new Uint32Array(capacity * SLOTS_PER_ENTRY);
    this.#entryCount = 0;

    for (let oldStart = 0; oldStart < oldEntries.byteLength; oldStart += ENTRY_BYTES) {
      if (oldEntries.getUint32(oldStart + FIELDS.bytes) === 0) continue;
      const start = this.#entryCount * ENTRY_BYTES;
      for (let i = 0; i < ENTRY_BYTES; i += 4) this.#entries.setUint32(start + i, oldEntries.getUint32(oldStart + i));
      this.#entryCount += 1;
      this.#slots[this.#findSlot(start)] = this.#entryCount;
    }
  }
}
