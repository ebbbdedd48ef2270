/**
 * Mutants of the safety hooks in node/safety-hooks.ts. Most of them reproduce bugs of real systems, which the comments
 * cite. "oxide-kv (Rust)" is a separate project that has the same name as this one. Like the mutants of the Raft rules,
 * these mutants are used in lessons and prove that the simulator finds such bugs.
 */

import { getExhaustedResource } from '../../lib/errors.ts';
import type { LeaderRequest } from '../../net/protocol.ts';
import { decodeWriteOperation, createWriteRequest } from '../../net/request-kinds.ts';
import { SAFETY_HOOKS, type SafetyHooks } from '../../node/safety-hooks.ts';
import { interceptSyncs, readFileSize } from '../../storage/files.ts';
import type { FileSystem } from '../../storage/fs.ts';
import { SEGMENT_HEADER_BYTES, scanSegment, parseSegmentNumber } from '../../storage/wal/segment.ts';

interface SafetyHookMutant {
  /** A kebab-case name that is unique among all mutants. */
  readonly name: string;
  /** The bug, in one sentence. */
  readonly description: string;
  readonly safetyHooks: SafetyHooks;
}

/** At least one mutant of every safety hook. Mutants are never used in production. */
export const SAFETY_HOOK_MUTANTS: readonly SafetyHookMutant[] = [
  // ra #145, openraft #2096: retries were applied twice after a snapshot.
  defineMutant(
    'snapshot-without-sessions',
    'The snapshot lacks the session table, so that a node that starts from it applies retries twice and diverges from the others.',
    { selectSnapshotState: (lines) => [...lines].filter((line) => !line.startsWith('{"session"')) },
  ),
  // oxide-kv (Rust), node.rs:1897: an error from the write-ahead log is ignored, and the client gets a success
  // response.
  defineMutant('ignores-a-failed-sync', 'A node continues after a failed write or sync, as if the data were durable.', {
    shouldStopAfter: () => false,
  }),
  // With this bug, a short burst of connections stops a node permanently.
  defineMutant(
    'stops-when-out-of-descriptors',
    'A node that has no free file descriptor treats the error as a disk failure, and stops.',
    { shouldWaitAfter: (error) => getExhaustedResource(error) === 'space' },
  ),
  // All four Raft packages on npm have this bug. etcd offers it as the flag --unsafe-no-fsync.
  defineMutant('never-syncs', 'A node treats its writes as durable without a sync.', {
    wrapFileSystem: (fs) => withoutFileSync(fs, () => true),
  }),
  defineMutant('log-without-sync', 'A node treats its log as durable without a sync.', {
    wrapFileSystem: (fs) => withoutFileSync(fs, (path) => isSegmentWithRecords(fs, path)),
  }),
  // oxide-kv (Rust), storage.rs:113: the snapshot is written and renamed without a sync, and then the log is truncated.
  defineMutant('snapshot-without-sync', 'A snapshot is renamed before its contents are durable.', {
    wrapFileSystem: (fs) => withoutFileSync(fs, (path) => path.includes('snapshots') || path.includes('/lsm/')),
  }),
  defineMutant(
    'directory-without-sync',
    'A new file is synced, but not its directory, so that a power cut removes the file.',
    { wrapFileSystem: (fs) => interceptSyncs(fs, (sync, path) => (path === undefined ? undefined : sync())) },
  ),
  // oxide-kv (Rust), restore_wal_log, and NuRaft #185: recovery stops at the first damaged record, and new records are
  // written from there.
  defineMutant(
    'truncates-at-damage',
    'A damaged record counts as the end of the log, so that acknowledged entries after it are lost.',
    { wrapFileSystem: withTruncationAtDamage },
  ),
  // oxide-kv (Rust), node.rs:1896: the log is truncated in memory, but the file is only ever appended to.
  defineMutant(
    'truncates-only-in-memory',
    'Entries that were truncated because they conflict with the leader reappear after a restart.',
    { getLastIndexAfterReplay: (writtenEnd, previousEnd) => Math.max(writtenEnd, previousEnd) },
  ),
  // openraft's FAQ and etcd both warn against a node that reuses an id without its data and votes as before.
  defineMutant(
    'accepts-a-wiped-member',
    'A member that lost its data directory keeps voting, as if it still knew its earlier votes.',
    { isSameDirectory: () => true, listMembersToMeet: () => [] },
  ),
  defineMutant(
    'begins-a-second-store',
    'A majority of nodes without data elects a leader, although a member that is down may have the data of the store.',
    { listMembersToMeet: () => [] },
  ),
  // This happens when a backup is restored or a virtual machine is reset to a snapshot. etcd's disaster recovery guide
  // forbids both.
  defineMutant(
    'accepts-a-stale-data-directory',
    'A member restarts from an old copy of its data directory, and votes again in a term in which it has voted.',
    { containsBootId: () => true },
  ),
  defineMutant(
    'checks-the-lease-with-stale-time',
    'A leader checks its lease against a time that it read earlier, even if the process has since been paused.',
    { getLeaseCheckMs: (turnMs) => turnMs },
  ),
  // ra #145, curvine #676: commands have no sequence numbers, or the numbers are not stored.
  defineMutant(
    'applies-retries-twice',
    'The log lacks the sequence numbers of commands, so that a retry is applied twice.',
    { prepareRequest: withoutSession },
  ),
  defineMutant('forgets-a-new-key', 'Scans keep jumping over a range of deleted keys after a key was created in it.', {
    containsNewKey: () => false,
  }),
];

function defineMutant(name: string, description: string, overrides: Partial<SafetyHooks>): SafetyHookMutant {
  return { name, description, safetyHooks: { ...SAFETY_HOOKS, ...overrides } };
}

function withoutSession(request: LeaderRequest): LeaderRequest {
  const command = decodeWriteOperation(request);
  return command === undefined ? request : createWriteRequest(command.operation);
}

/** Wraps a file system so that a log segment ends at its first damaged record. */
function withTruncationAtDamage(fs: FileSystem): FileSystem {
  return {
    ...interceptSyncs(fs, (sync) => sync()),
    open: (path, mode) => {
      const segmentNumber = parseSegmentNumber(getFileName(path));
      if (segmentNumber !== undefined && mode === 'read') truncateAtDamage(fs, path, segmentNumber);
      return fs.open(path, mode);
    },
  };
}

/** The header of a new segment does not count. A node that loses it notices that, and refuses to start. */
function isSegmentWithRecords(fs: FileSystem, path: string): boolean {
  return parseSegmentNumber(getFileName(path)) !== undefined && readFileSize(fs, path) > SEGMENT_HEADER_BYTES;
}

function getFileName(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}

function truncateAtDamage(fs: FileSystem, path: string, segmentNumber: number): void {
  const file = fs.open(path, 'readWrite');
  try {
    const { end } = scanSegment(file.read(0, file.size()), segmentNumber);
    if (end >= file.size()) return;
    file.truncate(end);
    file.sync();
  } finally {
    file.close();
  }
}

/** Wraps a file system so that it ignores syncs of the files selected by `shouldSkipSync`. */
function withoutFileSync(fs: FileSystem, shouldSkipSync: (path: string) => boolean): FileSystem {
  return interceptSyncs(fs, (sync, path) => (path !== undefined && shouldSkipSync(path) ? undefined : sync()));
}
