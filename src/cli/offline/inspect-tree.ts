/** Reads the LSM tree of a data directory without changing it: manifest, tables, checkpoint, and unreferenced files. */

import { parseSnapshotConfig } from '../../node/snapshot/checkpoints.ts';
import type { Config } from '../../raft/membership.ts';
import { readFileSize } from '../../storage/files.ts';
import type { FileSystem } from '../../storage/fs.ts';
import { BlockCache } from '../../storage/lsm/block-cache.ts';
import { isTreeFile, formatManifestName, getStatePath } from '../../storage/lsm/file-names.ts';
import { type LevelTable, iterateTables, sumTableBytes, computeKeyRange } from '../../storage/lsm/levels.ts';
import { CURRENT_FILE_NAME, readManifest } from '../../storage/lsm/manifest.ts';
import { readStateFile } from '../../storage/lsm/state-file.ts';
import { type TableMeta, getTablePath } from '../../storage/lsm/table-format.ts';
import { Table } from '../../storage/lsm/table.ts';
import type { TreeState } from '../../storage/lsm/tree-state.ts';
import type { Findings } from './findings.ts';
import { inspectSnapshot, type ReadOptions } from './inspect-snapshots.ts';
import { OverlayFileSystem } from './overlay.ts';
import type { LevelReport, ReadProgress, SnapshotReport, TreeReport } from './report.ts';

/** The report on the LSM tree, and the cluster configuration in the tree's checkpoint. */
interface TreeContents {
  readonly report: TreeReport;
  readonly config: Config | undefined;
  /** The files that the manifest does not refer to. */
  readonly leftovers: readonly string[];
}

/** Reads the tree in `directory`/lsm. Returns undefined if there is no tree, or if its manifest cannot be read. */
export function* inspectTree(
  fs: FileSystem,
  directory: string,
  options: ReadOptions,
): Generator<ReadProgress, TreeContents | undefined> {
  const { findings } = options;
  const root = `${directory}/lsm`;
  // `readManifest` deletes the files that an interrupted first start left behind. The overlay keeps those deletions off
  // the disk.
  const overlay = new OverlayFileSystem(fs);
  const foundManifest = findings.tryRead('lsm', () => readManifest({ fs: overlay, directory: root }));
  if (foundManifest === undefined) return undefined;

  const { state } = foundManifest;
  for (const { meta } of iterateTables(state.levels)) {
    yield* inspectTableFile(fs, root, meta, options);
  }
  const { checkpoint, config } = yield* inspectCheckpoint(fs, root, state, options);

  const manifest = formatManifestName(foundManifest.number);
  return {
    report: { manifest, compactedRevision: state.compactedRevision, checkpoint, levels: describeLevels(state) },
    config,
    leftovers: listLeftovers(fs, root, { state, manifest, findings }),
  };
}

/** Checks that a table exists and has the right size. With `verify`, it reads the whole table. */
function* inspectTableFile(
  fs: FileSystem,
  root: string,
  meta: TableMeta,
  { verify, findings }: ReadOptions,
): Generator<ReadProgress, void> {
  const path = getTablePath(root, meta.fileNumber);
  const name = `lsm${path.slice(root.length)}`;
  const exists = findings.tryRead(name, () => fs.exists(path));
  if (exists === undefined) return;
  if (!exists) {
    findings.add(name, 'damaged', 'it is missing');
    return;
  }

  if (verify) {
    findings.tryRead(name, () => {
      const table = new Table({ fs, directory: root, meta, cache: new BlockCache(0) });
      try {
        table.verify();
      } finally {
        table.close();
      }
    });
    yield { file: name, bytes: meta.bytes };
    return;
  }

  const size = findings.tryRead(name, () => readFileSize(fs, path));
  if (size !== undefined) checkSize(findings, name, size, meta.bytes);
}

function checkSize(findings: Findings, file: string, size: number, expected: number): void {
  if (size === expected) return;
  const reason = `it has ${size} bytes, expected ${expected}`;
  findings.add(file, 'damaged', `offset ${Math.min(size, expected)}: ${reason}`);
}

function* inspectCheckpoint(
  fs: FileSystem,
  root: string,
  { checkpoint }: TreeState,
  { verify, findings }: ReadOptions,
): Generator<ReadProgress, { readonly checkpoint: SnapshotReport | undefined; readonly config: Config | undefined }> {
  if (checkpoint === undefined) return { checkpoint: undefined, config: undefined };
  const path = getStatePath(root, checkpoint.fileNumber);
  const name = `lsm${path.slice(root.length)}`;
  const inspection = yield* inspectSnapshot(fs, path, { name, verify: false, findings });
  if (inspection === undefined) return { checkpoint: undefined, config: undefined };
  const config = findings.tryRead(name, () => parseSnapshotConfig(inspection.meta));
  checkSize(findings, name, inspection.report.bytes, checkpoint.bytes);
  if (verify) {
    findings.tryRead(name, () => readStateFile(fs, root, checkpoint));
    yield { file: name, bytes: inspection.report.bytes };
  }
  return { checkpoint: { ...inspection.report, verified: verify }, config };
}

function describeLevels({ levels }: TreeState): readonly LevelReport[] {
  return levels.flatMap((tables, level) => (tables.length === 0 ? [] : [describeLevel(level, tables)]));
}

function describeLevel(level: number, tables: readonly LevelTable[]): LevelReport {
  const metas = tables.map(({ meta }) => meta);
  const { firstKey, lastKey } = computeKeyRange(tables);
  return {
    level,
    tables: tables.length,
    bytes: sumTableBytes(tables),
    versions: metas.reduce((sum, { versionCount }) => sum + versionCount, 0),
    firstKey,
    lastKey,
    revisionMin: Math.min(...metas.map(({ revisionMin }) => revisionMin)),
    revisionMax: Math.max(...metas.map(({ revisionMax }) => revisionMax)),
  };
}

/**
 * Lists the files that the manifest does not refer to. The next start removes them, unless they belong to a partly
 * received checkpoint whose transfer can be resumed.
 */
function listLeftovers(
  fs: FileSystem,
  root: string,
  tree: { readonly state: TreeState; readonly manifest: string; readonly findings: Findings },
): readonly string[] {
  const { state, manifest, findings } = tree;
  const referencedFiles = new Set([CURRENT_FILE_NAME, manifest]);
  for (const { meta } of iterateTables(state.levels)) referencedFiles.add(getTablePath('', meta.fileNumber).slice(1));
  if (state.checkpoint !== undefined) referencedFiles.add(getStatePath('', state.checkpoint.fileNumber).slice(1));
  const leftovers: string[] = [];
  findings.tryRead('lsm', () => {
    for (const name of fs.list(root)) {
      if (name.startsWith('.') || referencedFiles.has(name)) continue;
      if (isTreeFile(name)) leftovers.push(`lsm/${name}`);
      else findings.add(`lsm/${name}`, 'unreadable', 'it does not belong there; move it away');
    }
  });
  return leftovers;
}
