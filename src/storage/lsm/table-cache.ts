/**
 * Holds the tables of a tree by file number, and limits how many of their files are open. A table whose file was closed
 * reopens the file on the next read.
 */

import { assert, defined } from '../../lib/assert.ts';
import { StorageError } from '../../lib/errors.ts';
import type { File, FileSystem } from '../fs.ts';
import type { BlockCache } from './block-cache.ts';
import { type TableMeta, getTablePath } from './table-format.ts';
import { Table } from './table.ts';

/** A lowered limit lasts for this many openings, because a lack of descriptors may pass. */
const LOWERED_LIMIT_OPENINGS = 1000;

interface TableCacheOptions {
  readonly fs: FileSystem;
  readonly directory: string;
  readonly blockCache: BlockCache;
  /** The limit for open files. It must be at least 1. */
  readonly openTablesMax: number;
  /** Opens an arbitrary existing file, only to reserve a file descriptor. */
  readonly openPlaceholderFile: () => File;
}

export class TableCache {
  readonly #options: TableCacheOptions;
  readonly #tables = new Map<number, Table>();
  /**
   * The tables whose files are open, in eviction order. A table that was used recently is moved to the end instead of
   * being evicted (the second-chance algorithm).
   */
  readonly #openTables = new Set<Table>();
  /**
   * This file is open only to reserve a file descriptor, because applying a Raft entry must not fail for lack of
   * descriptors. The placeholder is closed as a last resort, when a table cannot be opened and there is no other table
   * to close.
   */
  #placeholderFile: File | undefined;
  #loweredLimit = { tablesMax: 1, openingsLeft: 0 };

  constructor(options: TableCacheOptions) {
    assert(options.openTablesMax >= 1, 'openTablesMax must be at least 1');
    this.#options = options;
    this.#ensurePlaceholderOpen();
  }

  /** Adds a table, without opening it. */
  add(meta: TableMeta): void {
    const { fs, directory, blockCache } = this.#options;
    const table: Table = new Table({
      fs,
      directory,
      meta,
      cache: blockCache,
      onOpen: () => {
        this.#evictToLimit();
        this.#loweredLimit.openingsLeft -= 1;
        this.#openTables.add(table);
      },
      freeDescriptor: () => this.#freeDescriptor(table),
    });
    this.#tables.set(meta.fileNumber, table);
  }

  has(number: number): boolean {
    return this.#tables.has(number);
  }

  get(number: number): Table {
    return defined(this.#tables.get(number), 'table with this file number');
  }

  /** Closes a table that has no readers, and removes its file. Throws {@link StorageError} if that fails. */
  remove(number: number): void {
    const table = this.get(number);
    this.#tables.delete(number);
    this.#openTables.delete(table);
    table.close();
    this.#ensurePlaceholderOpen();
    this.#options.fs.remove(getTablePath(this.#options.directory, number));
  }

  /** Closes all files. No table can be used afterwards. */
  close(): void {
    for (const table of this.#tables.values()) table.close();
    this.#placeholderFile?.close();
    this.#placeholderFile = undefined;
    this.#tables.clear();
    this.#openTables.clear();
  }

  #ensurePlaceholderOpen(): void {
    if (this.#placeholderFile !== undefined || this.#openTables.size > 0) return;
    try {
      this.#placeholderFile = this.#options.openPlaceholderFile();
    } catch (error) {
      // No descriptor is free. The next table that is opened will hold a descriptor in place of the placeholder.
      if (!(error instanceof StorageError)) throw error;
    }
  }

  /** Closes half of the open tables, since connections and the log need descriptors too, or else the placeholder. */
  #freeDescriptor(requestingTable: Table): boolean {
    const tablesMax = Math.max(1, Math.floor(this.#openTables.size / 2));
    this.#loweredLimit = { tablesMax, openingsLeft: LOWERED_LIMIT_OPENINGS };

    let hasClosed = false;
    for (const table of this.#openTables) {
      if (table === requestingTable) continue;
      this.#openTables.delete(table);
      const wasOpen = table.unload();
      hasClosed ||= wasOpen;
      if (hasClosed && this.#openTables.size <= tablesMax) return true;
    }

    const placeholderFile = this.#placeholderFile;
    this.#placeholderFile = undefined;
    placeholderFile?.close();
    return placeholderFile !== undefined;
  }

  /** Closes files until one more may be opened. */
  #evictToLimit(): void {
    const { tablesMax, openingsLeft } = this.#loweredLimit;
    const limit = openingsLeft > 0 ? tablesMax : this.#options.openTablesMax;
    // The loop visits re-added tables again. Their flag is cleared by then, so the loop always finds a table to close.
    for (const table of this.#openTables) {
      if (this.#openTables.size < limit) return;
      this.#openTables.delete(table);
      if (table.testAndClearUsedFlag()) this.#openTables.add(table);
      else table.unload();
    }
  }
}
