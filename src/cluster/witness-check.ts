/**
 * Rejects the data directory of a cluster with a witness. A witness is a voter without data, which the on-disk format can
 * describe but this program does not support. A node that ran on such a directory would count the witness as a copy of the data.
 */
import { toLatin1 } from '../lib/bytes.ts';
import { CorruptionError, StorageError } from '../lib/errors.ts';
import { decodeLogRecord, createEmptyReplay, replayRecord } from '../node/log-replay.ts';
import type { Entry } from '../raft/entry.ts';
import { readIdentity } from '../storage/data-directory.ts';
import { readFileSize, readFile, withFile } from '../storage/files.ts';
import type { FileSystem } from '../storage/fs.ts';
import { SNAPSHOT_SLICE_BYTES } from '../storage/snapshot-file.ts';
import { listSegmentNumbers } from '../storage/wal/recovery.ts';
import { readSegment, formatSegmentName } from '../storage/wal/segment.ts';

/** Matches the first witness id in the JSON of a configuration. The field exists only if there is a witness. */
const WITNESSES_PATTERN = /"witnesses":\[(\d+)/;

/**
 * Checks only the newest configuration in a node's directory, so a cluster whose witness was removed is accepted. It modifies
 * nothing, and leaves any damage for recovery to handle.
 *
 * @throws StorageError when the directory belongs to a witness, or its cluster has one
 */
export function checkClusterHasNoWitness(fs: FileSystem, path: string): void {
  let id: string | undefined;
  try {
    if (readIdentity(fs, path) !== undefined) id = findWitness(fs, path);
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
  }
  if (id === undefined) return;
  throw new StorageError(
    `Cannot open data directory "${path}": node ${id} of its cluster is a witness, and witnesses are no longer supported; ` +
      `start the cluster with the version that wrote it, and run "oxide-kv member remove ${id}" while all other nodes are up`,
  );
}

/** Returns the id of a witness in the newest configuration, if there is one. */
function findWitness(fs: FileSystem, path: string): string | undefined {
  const header = readCheckpointHeader(fs, path);
  const entry = findNewestConfig(fs, `${path}/wal`, WITNESSES_PATTERN.test(header));
  const isLogNewer = entry !== undefined && entry.index > Number(/"index":(\d+)/.exec(header)?.[1] ?? 0);
  return WITNESSES_PATTERN.exec(isLogNewer ? toLatin1(entry.payload) : header)?.[1];
}

/** Reads the first line of the newest checkpoint of either engine. The result is empty if there is no checkpoint. */
function readCheckpointHeader(fs: FileSystem, path: string): string {
  const newestPath = [`${path}/snapshots`, `${path}/lsm`]
    .flatMap((folder) => (fs.exists(folder) ? fs.list(folder).map((name) => `${folder}/${name}`) : []))
    .filter((file) => /\/(snapshot-\d+\.jsonl|\d+\.state)$/.test(file))
    .toSorted()
    .at(-1);
  if (newestPath === undefined) return '';
  const length = Math.min(readFileSize(fs, newestPath), SNAPSHOT_SLICE_BYTES);
  return toLatin1(withFile(fs, newestPath, 'read', (file) => file.read(0, length))).split('\n', 1)[0] ?? '';
}

/**
 * Finds the last configuration entry in the undamaged part of the log. Because decoding is slow, it returns undefined at once if
 * the log mentions no witness, unless `mustDecode` is true.
 */
function findNewestConfig(fs: FileSystem, walDirectory: string, mustDecode: boolean): Entry | undefined {
  const segmentNumbers = fs.exists(walDirectory) ? listSegmentNumbers(fs, walDirectory) : [];
  const readSegmentFile = (number: number): Uint8Array => readFile(fs, `${walDirectory}/${formatSegmentName(number)}`);
  if (!mustDecode && !segmentNumbers.some((number) => Buffer.from(readSegmentFile(number)).includes('"witnesses":')))
    return undefined;
  const replay = createEmptyReplay();
  for (const number of segmentNumbers) {
    const segment = readSegment(readSegmentFile(number), number, {
      previous: undefined,
      isLast: number === segmentNumbers.at(-1),
    });
    const isReplayed = segment.records.every(({ type, payload }) => {
      const record = decodeLogRecord(type, payload);
      return typeof record !== 'string' && replayRecord(replay, record) === undefined;
    });
    if (!isReplayed || segment.problems.length > 0) break;
  }
  return replay.entries.findLast(({ kind }) => kind === 'config');
}
