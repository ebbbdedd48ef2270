/**
 * Chooses the revision at which a scan reads each shard, such that every transaction is in the scan as a whole or not
 * at all. A scan reads pages at these revisions, and does not look at locks (two-phase.ts).
 *
 * The scan first applies the locks of committed transactions, and reads all revisions twice. If none has moved, they
 * were all current at one moment. Otherwise the scan writes a key, its "pause", to each shard, and reads the revisions
 * again. No transaction is decided on a shard that has a pause, so the revisions contain the same decisions. A pause
 * lasts for a few round trips, and ends before the first page is read.
 */

import {
  type KeyValue,
  type RangeQuery,
  type RangeResult,
  type Txn,
  type TxnResult,
  createDelete,
  createPut,
  createRangeQuery,
  createTxn,
} from '../../kv/operation.ts';
import { at } from '../../lib/assert.ts';
import { OxideError, getErrorCode } from '../../lib/errors.ts';
import { type KeyRange, createPrefixRange, createSingleKeyRange } from '../../lib/key-range.ts';
import { type Clock, sleepFor } from '../clock.ts';
import { getLockRange } from './key-locks.ts';
import { COORDINATOR_RECORD_PREFIX, PAUSE_PREFIX } from './reserved-keys.ts';

/** A client that has waited this long for a pause deletes it, because the scan's client may have died. */
const PAUSE_MS_MAX = 3000;
const BACKOFF_MS_MAX = 64;

export const PAUSE_RANGE: KeyRange = createPrefixRange(PAUSE_PREFIX);

/** The reasons why a pause may have let a decision through. */
const PAUSE_FAILURES = {
  fullShard: 'a shard is too full to pause them, and its keys keep changing: make room there, or stop the writers',
  deleted: `this client is too slow to end its pause of them within ${PAUSE_MS_MAX / 1000} s: stop the writers`,
  ignored: 'a client of version 0.1.0 does not pause them: upgrade or stop that client',
} as const;
type PauseFailure = keyof typeof PAUSE_FAILURES;

export type RangeRead = Pick<RangeResult, 'revision' | 'keyValues'>;

/** What a scan needs of two-phase commit. */
interface ShardAccess {
  readonly clock: Clock;
  readonly query: (shard: number, queries: readonly RangeQuery[]) => Promise<RangeRead>;
  readonly executeTxn: (shard: number, txn: Txn) => Promise<TxnResult>;
  /** Releases the locks of decided transactions in a range. Returns the locks that it has read, and which are gone. */
  readonly applyCommitted: (shard: number, range: KeyRange) => Promise<AppliedLocks>;
}

/** The locks in a range at one revision, without their values. */
export interface AppliedLocks extends RangeRead {
  /** Those of the locks that have been released since that revision. */
  readonly released: readonly KeyValue[];
}

/** The pause on one shard. A full shard has no pause key, but neither can it take a decision while it stays full. */
interface Pause {
  readonly shard: number;
  readonly key: string | undefined;
  /** The shard's revision when the pause began. */
  readonly revision: number;
}

export class ScanRevisions {
  readonly #access: ShardAccess;

  constructor(access: ShardAccess) {
    this.#access = access;
  }

  /**
   * Returns a revision for each shard. Together they contain every transaction that had committed before the call.
   *
   * @throws OxideError `unavailable` if it has found no such revisions within `timeoutMs`
   */
  async choose(shards: readonly number[], range: KeyRange, timeoutMs: number): Promise<readonly number[]> {
    const { clock } = this.#access;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const chooseOnEachShard = () => Promise.all(shards.map((shard) => this.#chooseOnShard(shard, range, deadlineMs)));
    if (shards.length === 1) return chooseOnEachShard();

    for (;;) {
      const revisions = await this.#readUnmovedRevisions(shards, range);
      if (revisions !== undefined) return revisions;

      // A scan waits for the pauses of others, because a chain of overlapping pauses would stop all transactions.
      const pauseReads = await Promise.all(shards.map((shard) => this.#readKeys(shard, PAUSE_RANGE)));
      const isPaused = pauseReads.some(({ keyValues }) => keyValues.length > 0);
      if (isPaused && clock.nowMs() < deadlineMs) {
        await Promise.all(pauseReads.map(({ keyValues }, i) => this.waitForPauses(at(shards, i), keyValues)));
        continue;
      }

      const outcome = await this.#runPaused(shards, chooseOnEachShard);
      if (typeof outcome !== 'string') return outcome;
      if (clock.nowMs() >= deadlineMs) throwScanFailure(PAUSE_FAILURES[outcome]);
    }
  }

  /** Returns the revisions of the shards if two reads find the same ones, and no lock of a decided transaction. */
  async #readUnmovedRevisions(shards: readonly number[], range: KeyRange): Promise<readonly number[] | undefined> {
    const readRevisions = async (): Promise<readonly number[] | undefined> => {
      const reads = await Promise.all(shards.map((shard) => this.#access.applyCommitted(shard, range)));
      return reads.some(({ released }) => released.length > 0) ? undefined : reads.map(({ revision }) => revision);
    };

    const first = (await readRevisions()) ?? (await readRevisions());
    if (first === undefined) return undefined;
    // The locks are checked again, because one that was undecided may have been decided before another shard was read.
    const second = await readRevisions();
    return first.every((revision, i) => revision === second?.[i]) ? first : undefined;
  }

  /**
   * Returns a revision of one shard at which no transaction has applied only some of its writes to the range. That
   * happens when a client releases just the lock that is in its way.
   */
  async #chooseOnShard(shard: number, range: KeyRange, deadlineMs: number): Promise<number> {
    let previous = await this.#access.applyCommitted(shard, range);
    if (previous.released.length === 0) return previous.revision;

    // Beside a busy writer, every read may find a lock that is decided a moment later. Such a transaction has committed
    // after the scan began, so the scan may leave it out, provided that it still had all its locks.
    for (;;) {
      const current = await this.#access.applyCommitted(shard, range);
      // The locks that one transaction has on a shard are written at one revision.
      const lockRevisions = new Set(current.released.map(({ modRevision }) => modRevision));
      const checks = Array.from(lockRevisions, async (lockRevision) => {
        const countLocks = ({ keyValues }: RangeRead): number =>
          keyValues.filter(({ modRevision }) => modRevision === lockRevision).length;
        // An older transaction was undecided at the previous read, whose revision is less likely to be compacted.
        const earlier = await this.#readKeys(shard, getLockRange(range), Math.max(lockRevision, previous.revision));
        return countLocks(earlier) === countLocks(current);
      });
      if (!(await Promise.all(checks)).includes(false)) return current.revision;
      if (this.#access.clock.nowMs() >= deadlineMs) throwScanFailure('one is always half applied: stop some writers');
      previous = current;
    }
  }

  /** Calls `run` while the shards are paused. Its result counts only if no transaction was decided meanwhile. */
  async #runPaused(
    shards: readonly number[],
    run: () => Promise<readonly number[]>,
  ): Promise<readonly number[] | PauseFailure> {
    const key = PAUSE_PREFIX + crypto.randomUUID().slice(0, 13);
    const pausePromises = shards.map((shard) => this.#pause(shard, key));
    try {
      const pauses = await Promise.all(pausePromises);
      const revisions = await run();
      const failures = await Promise.all(pauses.map((pause) => this.#resume(pause)));
      return failures.find((failure) => failure !== undefined) ?? revisions;
    } catch (error) {
      await Promise.allSettled(pausePromises.map(async (pause) => this.#resume(await pause)));
      throw error;
    }
  }

  async #pause(shard: number, key: string): Promise<Pause> {
    try {
      const { revision } = await this.#access.executeTxn(shard, createTxn([], [createPut(key, '')]));
      return { shard, key, revision };
    } catch (error) {
      if (getErrorCode(error) !== 'storage_full') throw error;
      const { revision } = await this.#readKeys(shard, PAUSE_RANGE);
      return { shard, key: undefined, revision };
    }
  }

  /** Ends a pause, and returns the reason if a transaction may have been decided in spite of it. */
  async #resume({ shard, key, revision }: Pause): Promise<PauseFailure | undefined> {
    if (key === undefined) {
      const current = await this.#readKeys(shard, PAUSE_RANGE);
      return current.revision === revision ? undefined : 'fullShard';
    }

    const changedRecordsQuery = {
      ...createRangeQuery(createPrefixRange(COORDINATOR_RECORD_PREFIX)),
      minModRevision: revision,
    };
    const txn = createTxn([], [changedRecordsQuery, createDelete(key)]);
    const [records, deletion] = (await this.#access.executeTxn(shard, txn)).responses;
    if (deletion?.kind !== 'deleteRange' || deletion.deleted === 0) return 'deleted';

    // The first version of a coordinator's record holds no decision.
    const hasDecision = records?.kind !== 'range' || records.keyValues.some(({ version }) => version > 1);
    return hasDecision ? 'ignored' : undefined;
  }

  /** Waits until the pauses among these key-values have ended, and deletes those that last too long. */
  async waitForPauses(shard: number, keyValues: readonly KeyValue[]): Promise<void> {
    const { clock } = this.#access;
    const waitForPause = async ({ key }: KeyValue): Promise<void> => {
      const deadlineMs = clock.nowMs() + PAUSE_MS_MAX;
      for (let delayMs = 1; clock.nowMs() < deadlineMs; delayMs = Math.min(BACKOFF_MS_MAX, 2 * delayMs)) {
        const pause = await this.#readKeys(shard, createSingleKeyRange(key));
        if (pause.keyValues.length === 0) return;
        await sleepFor(clock, delayMs);
      }
      await this.#access.executeTxn(shard, createTxn([], [createDelete(key)]));
    };
    await Promise.all(keyValues.filter(({ key }) => key.startsWith(PAUSE_PREFIX)).map(waitForPause));
  }

  /** @param revision 0 for the newest revision */
  #readKeys(shard: number, range: KeyRange, revision = 0): Promise<RangeRead> {
    return this.#access.query(shard, [{ ...createRangeQuery(range), revision, keysOnly: true }]);
  }
}

function throwScanFailure(reason: string): never {
  throw new OxideError('unavailable', `Cannot scan the shards between two transactions, because ${reason}`);
}
