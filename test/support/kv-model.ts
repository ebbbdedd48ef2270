/**
 * A naive model of the state machine. It keeps a whole copy of the map for every revision, and implements each
 * operation as plainly as possible, so it is slow but obviously correct.
 */

import type {
  Compare,
  KeyValue,
  Operation,
  OperationResult,
  Put,
  RangeQuery,
  RejectionReason,
  Txn,
  TxnStep,
  TxnStepResult,
} from '../../src/kv/operation.ts';
import { at, unreachable } from '../../src/lib/assert.ts';
import { toLatin1, fromLatin1 } from '../../src/lib/bytes.ts';
import type { KeyRange } from '../../src/lib/key-range.ts';

type KeyValueMap = ReadonlyMap<string, KeyValue>;

/** The change to one key at one revision. `keyValue` is undefined if the key was deleted. */
export interface ModelEvent {
  readonly revision: number;
  readonly key: string;
  readonly keyValue: KeyValue | undefined;
  readonly previous: KeyValue | undefined;
}

interface ModelLease {
  readonly ttlSeconds: number;
  /**
   * The log index of the entry that granted or renewed the lease. A `leaseClock` entry resets it to 0 if its
   * `leaderAppliedIndex` is at least this index.
   */
  renewedAtIndex: number;
}

class RejectionError extends Error {
  readonly reason: RejectionReason;

  constructor(reason: RejectionReason) {
    super(reason);
    this.reason = reason;
  }
}

export class KvModel {
  /** The key-values at each revision, indexed by revision. Element 0 is unused, because revisions start at 1. */
  readonly #states: KeyValueMap[] = [new Map(), new Map()];
  readonly leases = new Map<bigint, ModelLease>();
  readonly history: ModelEvent[] = [];
  compactedRevision = 0;
  #isCompactedAtZero = false;
  /** The index of the entry that is being applied. */
  #index = 0;
  #clockMs = 0;
  #keyValues = new Map<string, KeyValue>();
  #pendingEvents: ModelEvent[] = [];

  get revision(): number {
    return this.#states.length - 1;
  }

  get keyValues(): KeyValueMap {
    return this.#keyValues;
  }

  apply(operation: Operation): OperationResult {
    this.#index += 1;
    try {
      const result = this.#apply(operation);
      this.#commit();
      return result;
    } catch (error) {
      if (!(error instanceof RejectionError)) throw error;
      // The model undoes its changes, because the real state machine must not have written anything.
      this.#keyValues = new Map(at(this.#states, this.revision));
      this.#pendingEvents = [];
      const { revision, compactedRevision } = this;
      return { kind: 'rejected', reason: error.reason, revision, compactedRevision };
    }
  }

  range(query: RangeQuery): TxnStepResult {
    const currentRevision = this.#pendingEvents.length > 0 ? this.revision + 1 : this.revision;
    if (query.revision > 0 && query.revision < this.compactedRevision) throw new RejectionError('compacted');
    const keyValues =
      query.revision > 0 && query.revision <= this.revision ? at(this.#states, query.revision) : this.#keyValues;
    const inRange = selectRange(keyValues, query.range);
    let selected = query.countOnly ? [] : inRange.filter((keyValue) => matchesRevisionFilters(keyValue, query));
    const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = query;
    const filters = [minModRevision, maxModRevision, minCreateRevision, maxCreateRevision];
    // Without a sort order or a filter, etcd sorts only what it has read, which is one key more than the limit.
    if (query.sortOrder === 'none' && query.limit > 0 && filters.every((filter) => filter === 0)) {
      selected = selected.slice(0, query.limit + 1);
    }
    selected = selected.toSorted((a, b) => {
      const order = compareBy(query, a, b);
      return query.sortOrder === 'descending' ? -order : order;
    });
    const more = query.limit > 0 && selected.length > query.limit;
    if (more) selected = selected.slice(0, query.limit);
    if (query.keysOnly) selected = selected.map((keyValue) => ({ ...keyValue, value: new Uint8Array(0) }));
    return { kind: 'range', revision: currentRevision, keyValues: selected, more, count: inRange.length };
  }

  #apply(operation: Operation): OperationResult {
    switch (operation.kind) {
      case 'put':
        checkPut(operation);
        this.#checkPutAgainstStore(operation);
        return this.#put(operation);
      case 'deleteRange':
        return this.#delete(operation.range, operation.prevKv);
      case 'txn': {
        checkPuts(operation.success);
        checkPuts(operation.failure);
        // These calls are made only for their check that no key is changed twice.
        collectWrites(operation.success);
        collectWrites(operation.failure);
        const steps = this.#planTxn(operation);
        this.#checkPlan(steps);
        return this.#runPlan(steps);
      }
      case 'compact':
        if (operation.revision > this.revision) throw new RejectionError('futureRevision');
        if (operation.revision === 0 && this.compactedRevision === 0 && !this.#isCompactedAtZero) {
          this.#isCompactedAtZero = true;
          break;
        }
        if (operation.revision <= this.compactedRevision) throw new RejectionError('compacted');
        this.compactedRevision = operation.revision;
        break;
      case 'leaseGrant': {
        if (this.leases.has(operation.id)) throw new RejectionError('leaseExists');
        const ttlSeconds = Math.max(1, operation.ttlSeconds);
        this.leases.set(operation.id, { ttlSeconds, renewedAtIndex: this.#index });
        return { ...operation, revision: this.revision, ttlSeconds };
      }
      case 'leaseKeepAlive': {
        const lease = this.leases.get(operation.id);
        if (lease !== undefined) lease.renewedAtIndex = this.#index;
        return { ...operation, revision: this.revision, ttlSeconds: lease?.ttlSeconds ?? 0 };
      }
      case 'leaseRevoke': {
        const { kind, id, leaderAppliedIndex = Infinity } = operation;
        const lease = this.leases.get(id);
        if (lease === undefined) throw new RejectionError('leaseNotFound');
        if (lease.renewedAtIndex > leaderAppliedIndex) return { kind, id, revision: this.revision };
        this.leases.delete(id);
        const allKeyValues = selectRange(this.#keyValues, { start: '', end: undefined });
        for (const keyValue of allKeyValues) if (keyValue.lease === operation.id) this.#remove(keyValue);
        return { kind, id, revision: this.#getPendingRevision() };
      }
      case 'evictSessions':
        break;
      case 'leaseClock':
        if (operation.clockMs < this.#clockMs) break;
        this.#clockMs = operation.clockMs;
        for (const lease of this.leases.values()) {
          if (lease.renewedAtIndex <= operation.leaderAppliedIndex) lease.renewedAtIndex = 0;
        }
        break;
      default:
        return unreachable(operation);
    }
    return { kind: operation.kind, revision: this.revision };
  }

  #put(put: Put): TxnStepResult & { readonly kind: 'put' } {
    const existing = this.#keyValues.get(put.key);
    const previous = put.prevKv ? existing : undefined;
    if (!isConditionMet(put, existing)) {
      return { kind: 'put', revision: this.#getPendingRevision(), previous, isConditionUnmet: true };
    }
    // Ids below -2^62 belong to single-key leases, which a put with a TTL creates for its own key.
    const lease = existing && existing.lease < -(2n ** 62n) ? this.leases.get(existing.lease) : undefined;
    if (put.ignoreValue && put.ttlMs !== undefined && lease !== undefined) {
      // This put only renews the lease.
      lease.renewedAtIndex = this.#index;
      return { kind: 'put', revision: this.#getPendingRevision(), previous };
    }
    const keyValue: KeyValue = {
      key: put.key,
      createRevision: existing?.createRevision ?? this.revision + 1,
      modRevision: this.revision + 1,
      version: (existing?.version ?? 0) + 1,
      lease: put.ignoreLease ? (existing?.lease ?? 0n) : this.#resolveLease(put),
      value: put.ignoreValue ? (existing?.value ?? new Uint8Array(0)) : fromLatin1(put.value),
    };
    this.#keyValues.set(put.key, keyValue);
    this.#pendingEvents.push({ revision: this.revision + 1, key: put.key, keyValue, previous: existing });
    return { kind: 'put', revision: this.revision + 1, previous };
  }

  /**
   * Returns the lease id that the put names. If the put has a TTL instead, creates a single-key lease and returns its
   * id.
   */
  #resolveLease({ lease, ttlMs }: Put): bigint {
    if (ttlMs === undefined) return lease;
    // The id is derived from the revision and the number of the change within it, as in the real state machine.
    const id = -(2n ** 62n) - 1n - BigInt(this.revision) * 4096n - BigInt(this.#pendingEvents.length);
    this.leases.set(id, { ttlSeconds: Math.ceil(ttlMs / 1000), renewedAtIndex: this.#index });
    return id;
  }

  #delete(range: KeyRange, prevKv: boolean): TxnStepResult & { readonly kind: 'deleteRange' } {
    const deletedKeyValues = selectRange(this.#keyValues, range);
    for (const keyValue of deletedKeyValues) this.#remove(keyValue);
    return {
      kind: 'deleteRange',
      revision: this.#getPendingRevision(),
      deleted: deletedKeyValues.length,
      previous: prevKv ? deletedKeyValues : [],
    };
  }

  #remove(keyValue: KeyValue): void {
    this.#keyValues.delete(keyValue.key);
    this.#pendingEvents.push({
      revision: this.revision + 1,
      key: keyValue.key,
      keyValue: undefined,
      previous: keyValue,
    });
  }

  /** Chooses the steps to execute. A nested transaction becomes a plan of its own. */
  #planTxn(txn: Txn): TxnPlan {
    const succeeded = txn.compares.every((compare) => this.#evaluateCompare(compare));
    const steps = succeeded ? txn.success : txn.failure;
    return { succeeded, steps: steps.map((step) => (step.kind === 'txn' ? this.#planTxn(step) : step)) };
  }

  #evaluateCompare(compare: Compare): boolean {
    const keyValues = selectRange(this.#keyValues, compare.range);
    const missingKey = { createRevision: 0, modRevision: 0, version: 0, lease: 0n, value: undefined };
    return (keyValues.length === 0 ? [missingKey] : keyValues).every((keyValue) => {
      if (compare.kind === 'value' && keyValue.value === undefined) return false;
      const [left, right] =
        compare.kind === 'value'
          ? [toLatin1(keyValue.value ?? new Uint8Array(0)), compare.operand]
          : [keyValue[compare.kind], compare.operand];
      if (compare.result === 'equal') return left === right;
      if (compare.result === 'notEqual') return left !== right;
      return compare.result === 'greater' ? left > right : left < right;
    });
  }

  #checkPlan(plan: TxnPlan): void {
    for (const step of plan.steps) {
      if (!('kind' in step)) {
        this.#checkPlan(step);
      } else if (step.kind === 'put') {
        this.#checkPutAgainstStore(step);
      } else if (step.kind === 'range' && step.revision > this.revision) {
        throw new RejectionError('futureRevision');
      } else if (step.kind === 'range' && step.revision > 0 && step.revision < this.compactedRevision) {
        throw new RejectionError('compacted');
      }
    }
  }

  #checkPutAgainstStore(put: Put): void {
    if (!isConditionMet(put, at(this.#states, this.revision).get(put.key))) return;
    if (put.lease !== 0n && !this.leases.has(put.lease)) throw new RejectionError('leaseNotFound');
    const needsExistingKey = put.ignoreValue || put.ignoreLease;
    if (needsExistingKey && !at(this.#states, this.revision).has(put.key)) throw new RejectionError('keyNotFound');
  }

  #runPlan(plan: TxnPlan): TxnStepResult & { readonly kind: 'txn' } {
    const responses = plan.steps.map((step): TxnStepResult => {
      if (!('kind' in step)) return this.#runPlan(step);
      if (step.kind === 'range') return this.range(step);
      if (step.kind === 'put') return this.#put(step);
      return this.#delete(step.range, step.prevKv);
    });
    return { kind: 'txn', revision: this.#getPendingRevision(), succeeded: plan.succeeded, responses };
  }

  #getPendingRevision(): number {
    return this.#pendingEvents.length > 0 ? this.revision + 1 : this.revision;
  }

  #commit(): void {
    if (this.#pendingEvents.length === 0) return;
    const attachedLeases = new Set([...this.#keyValues.values()].map(({ lease }) => lease));
    // A single-key lease ends when no key uses it any more.
    for (const id of this.leases.keys()) if (id < -(2n ** 62n) && !attachedLeases.has(id)) this.leases.delete(id);
    this.#states.push(new Map(this.#keyValues));
    this.history.push(...this.#pendingEvents);
    this.#pendingEvents = [];
  }
}

interface TxnPlan {
  readonly succeeded: boolean;
  readonly steps: readonly (Exclude<TxnStep, Txn> | TxnPlan)[];
}

/** Collects the keys that a branch may put and delete. Rejects a branch that could change a key twice. */
function collectWrites(branch: readonly TxnStep[]): { puts: string[]; deletes: KeyRange[] } {
  const stepWrites = branch.map((step) => {
    if (step.kind === 'put') return { puts: [step.key], deletes: [] };
    if (step.kind === 'deleteRange') return { puts: [], deletes: [step.range] };
    if (step.kind === 'range') return { puts: [], deletes: [] };
    const branchWrites = [collectWrites(step.success), collectWrites(step.failure)];
    return {
      puts: branchWrites.flatMap(({ puts }) => puts),
      deletes: branchWrites.flatMap(({ deletes }) => deletes),
    };
  });
  for (const [i, writes] of stepWrites.entries()) {
    for (const [j, otherWrites] of stepWrites.entries()) {
      if (i === j) continue;
      for (const key of writes.puts) {
        if (otherWrites.puts.includes(key) || otherWrites.deletes.some((range) => isWithin(range, key))) {
          throw new RejectionError('duplicateKey');
        }
      }
    }
  }
  return {
    puts: stepWrites.flatMap(({ puts }) => puts),
    deletes: stepWrites.flatMap(({ deletes }) => deletes),
  };
}

function checkPuts(branch: readonly TxnStep[]): void {
  for (const step of branch) {
    if (step.kind === 'put') checkPut(step);
    if (step.kind !== 'txn') continue;
    checkPuts(step.success);
    checkPuts(step.failure);
  }
}

function checkPut(put: Put): void {
  if (put.ignoreValue && put.value.length > 0) throw new RejectionError('valueProvided');
  if (put.ignoreLease && put.lease !== 0n) throw new RejectionError('leaseProvided');
  if (put.ttlMs !== undefined && (put.ignoreLease || put.lease !== 0n)) throw new RejectionError('leaseProvided');
}

function isWithin(range: KeyRange, key: string): boolean {
  return range.start <= key && (range.end === undefined || key < range.end);
}

function selectRange(keyValues: KeyValueMap, range: KeyRange): KeyValue[] {
  return [...keyValues.values()].filter(({ key }) => isWithin(range, key)).toSorted((a, b) => (a.key < b.key ? -1 : 1));
}

function matchesRevisionFilters(keyValue: KeyValue, query: RangeQuery): boolean {
  if (query.minModRevision > 0 && keyValue.modRevision < query.minModRevision) return false;
  if (query.maxModRevision > 0 && keyValue.modRevision > query.maxModRevision) return false;
  if (query.minCreateRevision > 0 && keyValue.createRevision < query.minCreateRevision) return false;
  return !(query.maxCreateRevision > 0 && keyValue.createRevision > query.maxCreateRevision);
}

function compareBy({ sortTarget }: RangeQuery, a: KeyValue, b: KeyValue): number {
  const [left, right] =
    sortTarget === 'value' ? [toLatin1(a.value), toLatin1(b.value)] : [a[sortTarget], b[sortTarget]];
  return left === right ? 0 : left < right ? -1 : 1;
}

/** Whether the key has the value that a conditional put expects. An unconditional put always passes. */
function isConditionMet({ onlyIf }: Put, keyValue: KeyValue | undefined): boolean {
  return onlyIf === undefined || onlyIf.value === (keyValue && toLatin1(keyValue.value));
}
