/**
 * Reports the contents of a node's data directory, file by file, without taking a lock or changing a byte. It also
 * works while a node runs on the directory. In that case, only data that were already durable are certain to be in the
 * report.
 */

import { ClusterMetadata } from '../../cluster/directory/cluster-metadata.ts';
import { hasLossRecord } from '../../node/log/log-damage.ts';
import { COPIED_OVER_PROBLEM, PEERS_FILE_VALIDATOR } from '../../node/peers/peer-store.ts';
import { readRefusals } from '../../node/peers/refusal-file.ts';
import { readCorruptionAlarm } from '../../node/recovery/corruption-alarm.ts';
import { RESTORE_REMEDY } from '../../node/recovery/recovery.ts';
import { readRecordedDamage } from '../../node/recovery/state-loss.ts';
import { type Config, decodeConfig, describeConfig } from '../../raft/membership.ts';
import { JSON_FILE_FORMAT, readChecksummedJson } from '../../storage/checksummed-json.ts';
import { readIdentity } from '../../storage/data-directory.ts';
import { readFileSize } from '../../storage/files.ts';
import { type FileSystem, NodeFileSystem } from '../../storage/fs.ts';
import { Findings } from './findings.ts';
import { type LogContents, inspectLog } from './inspect-log.ts';
import { inspectSnapshots } from './inspect-snapshots.ts';
import { inspectTree } from './inspect-tree.ts';
import type { Finding, MembersReport, NodeReport, ReadProgress } from './report.ts';

interface InspectOptions {
  /** The file system, which is only read. The default is the real one. */
  readonly fs?: FileSystem;
  readonly path: string;
  /**
   * Whether to read and check every byte. Otherwise only the log, the small files and the metadata of the other files
   * are checked.
   */
  readonly verify: boolean;
}

/**
 * Lists the data directories at `path`: either `path` itself if it is a node's directory, or the directory of each node
 * if it is a cluster's.
 */
export function listNodeDirectories(path: string, fs: FileSystem = new NodeFileSystem()): readonly string[] {
  if (fs.exists(`${path}/node.json`)) return [path];
  if (!fs.exists(`${path}/cluster.json`)) return [];
  const ids = fs.list(path).flatMap((name) => {
    const id = /^node-([1-9]\d{0,5})$/.exec(name)?.[1];
    return id === undefined ? [] : [Number(id)];
  });
  return ids.toSorted((a, b) => a - b).map((id) => `${path}/node-${id}`);
}

/** Reads `cluster.json` in the directory of a cluster, without which `serve` starts no node, and looks for its nodes. */
export function inspectClusterFile(path: string): readonly Finding[] {
  const findings = new Findings();
  const ids = findings.tryRead('cluster.json', () => ClusterMetadata.listNodesWithoutFiles(new NodeFileSystem(), path));
  for (const id of ids ?? []) findings.add(`node-${id}`, 'damaged', 'its files are gone');
  return findings.list;
}

/** Estimates the number of bytes that {@link inspect} will read. A directory that cannot be listed counts as 0. */
export function estimateBytesToRead(options: InspectOptions): number {
  const { fs = new NodeFileSystem(), path, verify } = options;
  const folders = verify ? ['wal', 'snapshots', 'lsm'] : ['wal'];
  return folders.reduce((sum, folder) => sum + measureDirectory(fs, `${path}/${folder}`).bytes, 0);
}

/** Inspects the data directory of one node. Problems are listed in the report instead of being thrown. */
export function* inspect(options: InspectOptions): Generator<ReadProgress, NodeReport> {
  const { fs = new NodeFileSystem(), path, verify } = options;
  const findings = new Findings();
  const identity = findings.tryRead('node.json', () => readIdentity(fs, path));
  // An unreadable `node.json` may belong to another format. Findings in the log are then ignored, because unknown
  // records would look like damage.
  const isUnsupported = findings.list.some(({ kind }) => kind === 'unreadable');
  const peers = findings.tryRead('peers.json', () =>
    fs.exists(`${path}/peers.json`) ? readChecksummedJson(fs, `${path}/peers.json`, PEERS_FILE_VALIDATOR) : undefined,
  );
  const isCopiedOver =
    identity?.restoreId !== undefined && peers !== undefined && peers.restoreId !== identity.restoreId;
  if (isCopiedOver) findings.add('peers.json', 'damaged', COPIED_OVER_PROBLEM);
  findings.tryRead('refusals.json', () => readRefusals(fs, path));

  const damage = findings.tryRead('damage.json', () => readRecordedDamage(fs, path));
  if (damage !== undefined) {
    findings.add('damage.json', 'damaged', `the node will move the damaged data aside when it next starts: ${damage}`);
  }
  const corruptionAlarm = findings.tryRead('corruption-alarm.json', () => readCorruptionAlarm(fs, path));
  if (corruptionAlarm !== undefined) {
    findings.add(
      'corruption-alarm.json',
      'damaged',
      `the node refuses to start with this directory: ${corruptionAlarm}`,
    );
  }

  const log = yield* inspectLog(fs, path, isUnsupported ? new Findings() : findings);
  const hasTree = fs.exists(`${path}/lsm`);
  const tree = hasTree ? yield* inspectTree(fs, path, { verify, findings }) : undefined;
  const snapshots = yield* inspectSnapshots(fs, path, { verify, findings });
  const checkpointIndex = tree?.report.checkpoint?.index ?? snapshots.reports.at(-1)?.index ?? 0;
  checkNoGap(log, checkpointIndex, findings);
  const isBeingCreated = log.report.hardState === undefined && checkpointIndex === 0 && fs.list(path).length > 0;
  if (!isBeingCreated && !fs.exists(`${path}/node.json`)) findings.add('node.json', 'damaged', 'it is missing');

  const lacksRestoredData = identity?.restoreId !== undefined && checkpointIndex === 0 && !hasLossRecord(fs, path);
  if (lacksRestoredData && findings.list.length === 0) {
    const folder = identity.engine === 'lsm' ? 'lsm' : 'snapshots';
    findings.add(folder, 'damaged', `the directory was restored from a backup, but has no snapshot; ${RESTORE_REMEDY}`);
  }

  const sizes = ['.', 'wal', 'snapshots', 'lsm'].map((name) => measureDirectory(fs, `${path}/${name}`));
  return {
    path,
    format: identity === undefined ? undefined : JSON_FILE_FORMAT,
    identity,
    engine: identity?.engine,
    initialMembers: peers?.initialMembers,
    members: findMembers(log, tree?.config ?? snapshots.config, checkpointIndex),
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

/** Checks that there is no gap between the checkpoint and the log, which would keep the node from starting. */
function checkNoGap(log: LogContents, checkpointIndex: number, findings: Findings): void {
  const { base, hardState } = log.replay;
  if (base.index <= checkpointIndex || hardState.term === 0 || findings.list.length > 0) return;
  const reason = `the log begins after ${base.index}, but the newest snapshot ends at ${checkpointIndex}`;
  findings.add('wal', 'damaged', reason);
}

/** Returns the last configuration in the log, or that of the checkpoint if the log has no newer one. */
function findMembers(
  log: LogContents,
  checkpointConfig: Config | undefined,
  checkpointIndex: number,
): MembersReport | undefined {
  const entry = log.replay.entries.findLast(({ kind }) => kind === 'config');
  const config = entry === undefined ? undefined : decodeConfig(entry.payload);
  const isEntryNewest = entry !== undefined && (checkpointConfig === undefined || entry.index > checkpointIndex);
  if (isEntryNewest && config !== undefined) {
    return { index: entry.index, text: describeConfig(config) };
  }
  return checkpointConfig && { index: checkpointIndex, text: describeConfig(checkpointConfig) };
}

/**
 * Counts the files and bytes in a directory. Files that cannot be opened are skipped, because they are reported when
 * they are inspected.
 */
function measureDirectory(fs: FileSystem, directory: string): { readonly files: number; readonly bytes: number } {
  const ignoredFindings = new Findings();
  let files = 0;
  let bytes = 0;
  if (!fs.exists(directory)) return { files, bytes };
  for (const name of ignoredFindings.tryRead(directory, () => fs.list(directory)) ?? []) {
    const size = ignoredFindings.tryRead(name, () => readFileSize(fs, `${directory}/${name}`));
    if (size === undefined) continue;
    files += 1;
    bytes += size;
  }
  return { files, bytes };
}
