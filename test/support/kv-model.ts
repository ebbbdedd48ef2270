/**
 * A naive model of the state machine. It keeps a whole copy of the map for every revision, and implements each operation as
 * plainly as possible, so it is slow but obviously correct.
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
import { decodeKeyLeaseTtl } from '../../src/kv/operation.ts';
import { at, unreachable } from '../../src/lib/assert.ts';
import { toLatin1, fromLatin1 } from '../../src/lib/bytes.ts';
import type { KeyRange } from '../../src/lib/key-range.ts';

type KeyValueMap = ReadonlyMap<string, KeyValue>;

/** The change to one key at one revision. `row` is undefined if the key was deleted. */
export interface LedgerEvent {
  readonly revision: number;
  readonly key: string;
  readonly row: KeyValue | undefined;
  readonly previous: KeyValue | undefined;
}

interface ModelLease {
  readonly ttlSeconds: number;
  /** The index of the entry that granted or renewed the lease, until a clock entry covers it. */
  begunAt: number;
}

class Rejected extends Error {
  readonly reason: RejectionReason;

  constructor(reason: RejectionReason) {
    super(reason);
    this.reason = reason;
  }
}

export class KvModel {
  /** The key-values at each revision, starting at 1. */
  readonly #states: KeyValueMap[] = [new Map(), new Map()];
  readonly leases = new Map<bigint, ModelLease>();
  readonly ledger: LedgerEvent[] = [];
  compactedRevision = 0;
  #isCompactedAtZero = false;
  /** The index of the entry that is being applied. */
  #index = 0;
  #clockMs = 0;
  #rows = new Map<string, KeyValue>();
  #events: LedgerEvent[] = [];

  get revision(): number {
    return this.#states.length - 1;
  }

  get rows(): KeyValueMap {
    return this.#rows;
  }

  apply(operation: Operation): OperationResult {
    this.#index += 1;
    try {
      const result = this.#apply(operation);
      this.#commit();
      return result;
    } catch (error) {
      if (!(error instanceof Rejected)) throw error;
      // The model undoes its changes, because the real state machine must not have written anything.
      this.#rows = new Map(at(this.#states, this.revision));
      this.#events = [];
      const { revision, compactedRevision } = this;
      return { kind: 'refused', reason: error.reason, revision, compactedRevision };
    }
  }

  range(query: RangeQuery): TxnStepResult {
    const current = this.#events.length > 0 ? this.revision + 1 : this.revision;
    if (query.revision > 0 && query.revision < this.compactedRevision) throw new Rejected('compacted');
    const rows =
      query.revision > 0 && query.revision <= this.revision ? at(this.#states, query.revision) : this.#rows;
    const all = selectRange(rows, query.range);
    let kept = query.countOnly ? [] : all.filter((row) => isWanted(row, query));
    const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = query;
    const filters = [minModRevision, maxModRevision, minCreateRevision, maxCreateRevision];
    // Without a sort order or a filter, etcd sorts only what it has read, which is one key more than the limit.
    if (query.sortOrder === 'none' && query.limit > 0 && filters.every((it) => it === 0))
      kept = kept.slice(0, query.limit + 1);
    kept = kept.toSorted((a, b) => {
      const order = compareBy(query, a, b);
      return query.sortOrder === 'descending' ? -order : order;
    });
    const more = query.limit > 0 && kept.length > query.limit;
    if (more) kept = kept.slice(0, query.limit);
    if (query.keysOnly) kept = kept.map((row) => ({ ...row, value: new Uint8Array(0) }));
    return { kind: 'range', revision: current, rows: kept, more, count: all.length };
  }

  #apply(operation: Operation): OperationResult {
    switch (operation.kind) {
      case 'put':
        checkPut(operation);
        this.#checkStore(operation);
        return this.#put(operation);
      case 'deleteRange':
        return this.#delete(operation.range, operation.prevKv);
      case 'txn': {
        checkPuts(operation.success);
        checkPuts(operation.failure);
        collectWrites(operation.success);
        collectWrites(operation.failure);
        const steps = this.#plan(operation);
        this.#checkAll(steps);
        return this.#run(steps);
      }
      case 'compactAtZero':
        if (this.#isCompactedAtZero || this.compactedRevision > 0) throw new Rejected('compacted');
        this.#isCompactedAtZero = true;
        break;
      case 'compact':
        if (operation.revision > this.revision) throw new Rejected('futureRevision');
        if (operation.revision === 0 && this.compactedRevision === 0) break;
        if (operation.revision <= this.compactedRevision) throw new Rejected('compacted');
        this.compactedRevision = operation.revision;
        break;
      case 'leaseGrant': {
        if (this.leases.has(operation.id)) throw new Rejected('leaseExists');
        const ttlSeconds = Math.max(1, operation.ttlSeconds);
        this.leases.set(operation.id, { ttlSeconds, begunAt: this.#index });
        return { ...operation, revision: this.revision, ttlSeconds };
      }
      case 'leaseKeepAlive': {
        const lease = this.leases.get(operation.id);
        if (lease !== undefined) lease.begunAt = this.#index;
        return { ...operation, revision: this.revision, ttlSeconds: lease?.ttlSeconds ?? 0 };
      }
      case 'leaseRevoke': {
        const { kind, id, applied = Infinity } = operation;
        const lease = this.leases.get(id);
        if (lease === undefined) throw new Rejected('leaseNotFound');
        if (lease.begunAt > applied) return { kind, id, revision: this.revision };
        this.leases.delete(id);
        const all = selectRange(this.#rows, { start: '', end: undefined });
        for (const row of all) if (row.lease === operation.id) this.#remove(row);
        return { kind, id, revision: this.#getPendingRevision() };
      }
      case 'leaseClock':
        if (operation.clockMs < this.#clockMs) break;
        this.#clockMs = operation.clockMs;
        for (const lease of this.leases.values()) if (lease.begunAt <= operation.applied) lease.begunAt = 0;
        break;
      default:
        return unreachable(operation);
    }
    return { kind: operation.kind, revision: this.revision };
  }

  #put(put: Put): TxnStepResult & { readonly kind: 'put' } {
    const before = this.#rows.get(put.key);
    const previous = put.prevKv ? before : undefined;
    if (!isMet(put, before))
      return { kind: 'put', revision: this.#getPendingRevision(), previous, isUnmet: true };
    const lease = before && before.lease < -(2n ** 62n) ? this.leases.get(before.lease) : undefined;
    if (put.ignoreValue && decodeKeyLeaseTtl(put.lease) !== undefined && lease !== undefined) {
      // This put only renews the lease.
      lease.begunAt = this.#index;
      return { kind: 'put', revision: this.#getPendingRevision(), previous };
    }
    const row: KeyValue = {
      key: put.key,
      createRevision: before?.createRevision ?? this.revision + 1,
      modRevision: this.revision + 1,
      version: (before?.version ?? 0) + 1,
      lease: put.ignoreLease ? (before?.lease ?? 0n) : this.#resolveLease(put),
      value: put.ignoreValue ? (before?.value ?? new Uint8Array(0)) : fromLatin1(put.value),
    };
    this.#rows.set(put.key, row);
    this.#events.push({ revision: this.revision + 1, key: put.key, row, previous: before });
    return { kind: 'put', revision: this.revision + 1, previous };
  }

  /** Returns the lease of the put, or a new lease for this key alone. */
  #resolveLease({ lease }: Put): bigint {
    const ttlMs = decodeKeyLeaseTtl(lease);
    if (ttlMs === undefined) return lease;
    const id = -(2n ** 62n) - 1n - BigInt(this.revision) * 4096n - BigInt(this.#events.length);
    this.leases.set(id, { ttlSeconds: Math.ceil(ttlMs / 1000), begunAt: this.#index });
    return id;
  }

  #delete(range: KeyRange, prevKv: boolean): TxnStepResult & { readonly kind: 'deleteRange' } {
    const deletedKeyValues = selectRange(this.#rows, range);
    for (const row of deletedKeyValues) this.#remove(row);
    return {
      kind: 'deleteRange',
      revision: this.#getPendingRevision(),
      deleted: deletedKeyValues.length,
      previous: prevKv ? deletedKeyValues : [],
    };
  }

  #remove(row: KeyValue): void {
    this.#rows.delete(row.key);
    this.#events.push({ revision: this.revision + 1, key: row.key, row: undefined, previous: row });
  }

  /** Chooses the steps to execute. A nested transaction becomes a plan of its own. */
  #plan(txn: Txn): Plan {
    const succeeded = txn.compares.every((compare) => this.#holds(compare));
    const steps = succeeded ? txn.success : txn.failure;
    return { succeeded, steps: steps.map((step) => (step.kind === 'txn' ? this.#plan(step) : step)) };
  }

  #holds(compare: Compare): boolean {
    const rows = selectRange(this.#rows, compare.range);
    const missing = { createRevision: 0, modRevision: 0, version: 0, lease: 0n, value: undefined };
    return (rows.length === 0 ? [missing] : rows).every((row) => {
      if (compare.kind === 'value' && row.value === undefined) return false;
      const [left, right] =
        compare.kind === 'value'
          ? [toLatin1(row.value ?? new Uint8Array(0)), compare.operand]
          : [row[compare.kind], compare.operand];
      if (compare.result === 'equal') return left === right;
      if (compare.result === 'notEqual') return left !== right;
      return compare.result === 'greater' ? left > right : left < right;
    });
  }

  #checkAll(plan: Plan): void {
    for (const step of plan.steps) {
      if (!('kind' in step)) this.#checkAll(step);
      else if (step.kind === 'put') this.#checkStore(step);
      else if (step.kind === 'range' && step.revision > this.revision) throw new Rejected('futureRevision');
      else if (step.kind === 'range' && step.revision > 0 && step.revision < this.compactedRevision)
        throw new Rejected('compacted');
    }
  }

  #checkStore(put: Put): void {
    if (!isMet(put, at(this.#states, this.revision).get(put.key))) return;
    const isOwn = decodeKeyLeaseTtl(put.lease) !== undefined;
    if (put.lease !== 0n && !isOwn && !this.leases.has(put.lease)) throw new Rejected('leaseNotFound');
    const keeps = put.ignoreValue || put.ignoreLease;
    if (keeps && !at(this.#states, this.revision).has(put.key)) throw new Rejected('keyNotFound');
  }

  #run(plan: Plan): TxnStepResult & { readonly kind: 'txn' } {
    const responses = plan.steps.map((step): TxnStepResult => {
      if (!('kind' in step)) return this.#run(step);
      if (step.kind === 'range') return this.range(step);
      if (step.kind === 'put') return this.#put(step);
      return this.#delete(step.range, step.prevKv);
    });
    return { kind: 'txn', revision: this.#getPendingRevision(), succeeded: plan.succeeded, responses };
  }

  #getPendingRevision(): number {
    return this.#events.length > 0 ? this.revision + 1 : this.revision;
  }

  #commit(): void {
    if (this.#events.length === 0) return;
    const attached = new Set([...this.#rows.values()].map(({ lease }) => lease));
    for (const id of this.leases.keys()) if (id < -(2n ** 62n) && !attached.has(id)) this.leases.delete(id);
    this.#states.push(new Map(this.#rows));
    this.ledger.push(...this.#events);
    this.#events = [];
  }
}

interface Plan {
  readonly succeeded: boolean;
  readonly steps: readonly (Exclude<TxnStep, Txn> | Plan)[];
}

/** Collects the keys that a branch may put and delete. Rejects a branch that could change a key twice. */
function collectWrites(branch: readonly TxnStep[]): { puts: string[]; deletes: KeyRange[] } {
  const written = branch.map((step) => {
    if (step.kind === 'put') return { puts: [step.key], deletes: [] };
    if (step.kind === 'deleteRange') return { puts: [], deletes: [step.range] };
    if (step.kind === 'range') return { puts: [], deletes: [] };
    const both = [collectWrites(step.success), collectWrites(step.failure)];
    return { puts: both.flatMap(({ puts }) => puts), deletes: both.flatMap(({ deletes }) => deletes) };
  });
  for (const [i, one] of written.entries()) {
    for (const [j, other] of written.entries()) {
      if (i === j) continue;
      for (const key of one.puts) {
        if (other.puts.includes(key) || other.deletes.some((range) => isWithin(range, key)))
          throw new Rejected('duplicateKey');
      }
    }
  }
  return { puts: written.flatMap(({ puts }) => puts), deletes: written.flatMap(({ deletes }) => deletes) };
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
  if (put.ignoreValue && put.value.length > 0) throw new Rejected('valueProvided');
  if (put.ignoreLease && put.lease !== 0n) throw new Rejected('leaseProvided');
}

function isWithin(range: KeyRange, key: string): boolean {
  return range.start <= key && (range.end === undefined || key < range.end);
}

function selectRange(rows: KeyValueMap, range: KeyRange): KeyValue[] {
  return [...rows.values()]
    .filter(({ key }) => isWithin(range, key))
    .toSorted((a, b) => (a.key < b.key ? -1 : 1));
}

function isWanted(row: KeyValue, query: RangeQuery): boolean {
  if (query.minModRevision > 0 && row.modRevision < query.minModRevision) return false;
  if (query.maxModRevision > 0 && row.modRevision > query.maxModRevision) return false;
  if (query.minCreateRevision > 0 && row.createRevision < query.minCreateRevision) return false;
  return !(query.maxCreateRevision > 0 && row.createRevision > query.maxCreateRevision);
}

function compareBy({ sortTarget }: RangeQuery, a: KeyValue, b: KeyValue): number {
  const [left, right] =
    sortTarget === 'value' ? [toLatin1(a.value), toLatin1(b.value)] : [a[sortTarget], b[sortTarget]];
  return left === right ? 0 : left < right ? -1 : 1;
}

/** Whether the condition of a put holds. An unconditional put always passes. */
function isMet({ onlyIf }: Put, row: KeyValue | undefined): boolean {
  return onlyIf === undefined || onlyIf.value === (row && toLatin1(row.value));
}
