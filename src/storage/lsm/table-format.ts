/**
 * The shared types of the tree. Tables are immutable sorted files of versions: `table-writer.ts` writes them and
 * describes their format, and `table.ts` reads them.
 */

import { type Codec, type Schema, createCodec, custom, latin1, natural, struct } from '../../lib/codec/schema.ts';
import type { ExhaustedResource } from '../../lib/errors.ts';
import { type Version, compareVersions, isTombstone } from '../version-engine.ts';

/** The metadata of a table, which is enough to select tables for a read or a compaction without opening them. */
export interface TableMeta {
  /** The number in the file name, as in `000123.sst`. A tree never reuses a number. */
  readonly fileNumber: number;
  readonly bytes: number;
  /** The CRC-32 of the whole file, which a receiving peer verifies. */
  readonly crc32: number;
  readonly firstKey: string;
  readonly lastKey: string;
  readonly revisionMin: number;
  readonly revisionMax: number;
  readonly versionCount: number;
  /**
   * The number of versions that a compaction may eventually drop: tombstones, and versions with a newer one in this
   * table.
   */
  readonly obsoleteCount: number;
}

/** The metadata that is stored in the table's own properties block. */
export type TableProperties = Omit<TableMeta, 'fileNumber' | 'bytes' | 'crc32'> & { readonly blockCount: number };

const KEY_SCHEMA: Schema<string> = custom(latin1, {
  bytesMin: 1,
  write(writer, value) {
    writer.natural(value.length);
    writer.latin1WithoutLength(value);
  },
  read: (reader) => reader.latin1WithoutLength(reader.natural(0, Number.MAX_SAFE_INTEGER)),
});
export const PROPERTIES_CODEC: Codec<TableProperties> = createCodec(
  'properties',
  struct({
    blockCount: natural(),
    versionCount: natural(),
    obsoleteCount: natural(),
    revisionMin: natural(),
    revisionMax: natural(),
    firstKey: KEY_SCHEMA,
    lastKey: KEY_SCHEMA,
  }),
);

/** Computes the properties of a table from its versions, for writing and for verifying it. */
export class PropertiesCollector {
  #firstVersion: Version | undefined;
  #lastVersion: Version | undefined;
  #versionCount = 0;
  #obsoleteCount = 0;
  #revisionMin = Number.MAX_SAFE_INTEGER;
  #revisionMax = 0;

  get lastVersion(): Version | undefined {
    return this.#lastVersion;
  }

  /** Adds the next version. Returns false if the version is out of order. */
  add(version: Version): boolean {
    const last = this.#lastVersion;
    if (last !== undefined && compareVersions(last, version) >= 0) return false;

    if (last?.key === version.key || isTombstone(version)) this.#obsoleteCount++;
    this.#firstVersion ??= version;
    this.#lastVersion = version;
    this.#versionCount++;
    if (version.revision < this.#revisionMin) this.#revisionMin = version.revision;
    if (version.revision > this.#revisionMax) this.#revisionMax = version.revision;
    return true;
  }

  getProperties(): Omit<TableProperties, 'blockCount'> {
    return {
      firstKey: this.#firstVersion?.key ?? '',
      lastKey: this.#lastVersion?.key ?? '',
      revisionMin: this.#revisionMin,
      revisionMax: this.#revisionMax,
      versionCount: this.#versionCount,
      obsoleteCount: this.#obsoleteCount,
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
  /** A compaction is due when level 0 has this many tables. */
  readonly level0CompactionTrigger: number;
  /** Writes are rejected when level 0 has this many tables. */
  readonly level0TablesMax: number;
  /**
   * The size limit of level 1. Each deeper level may hold `levelSizeMultiplier` times as much as the level above it.
   */
  readonly level1Bytes: number;
  readonly levelSizeMultiplier: number;
  readonly openTablesMax: number;
}

/** These defaults suit a server with a few hundred megabytes of memory to spare. */
export const DEFAULT_LSM_OPTIONS: LsmOptions = {
  memtableBytesMax: 32 * 2 ** 20,
  tableBytesMax: 8 * 2 ** 20,
  blockBytes: 4 * 1024,
  bloomBitsPerKey: 10,
  cacheBytesMax: 64 * 2 ** 20,
  level0CompactionTrigger: 4,
  level0TablesMax: 16,
  level1Bytes: 64 * 2 ** 20,
  levelSizeMultiplier: 10,
  openTablesMax: 1000,
};

/** The demo's memtable fills in about 7 s at 20 writes a second, so that flushes and compactions can be watched. */
export const DEMO_MEMTABLE_BYTES: number = 48 * 1024;

/** The maximum number of levels, including level 0. */
export const LEVELS_MAX = 7;

/** Describes a merge of tables into a deeper level. It is plain data, so that it can be sent to another thread. */
export interface CompactionJob {
  readonly directory: string;
  /** Of two input tables that overlap, the newer one comes first. */
  readonly inputs: readonly TableMeta[];
  /**
   * The range of file numbers that is reserved for the output tables. The range has more numbers than the job can use.
   */
  readonly firstNumber: number;
  readonly lastNumber: number;
  /** The compacted revision. History before this revision may be dropped (see `VersionEngine.compact`). */
  readonly compactedRevision: number;
  /**
   * Whether no deeper level has any of these keys, so that tombstones at or below `compactedRevision` may be dropped.
   */
  readonly isDeepest: boolean;
  /**
   * When free space drops below this limit, the job fails as if the disk were full, to leave space for other writes.
   */
  readonly freeBytesMin: number;
  readonly options: LsmOptions;
}

/** The result of a job. Its files are durable, but are orphans until the manifest lists them. */
export type CompactionResult =
  | { readonly kind: 'done'; readonly outputs: readonly TableMeta[] }
  /**
   * An input table has a wrong checksum (`damaged`), or a valid checksum but invalid content (`corrupt`). `message`
   * names the file and the offset.
   */
  | { readonly kind: 'damaged' | 'corrupt'; readonly tableNumber: number; readonly message: string }
  /** The disk failed. If `exhaustedResource` is set, the job may be retried. */
  | {
      readonly kind: 'failed';
      readonly exhaustedResource: ExhaustedResource | undefined;
      readonly message: string;
    };

/** Runs compactions on another thread, one at a time. It calls `onDone` once, asynchronously, on the calling thread. */
export interface Compactor {
  /** The result is undefined if the thread could not start or has failed. The caller must then run the job itself. */
  run(job: CompactionJob, onDone: (result: CompactionResult | undefined) => void): void;
}
