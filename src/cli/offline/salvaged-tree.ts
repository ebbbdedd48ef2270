/** Reads the intact blocks of an LSM tree, and names the others. A node's own `Table` throws at the first damage. */

import type { LeaseTable } from '../../kv/leases.ts';
import { at } from '../../lib/assert.ts';
import type { KeyRange } from '../../lib/key-range.ts';
import { withFile } from '../../storage/files.ts';
import type { File, FileSystem } from '../../storage/fs.ts';
import { BLOCK_KINDS, Block, type BlockHandle, verifyAndStripTrailer } from '../../storage/lsm/block.ts';
import { mayContain } from '../../storage/lsm/bloom.ts';
import { type LevelTable, type Levels, findTablesInRange } from '../../storage/lsm/levels.ts';
import { concatTables, filterVisible, mergeRuns } from '../../storage/lsm/merge.ts';
import { DEFAULT_LSM_OPTIONS, type Run, getTablePath } from '../../storage/lsm/table-format.ts';
import type { TableIndex } from '../../storage/lsm/table-index.ts';
import { readMetaBlocks } from '../../storage/lsm/table-parts.ts';
import { MemoryEngine } from '../../storage/memory-engine.ts';
import { type Version, isTombstone } from '../../storage/version-engine.ts';
import { tryOrReport } from './findings.ts';

interface SalvagedTreeOptions {
  readonly fs: FileSystem;
  readonly directory: string;
  readonly levels: Levels;
  readonly problems: Set<string>;
}

interface LoadedTable {
  readonly path: string;
  readonly index: TableIndex;
  readonly filter: Uint8Array;
}

/** A memtable for the writes of the log. Only `get` and `scan`, which suffice to apply them, also read the tables. */
export class SalvagedTree extends MemoryEngine {
  readonly #options: SalvagedTreeOptions;
  /** A table that cannot be read at all maps to undefined. */
  readonly #loadedTables = new Map<LevelTable, LoadedTable | undefined>();
  #leaseByKey: ReadonlyMap<string, bigint> | undefined;

  constructor(options: SalvagedTreeOptions) {
    super();
    this.#options = options;
  }

  /**
   * Makes keys and leases agree, as the state machine asserts they do. A lease forgets its lost keys, and an older
   * version that returns in place of a lost one takes over the lease of its key.
   */
  matchLeases(leases: LeaseTable): void {
    const leaseByKey = new Map<string, bigint>();
    for (const { id, keys } of leases.values()) {
      for (const key of keys) {
        const version = this.get(key, Number.MAX_SAFE_INTEGER);
        if (version === undefined || isTombstone(version)) leases.moveKey(key, id, 0n);
        else leaseByKey.set(key, id);
      }
    }
    this.#leaseByKey = leaseByKey;
  }

  override get(key: string, revision: number): ReturnType<MemoryEngine['get']> {
    const written = super.get(key, revision);
    if (written !== undefined) return written;

    const { fs, problems } = this.#options;
    for (const table of this.#findTables({ start: key, end: `${key}\0` }).flat()) {
      const loaded = this.#loadTable(table);
      if (loaded === undefined || !mayContain(loaded.filter, key)) continue;
      const { path, index } = loaded;
      const handle = index.handles[index.find(key, revision)];
      if (handle === undefined) continue;

      const lookUp = (file: File): Version | undefined =>
        readBlock(file, path, handle).get(key, revision, index.prefixLength);
      const version = tryOrReport(problems, () => withFile(fs, path, 'read', lookUp));
      if (version !== undefined) return { ...this.#correctLease(version), previous: undefined, escapeBytes: 0 };
    }
    return undefined;
  }

  override scan(range: KeyRange, revision: number): Run {
    const openRun = (table: LevelTable): Run => this.#scanTable(table, range, revision);
    const [level0 = [], ...deeperLevels] = this.#findTables(range);
    const tableRuns = [...level0.map(openRun), ...deeperLevels.map((tables) => concatTables(tables, openRun))];
    return filterVisible(mergeRuns([this.scanDownTo(range, revision), ...tableRuns]), revision);
  }

  *#scanTable(table: LevelTable, range: KeyRange, revision: number): Run {
    const loaded = this.#loadTable(table);
    if (loaded === undefined) return;

    // The file stays open, because a running node may delete it during the scan.
    const { fs, problems } = this.#options;
    const file = tryOrReport(problems, () => fs.open(loaded.path, 'read'));
    if (file === undefined) return;
    try {
      yield* this.#scanBlocks(file, loaded, range, revision);
    } finally {
      file.close();
    }
  }

  *#scanBlocks(file: File, { path, index }: LoadedTable, range: KeyRange, revision: number): Run {
    for (let i = index.find(range.start, Number.MAX_SAFE_INTEGER); i < index.handles.length; i++) {
      const handle = at(index.handles, i);
      const versions = tryOrReport(this.#options.problems, () => readBlock(file, path, handle).decodeVersions()) ?? [];
      for (const version of versions) {
        if (range.end !== undefined && version.key >= range.end) return;
        if (version.key >= range.start) yield this.#correctLease(version);
      }

      // The older versions of the last key may fill many blocks, whose damage does not matter.
      const last = versions.at(-1);
      if (last === undefined || last.revision > revision) continue;
      i = Math.max(i, index.find(`${last.key}\0`, Number.MAX_SAFE_INTEGER) - 1);
    }
  }

  #correctLease(version: Version): Version {
    const lease = this.#leaseByKey === undefined ? version.lease : (this.#leaseByKey.get(version.key) ?? 0n);
    return lease === version.lease ? version : { ...version, lease };
  }

  #findTables(range: KeyRange): Levels {
    return this.#options.levels.map((tables, level) => findTablesInRange(level, tables, range));
  }

  #loadTable(table: LevelTable): LoadedTable | undefined {
    if (this.#loadedTables.has(table)) return this.#loadedTables.get(table);
    if (this.#loadedTables.size >= DEFAULT_LSM_OPTIONS.openTablesMax) this.#loadedTables.clear();

    const { fs, directory, problems } = this.#options;
    const path = getTablePath(directory, table.meta.fileNumber);
    const loaded = tryOrReport(problems, () => {
      const { decodeFilter, decodeIndex } = withFile(fs, path, 'read', (file) =>
        readMetaBlocks(file, path, table.meta),
      );
      // An empty filter rules out no key.
      return { path, filter: tryOrReport(problems, decodeFilter) ?? new Uint8Array(0), index: decodeIndex() };
    });
    this.#loadedTables.set(table, loaded);
    return loaded;
  }
}

function readBlock(file: File, path: string, { offset, bytes }: BlockHandle): Block {
  return new Block(verifyAndStripTrailer(file.read(offset, bytes), BLOCK_KINDS.data, path, offset), path, offset);
}
