/**
 * The queue that implements locks and elections. Each client in the queue has the key `NAME/LEASE`. The client whose
 * key was created first holds the lock or is the leader of the election. Clients that implement locks themselves, as
 * `etcdctl` does, create the same keys and wait in the same queue.
 */

import {
  createDelete,
  createModRevisionCompare,
  createEmptyRangeCompare,
  createPut,
  createRangeQuery,
  createTxn,
} from '../../kv/operation.ts';
import { createSingleKeyRange, createPrefixRange } from '../../lib/key-range.ts';
import { EtcdError } from '../../net/grpc/etcd-errors.ts';
import type { Watch, WatchEvent } from '../../net/protocol.ts';
import type { Caller, Context, Input, Output } from './context.ts';
import { TOO_MANY_REQUESTS, UNHEALTHY, toLockServiceError } from './errors.ts';

/**
 * The TTL of the lease that the server grants for a client that supplies no lease. The client does not know this lease,
 * so it cannot renew it.
 */
const DEFAULT_TTL_SECONDS = 60;
const SESSION_EXPIRED = new EtcdError('unknown', 'mutex: session is expired');
/** The `Caller` of the write that deletes the key of a canceled call. It ignores errors. */
const CLEANUP_CALLER: Caller = { timeoutMs: undefined, fail: () => undefined };

/** Wraps the caller of a lock or election call, so that its errors pass through {@link toLockServiceError}. */
export function wrapLockCaller(output: Caller): Caller {
  return { timeoutMs: output.timeoutMs, wrapped: output, fail: (error) => output.fail(toLockServiceError(error)) };
}

interface JoinRequest {
  readonly name: string;
  /** The value 0n asks for a new lease. */
  readonly lease: bigint;
  readonly value?: string;
}

/** The key of a client in a queue. */
export interface QueueEntry {
  /** The name of the lock or election. */
  readonly name: string;
  readonly key: string;
  readonly lease: bigint;
  readonly createRevision: number;
  /** The revision of the write with which this call entered the queue. */
  readonly enqueueRevision: number;
}

/**
 * One lock or campaign call that waits to reach the front of the queue. The call watches its own key and the preceding
 * key, so waiting costs nothing until one of the two is deleted.
 */
export class QueueWaiter implements Input<JoinRequest> {
  readonly #context: Context;
  readonly #output: Output<never>;
  readonly #caller: Caller;
  readonly #onReachedFront: (entry: QueueEntry, revision: number) => void;
  /** The queue entry that must be deleted if the client cancels this call. */
  #entry: QueueEntry | undefined;
  #endWait: () => void = () => undefined;

  /**
   * @param onReachedFront called with the current revision when the key reaches the front of the queue. The key stays
   *   there until it is deleted or its lease expires.
   */
  constructor(context: Context, output: Output<never>, onReachedFront: (entry: QueueEntry, revision: number) => void) {
    this.#context = context;
    this.#output = output;
    this.#caller = wrapLockCaller(output);
    this.#onReachedFront = onReachedFront;
  }

  receive({ name, lease, value = '' }: JoinRequest): void {
    if (lease !== 0n) return this.#enqueue(name, lease, value);
    const grant = { kind: 'leaseGrant', id: generateLeaseId(), ttlSeconds: DEFAULT_TTL_SECONDS } as const;
    this.#context.write(grant, this.#caller, ({ id }) => {
      if (!this.#output.isEnded) this.#enqueue(name, id, value);
    });
  }

  /** Ends the wait. If the client disconnected before it reached the front of the queue, its key is deleted. */
  close(): void {
    this.#endWait();
    const entry = this.#entry;
    this.#entry = undefined;
    if (entry === undefined) return;
    // Another call with the same lease, perhaps at another node, may have taken over the key by rewriting it. So the
    // key is deleted only if it is unchanged.
    const ownershipCompare = createModRevisionCompare(entry.key, entry.enqueueRevision);
    this.#context.write(createTxn([ownershipCompare], [createDelete(entry.key)]), CLEANUP_CALLER, () => undefined);
  }

  /**
   * Puts the client's key into the queue. Each lease has at most one key in the queue. If the client asks again with
   * the same lease, the key keeps its position.
   */
  #enqueue(name: string, lease: bigint, value: string): void {
    const key = `${name}/${lease.toString(16)}`;
    const put = createPut(key, value, lease);
    const failure = [put, { ...createRangeQuery(createSingleKeyRange(key)), keysOnly: true }];
    const txn = { ...createTxn([createEmptyRangeCompare(createPrefixRange(`${name}/`))], [put]), failure };
    this.#context.write(txn, this.#caller, ({ revision, succeeded: isFirst, responses: [, ownKeyResult] }) => {
      const keyValue = ownKeyResult?.kind === 'range' ? ownKeyResult.keyValues[0] : undefined;
      const createRevision = keyValue?.createRevision ?? revision;
      const entry = { name, key, lease, createRevision, enqueueRevision: revision };
      // Only a key that this call has created is deleted on cancellation. A key that already existed may hold the lock
      // from an earlier call.
      if (createRevision === revision) this.#entry = entry;
      if (this.#output.isEnded) this.close();
      else if (isFirst) this.#finish(entry, revision);
      else this.#checkPredecessor(entry, false);
    });
  }

  /** Finds the preceding key in the queue, and waits until that key or the call's own key is deleted. */
  #checkPredecessor(entry: QueueEntry, hasWaited: boolean): void {
    const ownKeyQuery = { ...createRangeQuery(createSingleKeyRange(entry.key)), keysOnly: true };
    const predecessorQuery = {
      ...createRangeQuery(createPrefixRange(`${entry.name}/`)),
      maxCreateRevision: entry.createRevision - 1,
      sortTarget: 'createRevision',
      sortOrder: 'descending',
      limit: 1,
      keysOnly: true,
    } as const;

    const txn = createTxn([], [ownKeyQuery, predecessorQuery]);
    this.#context.read(txn, false, this.#caller, ({ revision, responses }) => {
      if (this.#output.isEnded) return;
      const [ownKey, predecessor] = responses.map((response) =>
        response.kind === 'range' ? response.keyValues[0] : undefined,
      );
      if (ownKey?.createRevision !== entry.createRevision) {
        this.#entry = undefined;
        return this.#output.fail(SESSION_EXPIRED);
      }

      if (predecessor === undefined) return this.#finish(entry, hasWaited ? revision : entry.enqueueRevision);
      this.#entry = entry;
      // The own key is watched too, because its lease may expire during the wait.
      this.#waitForDeletion([entry.key, predecessor.key], revision, () => this.#checkPredecessor(entry, true));
    });
  }

  /** Completes the call and leaves its key in the store. */
  #finish(entry: QueueEntry, revision: number): void {
    this.#entry = undefined;
    this.#onReachedFront(entry, revision);
  }

  /** Calls `onDeleted` once one of the keys is deleted in a revision later than `after`. */
  #waitForDeletion(keys: readonly string[], after: number, onDeleted: () => void): void {
    const watches: Watch[] = [];
    let isEnded = false;
    this.#endWait = () => {
      isEnded = true;
      for (const watch of watches) watch.cancel();
    };

    const onEvent = (event: WatchEvent, watch: Watch | undefined): void => {
      if (isEnded || event.kind === 'started') return;
      if (event.kind === 'changes' && event.changes.every(({ version }) => version > 0)) return watch?.requestMore();
      this.#endWait();
      if (event.kind !== 'error') onDeleted();
      else this.#output.fail(event.code === 'overloaded' ? TOO_MANY_REQUESTS : UNHEALTHY);
    };

    for (const [i, key] of keys.entries()) {
      const { service, forward } = this.#context;
      const request = { range: createSingleKeyRange(key), prevKv: false, after };
      const watch = service.watch(request, { forward, isInternal: true }, (event) => onEvent(event, watches[i]));
      watches.push(watch);
      // A watch may deliver its event before `service.watch` returns, when it is not in `watches` yet.
      if (isEnded) return watch.cancel();
    }
  }
}

/**
 * Generates a random lease id. The id is a safe integer, because gateway clients write ids as JSON numbers, which lose
 * precision from 2^53 on. The highest of the id's 53 bits is set, so that all ids have the same length in hexadecimal.
 */
export function generateLeaseId(): bigint {
  const [id = 0n] = crypto.getRandomValues(new BigUint64Array(1));
  return BigInt.asUintN(52, id) | (1n << 52n);
}
