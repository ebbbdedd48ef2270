/**
 * The tables of a tree and the manifest that names them, changed together: an edit is made durable first and then applied in
 * memory, and files that it removes are deleted once no iterator reads them.
 */
import { defined } from '../../lib/assert.ts';
import { CorruptionError, DiskDamageError, StorageError } from '../../lib/errors.ts';
import { removeQuietly } from '../files.ts';
import type { File, FileSystem } from '../fs.ts';
import { arrivalPaths, findArrivals } from './arrival-files.ts';
import { BlockCache } from './block-cache.ts';
import { isTreeFile, statePath } from './file-names.ts';
import { allTables } from './levels.ts';
import { CURRENT, type Found, Manifest } from './manifest.ts';
import { Retention, type Unused } from './retention.ts';
import { TableCache } from './table-cache.ts';
import { type LsmOptions, type TableMeta, tablePath } from './table-format.ts';
import type { Table } from './table.ts';
import type { TreeEdit, TreeState } from './tree-state.ts';

/** Location and settings of a tree. */
export interface TreeOptions {
  readonly fs: FileSystem;
  /** It must exist, and must not contain other files. */
  readonly directory: string;
  readonly options: LsmOptions;
  /** A new manifest is started when the edits reach this size; default `MANIFEST_EDIT_BYTES_MAX`. */
  readonly manifestEditBytesMax?: number;
}

export class Tree {
  readonly fs: FileSystem;
  readonly directory: string;
  readonly options: LsmOptions;
  readonly blocks: BlockCache;
  readonly #manifest: Manifest;
  readonly #tables: TableCache;
  readonly #retention = new Retention();
  /** File of the tree → the epoch in which it became part of it. */
  readonly #since = new Map<number, number>();
  #nextNumber: number;
  /** Files that the manifest did not name when the tree was opened, and that still exist. */
  #orphans: readonly string[] = [];
  /** Files of failed edits: until the next edit succeeds, a manifest on disk may name them. */
  #doubtful: string[] = [];
  #isClosed = false;

  /**
   * Opens a tree: reads the manifest, but opens no table. Orphans stay until {@link tidy}.
   *
   * @throws CorruptionError for a damaged manifest, and for a file that is missing; StorageError for a later format
   */
  constructor(place: TreeOptions) {
    const { fs, directory, options, manifestEditBytesMax } = place;
    this.fs = fs;
    this.directory = directory;
    this.options = options;
    this.blocks = new BlockCache(options.cacheBytesMax);
    const { openTablesMax } = options;
    this.#manifest = new Manifest({
      fs,
      directory,
      ...(manifestEditBytesMax !== undefined && { editBytesMax: manifestEditBytesMax }),
      verify: (found) => verifyFilesExist(fs, directory, found),
    });
    try {
      this.#nextNumber = this.#checkFiles();
      const openReserve = (): File => fs.open(`${directory}/${this.#manifest.name}`, 'read');
      this.#tables = new TableCache({ fs, directory, blocks: this.blocks, openTablesMax, openReserve });
    } catch (error) {
      this.#manifest.close();
      throw error;
    }
    this.#open(this.state);
  }

  /** Whether the end of the manifest failed its checksum, and was dropped when the tree was opened. */
  get wasTorn(): boolean {
    return this.#manifest.wasTorn;
  }

  /** The durable state. */
  get state(): TreeState {
    return this.#manifest.state;
  }

  /** A table of the present state, or of one that is held. */
  table({ number }: TableMeta): Table {
    return this.#tables.get(number);
  }

  /**
   * Deletes orphans; the first write does so at the latest. Opening the tree does not: a manifest that was truncated exactly
   * after a record looks valid, and then the orphans are live tables. So the caller first checks that there is no gap between the
   * tree's checkpoint and the log.
   *
   * @throws StorageError when one cannot be removed
   */
  tidy(): void {
    if (this.#orphans.length === 0) return;
    // A failed attempt may have removed some.
    for (const path of this.#orphans) if (this.fs.exists(path)) this.fs.remove(path);
    this.fs.syncDirectory(this.directory);
    this.#orphans = [];
  }

  /**
   * Reserves `count` numbers for new files.
   *
   * @returns the first; the others follow it
   * @throws StorageError when an orphan cannot be removed
   */
  reserve(count: number): number {
    this.tidy();
    const first = this.#nextNumber;
    this.#nextNumber += count;
    return first;
  }

  /**
   * Applies an edit, durably. The files that it adds, and their directory, must be synced.
   *
   * @throws StorageError when it is unknown whether the edit is durable; the files of both states are kept until the next edit
   *   succeeds
   */
  commit(edit: Omit<TreeEdit, 'nextNumber'>): void {
    this.tidy();
    const before = this.state;
    this.#attempt(edit, () => this.#manifest.append({ ...edit, nextNumber: this.#nextNumber }));
    this.#follow(before);
  }

  /** Replaces the whole state. Otherwise like {@link commit}. */
  replace(state: Omit<TreeState, 'nextNumber'>): void {
    this.tidy();
    const before = this.state;
    const { checkpoint } = state;
    const edit = { added: [...allTables(state.levels)], ...(checkpoint !== undefined && { checkpoint }) };
    this.#attempt(edit, () => this.#manifest.replace({ ...state, nextNumber: this.#nextNumber }));
    this.#follow(before);
  }

  /** Keeps all files of the present state. @returns the argument for {@link release} */
  hold(): number {
    return this.#retention.hold();
  }

  /** Ends one {@link hold}. */
  release(epoch: number): void {
    this.#retention.release(epoch);
    // After closing, the next start removes them.
    if (!this.#isClosed) this.#retention.sweep();
  }

  /** Closes all files. */
  close(): void {
    this.#isClosed = true;
    this.#tables.close();
    this.#manifest.close();
  }

  #attempt(edit: Pick<TreeEdit, 'added' | 'checkpoint'>, write: () => void): void {
    try {
      write();
    } catch (error) {
      for (const { meta } of edit.added) this.#doubtful.push(tablePath(this.directory, meta.number));
      if (edit.checkpoint !== undefined)
        this.#doubtful.push(statePath(this.directory, edit.checkpoint.number));
      throw error;
    }
  }

  /** After the state has changed. */
  #follow(before: TreeState): void {
    const after = this.state;
    const live = pathsOf(this.directory, after);
    for (const path of this.#doubtful) if (!live.has(path)) removeQuietly(this.fs, path);
    this.#doubtful = [];
    const unused: Unused[] = [];
    for (const { number } of allMetas(before)) {
      if (live.has(tablePath(this.directory, number))) continue;
      unused.push({ since: this.#takeSince(number), remove: () => this.#removeTable(number) });
    }
    const old = before.checkpoint?.number;
    if (old !== undefined && old !== after.checkpoint?.number) {
      const remove = (): void => removeQuietly(this.fs, statePath(this.directory, old));
      unused.push({ since: this.#takeSince(old), remove });
    }
    this.#retention.retire(unused);
    this.#open(after);
    this.#retention.sweep();
  }

  #open(state: TreeState): void {
    const { epoch } = this.#retention;
    for (const meta of allMetas(state)) {
      if (this.#tables.has(meta.number)) continue;
      this.#tables.add(meta);
      this.#since.set(meta.number, epoch);
    }
    const { checkpoint } = state;
    if (checkpoint !== undefined && !this.#since.has(checkpoint.number))
      this.#since.set(checkpoint.number, epoch);
  }

  /** The epoch in which a file that is no longer used became part of the tree. */
  #takeSince(number: number): number {
    const since = defined(this.#since.get(number), 'epoch of a file');
    this.#since.delete(number);
    return since;
  }

  #removeTable(number: number): void {
    try {
      this.#tables.remove(number);
    } catch (error) {
      // It is closed, and the next start removes it.
      if (!(error instanceof StorageError)) throw error;
    }
  }

  /** Checks that all files belong to a tree, and finds orphans. @returns the lowest number that is free for new files */
  #checkFiles(): number {
    const { fs, directory, state } = this;
    const live = pathsOf(directory, state);
    const names = fs.list(directory).filter((name) => !name.startsWith('.'));
    const present = new Set(names.map((name) => `${directory}/${name}`));
    const arrivals = findArrivals(fs, directory, state);
    const headers = [CURRENT, this.#manifest.name, ...arrivals.map(({ name }) => name)];
    const named = new Set([
      ...live,
      ...headers.map((name) => `${directory}/${name}`),
      ...arrivals.flatMap((arrival) => arrivalPaths(directory, arrival)),
    ]);
    const foreign = names.find((name) => !named.has(`${directory}/${name}`) && !isTreeFile(name));
    if (foreign !== undefined)
      throw new StorageError(
        `Cannot open tree "${directory}": "${foreign}" does not belong there; move it away`,
      );
    this.#orphans = [...present].filter((path) => !named.has(path));
    return Math.max(state.nextNumber, ...arrivals.map(({ nextNumber }) => nextNumber));
  }
}

function* allMetas(state: TreeState): IterableIterator<TableMeta> {
  for (const { meta } of allTables(state.levels)) yield meta;
}

function pathsOf(directory: string, state: TreeState): ReadonlySet<string> {
  const paths = new Set<string>();
  for (const { number } of allMetas(state)) paths.add(tablePath(directory, number));
  if (state.checkpoint !== undefined) paths.add(statePath(directory, state.checkpoint.number));
  return paths;
}

/** A file is deleted only after the edit that drops it is durable. So if a file is missing, a torn tail was no interrupted write. */
function verifyFilesExist(fs: FileSystem, directory: string, { state, isTorn }: Found): void {
  const present = new Set(fs.list(directory).map((name) => `${directory}/${name}`));
  for (const path of pathsOf(directory, state)) {
    if (present.has(path)) continue;
    const message = `Cannot open "${path}": it is missing`;
    if (isTorn) throw new DiskDamageError(`${message}, and the end of the manifest is damaged`);
    throw new CorruptionError(message);
  }
}
