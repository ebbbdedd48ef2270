/**
 * Repairs a node with peers on which a table, a snapshot or the manifest fails its checksum (DiskDamageError). Both the data and
 * the log are set aside, since the log alone is incomplete. The node restarts with only its term, its vote, and the last index of
 * its log. It abstains from elections until a leader has restored the log up to that index, as after damage to the log
 * (log-damage.ts). The data arrive in a snapshot (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST
 * 2018).
 *
 *   damage.json     {why}: exists until all files are set aside
 *   damaged-data/   the data files of the most recent damage
 *   damaged/        the log, see log-damage.ts
 */
import { expectFields, expectText } from '../lib/validate.ts';
import type { FileSystem } from '../storage/fs.ts';
import { readSealedJson, writeSealedJson } from '../storage/sealed-json.ts';
import { type LogOptions, setLogAside } from './log-damage.ts';

const DAMAGE_FILE = 'damage.json';
const QUARANTINE_DIRECTORY = 'damaged-data';
/** The directories of the engines, see open-store.ts. */
const ENGINE_DIRECTORIES = ['snapshots', 'lsm'] as const;

/** Returns the description of the recorded damage, or undefined if none is recorded. */
export function readRecordedDamage(fs: FileSystem, directory: string): string | undefined {
  const path = `${directory}/${DAMAGE_FILE}`;
  if (!fs.exists(path)) return undefined;
  return readSealedJson(fs, path, expectFields({ why: expectText() })).why;
}

/** Records damage durably, so that the next start sets the data aside. */
export function recordDamage(fs: FileSystem, directory: string, why: string): void {
  const quarantinePath = `${directory}/${QUARANTINE_DIRECTORY}`;
  if (fs.exists(`${directory}/${DAMAGE_FILE}`)) return;
  if (fs.exists(quarantinePath))
    for (const name of fs.list(quarantinePath)) fs.remove(`${quarantinePath}/${name}`);
  writeSealedJson(fs, directory, DAMAGE_FILE, { why });
}

/**
 * Sets data and log aside, if peers can restore them (`log.mayLose`). If a crash interrupts it, call it again to finish.
 *
 * @returns whether the files were set aside
 * @throws CorruptionError when the node's last vote and acknowledgement cannot be read from the log
 */
export function setDataAside(log: LogOptions, why: string): boolean {
  const { fs, directory } = log;
  const isInProgress = readRecordedDamage(fs, directory) !== undefined;
  const begin = (): void => recordDamage(fs, directory, why);
  if (!setLogAside(isInProgress ? { ...log, mayLose: () => true } : log, begin)) return false;
  const quarantinePath = `${directory}/${QUARANTINE_DIRECTORY}`;
  fs.makeDirectory(quarantinePath);
  fs.syncDirectory(directory);
  for (const enginePath of ENGINE_DIRECTORIES.map((name) => `${directory}/${name}`)) {
    if (!fs.exists(enginePath)) continue;
    for (const name of fs.list(enginePath)) fs.rename(`${enginePath}/${name}`, `${quarantinePath}/${name}`);
    fs.syncDirectory(quarantinePath);
    fs.syncDirectory(enginePath);
  }
  fs.remove(`${directory}/${DAMAGE_FILE}`);
  fs.syncDirectory(directory);
  return true;
}
