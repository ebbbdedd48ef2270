/** Tests the budget of an entry. */

import { describe, expect, it, vi } from 'vitest';
import { BUDGET, type Budget } from '../../src/kv/budget.ts';
import { addBudget, decodeCommand, encodeCommand } from '../../src/kv/command-codec.ts';
import {
  LEASES_MAX,
  type Operation,
  type Put,
  type TxnStep,
  createDelete,
  createExpiringPut,
  createPut,
  createTxn,
  createUnchangedSinceCompare,
} from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { ALL_KEYS, type KeyRange, createSingleKeyRange } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import { runToEnd } from '../../src/lib/run-to-end.ts';
import { validateRequest } from '../../src/net/limits.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { generateOperation } from '../support/kv-generators.ts';
import { KvModel } from '../support/kv-model.ts';
import { createLogCommand } from '../support/requests.ts';
import { LONG } from '../support/tags.ts';
import { ENGINES, K_PREFIX, PUT_X, Replica, deleteRange, formatKey, readRange, txn } from './budget-fixture.ts';

const PUT_IGNORING_VALUE = { ...createPut('k0000', ''), ignoreValue: true };

/**
 * Operations on a store of ten 5-byte keys with 10-byte values. Each case has a description, an operation, one limit of
 * the budget, and a cost. The cost is the smallest value of that limit at which the operation is accepted.
 */
const COSTS: readonly (readonly [string, Operation, keyof Budget, number])[] = [
  ['a deletion', deleteRange(K_PREFIX), 'keysChangedMax', 10],
  ['a deletion', deleteRange(K_PREFIX), 'bytesChangedMax', 50],
  ['a deletion', deleteRange(K_PREFIX), 'keysVisitedMax', 10],
  ['a deletion', { ...deleteRange(K_PREFIX), prevKv: true }, 'bytesVisitedMax', 150],
  ['overlapping deletions', txn(PUT_X, deleteRange(K_PREFIX), deleteRange(K_PREFIX)), 'keysChangedMax', 11],
  ['overlapping deletions', txn(PUT_X, deleteRange(K_PREFIX), deleteRange(K_PREFIX)), 'keysVisitedMax', 21],
  ['a put with ignoreValue', txn(PUT_IGNORING_VALUE), 'bytesChangedMax', 15],
  [
    'compares',
    createTxn([createUnchangedSinceCompare(K_PREFIX, 99), createUnchangedSinceCompare(K_PREFIX, 99)], [PUT_X]),
    'keysVisitedMax',
    21,
  ],
  [
    'nested compares',
    txn(PUT_X, txn(createTxn([createUnchangedSinceCompare(K_PREFIX, 99)], []))),
    'keysVisitedMax',
    11,
  ],
  [
    'the failure branch',
    { ...createTxn([createUnchangedSinceCompare(K_PREFIX, 0)], []), failure: [PUT_X, readRange()] },
    'keysVisitedMax',
    12,
  ],
  ['a count-only read', txn(PUT_X, readRange({ countOnly: true })), 'keysVisitedMax', 11],
  ['a read with a limit', txn(PUT_X, readRange({ limit: 1, keysOnly: true })), 'bytesVisitedMax', 151],
  ['a read with a revision filter', txn(PUT_X, readRange({ minModRevision: 99 })), 'keysVisitedMax', 11],
  ['a read at a past revision', txn(PUT_X, readRange({ revision: 5 })), 'keysVisitedMax', 5],
  [
    'a read of keys that the same transaction has put',
    txn(createPut('kk', ''), readRange({ countOnly: true })),
    'keysVisitedMax',
    12,
  ],
  [
    'a count of all keys at the revision before the transaction',
    txn(PUT_X, readRange({ range: ALL_KEYS, revision: 11, countOnly: true })),
    'keysVisitedMax',
    11,
  ],
  ['a read of a single key', txn(PUT_X, readRange({ range: createSingleKeyRange('k0001') })), 'bytesVisitedMax', 16],
];

const putWithLease = (i: number): ReturnType<typeof createPut> => createPut(formatKey(i), '', 7n);

describe.each(ENGINES)('the budget of an entry, on the %s engine', (engine) => {
  it.each(COSTS)('limits %s (%#), and a rejection changes nothing', (_, operation, limit, cost) => {
    const replica = new Replica(engine).putKeys(10);
    const linesBefore = [...replica.machine.captureStateLines()];
    const reason = limit.includes('Visited') ? 'tooManyVisits' : 'tooManyChanges';
    expect(replica.apply(operation, { [limit]: cost - 1 })).toMatchObject({ kind: 'rejected', reason });
    expect([...replica.machine.captureStateLines()]).toEqual(linesBefore);
    expect(replica.apply(operation, { [limit]: cost })).toEqual(new Replica(engine).putKeys(10).apply(operation));
  });

  it('limits the number of different revisions that one transaction reads', () => {
    const replica = new Replica(engine).putKeys(20);
    // Each revision after the first is charged 1/16 of `keysVisitedMax`, so 16 revisions fit into the budget and 17 do
    // not.
    const reads = Array.from({ length: 17 }, (_, i) => readRange({ revision: i + 1 }));
    expect(replica.apply(txn(PUT_X, ...reads.slice(1)), {}).kind).toBe('txn');
    expect(replica.apply(txn(PUT_X, ...reads), {})).toMatchObject({ reason: 'tooManyVisits' });
  });

  it.each([{ keysChangedMax: 4 }, { bytesChangedMax: 20 }])(
    'limits the keys attached to a lease with %o, and never rejects the revocation of the lease',
    (limits) => {
      const replica = new Replica(engine);
      replica.apply({ kind: 'leaseGrant', id: 7n, ttlSeconds: 60 });
      replica.putKeys(3, '', 7n);
      replica.machine.restore(replica.machine.appliedIndex, [...replica.machine.captureStateLines()]);
      expect(replica.apply(txn(putWithLease(3), txn(putWithLease(4))), limits)).toMatchObject({
        reason: 'leaseFull',
      });
      expect(replica.apply(putWithLease(3), limits).kind).toBe('put');
      expect(replica.apply(putWithLease(4), limits)).toMatchObject({ reason: 'leaseFull' });
      expect(replica.apply(putWithLease(3), limits).kind).toBe('put');
      expect(replica.apply(createExpiringPut('own', '', 1000), limits).kind).toBe('put');
      replica.apply(createDelete(formatKey(0)));
      expect(replica.apply(putWithLease(4), limits).kind).toBe('put');
      const zeroLimits = { keysVisitedMax: 0, keysChangedMax: 0 };
      expect(replica.apply({ kind: 'leaseRevoke', id: 7n }, zeroLimits).kind).toBe('leaseRevoke');
      expect(replica.apply({ kind: 'compact', revision: 5 }, zeroLimits).kind).toBe('compact');
      expect(replica.machine.store.keyCount).toBe(1);
    },
  );

  it('scans past tombstones and old versions only once per revision, no matter how many ranges contain them', () => {
    const replica = new Replica(engine).putKeys(1000);
    replica.apply(txn(deleteRange({ start: 'k', end: 'k0500' }), deleteRange({ start: 'k0501', end: 'l' })));
    const pastRevision = replica.machine.store.revision;
    for (let i = 0; i < 500; i++) replica.apply(createPut('k0500', String(i)));
    const rounds = Array.from({ length: 40 }, (_, i) => [
      createPut(formatKey(20 * i + 1), ''),
      readRange(),
      readRange({ revision: pastRevision }),
    ]);
    replica.skippedVersionCount = 0;
    expect(replica.apply(txn(...rounds.flat()), {}).kind).toBe('txn');
    // There are 2,500 versions. The transaction reads three revisions: `pastRevision`, the current one, and the one
    // that it creates.
    expect(replica.skippedVersionCount).toBeGreaterThan(1000);
    expect(replica.skippedVersionCount).toBeLessThan(4 * 2500);
  });

  it('reads large old versions only once per revision, and sees the changes to the keys between them', () => {
    const replica = new Replica(engine).putKeys(10, 'v'.repeat(20_000)).putKeys(10);
    replica.flushAndCompact();
    replica.skippedValueBytes = 0;
    const getSpy = vi.spyOn(replica.engine, 'get');
    const reads = Array.from({ length: 40 }, () => readRange());
    const changes = [deleteRange({ start: formatKey(3), end: formatKey(5) }), createPut(formatKey(7), 'new')];
    const result = replica.apply(txn(PUT_X, ...reads, ...changes, ...reads), {});
    // The transaction reads two revisions. Its own small tombstones are too cheap to be remembered as gaps.
    expect(replica.skippedValueBytes).toBeLessThan(3 * 10 * 20_000);
    expect(getSpy.mock.calls.length).toBeLessThan(50);
    expect(result.kind === 'txn' && result.responses.at(-1)).toEqual(replica.machine.query(readRange()));
  });
});

describe('the budget', () => {
  it('limits read-only transactions', LONG, () => {
    const { machine } = new Replica('memory').putKeys(5000);
    // 101 scans of 5,000 keys exceed the default limit on visited keys.
    const countQueries = Array.from({ length: 101 }, () => readRange({ countOnly: true }));
    expect(machine.query(txn(...countQueries))).toMatchObject({ reason: 'tooManyVisits' });
  });

  it.each([undefined, { id: 1, seq: 2, ackedBelow: 1 }])(
    'is added to a command by the leader, and never by a client (session %o)',
    (session) => {
      for (const operation of [deleteRange(K_PREFIX), txn(PUT_X), createPut('a', '1', 7n)]) {
        const command = addBudget(encodeCommand(createLogCommand(operation, session)));
        expect(decodeCommand(command)).toEqual({ ...createLogCommand(operation, session), budget: BUDGET });
        expect(validateRequest({ kind: 'write', command })).toMatchObject({ code: 'bad_request' });
      }
    },
  );
});

function putWithTtl(key: string): Put {
  return createExpiringPut(key, '', 1000);
}

describe.each(ENGINES)('the budget of an entry, on the %s engine', LONG, (engine) => {
  it('never lets single-key leases grow the lease table beyond its limit', () => {
    const replica = new Replica(engine);
    const { leases } = replica.machine;
    const putSharingLease = (key: string, owner: string): Put =>
      createPut(key, '', [...leases.values()].find(({ keys }) => keys.has(owner))?.id ?? expect.fail(owner));
    const rejection = { reason: 'tooManyLeases' };
    replica.apply(txn(putWithTtl('a'), putWithTtl('b')), {});
    for (let id = 1n; leases.count < LEASES_MAX - 1; id++) leases.grant(id, 10, 1);
    expect(replica.apply(txn(putWithTtl('c'), txn(putWithTtl('d'))), {})).toMatchObject(rejection);
    expect(replica.apply(txn(putWithTtl('a'), putWithTtl('c')), {}).kind).toBe('txn');
    // A new TTL frees no slot in the table if the key's old lease is shared with another key. This also holds if the
    // same transaction attaches that other key.
    expect(replica.apply(putSharingLease('d', 'a'), {}).kind).toBe('put');
    for (const operation of [
      putWithTtl('d'),
      txn(putWithTtl('a')),
      txn(putWithTtl('b'), putSharingLease('e', 'b')),
      txn(putSharingLease('e', 'b'), putWithTtl('b')),
    ]) {
      expect(replica.apply(operation, {})).toMatchObject(rejection);
    }
    expect(replica.apply(txn(putWithTtl('b'), putWithTtl('c'), putSharingLease('e', 'a')), {}).kind).toBe('txn');
    expect(replica.apply({ ...putWithTtl('d'), ignoreValue: true }, {}).kind).toBe('put');
    expect(leases.count).toBe(LEASES_MAX);
    // An entry without a budget is not limited, so it may overfill the table. Existing keys can still be set again
    // after that.
    expect(replica.apply(putWithTtl('d')).kind).toBe('put');
    expect(replica.apply(putWithTtl('d'), {}).kind).toBe('put');
    expect(leases.count).toBe(LEASES_MAX + 1);
  });

  it('reads the same keys as the reference model when ranges contain many consecutive deleted keys', () => {
    const random = new Random('gaps');
    const [replica, model] = [new Replica(engine), new KvModel()];
    const generateKey = (): string => formatKey(random.int(0, 300));
    const generateRange = (): KeyRange => ({
      start: random.chance(0.3) ? '' : generateKey(),
      end: random.chance(0.3) ? undefined : generateKey(),
    });
    const generateStep = (): TxnStep => {
      if (random.chance(0.25)) return createPut(generateKey(), 'v');
      if (random.chance(0.05)) return deleteRange(generateRange());
      return readRange({
        range: generateRange(),
        revision: random.chance(0.7) ? 0 : model.revision - random.int(0, 2),
      });
    };
    const applyAndCompare = (operation: Operation): void =>
      expect(replica.apply(operation, {})).toEqual(model.apply(operation));
    for (let i = 0; i < 3; i++) {
      applyAndCompare(txn(...Array.from({ length: 100 }, (_, j) => createPut(formatKey(100 * i + j), ''))));
    }
    for (let i = 0; i < 200; i++) {
      if (i % 5 === 0) applyAndCompare(deleteRange(i % 20 === 0 ? K_PREFIX : generateRange()));
      if (i % 50 === 0) replica.flushAndCompact();
      applyAndCompare(txn(...Array.from({ length: 15 }, generateStep)));
    }
  });

  it('rejects sorting by value if the values exceed the memory limit, even if only keys are returned', () => {
    const replica = new Replica(engine).putKeys(17, 'v'.repeat(1_000_000));
    const sortedQuery = readRange({ keysOnly: true, sortTarget: 'value', sortOrder: 'ascending' });
    expect(replica.machine.query(sortedQuery)).toMatchObject({ reason: 'rangeTooLarge' });
    expect(replica.machine.query(txn(sortedQuery))).toMatchObject({ reason: 'rangeTooLarge' });
    expect(replica.apply(txn(PUT_X, sortedQuery), {})).toMatchObject({ reason: 'rangeTooLarge' });
    expect(replica.apply(txn(PUT_X, sortedQuery)).kind).toBe('txn');
    expect(replica.machine.query({ ...sortedQuery, sortTarget: 'version' })).toMatchObject({ count: 17 });
  });
});

describe('the budget', LONG, () => {
  it('gives the same results on both engines, no matter which versions they have already compacted', () => {
    const random = new Random('budgets');
    const [reference, ...compactingReplicas] = [new Replica('memory'), new Replica('memory'), new Replica('lsm')];
    const reasons = new Set<string>();
    for (let i = 0; i < 3000; i++) {
      const operation = generateOperation(random, reference.machine.store.revision);
      const limits = {
        keysVisitedMax: random.int(0, 12),
        bytesVisitedMax: random.int(0, 60),
        keysChangedMax: random.int(0, 4),
      };
      const hashBefore = reference.machine.stateHash();
      const result = reference.apply(operation, limits);
      if (result.kind === 'rejected') reasons.add(result.reason);
      expect(result.kind !== 'rejected' || reference.machine.stateHash() === hashBefore).toBe(true);
      for (const replica of compactingReplicas) {
        expect(replica.apply(operation, limits)).toEqual(result);
        if (random.chance(0.02)) replica.flushAndCompact();
      }
    }
    expect([...reasons]).toEqual(expect.arrayContaining(['tooManyVisits', 'tooManyChanges']));
  });

  it('lets a watch resume in the middle of a large revision without rereading the keys that it has already received', () => {
    const engine = new MemoryEngine();
    const machine = new StateMachine(engine);
    const operations = Array.from({ length: 30 }, (_, i) => createPut(formatKey(i), 'v'.repeat(1_000_000)));
    for (const operation of [...operations, deleteRange(K_PREFIX)]) {
      machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
    }
    const getSpy = vi.spyOn(engine, 'get');
    const keys: string[] = [];
    // The 30 puts have the revisions 2 to 31, so revision 32 is the deletion of all keys.
    for (let position = { after: 31, skip: 0 }; position.after === 31;) {
      getSpy.mockClear();
      const result = runToEnd(
        machine.readChanges({ ...position, range: { start: formatKey(2), end: 'l' }, prevKv: true }),
      );
      if (result.kind !== 'changes') expect.fail(result.reason);
      expect(getSpy.mock.calls.filter(([key, revision]) => revision === 31 && keys.includes(key))).toEqual([]);
      keys.push(...result.changes.map(({ key }) => key));
      position = { after: result.revision, skip: result.skip ?? 0 };
    }
    expect(keys).toEqual(operations.slice(2).map(({ key }) => key));
  });
});
