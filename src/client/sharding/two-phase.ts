/**
 * Two-phase commit: transactions over several clusters, called shards. The shards know nothing of it: they only
 * need transactions of their own. The coordinator keeps its log in the store, so that other clients can finish for a dead one.
 *
 *   \0coordinator\0carl   7 committed                                     the last transaction that carl has decided
 *   \0lock\0bob           {"coordinator":"carl","number":8,"home":0,…}    the lock on the key bob, with its new value
 *
 *   prepare   on every other shard, at once: if nothing that was read has changed, lock the keys
 *   decide    on the home shard: if nothing has changed there, and the record still says 7, write the keys and "8 committed"
 *   finish    on every other shard, after the answer: apply the new values and release the locks
 *
 * The record says what the locks of transaction 8 mean. "7 …": it is undecided, and the old values are valid. "8 committed": the new
 * values are valid, and must be applied. Anything else, or no record: the locks must be rolled back. A client that
 * cannot wait any longer may write "8 aborted" while the record says 7. The home shard orders that write and "8 committed", and
 * only the first takes effect: that is the decision.
 *
 * Why this is strictly serializable: at the moment of the decision every key that was read is unchanged, and every key that is
 * written is protected, on the home shard by the deciding log entry, elsewhere by its lock. A read before that moment sees the
 * old value, a read after it the new one, because a reader that finds a lock checks the record. None of this depends on clocks.
 */
import { at } from '../../lib/assert.ts';
import { toLatin1 } from '../../lib/bytes.ts';
import { OxideError, throwBadRequest, ignoreExpectedError } from '../../lib/errors.ts';
import { createSingleKeyRange, type KeyRange, createPrefixRange } from '../../lib/key-range.ts';
import {
  type Compare,
  type DeleteRange,
  type KeyValue,
  type RangeResult,
  type Txn,
  type TxnResult,
  type TxnStep,
  type TxnStepResult,
  createDelete,
  compareModRevision,
  compareUnchangedSince,
  createPut,
  createRangeQuery,
  createTxn,
} from '../../kv/operation.ts';
import { createRejectionError } from '../../net/rejection.ts';
import { pause } from '../clock.ts';
import {
  type Lock,
  type TransactionId,
  buildReleaseTxn,
  throwUnreadableKey,
  buildUnlockedCompare,
  buildLockPut,
  parseLock,
  getLockRange,
  parseLocks,
  buildLeasePuts,
} from './key-locks.ts';
import { LOCK, RECORD_PREFIX, LEASE_PREFIX } from './reserved-keys.ts';
import {
  type Attempt,
  type Committed,
  Conflict,
  type ReadWriteSet,
  type TransactOptions,
  type TransactionHost,
  type View,
  checkNoSelfConflict,
  transact,
} from '../transaction.ts';
import { KeyQueues } from '../key-queue.ts';

/** How long an undecided transaction may block another, which then aborts it. */
const ABORT_AFTER_MS = 3000;
const PAUSE_MS_MAX = 64;
/** The limit on a transaction's keys per shard. Each key needs two compares, and a store accepts 128 in one transaction. */
const KEYS_MAX = 60;

export interface TwoPhaseOptions extends Omit<TransactOptions, 'queues'> {
  /** Returns the shard that holds all keys of a range. */
  readonly findShard: (range: KeyRange) => number;
  /** Returns a coordinator name that was never used before, on any machine. By default, names are random. */
  readonly newName?: () => string;
}

/** A coordinator, with the id of its last transaction and the revision at which its record was last written. */
interface Coordinator extends TransactionId {
  readonly revision: number;
}

/** The part of a transaction on one shard. */
interface ShardPart {
  readonly shard: number;
  readonly ranges: readonly KeyRange[];
  /** These conditions hold if nothing that the transaction read has changed. */
  readonly compares: readonly Compare[];
  readonly writes: readonly TxnStep[];
}

/**
 * `forgotten` means that the record was deleted or describes a later transaction. That happens only after all committed locks
 * were applied, so any remaining lock must be rolled back.
 */
type CommitState = 'undecided' | 'committed' | 'aborted' | 'forgotten';

/** A shard rejected a write, because a key that was read has changed or a key is locked. */
class ShardConflict extends Conflict {
  readonly shard: number;
  /** The locks that blocked the write. */
  readonly rows: readonly KeyValue[];

  constructor(shard: number, rows: readonly KeyValue[]) {
    super();
    this.shard = shard;
    this.rows = rows;
  }
}

export class TwoPhaseCommit {
  readonly #shards: ReadonlyMap<number, TransactionHost>;
  readonly #options: TwoPhaseOptions;
  readonly #keyQueues: KeyQueues = new KeyQueues();
  /** The coordinators that are not running a transaction. */
  readonly #idle: Coordinator[] = [];
  /** The third phases that are still running after their callers got a response. */
  readonly #pendingFinishes: Set<Promise<void>> = new Set();
  /** The revision of each coordinator record at the last sweep. */
  #revisionsAtLastSweep: ReadonlyMap<string, number> = new Map();

  /** @param shards the shards by number. The numbers are the same for all clients, and never change */
  constructor(shards: ReadonlyMap<number, TransactionHost>, options: TwoPhaseOptions) {
    this.#shards = shards;
    this.#options = options;
  }

  /** Runs {@link transact} across the shards. The returned revision belongs to the shard of the first key that is written. */
  transact<T>(run: (transaction: Attempt) => T | Promise<T>): Promise<Committed<T>> {
    return transact((attempt) => this.#createView(attempt), run, {
      ...this.#options,
      queues: this.#keyQueues,
    });
  }

  #createView(attempt: number): View {
    return {
      isFixed: false,
      checkRange: (range) => void this.#options.findShard(range),
      read: (range) => this.#readCommitted(this.#options.findShard(range), [range]),
      commit: async (readWriteSet) => {
        try {
          return await this.#commit(readWriteSet, attempt);
        } catch (error) {
          // The transaction holds no locks any more, so waiting cannot deadlock.
          if (error instanceof ShardConflict) await this.#waitForLocks(error);
          throw error;
        }
      },
    };
  }

  /** See {@link checkNoSelfConflict}. */
  checkNoSelfConflict(write: DeleteRange): void {
    checkNoSelfConflict(this.#keyQueues, write);
  }

  /** Writes to a range of one shard, as soon as nothing there is locked. */
  async write(shard: number, range: KeyRange, step: TxnStep): Promise<TxnStepResult> {
    const part = { shard, ranges: [range], compares: [], writes: [step] };
    for (;;) {
      try {
        return at((await this.#write(part)).responses, 0);
      } catch (error) {
        if (!(error instanceof ShardConflict)) throw error;
        await this.#waitForLocks(error);
      }
    }
  }

  async #commit(readWriteSet: ReadWriteSet, attempt: number): Promise<number> {
    const parts = this.#splitByShard(readWriteSet);
    const home = parts.at(-1);
    if (home === undefined) return 0;
    if (readWriteSet.writes.size === 0 && (await this.#validateReads(parts, readWriteSet, attempt))) return 0;
    if (parts.length === 1) return (await this.#write(home)).revision;
    const last = await this.#acquireCoordinator(home.shard);
    const id = { ...last, number: last.number + 1 };
    const locks = await this.#prepare(parts.slice(0, -1), id, readWriteSet, attempt);
    const revision = await this.#decide(home, id, locks);
    // If the first key is not on the home shard, the revision of its lock is returned, which comes before its write.
    const [first] = readWriteSet.writes.keys();
    return locks.find(({ key }) => key === first)?.lockedAt ?? revision;
  }

  /**
   * The first phase locks the keys of these parts. If a shard rejects, the other locks are rolled back and its error is thrown.
   */
  async #prepare(
    parts: readonly ShardPart[],
    id: Coordinator,
    readWriteSet: ReadWriteSet,
    attempt: number,
  ): Promise<readonly Lock[]> {
    const locks: Lock[] = [];
    const lock = async (part: ShardPart): Promise<void> => {
      const writes = part.ranges.map(({ start }) => buildLockPut(id, start, readWriteSet));
      const leaseHolders = part.ranges.flatMap(({ start }) => buildLeasePuts(start, readWriteSet));
      const { revision } = await this.#write({ ...part, writes: [...writes, ...leaseHolders] });
      locks.push(...writes.map(({ key, value }) => parseLock(part.shard, key, value, revision)));
    };
    // The first attempt locks all shards in parallel. Retries lock them in order, so that one of two conflicting transactions
    // wins.
    for (const group of attempt === 1 ? [parts] : parts.map((part) => [part])) {
      const votes = await Promise.allSettled(group.map(lock));
      const no = votes.find((vote) => vote.status === 'rejected');
      if (no === undefined) continue;
      // The transaction number is used up, so that a lock that arrives late is not mistaken for one of the next transaction.
      this.#idle.push(id);
      await this.#rollBack(locks);
      rethrowAsUncommitted(no.reason);
    }
    return locks;
  }

  /** The second phase writes the decision together with all writes on the home shard, and returns their revision. */
  async #decide(home: ShardPart, id: Coordinator, locks: readonly Lock[]): Promise<number> {
    const record = RECORD_PREFIX + id.coordinator;
    const compares = [compareModRevision(record, id.revision), ...home.compares];
    const writes = [...home.writes, createPut(record, `${id.number} committed`)];
    try {
      const { revision } = await this.#write({ ...home, compares, writes }, [createSingleKeyRange(record)]);
      this.#finish(locks, { ...id, revision });
      return revision;
    } catch (error) {
      const isLost = error instanceof OxideError && error.code === 'unknown';
      if (isLost && (await this.#isCommitted(id))) {
        this.#finish(locks);
        return id.revision;
      }
      await this.#rollBack(locks);
      // Another client may have written "aborted" to the record, or swept it.
      const row = error instanceof ShardConflict ? error.rows.find(({ key }) => key === record) : undefined;
      if (row !== undefined) this.#idle.push({ ...id, revision: row.modRevision });
      throw isLost ? new Conflict() : error;
    }
  }

  /**
   * The third phase applies the locked writes and releases the locks, in the background. If it fails, the clients that find the
   * locks do so, and a sweep deletes the record.
   */
  #finish(locks: readonly Lock[], next?: Coordinator): void {
    const finish = async (): Promise<void> => {
      await this.#end(locks, true);
      // The coordinator is reused only when no lock depends on its record any more.
      if (next !== undefined) this.#idle.push(next);
    };
    const done = finish()
      .catch(ignoreExpectedError)
      .finally(() => this.#pendingFinishes.delete(done));
    this.#pendingFinishes.add(done);
  }

  /** Rolls locks back. If that fails, the clients that find the locks roll them back. */
  async #rollBack(locks: readonly Lock[]): Promise<void> {
    await this.#end(locks, false).catch(ignoreExpectedError);
  }

  /** Applies or discards the locked writes and releases the locks that still exist, with one transaction per shard. */
  async #end(locks: readonly Lock[], isCommitted: boolean): Promise<void> {
    const end = async (shard: number): Promise<void> => {
      const shardLocks = locks.filter((lock) => lock.shard === shard);
      const locksWithTtl = shardLocks.filter(({ isTimed }) => isCommitted && isTimed === true);
      const ranges = locksWithTtl.map(({ key }) => createSingleKeyRange(LEASE_PREFIX + key));
      const leaseHolders = ranges.length === 0 ? [] : (await this.#read(shard, ranges)).rows;
      const steps = shardLocks.map((lock) => buildReleaseTxn(lock, isCommitted ? leaseHolders : undefined));
      await this.#operate(shard, createTxn([], steps));
    };
    await Promise.all(Array.from(new Set(locks.map(({ shard }) => shard)), end));
  }

  /**
   * Reads ranges of one shard at one revision. It never waits, because the old values are valid while a transaction is undecided.
   */
  async #readCommitted(shard: number, ranges: readonly KeyRange[]): Promise<RangeRead> {
    for (;;) {
      const { revision, rows: found } = await this.#read(shard, [...ranges, ...ranges.map(getLockRange)]);
      const rows = found.filter(({ key }) => !key.startsWith(LOCK));
      const ended = parseLocks(shard, found).map(async (lock) => {
        // A locked key can still expire. A reader that sees the expiry is ordered after the transaction that read the key, so
        // that transaction must end first.
        const isExpired = lock.revision !== undefined && lock.revision !== findModRevision(rows, lock.key);
        return (lock.does !== 'read' || isExpired) && this.#endIfDecided(lock, isExpired);
      });
      // A transaction that is undecided now was also undecided at the time of the read.
      if (!(await Promise.all(ended)).includes(true)) return { revision, rows };
    }
  }

  /**
   * Checks that the reads form a consistent snapshot. Returns false if that can only be ensured by locking the keys.
   *
   * @throws Conflict if a key has changed since it was read
   */
  async #validateReads(
    parts: readonly ShardPart[],
    { reads }: ReadWriteSet,
    attempt: number,
  ): Promise<boolean> {
    if (reads.size === 1) return true;
    const reread = async ({ shard, ranges }: ShardPart): Promise<void> => {
      const { rows } = await this.#readCommitted(shard, ranges);
      const keys = [...ranges.map(({ start }) => start), ...rows.map(({ key }) => key)];
      const isSame = keys.every((key) => (reads.get(key) ?? 0) === findModRevision(rows, key));
      if (!isSame) throw new Conflict();
    };
    // A key with the same revision did not change in between. An absent key may have been created and deleted again, so all
    // absent keys must be read together.
    const [first, second] = parts.filter(({ ranges }) => ranges.some(({ start }) => reads.get(start) === 0));
    if (second !== undefined || attempt > 3) return false;
    if (first !== undefined) await reread(first);
    await Promise.all(parts.filter((part) => part !== first).map(reread));
    return true;
  }

  /** Waits until the locks that caused a rejection are gone. */
  async #waitForLocks({ shard, rows }: Pick<ShardConflict, 'shard' | 'rows'>): Promise<void> {
    await Promise.all(parseLocks(shard, rows).map((lock) => this.#resolveLock(lock)));
  }

  /** Resolves a lock once its transaction is decided, and aborts a transaction that stays undecided for too long. */
  async #resolveLock(lock: Lock): Promise<void> {
    const { clock } = this.#options;
    const untilMs = clock.nowMs() + ABORT_AFTER_MS;
    let ms = 1;
    while (!(await this.#endIfDecided(lock, clock.nowMs() >= untilMs))) {
      await pause(clock, ms);
      ms = Math.min(PAUSE_MS_MAX, 2 * ms);
    }
  }

  /**
   * Resolves a lock if its transaction is decided, and returns whether the lock is gone.
   *
   * @param shouldAbort whether to abort an undecided transaction
   */
  async #endIfDecided(lock: Lock, shouldAbort: boolean): Promise<boolean> {
    try {
      const outcome = await this.#readOutcome(lock, shouldAbort);
      if (outcome !== 'undecided') await this.#end([lock], outcome === 'committed');
      return outcome !== 'undecided';
    } catch (error) {
      return rethrowAsUncommitted(error);
    }
  }

  /** Reads the state of a transaction from its record. @param shouldAbort whether to abort an undecided transaction */
  async #readOutcome(id: TransactionId, shouldAbort: boolean): Promise<CommitState> {
    for (;;) {
      const [record] = (await this.#read(id.home, [createSingleKeyRange(RECORD_PREFIX + id.coordinator)]))
        .rows;
      if (record === undefined) return 'forgotten';
      const [, last, outcome] =
        /^(\d+)(?: (committed|aborted))?$/.exec(toLatin1(record.value)) ?? throwUnreadableKey(record);
      if (Number(last) > id.number) return 'forgotten';
      if (Number(last) === id.number) return outcome === 'committed' ? 'committed' : 'aborted';
      if (!shouldAbort) return 'undecided';
      const abort = createPut(record.key, `${id.number} aborted`);
      await this.#operate(id.home, createTxn([compareModRevision(record.key, record.modRevision)], [abort]));
    }
  }

  /**
   * Finds out whether this client's transaction has committed, after the response to its decision was lost.
   *
   * @throws OxideError `unknown` if the outcome cannot be determined
   */
  async #isCommitted(id: TransactionId): Promise<boolean> {
    const [settledRead] = await Promise.allSettled([this.#readOutcome(id, true)]);
    const outcome = settledRead.status === 'fulfilled' ? settledRead.value : 'undecided';
    if (outcome === 'committed' || outcome === 'aborted') return outcome === 'committed';
    const message = 'The transaction may or may not have happened: the shard that decides does not answer';
    throw new OxideError('unknown', message);
  }

  /** Takes an idle coordinator or creates a new one. Its record exists before the first lock that refers to it. */
  async #acquireCoordinator(home: number): Promise<Coordinator> {
    const idle = this.#idle.findIndex((each) => each.home === home);
    if (idle >= 0) return at(this.#idle.splice(idle, 1), 0);
    const coordinator = this.#options.newName?.() ?? crypto.randomUUID().slice(0, 13);
    const record = createTxn([], [createPut(RECORD_PREFIX + coordinator, '0')]);
    const { revision } = await this.#operate(home, record).catch(rethrowAsUncommitted);
    return { coordinator, number: 0, home, revision };
  }

  /**
   * Splits a transaction by shard. All clients lock the shards in the same order and decide on the last, so that one of two
   * conflicting transactions wins.
   */
  #splitByShard({ reads, prefixes, writes }: ReadWriteSet): readonly ShardPart[] {
    const parts = new Map<number, { ranges: KeyRange[]; compares: Compare[]; writes: TxnStep[] }>();
    const addToPart = (range: KeyRange) => {
      const shard = this.#options.findShard(range);
      const part = parts.get(shard) ?? { ranges: [], compares: [], writes: [] };
      part.ranges.push(range);
      parts.set(shard, part);
      return part;
    };
    for (const key of new Set([...reads.keys(), ...writes.keys()])) {
      const part = addToPart(createSingleKeyRange(key));
      const revision = reads.get(key);
      if (revision !== undefined) part.compares.push(compareModRevision(key, revision));
      if (writes.has(key)) part.writes.push(writes.get(key) ?? createDelete(key));
    }
    for (const [prefix, revision] of prefixes)
      addToPart(createPrefixRange(prefix)).compares.push(
        compareUnchangedSince(createPrefixRange(prefix), revision),
      );
    if (prefixes.size > 0 && parts.size > 1)
      throwBadRequest('scan() needs all keys of the transaction on one shard: give them the same {tag}');
    const maxKeyCount = Math.max(0, ...Array.from(parts.values(), ({ ranges }) => ranges.length));
    if (maxKeyCount > KEYS_MAX)
      throw new OxideError(
        'too_large',
        `A transaction has ${maxKeyCount} keys on one shard, at most ${KEYS_MAX}`,
      );
    return Array.from(parts, ([shard, part]) => ({ shard, ...part })).toSorted((a, b) => b.shard - a.shard);
  }

  /** Applies decided transactions in a range of one shard, for readers that ignore locks. */
  async settle(shard: number, range: KeyRange): Promise<void> {
    const { rows } = await this.#read(shard, [getLockRange(range)], true);
    await Promise.all(
      rows.map(({ key }) => this.#readCommitted(shard, [createSingleKeyRange(key.slice(LOCK.length))])),
    );
  }

  /**
   * Resolves the locks of dead clients, and deletes the records that were not used since the last sweep. Any client may do this
   * every few minutes. A coordinator that is paused for two sweeps loses its record, and so it cannot commit.
   */
  async sweep(): Promise<void> {
    const all = async (prefix: string) => {
      const found = Array.from(this.#shards.keys(), async (shard) => {
        const { rows } = await this.#read(shard, [createPrefixRange(prefix)], true);
        return rows.map((row) => ({ ...row, shard }));
      });
      return (await Promise.all(found)).flat();
    };
    const records = await all(RECORD_PREFIX);
    const locks = await all(LOCK);
    const ended = locks.map(async ({ key, shard }) => {
      await this.#waitForLocks({ shard, rows: (await this.#read(shard, [createSingleKeyRange(key)])).rows });
    });
    await Promise.all(ended);
    const last = this.#revisionsAtLastSweep;
    this.#revisionsAtLastSweep = new Map(records.map(({ key, modRevision }) => [key, modRevision]));
    const unusedRecords = records.filter(({ key, modRevision }) => last.get(key) === modRevision);
    await Promise.all(
      unusedRecords.map(({ shard, key, modRevision }) => this.#deleteRecord(shard, key, modRevision)),
    );
  }

  /** Waits for the third phases that are still running, and deletes this client's records. */
  async close(): Promise<void> {
    await Promise.all(this.#pendingFinishes);
    const idle = this.#idle.splice(0);
    await Promise.all(
      idle.map((each) => this.#deleteRecord(each.home, RECORD_PREFIX + each.coordinator, each.revision)),
    );
  }

  /** Deletes a record, unless it has been used again. */
  #deleteRecord(home: number, key: string, revision: number): Promise<TxnResult> {
    return this.#operate(home, createTxn([compareModRevision(key, revision)], [createDelete(key)]));
  }

  /**
   * Writes one shard's part of a transaction.
   *
   * @param extraRanges the ranges to read besides the locks if the write is rejected
   * @throws ShardConflict if a key has changed or is locked
   */
  async #write(part: ShardPart, extraRanges: readonly KeyRange[] = []): Promise<TxnResult> {
    const { shard, ranges, writes: success } = part;
    const compares = [...ranges.map(buildUnlockedCompare), ...part.compares];
    const failure = [...ranges.map(getLockRange), ...extraRanges].map(createRangeQuery);
    const result = await this.#operate(shard, { kind: 'txn', compares, success, failure });
    if (!result.succeeded) throw new ShardConflict(shard, collectKeyValues(result));
    return result;
  }

  #getHost(shard: number): TransactionHost {
    const message = `A key is locked by a transaction that shard ${shard} decides, but this client does not have that shard`;
    return this.#shards.get(shard) ?? throwBadRequest(message);
  }

  async #operate(shard: number, txn: Txn): Promise<TxnResult> {
    const result = await this.#getHost(shard).operate(txn);
    return result.kind === 'txn' ? result : Promise.reject(createRejectionError(result, 'write'));
  }

  async #read(shard: number, ranges: readonly KeyRange[], keysOnly = false): Promise<RangeRead> {
    const steps = ranges.map((range) => ({ ...createRangeQuery(range), keysOnly }));
    const result = await this.#getHost(shard).query(createTxn([], steps));
    if (result.kind !== 'txn') throw createRejectionError(result);
    return { revision: result.revision, rows: collectKeyValues(result) };
  }
}

/** Collects all key-values that a transaction has read. */
export function collectKeyValues({ responses }: TxnResult): readonly KeyValue[] {
  return responses.flatMap((each) => (each.kind === 'range' ? each.rows : []));
}

type RangeRead = Pick<RangeResult, 'revision' | 'rows'>;

function findModRevision(rows: readonly KeyValue[], key: string): number {
  return rows.find((row) => row.key === key)?.modRevision ?? 0;
}

/** Rethrows the error of a request that cannot have committed the transaction, so `unknown` becomes `unavailable`. */
function rethrowAsUncommitted(error: unknown): never {
  const isUnknown = error instanceof OxideError && error.code === 'unknown';
  throw isUnknown ? new OxideError('unavailable', error.message, { cause: error }) : error;
}
