/**
 * The queue in which the contenders for a lock wait. Each waiter has a key with a lease, called its place, and the places are
 * ordered by the revisions that created them. A waiter watches only the place before its own, and the first waiter watches the
 * lock, so a release wakes one waiter. The queue decides only who tries next: the lock's own key excludes the others (lock.ts).
 */
import { ignoreExpectedError } from '../lib/errors.ts';
import { type KeyRange, createPrefixRange, createSingleKeyRange } from '../lib/key-range.ts';
import {
  type Txn,
  createDelete,
  createEmptyRangeCompare,
  createLockTokenCompare,
  createLockTxn,
  createRangeQuery,
  createTxn,
} from '../kv/operation.ts';
import type { WatchRequest } from '../net/protocol.ts';
import { createRejectionError } from '../net/rejection.ts';
import type { Clock } from './clock.ts';
import { LOCK_QUEUE_PREFIX } from './sharding/reserved-keys.ts';
import type { Subscription } from './subscription.ts';
import type { StoreConnection } from './transaction.ts';

/** The place of a dead waiter expires after this time at the latest. A change of the store's leader may add a second. */
const PLACE_TTL_MS_MAX = 9000;
const NEWEST_KEY_ONLY = { sortTarget: 'createRevision', sortOrder: 'descending', limit: 1 } as const;

export interface WaiterHost {
  /** Returns the client of the cluster that stores the lock `key` and its queue. */
  readonly openStore: (key: string) => Promise<StoreConnection & { subscribe(request: WatchRequest): Subscription }>;
  readonly clock: Clock;
}

/** One contender for a lock. It joins the queue only when it has to wait. */
export class Waiter {
  readonly #host: WaiterHost;
  readonly #lockKey: string;
  readonly #queueRange: KeyRange;
  readonly #placeKey: string;
  readonly #ttlMs: number;
  /** The revision that created the place, or 0 if the waiter has none. */
  placeRevision = 0;
  /** If this is false, the waiter only watches the lock, and competes with the first waiter of the queue. */
  usesQueue = true;
  #hasWaited = false;
  #hasLeft = false;
  /** `leave()` waits for the last attempt to join, because that attempt may still create the place. */
  #lastJoin: Promise<void> | undefined;
  #stopRenewals: (() => void) | undefined;
  #subscription: Subscription | undefined;

  /** @param id differs from the ids of all other waiters that exist at the same time */
  constructor(host: WaiterHost, lockKey: string, lockTtlMs: number, id: string) {
    this.#host = host;
    this.#lockKey = lockKey;
    // The quotes keep the queues of two locks apart if one name begins with the other.
    this.#queueRange = createPrefixRange(LOCK_QUEUE_PREFIX + JSON.stringify(lockKey));
    this.#placeKey = this.#queueRange.start + id;
    this.#ttlMs = Math.min(lockTtlMs, PLACE_TTL_MS_MAX);
  }

  /** Extends the transaction that acquires the lock, so that a newcomer overtakes nobody and a waiter gives up its place. */
  extendLockTxn(txn: Txn): Txn {
    if (!this.usesQueue) return txn;
    if (this.#hasWaited) return { ...txn, success: [...txn.success, createDelete(this.#placeKey)] };
    return { ...txn, compares: [...txn.compares, createEmptyRangeCompare(this.#queueRange)] };
  }

  /** Resolves when the lock is free and no earlier waiter is left, or after {@link leave}. */
  async waitForTurn(): Promise<void> {
    const renew = (): void => {
      if (this.placeRevision > 0) this.#claimPlace().catch(ignoreExpectedError);
    };
    this.#stopRenewals ??= this.#host.clock.runEvery(this.#ttlMs / 3, renew, false);
    const store = await this.#host.openStore(this.#lockKey);
    while (!this.#hasLeft) {
      if (this.usesQueue && this.placeRevision === 0) await (this.#lastJoin = this.#claimPlace());
      const result = await store.query(this.#buildBlockerQuery());
      if (result.kind !== 'txn') throw createRejectionError(result, 'lock');
      const [blocker] = result.responses.flatMap((response) => (response.kind === 'range' ? response.keyValues : []));
      if (!result.succeeded) this.placeRevision = 0;
      else if (blocker === undefined || this.#hasLeft) break;
      // A key without a lease is not a lock, and may never be deleted. The attempt to acquire it reports that.
      else if (blocker.key === this.#lockKey && blocker.lease === 0n) break;
      else {
        const range = createSingleKeyRange(blocker.key);
        this.#subscription = store.subscribe({ range, after: result.revision, prevKv: false });
        await this.#subscription.waitForDeletion();
      }
    }
    this.#hasWaited = true;
  }

  /** Builds a query that reads the previous place and then the lock. Its condition fails if the waiter has lost its place. */
  #buildBlockerQuery(): Txn {
    const readLock = createRangeQuery(createSingleKeyRange(this.#lockKey));
    if (!this.usesQueue) return createTxn([], [readLock]);
    const maxCreateRevision = Math.max(1, this.placeRevision - 1);
    const readPreviousPlace = { ...createRangeQuery(this.#queueRange), ...NEWEST_KEY_ONLY, maxCreateRevision };
    return createTxn([createLockTokenCompare(this.#placeKey, this.placeRevision)], [readPreviousPlace, readLock]);
  }

  /** Creates or renews the place, with the same transaction as for a lock. */
  async #claimPlace(): Promise<void> {
    const store = await this.#host.openStore(this.#lockKey);
    const txn = createLockTxn(this.#placeKey, this.#ttlMs, this.placeRevision);
    const result = await store.executeOperation(txn, { isUrgent: this.placeRevision > 0 });
    if (result.kind !== 'txn') throw createRejectionError(result, 'lock');
    const [response] = result.responses;
    // A failed transaction finds the place if the response to an earlier attempt was lost, and nothing if the place has expired.
    if (response?.kind === 'range') this.placeRevision = response.keyValues[0]?.createRevision ?? 0;
    else this.placeRevision ||= result.revision;
    // Ending the watch makes `waitForTurn()` join again, at the end of the queue.
    if (this.placeRevision === 0) this.#subscription?.end();
  }

  /** Ends the wait and deletes the place. If the deletion fails, the place expires with its lease. */
  async leave(): Promise<void> {
    this.#hasLeft = true;
    this.#stopRenewals?.();
    this.#subscription?.end();
    await this.#lastJoin?.catch(ignoreExpectedError);
    if (this.placeRevision === 0) return;
    await (await this.#host.openStore(this.#lockKey)).executeOperation(createDelete(this.#placeKey));
  }
}
