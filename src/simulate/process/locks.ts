/**
 * Tracks the locks in a run, so that a fault can outlast the locks that its process holds. A key counts as a lock if it
 * has a time to live, and a process created it on the condition that it was absent.
 */
import {
  type Compare,
  type Operation,
  type OperationResult,
  type Put,
  type TxnStep,
  type TxnStepResult,
} from '../../kv/operation.ts';
import { contains, getSingleKey } from '../../lib/key-range.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import { decodeWriteOperation } from '../../net/request-kinds.ts';

/** A process between one start and the next. After a restart, the process is a different holder. */
export interface LockHolder {
  readonly name: string;
}

interface Lock {
  readonly holder: LockHolder;
  readonly ttlMs: number;
  /** The store deletes the key at this time or a little later. */
  readonly expiresAtMs: number;
}

/** The process that sent a request, and the time at which the store responded. */
interface Caller {
  readonly holder: LockHolder;
  readonly atMs: number;
}

/** A key with a longer TTL is assumed to be data, such as a record of served requests, and not a lock. */
const LOCK_TTL_MS_MAX = 3_600_000;

export class LockTracker {
  readonly #heldLocks: Map<string, Lock> = new Map();

  /** Must be called with each response of the store, even if the process never receives it. */
  recordResponse(caller: Caller, request: Request, reply: Reply): void {
    if (reply.kind !== 'done') return;
    const operation = decodeWriteOperation(request)?.operation;
    if (operation !== undefined) this.#trackOperation(operation, reply.result, caller);
  }

  /** Lists the TTLs of the locks that a process holds, longest first. */
  listTtls(name: string, atMs: number): readonly number[] {
    const ownLocks = [...this.#heldLocks.values()].filter(
      ({ holder, ttlMs, expiresAtMs }) => holder.name === name && ttlMs <= LOCK_TTL_MS_MAX && expiresAtMs > atMs,
    );
    return [...new Set(ownLocks.map(({ ttlMs }) => ttlMs))].toSorted((a, b) => b - a);
  }

  #trackOperation(
    operation: Operation | TxnStep,
    result: OperationResult | TxnStepResult,
    caller: Caller,
    absentKeys: ReadonlySet<string> = new Set(),
  ): void {
    if (operation.kind === 'put' && result.kind === 'put' && result.isConditionUnmet !== true) {
      const isNew =
        absentKeys.has(operation.key) || (operation.onlyIf !== undefined && operation.onlyIf.value === undefined);
      if (isNew) this.#recordHeldLock(operation, caller);
      else this.#recordRewrite(operation, caller);
    }

    if (operation.kind === 'deleteRange' && result.kind === 'deleteRange') {
      const key = getSingleKey(operation.range);
      const candidateKeys = key === undefined ? [...this.#heldLocks.keys()] : [key];
      for (const each of candidateKeys) if (contains(operation.range, each)) this.#heldLocks.delete(each);
    }

    if (operation.kind !== 'txn' || result.kind !== 'txn') return;
    const keysKnownAbsent = new Set(result.succeeded ? operation.compares.flatMap(findAbsentKey) : []);
    const branch = result.succeeded ? operation.success : operation.failure;
    for (const [i, nestedOperation] of branch.entries()) {
      const response = result.responses[i];
      if (response !== undefined) this.#trackOperation(nestedOperation, response, caller, keysKnownAbsent);
    }
  }

  #recordHeldLock(put: Put, { holder, atMs }: Caller): void {
    const ttlMs = put.ttlMs ?? Infinity;
    this.#heldLocks.set(put.key, { holder, ttlMs, expiresAtMs: atMs + ttlMs });
  }

  /**
   * Handles an unconditional write to a key that may be a lock. A write by the holder renews the lock or sets its time
   * to live. After a write by another process, the key no longer counts as a lock.
   */
  #recordRewrite(put: Put, caller: Caller): void {
    const { key, ignoreLease } = put;
    const lock = this.#heldLocks.get(key);
    if (lock === undefined || ignoreLease) return;
    if (lock.holder === caller.holder) this.#recordHeldLock(put, caller);
    else this.#heldLocks.delete(key);
  }
}

/** Returns the key that a condition requires to be absent, or an empty list. */
function findAbsentKey(compare: Compare): readonly string[] {
  const { kind, range, result, operand } = compare;
  const key = getSingleKey(range);
  const isAbsent = kind !== 'value' && kind !== 'lease' && result === 'equal' && operand === 0;
  return isAbsent && key !== undefined ? [key] : [];
}
