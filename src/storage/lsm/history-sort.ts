/**
 * Sorts the history of a tree, which may be larger than memory, with an external merge sort. Sorted runs are written to temporary
 * tables, and are merged when they are read. In those tables each key is prefixed with its revision and sub-revision, so that key order
 * is revision order. The manifest does not list these tables, so after a crash the next start removes them.
 */
import { defined } from '../../lib/assert.ts';
import { CorruptionError, OxideError, StorageError } from '../../lib/errors.ts';
import { sortInSteps } from '../../lib/sort-in-steps.ts';
import { readFreeBytes, removeQuietly } from '../files.ts';
import { CompactionFilter } from '../history.ts';
import { type Version, type History, compareRevisions } from '../version-engine.ts';
import { mergeRuns } from './merge.ts';
import { type Run, getTablePath } from './table-format.ts';
import { writeTables } from './table-writer.ts';
import { Table } from './table.ts';
import type { Tree } from './tree.ts';

/** The size of a run, as a fraction of the memtable size. The last run stays in memory, so that a small store needs no files. */
const RUN_SIZE_RATIO = 1 / 4;
/** The approximate memory that a version takes, excluding its key and value. */
const VERSION_OVERHEAD_BYTES = 256;
/** Examining this many versions takes about a millisecond. */
const VERSIONS_PER_STEP = 1024;
/** Runs are read sequentially, so their blocks can be large, which keeps the index small. */
const BLOCK_BYTES = 64 * 1024;
/** The temporary tables must leave this fraction of the free disk space for other writes. */
const RESERVED_SPACE_RATIO = 1 / 8;
/** The length of the key prefix, which consists of the revision (eight bytes) and the sub-revision (four bytes). */
const PREFIX_LENGTH = 12;

/**
 * Sorts the history up to and including `upToRevision` by revision. It omits the versions that a compaction to
 * `compactedRevision` would drop.
 *
 * @param run all versions of the tree; this function closes the run
 */
export function* sortHistoryExternally(
  tree: Tree,
  run: Run,
  { compactedRevision, upToRevision }: { readonly compactedRevision: number; readonly upToRevision: number },
): Generator<undefined, History> {
  const runBytesMax = RUN_SIZE_RATIO * tree.options.memtableBytesMax;
  const filter = new CompactionFilter(compactedRevision);
  const tables: Table[] = [];
  const close = (): void => {
    for (const table of tables.splice(0)) {
      table.close();
      removeQuietly(tree.fs, getTablePath(tree.directory, table.meta.fileNumber));
    }
  };
  let isDone = false;
  try {
    let keptVersions: Version[] = [];
    let bytes = 0;
    let visitedCount = 0;
    for (const version of run) {
      visitedCount += 1;
      if (visitedCount % VERSIONS_PER_STEP === 0) yield undefined;
      if (version.revision > upToRevision || !filter.shouldKeep(version)) continue;
      keptVersions.push(version);
      bytes += estimateBytes(version);
      if (bytes < runBytesMax) continue;
      tables.push(yield* writeTemporaryTable(tree, yield* sortInSteps(keptVersions, compareRevisions)));
      keptVersions = [];
      bytes = 0;
    }
    const lastRun = yield* sortInSteps(keptVersions, compareRevisions);
    isDone = true;
    const versions = (): Run =>
      stripRevisionPrefix(mergeRuns([...tables.map((table) => table.scanUncached()), addRevisionPrefix(lastRun)]));
    return { keyCount: filter.keyCount, versions, close };
  } finally {
    if (!isDone) close();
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
 * Reverses {@link addRevisionPrefix}. Damage to these temporary tables does not affect the store, so it is reported as an
 * `unavailable` error, which does not stop the node.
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
  for (const word of [revisionHighWord, revision, subRevision])
    prefix += String.fromCharCode((word >>> 24) & 0xff, (word >>> 16) & 0xff, (word >>> 8) & 0xff, word & 0xff);
  return prefix;
}
