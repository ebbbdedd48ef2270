/**
 * Compares the production log store of a replica (`RealLog`) with the in-memory model of the replica's disk
 * (`ModelDisk`). While no write is in progress, the two must be equal. A power cut may preserve any part of the pending
 * writes, so afterwards the model is overwritten with the recovered log.
 */

import { equalBytes } from '../../../lib/bytes.ts';
import type { RecoveredLog } from '../../../node/log/log-store.ts';
import type { Entry, LogIndex } from '../../../raft/entry.ts';
import type { Write } from '../../../raft/messages.ts';
import { fail } from '../violation.ts';
import type { CoreChecker } from './checker.ts';
import { ModelLog } from './model-log.ts';
import type { RealLog } from './real-log.ts';
import type { Replica } from './replica.ts';

type RecoveredState = Pick<RecoveredLog, 'hardState' | 'entries'>;

/**
 * Checks that a restart recovers all durable data.
 *
 * @param recovered the state that a restart on a copy of the disk recovered
 * @throws InvariantViolation if that state differs from the model
 */
export function compareLogs({ id, disk }: Replica, recovered: RecoveredState): void {
  const { log, hardState, snapshot } = disk;
  const { index } = snapshot.position;
  const entries = log.entries.slice(Math.max(0, index - log.baseIndex));
  const model = { hardState: { ...hardState, commit: Math.max(hardState.commit, index) }, entries };
  const matchesRecoveredEntry = (entry: Entry, i: number): boolean => {
    const recoveredEntry = recovered.entries[i];
    if (recoveredEntry === undefined || entry.index !== recoveredEntry.index || entry.term !== recoveredEntry.term) {
      return false;
    }
    return equalBytes(entry.encoded, recoveredEntry.encoded);
  };
  const { term, vote, commit } = recovered.hardState;
  const isHardStateEqual =
    term === model.hardState.term && vote === model.hardState.vote && commit === model.hardState.commit;
  if (isHardStateEqual && entries.length === recovered.entries.length && entries.every(matchesRecoveredEntry)) return;
  fail('durability', `the disk of n${id} has ${formatState(model)}, and a restart finds ${formatState(recovered)}`);
}

/**
 * Checks the log that was recovered after a power cut, and copies it into the model of the disk.
 *
 * @returns the last index up to which the log is unchanged
 * @throws InvariantViolation if durable data was lost although no pending write replaced it, or if the recovered
 *   entries match no log that ever existed
 */
export function syncModelAfterPowerCut({ id, disk }: Replica, realLog: RealLog, checker: CoreChecker): LogIndex {
  const { hardState, entries, lostLog } = realLog.recoveredState;
  const pendingWrites = disk.pendingWrites;
  const { index } = realLog.checkpointPosition;
  const snapshots = [disk.snapshot, ...pendingWrites.flatMap(({ snapshot }) => snapshot ?? [])];
  const snapshot = snapshots.findLast(({ position }) => position.index === index) ?? disk.snapshot;

  const log = new ModelLog(snapshot.config);
  log.resetToSnapshot(snapshot);
  const description = `after a power cut n${id} has ${formatState(realLog.recoveredState)}`;
  for (const entry of entries) {
    log.push(entry);
    if (checker.getHash(entry.index, entry.term) !== log.lastHash) {
      fail('log matching', `${description}: its entries up to ${entry.index} match no log that ever existed`);
    }
  }

  if (hardState.commit > log.lastIndex || !checker.isCommitted(hardState.commit, log.hashAt(hardState.commit))) {
    fail(
      'committed is immutable',
      `${description}: its commit index is ${hardState.commit}, but that entry is not committed`,
    );
  }

  const { term, vote } = disk.hardState;
  const hasLostVote = hardState.term === term && vote !== 0 && hardState.vote !== vote;
  if (hardState.term < term || hasLostVote) {
    fail('monotonic state', `${description}: before the power cut it was in term ${term} and had voted for n${vote}`);
  }

  const lastUnchangedIndex = Math.min(
    disk.log.lastIndex,
    ...pendingWrites.map(({ write }) => findLastUnchangedIndex(write)),
  );
  if (lastUnchangedIndex > index && log.hashAt(lastUnchangedIndex) !== disk.log.hashAt(lastUnchangedIndex)) {
    fail(
      'durability',
      `${description}: entry ${lastUnchangedIndex} was lost, although it was durable and no write replaced it`,
    );
  }

  // Any of the pending writes may have survived, so the model continues from what the real log has recovered.
  Object.assign(disk, { log, hardState, lostLog, snapshot });
  return lastUnchangedIndex;
}

/** Returns the last log index that a write leaves unchanged. */
function findLastUnchangedIndex({ append, snapshot }: Write): LogIndex {
  const snapshotIndex = snapshot?.keepLog === false ? snapshot.position.index : Infinity;
  return Math.min(append?.after ?? Infinity, snapshotIndex);
}

function formatState({ hardState, entries }: RecoveredState): string {
  const { term, vote, commit } = hardState;
  const log = entries.map((entry) => `${entry.index}@${entry.term}`).join(' ');
  return `term ${term}, vote ${vote}, commit ${commit}, log ${log || 'empty'}`;
}
