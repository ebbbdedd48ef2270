/**
 * Reports the contents of a node's data directory, file by file, without a lock and without changing a byte. It works while a node runs
 * on the directory; then only data that were durable before are certain to be in the report.
 */
import type { Config } from '../../raft/membership.ts';
import { decodeConfig, describeConfig } from '../../raft/membership.ts';
import { readIdentity } from '../../storage/data-directory.ts';
import { fileBytes } from '../../storage/files.ts';
import type { FileSystem } from '../../storage/fs.ts';
import { NodeFileSystem } from '../../storage/fs.ts';
import { SEALED_FORMAT, readSealedJson } from '../../storage/sealed-json.ts';
import { BOOK } from '../../node/peer-store.ts';
import { notedContradiction } from '../../node/corruption-alarm.ts';
import { notedDamage } from '../../node/state-loss.ts';
import { Findings } from './findings.ts';
import { type LogContents, inspectLog } from './inspect-log.ts';
import { type SnapshotContents, inspectSnapshots } from './inspect-snapshots.ts';
import { type TreeContents, inspectTree } from './inspect-tree.ts';
import type { MembersReport, NodeReport, ReadProgress } from './report.ts';

export interface InspectOptions {
  /** Default: the disks of this machine. Never written to. */
  readonly fs?: FileSystem;
  readonly path: string;
  /** Reads and checks every byte. Otherwise checks only the log, the small files, and the metadata of the other files. */
  readonly verify: boolean;
}

/** The data directories at `path`: `path` itself if it belongs to a node, or one for each node if it belongs to a cluster. */
export function nodeDirectories(path: string, fs: FileSystem = new NodeFileSystem()): readonly string[] {
  if (fs.exists(`${path}/node.json`)) return [path];
  if (!fs.exists(`${path}/cluster.json`)) return [];
  const ids = fs.list(path).flatMap((name) => {
    const id = /^node-([1-9]\d{0,5})$/.exec(name)?.[1];
    return id === undefined ? [] : [Number(id)];
  });
  return ids.toSorted((a, b) => a - b).map((id) => `${path}/node-${id}`);
}

/** The approximate number of bytes that {@link inspect} will read; 0 for a directory that cannot be listed. */
export function bytesToRead(options: InspectOptions): number {
  const { fs = new NodeFileSystem(), path, verify } = options;
  const folders = verify ? ['wal', 'snapshots', 'lsm'] : ['wal'];
  return folders.reduce((sum, folder) => sum + sizesIn(fs, `${path}/${folder}`).bytes, 0);
}

/** Inspects a directory with a `node.json`. Problems are in the report, and never thrown. */
export function* inspect(options: InspectOptions): Generator<ReadProgress, NodeReport> {
  const { fs = new NodeFileSystem(), path, verify } = options;
  const findings = new Findings();
  const identity = findings.attempt('node.json', () => readIdentity(fs, path));
  // The log of a witness, or of a later format, has records that this version would mistake for damage.
  const isForeign = findings.list.some(({ kind }) => kind === 'unreadable');
  const peers = findings.attempt('peers.json', () =>
    fs.exists(`${path}/peers.json`) ? readSealedJson(fs, `${path}/peers.json`, BOOK) : undefined,
  );
  const damage = findings.attempt('damage.json', () => notedDamage(fs, path));
  if (damage !== undefined)
    findings.add('damage.json', 'damaged', `the next start sets the data aside: ${damage}`);
  const contradiction = findings.attempt('contradiction.json', () => notedContradiction(fs, path));
  if (contradiction !== undefined)
    findings.add(
      'contradiction.json',
      'damaged',
      `the node refuses to start with this directory: ${contradiction}`,
    );
  const log = yield* inspectLog(fs, path, isForeign ? new Findings() : findings);
  const hasTree = fs.exists(`${path}/lsm`);
  const tree = hasTree ? yield* inspectTree(fs, path, { verify, findings }) : undefined;
  const snapshots = yield* inspectSnapshots(fs, path, { verify, findings });
  checkFit(log, newestIndex(tree, snapshots), findings);
  const sizes = ['.', 'wal', 'snapshots', 'lsm'].map((name) => sizesIn(fs, `${path}/${name}`));
  return {
    path,
    format: identity === undefined ? undefined : SEALED_FORMAT,
    identity,
    engine: identity?.engine,
    initialMembers: peers?.founders,
    members: membersOf(log, newestConfig(tree, snapshots)),
    log: log.report,
    snapshots: snapshots.reports,
    tree: tree?.report,
    leftovers: [...(tree?.leftovers ?? []), ...snapshots.leftovers],
    files: sizes.reduce((sum, { files }) => sum + files, 0),
    bytes: sizes.reduce((sum, { bytes }) => sum + bytes, 0),
    verified: verify,
    findings: findings.list,
  };
}

function newestIndex(tree: TreeContents | undefined, snapshots: SnapshotContents): number {
  return tree?.report.checkpoint?.index ?? snapshots.reports.at(-1)?.index ?? 0;
}

function newestConfig(
  tree: TreeContents | undefined,
  snapshots: SnapshotContents,
): { readonly index: number; readonly config: Config } | undefined {
  const config = tree?.config ?? snapshots.config;
  return config === undefined ? undefined : { index: newestIndex(tree, snapshots), config };
}

/** Checks that the log continues at the checkpoint: otherwise the node would not start. */
function checkFit(log: LogContents, checkpointIndex: number, findings: Findings): void {
  const { base, hard } = log.replay;
  if (base.index <= checkpointIndex || hard.term === 0 || findings.list.length > 0) return;
  const why = `the log begins after ${base.index}, but the newest snapshot ends at ${checkpointIndex}`;
  findings.add('wal', 'damaged', why);
}

/** The last configuration in the log, else that of the checkpoint. */
function membersOf(
  log: LogContents,
  checkpoint: { readonly index: number; readonly config: Config } | undefined,
): MembersReport | undefined {
  const entry = log.replay.entries.findLast(({ kind }) => kind === 'config');
  const config = entry === undefined ? undefined : decodeConfig(entry.payload);
  if (entry !== undefined && config !== undefined && entry.index > (checkpoint?.index ?? 0))
    return { index: entry.index, text: describeConfig(config) };
  return checkpoint === undefined
    ? undefined
    : { index: checkpoint.index, text: describeConfig(checkpoint.config) };
}

/** Ignores files that cannot be opened: they are reported where they are read. */
function sizesIn(fs: FileSystem, directory: string): { readonly files: number; readonly bytes: number } {
  const ignored = new Findings();
  let files = 0;
  let bytes = 0;
  if (!fs.exists(directory)) return { files, bytes };
  for (const name of ignored.attempt(directory, () => fs.list(directory)) ?? []) {
    const size = ignored.attempt(name, () => fileBytes(fs, `${directory}/${name}`));
    if (size === undefined) continue;
    files += 1;
    bytes += size;
  }
  return { files, bytes };
}
