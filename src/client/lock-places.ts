/**
 * Keeps the places of a client's waiters alive (see lock-queue.ts). The places share a lease, so one write renews them
 * all.
 *
 * A lease is never renewed while it may hold a place without a waiter, because that place would block its queue for
 * ever. Instead, the other places move to a new lease, which keeps their order, and the old lease expires.
 */

import {
  type Txn,
  createDelete,
  createLockTokenCompare,
  createPut,
  createRangeQuery,
  createTxn,
} from '../kv/operation.ts';
import { OxideError, ignoreExpectedError } from '../lib/errors.ts';
import { createSingleKeyRange } from '../lib/key-range.ts';
import { createRejectionError } from '../net/rejection.ts';
import { type Clock, sleepFor } from './clock.ts';
import type { StoreConnection } from './transaction.ts';

/**
 * The place of a dead waiter expires after this time at the latest. A change of the store's leader may add a second.
 */
const TTL_SECONDS_MAX = 9;
/** This many places fit into one request, even if their keys have the maximum length. */
const MOVES_PER_TXN = 32;
const URGENT = { isUrgent: true } as const;

/** The key of one waiter in the queue of a lock. */
export interface Place {
  readonly key: string;
  /** The revision that created the key, or 0 if the key is not known to exist. */
  revision: number;
  leaseId: bigint;
  /** Whether a failed write may have left the key behind, or may still create or delete it. */
  isInDoubt: boolean;
  /** Called when the keeper finds that the key has expired or was deleted. */
  readonly onLost: () => void;
}

interface SharedLease {
  readonly id: bigint;
  readonly granted: Promise<void>;
  /** The number of places without a waiter that may be attached to the lease, now or through a delayed write. */
  strayCount: number;
}

/** The keepers of one client: one for each cluster and time to live. */
export class PlaceKeepers {
  readonly #clock: Clock;
  readonly #keepersByStore: Map<StoreConnection, Map<number, PlaceKeeper>> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  open(store: StoreConnection, lockTtlMs: number): PlaceKeeper {
    // A lease lasts whole seconds, and a dead waiter must not delay the others for longer than `lockTtlMs`.
    const ttlSeconds = Math.min(Math.floor(lockTtlMs / 1000), TTL_SECONDS_MAX);
    const keepers = this.#keepersByStore.get(store) ?? new Map<number, PlaceKeeper>();
    const keeper = keepers.get(ttlSeconds) ?? new PlaceKeeper(store, this.#clock, ttlSeconds);
    keepers.set(ttlSeconds, keeper);
    this.#keepersByStore.set(store, keepers);
    return keeper;
  }
}

/** Creates, renews and deletes the places that share a lease. */
export class PlaceKeeper {
  readonly #store: StoreConnection;
  readonly #clock: Clock;
  readonly #ttlSeconds: number;
  /** The places whose waiters still wait, each with the last attempt to create it. */
  readonly #places: Map<Place, Promise<void>> = new Map();
  /** Only this lease is renewed. Once it is replaced, it is never used again. */
  #lease: SharedLease | undefined;
  #stopRenewals: (() => void) | undefined;

  constructor(store: StoreConnection, clock: Clock, ttlSeconds: number) {
    this.#store = store;
    this.#clock = clock;
    this.#ttlSeconds = ttlSeconds;
  }

  /** Creates a place at the end of its queue, and renews it until {@link forget} or {@link delete} is called. */
  create(place: Place): Promise<void> {
    const renew = (): void => void this.#renew().catch(ignoreExpectedError);
    this.#stopRenewals ??= this.#clock.runEvery((1000 * this.#ttlSeconds) / 3, renew, false);

    const creation = this.#createKey(place, this.#openLease());
    this.#places.set(place, creation);
    return creation;
  }

  /** Forgets a place that is known to be deleted. */
  forget(place: Place): void {
    this.#places.delete(place);
    place.revision = 0;
  }

  /** Deletes a place. If that fails or takes long, the place expires with its lease. */
  async delete(place: Place): Promise<void> {
    const creation = this.#places.get(place);
    if (creation === undefined) return;
    const lease = this.#lease;
    this.#places.delete(place);
    if (lease !== undefined) lease.strayCount += 1;

    await creation.catch(ignoreExpectedError);
    try {
      if (place.revision > 0 || place.isInDoubt) {
        const result = await this.#store.executeOperation(createDelete(place.key));
        if (result.kind !== 'deleteRange') throw createRejectionError(result, 'lock');
      }
      if (lease !== undefined) lease.strayCount -= 1;
    } catch (error) {
      ignoreExpectedError(error);
      place.isInDoubt = true;
    }
  }

  async #createKey(place: Place, lease: SharedLease): Promise<void> {
    await lease.granted;
    if (!this.#places.has(place)) return;

    const readPlace = createRangeQuery(createSingleKeyRange(place.key));
    const txn = { ...buildAttachment(place.key, 0, lease), failure: [readPlace] };
    const result = await this.#store.executeOperation(txn).catch((error: unknown) => {
      // The write may take effect at any later time, even after the waiter has deleted its place.
      if (error instanceof OxideError && error.code === 'unknown') {
        lease.strayCount += 1;
        place.isInDoubt = true;
      }
      throw error;
    });
    if (result.kind === 'rejected' && result.reason === 'leaseNotFound') {
      this.#retireLease(lease.id);
      throw new OxideError('unavailable', 'Cannot lock: the lease of the waiters has expired');
    }
    if (result.kind !== 'txn') throw createRejectionError(result, 'lock');

    // The transaction finds the place if the response to an earlier attempt was lost.
    const [response] = result.responses;
    const existing = response?.kind === 'range' ? response.keyValues[0] : undefined;
    place.revision = existing?.createRevision ?? result.revision;
    place.leaseId = existing?.lease ?? lease.id;
  }

  #openLease(): SharedLease {
    if (this.#lease === undefined) {
      const id = generateLeaseId();
      this.#lease = { id, granted: this.#grantLease(id), strayCount: 0 };
      this.#lease.granted.catch(() => this.#retireLease(id));
    }
    return this.#lease;
  }

  async #grantLease(id: bigint): Promise<void> {
    const result = await this.#store.executeOperation({ kind: 'leaseGrant', id, ttlSeconds: this.#ttlSeconds }, URGENT);
    if (result.kind !== 'leaseGrant') throw createRejectionError(result, 'lock');
  }

  #retireLease(id: bigint): void {
    if (this.#lease?.id === id) this.#lease = undefined;
  }

  /** After a failure, the next tick of the timer tries again. */
  async #renew(): Promise<void> {
    if (this.#places.size === 0) {
      this.#stopRenewals?.();
      this.#stopRenewals = undefined;
      this.#lease = undefined;
      return;
    }

    if (this.#lease !== undefined) await this.#renewOrRetire(this.#lease);
    await this.#moveToCurrentLease();
  }

  async #renewOrRetire(lease: SharedLease): Promise<void> {
    await lease.granted;
    // A deletion that is under way usually succeeds soon, and waiting for it is cheaper than moving all other places.
    if (lease.strayCount > 0) await sleepFor(this.#clock, (1000 * this.#ttlSeconds) / 20);
    if (lease.strayCount > 0) this.#retireLease(lease.id);
    if (lease !== this.#lease) return;

    const result = await this.#store.executeOperation({ kind: 'leaseKeepAlive', id: lease.id }, URGENT);
    const isRenewed = result.kind === 'leaseKeepAlive' && result.ttlSeconds > 0;
    if (!isRenewed) this.#retireLease(lease.id);
  }

  /** Moves the places of retired leases, and notifies the waiters whose places are gone. */
  async #moveToCurrentLease(): Promise<void> {
    if (this.#places.size === 0) return;
    const lease = this.#openLease();
    await lease.granted;
    if (lease !== this.#lease) return;

    const places = [...this.#places.keys()].filter(({ revision, leaseId }) => revision > 0 && leaseId !== lease.id);
    const moves: Promise<void>[] = [];
    for (let start = 0; start < places.length; start += MOVES_PER_TXN) {
      moves.push(this.#moveBatch(places.slice(start, start + MOVES_PER_TXN), lease));
    }
    await Promise.all(moves);
  }

  async #moveBatch(places: readonly Place[], lease: SharedLease): Promise<void> {
    const revisions = places.map(({ revision }) => revision);
    const attachments = places.map(({ key, revision }) => buildAttachment(key, revision, lease));
    const result = await this.#store.executeOperation(createTxn([], attachments), URGENT);
    if (result.kind !== 'txn') throw createRejectionError(result, 'lock');

    for (const [i, place] of places.entries()) {
      // The waiter may have acquired the lock or joined again meanwhile.
      if (place.revision !== revisions[i]) continue;
      const response = result.responses[i];
      if (response?.kind === 'txn' && response.succeeded) {
        place.leaseId = lease.id;
      } else {
        place.revision = 0;
        place.onLost();
      }
    }
  }
}

/**
 * Builds a transaction that attaches a key to a lease if the key was created at `revision`, or is absent if that is 0.
 */
function buildAttachment(key: string, revision: number, lease: SharedLease): Txn {
  return createTxn([createLockTokenCompare(key, revision)], [createPut(key, '', lease.id)]);
}

/** Returns an id from 1 to 2^62, which is below the ids that etcd/leases.ts revokes when their key is set again. */
function generateLeaseId(): bigint {
  const [random = 0n] = crypto.getRandomValues(new BigUint64Array(1));
  return (random >> 2n) + 1n;
}
