/**
 * The corruption alarm records on disk that the committed entries or the state of this node contradict those of other
 * replicas. After a restart, the log alone may not show the contradiction, and a node that had elected itself would
 * again act as leader on its own until a peer connects. So the node does not open the directory until an operator has
 * decided whose data to keep. The node keeps its files even if a majority contradicts it, because the majority may be
 * wrong.
 *
 * The alarm is the file `corruption-alarm.json`, which holds the reason.
 */

import { CorruptionAlarmError, KEEP_DIRECTORY_ADVICE } from '../../lib/errors.ts';
import { expectFields, expectText } from '../../lib/validate.ts';
import { readChecksummedJson, writeChecksummedJson } from '../../storage/checksummed-json.ts';
import type { FileSystem } from '../../storage/fs.ts';

const ALARM_FILE = 'corruption-alarm.json';

/**
 * Records the alarm durably.
 *
 * @throws StorageError
 */
export function writeCorruptionAlarm(fs: FileSystem, directory: string, reason: string): void {
  writeChecksummedJson(fs, directory, ALARM_FILE, { reason });
}

/** Returns the reason of the recorded alarm, or undefined if there is none. */
export function readCorruptionAlarm(fs: FileSystem, directory: string): string | undefined {
  const path = `${directory}/${ALARM_FILE}`;
  return fs.exists(path) ? readChecksummedJson(fs, path, expectFields({ reason: expectText() })).reason : undefined;
}

/** @throws CorruptionAlarmError if an alarm is recorded; the message names the remedy */
export function checkCorruptionAlarm(fs: FileSystem, directory: string): void {
  const reason = readCorruptionAlarm(fs, directory);
  if (reason === undefined) return;

  const problem = `Cannot open "${directory}", whose data contradict those of other nodes: ${reason}`;
  const keepOthersAdvice =
    'To keep the data of the other nodes, save the keys that only this node has ' +
    `("oxide-kv inspect DIR --keys ''" shows them), remove this node from the cluster, ` +
    `and add it again on an empty directory. ${KEEP_DIRECTORY_ADVICE}`;
  const keepOwnAdvice = `To keep the data of this node, stop the other nodes, keep their directories, and delete "${directory}/${ALARM_FILE}"`;
  throw new CorruptionAlarmError(`${problem}. ${keepOthersAdvice}. ${keepOwnAdvice}`);
}
