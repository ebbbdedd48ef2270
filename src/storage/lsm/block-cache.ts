/**
 * The cache of blocks for all tables of a tree, with a limit in bytes. It uses the clock algorithm (Corbató 1968): a hand goes
 * round and evicts the first block that was not used since it passed last. A hit only sets a flag, and blocks that a long scan
 * reads once are evicted first.
 */
import { assert, at } from '../../lib/assert.ts';
import type { Block } from './block.ts';

/** Size of an entry besides its block. */
const ENTRY_BYTES = 200;

/**
 * Memory up to this size is reused for the next block, and allocated in multiples of the unit, so that it fits. New memory for
 * every block would cost more than reading it, since memory outside the heap triggers garbage collections.
 */
const RECYCLED_BYTES_MAX = 64 * 1024;
const MEMORY_UNIT_BYTES = 1024;

interface CachedBlock {
  readonly block: Block;
  readonly memory: Uint8Array | undefined;
  readonly bytes: number;
  readonly slots: CacheSlots;
  readonly ordinal: number;
  /** Its position on the clock. */
  position: number;
  isUsed: boolean;
}

/** Keeps the cache within its limit, and chooses the blocks to evict. */
export class BlockCache {
  bytes: number = 0;
  readonly #bytesMax: number;
  readonly #clock: CachedBlock[] = [];
  #hand = 0;

  /** @param bytesMax limit for blocks with their entries; 0 keeps nothing */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /**
   * Evicts blocks until one of this size fits.
   *
   * @returns memory for it, to be passed to {@link CacheSlots.set}; undefined when the caller must allocate it
   */
  memoryFor(bytes: number): Uint8Array | undefined {
    const capacity = Math.ceil(bytes / MEMORY_UNIT_BYTES) * MEMORY_UNIT_BYTES;
    if (capacity > RECYCLED_BYTES_MAX || capacity + ENTRY_BYTES > this.#bytesMax) return undefined;
    let memory: Uint8Array | undefined;
    while (this.bytes + capacity + ENTRY_BYTES > this.#bytesMax) {
      const evicted = this.#evict();
      if (evicted?.length === capacity) memory = evicted;
    }
    return memory ?? new Uint8Array(capacity);
  }

  /** For {@link CacheSlots}: adds a block, and evicts others for it. @returns undefined when it is too large */
  insert(
    slots: CacheSlots,
    ordinal: number,
    block: Block,
    memory: Uint8Array | undefined,
  ): CachedBlock | undefined {
    const bytes = (memory?.length ?? block.bytes) + ENTRY_BYTES;
    if (bytes > this.#bytesMax) return undefined;
    while (this.bytes + bytes > this.#bytesMax) this.#evict();
    const entry: CachedBlock = {
      block,
      memory,
      bytes,
      slots,
      ordinal,
      position: this.#clock.length,
      isUsed: false,
    };
    this.#clock.push(entry);
    this.bytes += bytes;
    return entry;
  }

  /** For {@link CacheSlots}: removes an entry. The last one takes its position on the clock. */
  remove(entry: CachedBlock): void {
    const last = at(this.#clock, this.#clock.length - 1);
    this.#clock[entry.position] = last;
    last.position = entry.position;
    this.#clock.pop();
    this.bytes -= entry.bytes;
  }

  /** @returns the memory of the evicted block, if it can be reused */
  #evict(): Uint8Array | undefined {
    assert(this.#clock.length > 0, 'An empty cache is over its budget');
    for (;;) {
      if (this.#hand >= this.#clock.length) this.#hand = 0;
      const entry = at(this.#clock, this.#hand);
      if (!entry.isUsed) {
        entry.slots.forget(entry.ordinal);
        this.remove(entry);
        return entry.memory;
      }
      entry.isUsed = false;
      this.#hand++;
    }
  }
}

/** The cached blocks of one table by their number, so that a hit is an access to an array. */
export class CacheSlots {
  readonly #cache: BlockCache;
  #entries: (CachedBlock | undefined)[] = [];

  constructor(cache: BlockCache) {
    this.#cache = cache;
  }

  /** A cached block. Counts as a hit or a miss. */
  get(ordinal: number): Block | undefined {
    const entry = this.#entries[ordinal];
    if (entry === undefined) return undefined;
    entry.isUsed = true;
    return entry.block;
  }

  /** Caches a block, if it fits. `memory` is the result of {@link BlockCache.memoryFor}. */
  set(ordinal: number, block: Block, memory: Uint8Array | undefined): void {
    assert(this.#entries[ordinal] === undefined, 'A block is read once');
    while (this.#entries.length <= ordinal) this.#entries.push(undefined);
    this.#entries[ordinal] = this.#cache.insert(this, ordinal, block, memory);
  }

  /** For {@link BlockCache}: the block was evicted. */
  forget(ordinal: number): void {
    this.#entries[ordinal] = undefined;
  }

  /** Removes all blocks: the table is closed. */
  clear(): void {
    for (const entry of this.#entries) if (entry !== undefined) this.#cache.remove(entry);
    this.#entries = [];
  }
}
