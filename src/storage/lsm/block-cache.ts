/**
 * The block cache that all tables of a tree share, with a limit in bytes. It uses the clock algorithm (Corbató 1968),
 * in which a hand cycles through the blocks and evicts the first one that has not been used since the hand last passed
 * it. A hit only sets a flag, and blocks that a long scan reads once are evicted first.
 */

import { assert, at } from '../../lib/assert.ts';
import type { Block } from './block.ts';

/** The memory overhead of a cache entry, in addition to its block. */
const ENTRY_OVERHEAD_BYTES = 200;

/**
 * Buffers up to this size are reused for the next block. They are allocated in multiples of `BUFFER_UNIT_BYTES`, so
 * that their sizes often match. Allocating a buffer for every block would cost more than reading the block, since
 * memory outside the heap triggers garbage collections.
 */
const REUSED_BUFFER_BYTES_MAX = 64 * 1024;
const BUFFER_UNIT_BYTES = 1024;

interface CachedBlock {
  readonly block: Block;
  readonly buffer: Uint8Array | undefined;
  readonly bytes: number;
  readonly tableBlocks: CachedTableBlocks;
  readonly blockNumber: number;
  /** The index of this entry in the clock array. */
  position: number;
  isRecentlyUsed: boolean;
}

/** Keeps the cache within its limit, and chooses the blocks to evict. */
export class BlockCache {
  usedBytes: number = 0;
  readonly #bytesMax: number;
  readonly #clock: CachedBlock[] = [];
  #hand = 0;

  /** @param bytesMax the limit for all blocks, including their overhead. A limit of 0 disables the cache. */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /**
   * Evicts blocks until a block of this size fits.
   *
   * @returns a buffer for the block, to be passed to {@link CachedTableBlocks.set}; undefined if the caller must
   *   allocate one
   */
  allocate(bytes: number): Uint8Array | undefined {
    const capacity = Math.ceil(bytes / BUFFER_UNIT_BYTES) * BUFFER_UNIT_BYTES;
    if (capacity > REUSED_BUFFER_BYTES_MAX || capacity + ENTRY_OVERHEAD_BYTES > this.#bytesMax) return undefined;

    let buffer: Uint8Array | undefined;
    while (this.usedBytes + capacity + ENTRY_OVERHEAD_BYTES > this.#bytesMax) {
      const evictedBuffer = this.#evict();
      if (evictedBuffer?.length === capacity) buffer = evictedBuffer;
    }
    return buffer ?? new Uint8Array(capacity);
  }

  /**
   * Adds a block, evicting others if needed. Returns undefined if the block is too large. Only
   * {@link CachedTableBlocks} calls this.
   */
  insert(
    tableBlocks: CachedTableBlocks,
    blockNumber: number,
    block: Block,
    buffer: Uint8Array | undefined,
  ): CachedBlock | undefined {
    const bytes = (buffer?.length ?? block.byteLength) + ENTRY_OVERHEAD_BYTES;
    if (bytes > this.#bytesMax) return undefined;
    while (this.usedBytes + bytes > this.#bytesMax) this.#evict();

    const entry: CachedBlock = {
      block,
      buffer,
      bytes,
      tableBlocks,
      blockNumber,
      position: this.#clock.length,
      isRecentlyUsed: false,
    };
    this.#clock.push(entry);
    this.usedBytes += bytes;
    return entry;
  }

  /** Removes an entry, and moves the last entry of the clock to its position. */
  remove(entry: CachedBlock): void {
    const last = at(this.#clock, this.#clock.length - 1);
    this.#clock[entry.position] = last;
    last.position = entry.position;
    this.#clock.pop();
    this.usedBytes -= entry.bytes;
  }

  /** Evicts one block, and returns its buffer if that can be reused. */
  #evict(): Uint8Array | undefined {
    assert(this.#clock.length > 0, 'Cannot evict from an empty cache');
    for (;;) {
      if (this.#hand >= this.#clock.length) this.#hand = 0;
      const entry = at(this.#clock, this.#hand);
      if (!entry.isRecentlyUsed) {
        entry.tableBlocks.handleEviction(entry.blockNumber);
        this.remove(entry);
        return entry.buffer;
      }
      entry.isRecentlyUsed = false;
      this.#hand++;
    }
  }
}

/** Holds the cached blocks of one table in an array indexed by block number, so that a lookup needs no hashing. */
export class CachedTableBlocks {
  readonly #cache: BlockCache;
  #entries: (CachedBlock | undefined)[] = [];

  constructor(cache: BlockCache) {
    this.#cache = cache;
  }

  /** Returns a cached block, and marks it as recently used. */
  get(blockNumber: number): Block | undefined {
    const entry = this.#entries[blockNumber];
    if (entry === undefined) return undefined;
    entry.isRecentlyUsed = true;
    return entry.block;
  }

  /** Caches a block, if it fits. `buffer` is the result of {@link BlockCache.allocate}. */
  set(blockNumber: number, block: Block, buffer: Uint8Array | undefined): void {
    assert(this.#entries[blockNumber] === undefined, 'The block is already cached');
    while (this.#entries.length <= blockNumber) this.#entries.push(undefined);
    this.#entries[blockNumber] = this.#cache.insert(this, blockNumber, block, buffer);
  }

  handleEviction(blockNumber: number): void {
    this.#entries[blockNumber] = undefined;
  }

  clear(): void {
    for (const entry of this.#entries) if (entry !== undefined) this.#cache.remove(entry);
    this.#entries = [];
  }
}
