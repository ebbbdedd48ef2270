/**
 * Compares the real log of a replica with the model of its disk. While no write is in progress, both are equal. A power cut may keep any
 * part of the pending writes; then the model adopts the state of the real log.
 */
import { equalBytes } from '../../../lib/bytes.ts';
import type { RecoveredLog } from '../../../node/log-store.ts';
import type { Entry, LogIndex } from '../../../raft/entry.ts';
import type { HardState } from '../../../raft/messages.ts';
import type { CoreChecker } from './checker.ts';
import { ModelLog } from './model-log.ts';
import type { RealLog } from './real-log.ts';
import type { Replica } from './replica.ts';
import { fail } from '../violation.ts';

type RecoveredState = Pick<RecoveredLog, 'hardState' | 'entries'>;

/**
 * Checks that a restart recovers all durable data.
 *
 * @param recovered the state that a restart on a copy of the disk recovered
 * @throws InvariantViolation if that state differs from the model
 */
export function compareLogs({ id, disk }: Replica, recovered: RecoveredState): void {
  const { log, hard, snapshot } = disk;
  const { index } = snapshot.position;
  const entries = log.entries.slice(Math.max(0, index - log.baseIndex));
  const model = { hardState: { ...hard, commit: Math.max(hard.commit, index) }, entries };
  const isSame = (entry: Entry, i: number): boolean => {
    const other = recovered.entries[i];
    if (other === undefined || entry.index !== other.index || entry.term !== other.term) return false;
    return equalBytes(entry.encoded, other.encoded);
  };
  const { term, vote, commit } = recovered.hardState;
  const isEqual =
    term === model.hardState.term && vote === model.hardState.vote && commit === model.hardState.commit;
  if (isEqual && entries.length === recovered.entries.length && entries.every(isSame)) return;
  fail(
    'durability',
    `the disk of n${id} has ${formatState(model)}, and a restart finds ${formatState(recovered)}`,
  );
}

/**
 * Makes the model adopt the log that remains after a power cut during the pending writes.
 *
 * @returns the last index up to which the log is unchanged
 * @throws InvariantViolation if durable data that no pending write replaces is lost, or if the log has entries that it should not
 * have
 */
export function adoptLog(node: Replica, real: RealLog, checker: CoreChecker): LogIndex {
  const { id, disk } = node;
  const { hardState, entries, lost } = real.recovered;
  const pending = disk.pending;
  const { index } = real.position;
  const snapshots = [disk.snapshot, ...pending.flatMap(({ snapshot }) => snapshot ?? [])];
  const snapshot = snapshots.findLast(({ position }) => position.index === index) ?? disk.snapshot;
  const log = new ModelLog(snapshot.config);
  log.startOver(snapshot);
  const description = `after a power cut n${id} has ${formatState(real.recovered)}`;
  for (const entry of entries) {
    log.push(entry);
    if (checker.getHash(entry.index, entry.term) !== log.lastHash)
      fail('log matching', `${description}: its entries up to ${entry.index} match no log that ever existed`);
  }
  if (
    hardState.commit > log.lastIndex ||
    !checker.isCommitted(hardState.commit, log.hashAt(hardState.commit))
  )
    fail(
      'committed is immutable',
      `${description}: its commit index is ${hardState.commit}, but that entry is not committed`,
    );
  const { term, vote } = disk.hard;
  if (hardState.term < term || (hardState.term === term && vote !== 0 && hardState.vote !== vote))
    fail('monotonic state', `${description}: it was in term ${term} and had voted for n${vote}`);
  const lastUnchangedIndex = Math.min(
    disk.log.lastIndex,
    ...pending.map(({ write }) => findLastUnchanged(write)),
  );
  if (lastUnchangedIndex > index && log.hashAt(lastUnchangedIndex) !== disk.log.hashAt(lastUnchangedIndex))
    fail(
      'durability',
      `${description}: entry ${lastUnchangedIndex} was durable, and nothing has replaced it`,
    );
  Object.assign(disk, { log, hard: hardState, lost, snapshot });
  return lastUnchangedIndex;
}

/** Returns the last index that a write does not change. */
function findLastUnchanged({ append, snapshot }: Replica['disk']['pending'][number]['write']): LogIndex {
  const snapshotIndex = snapshot?.keepLog === false ? snapshot.position.index : Infinity;
  return Math.min(append?.after ?? Infinity, snapshotIndex);
}

function formatState({
  hardState,
  entries,
}: {
  readonly hardState: HardState;
  readonly entries: readonly Entry[];
}): string {
  const { term, vote, commit } = hardState;
  const log = entries.map((entry) => `${entry.index}@${entry.term}`).join(' ');
  return `term ${term}, vote ${vote}, commit ${commit}, log ${log || 'empty'}`;
}
