/**
 * Repairs a node from its peers after a table, a snapshot or the manifest fails its checksum (DiskDamageError). Both
 * the data and the log are quarantined, since the log alone is incomplete. The node restarts with only its term, its
 * vote, and the last index of its log. It abstains from elections until a leader has restored the log up to that index,
 * as after damage to the log (node/log/log-damage.ts). The data arrive in a snapshot (Alagappan et al., "Protocol-Aware
 * Recovery for Consensus-Based Storage", FAST 2018).
 *
 * The only voter of a cluster stops instead, because no peer is certain to have its data.
 *
 * ```text
 * damage.json     describes the damage, and exists until all files are quarantined
 * damaged-data/   the data files that were quarantined most recently
 * damaged/        the quarantined log, see node/log/log-damage.ts
 * only-voter      an empty file that forbids any quarantine, see `Replica.recordOnlyVoter`
 * ```
 */

import { expectFields, expectText } from '../../lib/validate.ts';
import { readChecksummedJson, writeChecksummedJson } from '../../storage/checksummed-json.ts';
import type { FileSystem } from '../../storage/fs.ts';
import { type LogOptions, quarantineLog } from '../log/log-damage.ts';

const DAMAGE_FILE = 'damage.json';
export const ONLY_VOTER_FILE = 'only-voter';
const QUARANTINE_DIRECTORY = 'damaged-data';
/** The directories of the engines, see storage/open-store.ts. */
const ENGINE_DIRECTORIES = ['snapshots', 'lsm'] as const;

/** Returns the description of the recorded damage, or undefined if none is recorded. */
export function readRecordedDamage(fs: FileSystem, directory: string): string | undefined {
  const path = `${directory}/${DAMAGE_FILE}`;
  if (!fs.exists(path)) return undefined;
  return readChecksummedJson(fs, path, expectFields({ reason: expectText() })).reason;
}

/** Records damage durably, so that the next start quarantines the data. */
export function recordDamage(fs: FileSystem, directory: string, reason: string): void {
  if (fs.exists(`${directory}/${DAMAGE_FILE}`)) return;
  removeQuarantinedData(fs, directory);
  writeChecksummedJson(fs, directory, DAMAGE_FILE, { reason });
}

/** Deletes the data files that were quarantined, and returns their number. */
export function removeQuarantinedData(fs: FileSystem, directory: string): number {
  const quarantinePath = `${directory}/${QUARANTINE_DIRECTORY}`;
  const names = fs.exists(quarantinePath) ? fs.list(quarantinePath) : [];
  for (const name of names) fs.remove(`${quarantinePath}/${name}`);
  return names.length;
}

/**
 * Quarantines the data and the log, if peers can restore them. After a crash, call this function again to finish.
 *
 * @returns whether the files were quarantined
 * @throws CorruptionError when the node's last vote and acknowledgement cannot be read from the log
 */
export function quarantineData(options: LogOptions, reason: string): boolean {
  const { fs, directory } = options;
  const isInProgress = readRecordedDamage(fs, directory) !== undefined;
  const onBegin = (): void => recordDamage(fs, directory, reason);
  const logOptions = isInProgress ? { ...options, canRestoreFromPeers: () => true } : options;
  const isLogQuarantined = quarantineLog(logOptions, onBegin);
  if (!isLogQuarantined) return false;

  const quarantinePath = `${directory}/${QUARANTINE_DIRECTORY}`;
  fs.makeDirectory(quarantinePath);
  fs.syncDirectory(directory);
  for (const enginePath of ENGINE_DIRECTORIES.map((name) => `${directory}/${name}`)) {
    if (!fs.exists(enginePath)) continue;
    for (const name of fs.list(enginePath)) fs.rename(`${enginePath}/${name}`, `${quarantinePath}/${name}`);
    fs.syncDirectory(quarantinePath);
    fs.syncDirectory(enginePath);
  }

  // The record of the damage goes last, so that a restart after a crash finishes the move.
  fs.remove(`${directory}/${DAMAGE_FILE}`);
  fs.syncDirectory(directory);
  return true;
}
