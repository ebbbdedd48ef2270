/**
 * The shared types of the tree. Tables are immutable sorted files of versions: `table-writer.ts` writes them and describes
 * their format, and `table.ts` reads them.
 */
import {
  type Codec,
  type Schema,
  createCodec,
  custom,
  latin1,
  natural,
  struct,
} from '../../lib/codec/schema.ts';
import type { ExhaustedResource } from '../../lib/errors.ts';
import { type Version, compareVersions, isTombstone } from '../version-engine.ts';

/** The description of a table in the manifest. It has enough information to choose tables without opening them. */
export interface TableMeta {
  /** The number in the file name, as in `000123.sst`. A tree never reuses a number. */
  readonly number: number;
  readonly bytes: number;
  /** The CRC-32 of the whole file, which a receiving peer verifies. */
  readonly crc32: number;
  /** The first and the last key. */
  readonly first: string;
  readonly last: string;
  readonly revisionMin: number;
  readonly revisionMax: number;
  readonly versions: number;
  /** The number of versions that a compaction may eventually drop: tombstones, and versions with a newer one in this table. */
  readonly obsolete: number;
}

/** The description of a table that is stored in the table's own properties block. */
export type Properties = Omit<TableMeta, 'number' | 'bytes' | 'crc32'> & { readonly blocks: number };

const key: Schema<string> = custom(latin1, {
  bytesMin: 1,
  write(writer, value) {
    writer.natural(value.length);
    writer.characters(value);
  },
  read: (reader) => reader.characters(reader.natural(0, Number.MAX_SAFE_INTEGER)),
});
export const PROPERTIES: Codec<Properties> = createCodec(
  'properties',
  struct({
    blocks: natural(),
    versions: natural(),
    obsolete: natural(),
    revisionMin: natural(),
    revisionMax: natural(),
    first: key,
    last: key,
  }),
);

/** Computes the properties of a table from its versions, for writing and for verifying it. */
export class PropertiesCollector {
  #first: Version | undefined;
  #last: Version | undefined;
  #versions = 0;
  #obsolete = 0;
  #revisionMin = Number.MAX_SAFE_INTEGER;
  #revisionMax = 0;

  get last(): Version | undefined {
    return this.#last;
  }

  /** Adds the next version. Returns false if the version is out of order. */
  add(version: Version): boolean {
    const last = this.#last;
    if (last !== undefined && compareVersions(last, version) >= 0) return false;
    if (last?.key === version.key || isTombstone(version)) this.#obsolete++;
    this.#first ??= version;
    this.#last = version;
    this.#versions++;
    if (version.revision < this.#revisionMin) this.#revisionMin = version.revision;
    if (version.revision > this.#revisionMax) this.#revisionMax = version.revision;
    return true;
  }

  properties(): Omit<Properties, 'blocks'> {
    return {
      first: this.#first?.key ?? '',
      last: this.#last?.key ?? '',
      revisionMin: this.#revisionMin,
      revisionMax: this.#revisionMax,
      versions: this.#versions,
      obsolete: this.#obsolete,
    };
  }
}

export function getTablePath(directory: string, number: number): string {
  return `${directory}/${String(number).padStart(6, '0')}.sst`;
}

/** A sorted run of versions. It is in key order, and the newest version of each key comes first. */
export type Run = IterableIterator<Version>;

export interface LsmOptions {
  /** A memtable is flushed when its estimated memory use reaches this size. */
  readonly memtableBytesMax: number;
  readonly tableBytesMax: number;
  readonly blockBytes: number;
  readonly bloomBitsPerKey: number;
  readonly cacheBytesMax: number;
  /** With `level0Tables` tables in level 0 a compaction is due. With `level0TablesMax` tables, writes are rejected. */
  readonly level0Tables: number;
  readonly level0TablesMax: number;
  /** The size limit of level 1. Each deeper level may hold `levelFactor` times as much as the level above it. */
  readonly level1Bytes: number;
  readonly levelFactor: number;
  readonly openTablesMax: number;
}

/** These defaults suit a server with a few hundred megabytes of memory to spare. */
export const LSM_OPTIONS: LsmOptions = {
  memtableBytesMax: 32 * 2 ** 20,
  tableBytesMax: 8 * 2 ** 20,
  blockBytes: 4 * 1024,
  bloomBitsPerKey: 10,
  cacheBytesMax: 64 * 2 ** 20,
  level0Tables: 4,
  level0TablesMax: 16,
  level1Bytes: 64 * 2 ** 20,
  levelFactor: 10,
  openTablesMax: 1000,
};

/** The highest number of levels, level 0 included. */
export const LEVELS_MAX = 7;

/** Describes a merge of tables into a deeper level. It is plain data, so that it can be sent to another thread. */
export interface CompactionJob {
  readonly directory: string;
  /** Where inputs overlap, the newest comes first. */
  readonly inputs: readonly TableMeta[];
  /** The range of file numbers reserved for the output. It is larger than the job can need. */
  readonly firstNumber: number;
  readonly lastNumber: number;
  /** History before this revision may be dropped (see `VersionEngine.compact`). */
  readonly horizon: number;
  /** Whether no deeper level has any of these keys, so that tombstones at or below the horizon may be dropped. */
  readonly isDeepest: boolean;
  /** The job fails as on a full disk when free space drops below this, to leave room for other writes. */
  readonly freeBytesMin: number;
  readonly options: LsmOptions;
}

/** The result of a job. Its files are durable, but orphans until a manifest names them. */
export type CompactionResult =
  | { readonly kind: 'done'; readonly outputs: readonly TableMeta[] }
  /** An input table is damaged. `message` names the file and the offset. */
  | { readonly kind: 'damaged' | 'corrupt'; readonly table: number; readonly message: string }
  /** The disk failed. If `shortage` is set, a resource was exhausted and the job may be retried. */
  | { readonly kind: 'failed'; readonly shortage: ExhaustedResource | undefined; readonly message: string };

/** Runs compactions on another thread, one at a time. It calls `done` once, later, on the calling thread. */
export interface Compactor {
  run(job: CompactionJob, done: (result: CompactionResult) => void): void;
}
