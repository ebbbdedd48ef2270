/**
 * Sorts the history of a tree, which may be larger than memory, with an external merge sort. Sorted runs are written to
 * temporary tables, and are merged when they are read. In those tables each key is prefixed with its revision and
 * sub-revision, so that key order is revision order. The manifest does not list these tables, so after a crash the next
 * start removes them. If the disk has no room for them, the tree is instead read several times, which is slower.
 */

import { defined } from '../../lib/assert.ts';
import { CorruptionError, OxideError, StorageError } from '../../lib/errors.ts';
import { sortInSteps } from '../../lib/sort-in-steps.ts';
import { readFreeBytes, removeQuietly } from '../files.ts';
import { CompactionFilter } from '../history.ts';
import { type Version, type History, PAUSE, compareRevisions } from '../version-engine.ts';
import { sumTableBytes } from './levels.ts';
import { mergeRuns } from './merge.ts';
import { type Run, getTablePath } from './table-format.ts';
import { writeTables } from './table-writer.ts';
import { Table } from './table.ts';
import type { Tree } from './tree.ts';

/**
 * The size of a run, as a fraction of the memtable size. The last run stays in memory, so that a small store needs no
 * files.
 */
const RUN_SIZE_RATIO = 1 / 4;
/** The approximate memory that a version takes, excluding its key and value. */
const VERSION_OVERHEAD_BYTES = 256;
/** Examining this much memory takes about a millisecond. */
const BYTES_PER_STEP = 1024 * VERSION_OVERHEAD_BYTES;
/** Runs are read sequentially, so their blocks can be large, which keeps the index small. */
const BLOCK_BYTES = 64 * 1024;
/** The temporary tables must leave this fraction of the free disk space for other writes. */
const RESERVED_SPACE_RATIO = 1 / 8;
/** The length of the key prefix, which consists of the revision (eight bytes) and the sub-revision (four bytes). */
const PREFIX_LENGTH = 12;

interface HistorySource {
  /** Opens the tree as it was at the beginning. The run may omit versions below `fromRevision`. */
  readonly openRun: (fromRevision: number) => Run;
  /** An endless run that keeps the files of that tree. It ends if the engine closes or installs a snapshot. */
  readonly pin: Run;
  readonly compactedRevision: number;
  readonly upToRevision: number;
}

/**
 * Sorts the history up to and including `upToRevision` by revision. It omits the versions that a compaction to
 * `compactedRevision` would drop.
 */
export function* sortHistory(tree: Tree, source: HistorySource): Generator<undefined, History> {
  const { memtableBytesMax } = tree.options;
  const runBytesMax = RUN_SIZE_RATIO * memtableBytesMax;
  const neededBytes = sumTableBytes(tree.state.levels.flat()) + memtableBytesMax;
  const hasRoom = neededBytes < readFreeBytes(tree.fs, tree.directory) * (1 - 2 * RESERVED_SPACE_RATIO);

  const filter = new CompactionFilter(source.compactedRevision);
  const tables: Table[] = [];
  const close = (): void => {
    source.pin.return?.();
    for (const table of tables.splice(0)) {
      table.close();
      removeQuietly(tree.fs, getTablePath(tree.directory, table.meta.fileNumber));
    }
  };

  let isDone = false;
  try {
    // Each full run is sorted and written to a temporary table. Without room for those, this pass only counts keys.
    let keptVersions: Version[] = [];
    let bytes = 0;
    for (const version of readKept(source, filter, 0)) {
      if (version === PAUSE) yield undefined;
      if (version === PAUSE || !hasRoom) continue;
      keptVersions.push(version);
      bytes += estimateBytes(version);
      if (bytes < runBytesMax) continue;

      const sortedRun = yield* sortInSteps(keptVersions, compareRevisions);
      tables.push(yield* writeTemporaryTable(tree, sortedRun));
      keptVersions = [];
      bytes = 0;
    }

    const lastRun = yield* sortInSteps(keptVersions, compareRevisions);
    isDone = true;
    if (!hasRoom) return { keyCount: filter.keyCount, versions: () => readInPasses(source, memtableBytesMax), close };

    source.pin.return?.();
    const versions = (): Run =>
      stripRevisionPrefix(mergeRuns([...tables.map((table) => table.scanUncached()), addRevisionPrefix(lastRun)]));
    return { keyCount: filter.keyCount, versions, close };
  } finally {
    if (!isDone) close();
  }
}

function* readKept({ openRun, pin, upToRevision }: HistorySource, filter: CompactionFilter, fromRevision: number): Run {
  let bytes = 0;
  for (const version of pin.next().done === true ? [] : openRun(fromRevision)) {
    bytes = (bytes % BYTES_PER_STEP) + estimateBytes(version);
    if (bytes >= BYTES_PER_STEP) yield PAUSE;
    if (version.revision <= upToRevision && filter.shouldKeep(version)) yield version;
  }
}

/**
 * Yields the history in revision order without files. Each pass selects the earliest remaining versions that fit into
 * `bytesMax`.
 */
function* readInPasses(source: HistorySource, bytesMax: number): Run {
  for (let after: Version | undefined = PAUSE; after !== undefined;) {
    let kept: Version[] = [];
    let bytes = 0;
    let last: Version | undefined;
    for (const version of readKept(source, new CompactionFilter(source.compactedRevision), after.revision)) {
      if (version === PAUSE) yield PAUSE;
      if (compareRevisions(version, after) <= 0) continue;
      if (last !== undefined && compareRevisions(version, last) > 0) continue;
      kept.push(version);
      bytes += estimateBytes(version);
      if (bytes < bytesMax) continue;

      // The memory is used up, so the newest quarter is left to a later pass.
      kept = kept.toSorted(compareRevisions).slice(0, Math.max(1, kept.length * 0.75));
      bytes = kept.reduce((sum, each) => sum + estimateBytes(each), 0);
      last = kept.at(-1);
    }

    const isPinLost = source.pin.next().done === true;
    if (isPinLost) throw new OxideError('unavailable', 'The store was replaced: try again');
    yield* kept.toSorted(compareRevisions);
    after = last;
  }
}

function* writeTemporaryTable(tree: Tree, versions: readonly Version[]): Generator<undefined, Table> {
  const { fs, directory, blockCache } = tree;
  const number = tree.reserveFileNumbers(1);
  const [meta] = yield* writeTables(fs, addRevisionPrefix(versions), {
    directory,
    firstNumber: number,
    lastNumber: number,
    tableBytesMax: Infinity,
    blockBytes: BLOCK_BYTES,
    bloomBitsPerKey: 0,
    freeBytesMin: readFreeBytes(fs, directory) * RESERVED_SPACE_RATIO,
    isTemporary: true,
  });
  return new Table({ fs, directory, meta: defined(meta, 'the table written for a sorted run'), cache: blockCache });
}

function estimateBytes({ key, value }: Version): number {
  return VERSION_OVERHEAD_BYTES + key.length + value.length;
}

function* addRevisionPrefix(versions: Iterable<Version>): Run {
  for (const version of versions) yield { ...version, key: encodeRevisionPrefix(version) + version.key };
}

/**
 * Reverses {@link addRevisionPrefix}. Damage to these temporary tables does not affect the store, so it is reported as
 * an `unavailable` error, which does not stop the node.
 */
function* stripRevisionPrefix(run: Run): Run {
  try {
    for (const version of run) yield { ...version, key: version.key.slice(PREFIX_LENGTH) };
  } catch (error) {
    if (!(error instanceof CorruptionError || error instanceof StorageError)) throw error;
    throw new OxideError('unavailable', `Cannot read the sorted history: ${error.message}`);
  }
}

function encodeRevisionPrefix({ revision, subRevision }: Version): string {
  const revisionHighWord = Math.floor(revision / 2 ** 32);
  let prefix = '';
  for (const word of [revisionHighWord, revision, subRevision]) {
    prefix += String.fromCharCode((word >>> 24) & 0xff, (word >>> 16) & 0xff, (word >>> 8) & 0xff, word & 0xff);
  }
  return prefix;
}
