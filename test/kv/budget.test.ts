import { describe, expect, it, vi } from 'vitest';
import { BUDGET, type Budget } from '../../src/kv/budget.ts';
import { addBudget, decodeCommand, encodeCommand } from '../../src/kv/command-codec.ts';
import {
  type DeleteRange,
  LEASES_MAX,
  type Operation,
  type OperationResult,
  type Put,
  type RangeQuery,
  type TxnStep,
  createDelete,
  compareUnchangedSince,
  encodeKeyLeaseTtl,
  createPut,
  createRangeQuery,
  createTxn,
} from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { ALL_KEYS, type KeyRange, createSingleKeyRange, createPrefixRange } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import { validateRequest } from '../../src/net/limits.ts';
import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import type { Version, VersionEngine } from '../../src/storage/version-engine.ts';
import { DIRECTORY, newDisk } from '../support/checkpoints.ts';
import { generateOperation } from '../support/kv-generators.ts';
import { KvModel } from '../support/kv-model.ts';
import { makeLongWhere } from '../support/long.ts';
import { createLogCommand } from '../support/requests.ts';

const ENGINES = ['memory', 'lsm'] as const;
const ALL = createPrefixRange('k');

/** A state machine that counts the versions that its engine skips. */
class Replica {
  readonly machine: StateMachine;
  skipped = 0;
  readonly #lsm: LsmStore | undefined;
  readonly #engine: VersionEngine;

  constructor(kind: (typeof ENGINES)[number]) {
    this.#lsm = kind === 'lsm' ? new LsmStore({ fs: newDisk(), directory: DIRECTORY }) : undefined;
    const engine: VersionEngine = this.#lsm?.engine ?? new MemoryEngine();
    const scan = engine.scan.bind(engine);
    engine.scan = (range, revision, onSkip) =>
      scan(range, revision, (version: Version) => {
        this.skipped += 1;
        onSkip?.(version);
      });
    this.#engine = engine;
    this.machine = new StateMachine(engine);
  }

  apply(operation: Operation, limits?: Partial<Budget>): OperationResult {
    const budget = limits && { budget: { ...BUDGET, ...limits } };
    const bytes = encodeCommand({ kind: 'operation', operation, session: undefined, ...budget });
    const answer = this.machine.apply(this.machine.applied + 1, bytes);
    return answer.kind === 'done' ? answer.result : expect.fail(answer.kind);
  }

  fill(count: number, value = '0123456789', lease = 0n): this {
    for (let i = 0; i < count; i++) this.apply(createPut(formatKey(i), value, lease));
    return this;
  }

  /** Flushes the engine, and lets it remove the compacted versions. */
  flushAndCompact(): void {
    const flush = this.#lsm?.beginCheckpoint({ index: this.machine.applied, term: 1 }, []);
    while (flush?.advance() === false);
    while (this.#engine.doBackgroundWork());
  }
}

function formatKey(i: number): string {
  return `k${String(i).padStart(4, '0')}`;
}

function remove(range: KeyRange): DeleteRange {
  return { kind: 'deleteRange', range, prevKv: false };
}

function read(options: Partial<RangeQuery> = {}): RangeQuery {
  return { ...createRangeQuery(ALL), ...options };
}

function steps(...success: readonly TxnStep[]): ReturnType<typeof createTxn> {
  return createTxn([], success);
}

const WRITE = createPut('x', '');
const KEEP = { ...createPut('k0000', ''), ignoreValue: true };

/** Operations on ten keys of 5 bytes with values of 10, each with the smallest limit that admits it. */
const COSTS: readonly (readonly [string, Operation, keyof Budget, number])[] = [
  ['a deletion', remove(ALL), 'keysChangedMax', 10],
  ['a deletion', remove(ALL), 'bytesChangedMax', 50],
  ['a deletion', remove(ALL), 'keysVisitedMax', 10],
  ['a deletion', { ...remove(ALL), prevKv: true }, 'bytesVisitedMax', 150],
  ['overlapping deletions', steps(WRITE, remove(ALL), remove(ALL)), 'keysChangedMax', 11],
  ['overlapping deletions', steps(WRITE, remove(ALL), remove(ALL)), 'keysVisitedMax', 21],
  ['a put that keeps its value', steps(KEEP), 'bytesChangedMax', 15],
  [
    'compares',
    createTxn([compareUnchangedSince(ALL, 99), compareUnchangedSince(ALL, 99)], [WRITE]),
    'keysVisitedMax',
    21,
  ],
  [
    'nested compares',
    steps(WRITE, steps(createTxn([compareUnchangedSince(ALL, 99)], []))),
    'keysVisitedMax',
    11,
  ],
  [
    'the failure branch',
    { ...createTxn([compareUnchangedSince(ALL, 0)], []), failure: [WRITE, read()] },
    'keysVisitedMax',
    12,
  ],
  ['a count', steps(WRITE, read({ countOnly: true })), 'keysVisitedMax', 11],
  ['a limited range', steps(WRITE, read({ limit: 1, keysOnly: true })), 'bytesVisitedMax', 151],
  ['a filtered range', steps(WRITE, read({ minModRevision: 99 })), 'keysVisitedMax', 11],
  ['a past range', steps(WRITE, read({ revision: 5 })), 'keysVisitedMax', 5],
  ['a range over own puts', steps(createPut('kk', ''), read({ countOnly: true })), 'keysVisitedMax', 12],
  [
    'a count of the store before a write',
    steps(WRITE, read({ range: ALL_KEYS, revision: 11, countOnly: true })),
    'keysVisitedMax',
    11,
  ],
  ['single keys', steps(WRITE, read({ range: createSingleKeyRange('k0001') })), 'bytesVisitedMax', 16],
];

describe.each(ENGINES)('the budget of an entry, on the %s engine', makeLongWhere(/lsm/), (engine) => {
  it.each(COSTS)('limits %s (%#), and a rejection changes nothing', (_, operation, limit, cost) => {
    const replica = new Replica(engine).fill(10);
    const before = replica.machine.formatStateLines();
    const reason = limit.includes('Visited') ? 'tooManyVisits' : 'tooManyChanges';
    expect(replica.apply(operation, { [limit]: cost - 1 })).toMatchObject({ kind: 'refused', reason });
    expect(replica.machine.formatStateLines()).toEqual(before);
    expect(replica.apply(operation, { [limit]: cost })).toEqual(
      new Replica(engine).fill(10).apply(operation),
    );
  });

  it('limits the revisions at which ranges are read', () => {
    const replica = new Replica(engine).fill(20);
    const reads = Array.from({ length: 17 }, (_, i) => read({ revision: i + 1 }));
    expect(replica.apply(steps(WRITE, ...reads.slice(1)), {}).kind).toBe('txn');
    expect(replica.apply(steps(WRITE, ...reads), {})).toMatchObject({ reason: 'tooManyVisits' });
  });

  it.each([{ keysChangedMax: 4 }, { bytesChangedMax: 20 }])(
    'limits a lease to %o, and always revokes it',
    (limits) => {
      const replica = new Replica(engine);
      replica.apply({ kind: 'leaseGrant', id: 7n, ttlSeconds: 60 });
      replica.fill(3, '', 7n);
      replica.machine.restore(replica.machine.applied, replica.machine.formatStateLines());
      const attach = (i: number): ReturnType<typeof createPut> => createPut(formatKey(i), '', 7n);
      expect(replica.apply(steps(attach(3), steps(attach(4))), limits)).toMatchObject({
        reason: 'leaseFull',
      });
      expect(replica.apply(attach(3), limits).kind).toBe('put');
      expect(replica.apply(attach(4), limits)).toMatchObject({ reason: 'leaseFull' });
      expect(replica.apply(attach(3), limits).kind).toBe('put');
      expect(replica.apply(createPut('own', '', encodeKeyLeaseTtl(1000)), limits).kind).toBe('put');
      replica.apply(createDelete(formatKey(0)));
      expect(replica.apply(attach(4), limits).kind).toBe('put');
      const nothing = { keysVisitedMax: 0, keysChangedMax: 0 };
      expect(replica.apply({ kind: 'leaseRevoke', id: 7n }, nothing).kind).toBe('leaseRevoke');
      expect(replica.apply({ kind: 'compact', revision: 5 }, nothing).kind).toBe('compact');
      expect(replica.machine.store.count).toBe(1);
    },
  );

  it('never lets single-key leases grow the lease table beyond its limit', () => {
    const replica = new Replica(engine);
    const { leases } = replica.machine;
    const ttl = encodeKeyLeaseTtl(1000);
    const own = (key: string): Put => createPut(key, '', ttl);
    const share = (key: string, owner: string): Put =>
      createPut(key, '', [...leases.values()].find(({ keys }) => keys.has(owner))?.id ?? expect.fail(owner));
    const rejected = { reason: 'tooManyLeases' };
    replica.apply(steps(own('a'), own('b')), {});
    for (let id = 1n; leases.count < LEASES_MAX - 1; id++) leases.grant(id, 10, 1);
    expect(replica.apply(steps(own('c'), steps(own('d'))), {})).toMatchObject(rejected);
    expect(replica.apply(steps(own('a'), own('c')), {}).kind).toBe('txn');
    // The old lease of a key stays if another key has it, or gets it in the same transaction.
    expect(replica.apply(share('d', 'a'), {}).kind).toBe('put');
    for (const operation of [
      own('d'),
      steps(own('a')),
      steps(own('b'), share('e', 'b')),
      steps(share('e', 'b'), own('b')),
    ])
      expect(replica.apply(operation, {})).toMatchObject(rejected);
    expect(replica.apply(steps(own('b'), own('c'), share('e', 'a')), {}).kind).toBe('txn');
    expect(replica.apply({ ...own('d'), ignoreValue: true }, {}).kind).toBe('put');
    expect(leases.count).toBe(LEASES_MAX);
    // An entry without a budget keeps its result, and keys can still be set again in the table that it has overfilled.
    expect(replica.apply(own('d')).kind).toBe('put');
    expect(replica.apply(own('d'), {}).kind).toBe('put');
    expect(leases.count).toBe(LEASES_MAX + 1);
  });

  it('skips tombstones and old versions once per revision, however many ranges cover them', () => {
    const replica = new Replica(engine).fill(1000);
    replica.apply(steps(remove({ start: 'k', end: 'k0500' }), remove({ start: 'k0501', end: 'l' })));
    const past = replica.machine.store.revision;
    for (let i = 0; i < 500; i++) replica.apply(createPut('k0500', String(i)));
    const rounds = Array.from({ length: 40 }, (_, i) => [
      createPut(formatKey(20 * i + 1), ''),
      read(),
      read({ revision: past }),
    ]);
    replica.skipped = 0;
    expect(replica.apply(steps(...rounds.flat()), {}).kind).toBe('txn');
    // There are 2,500 versions, and three revisions are read: the past one, the newest, and that of the transaction.
    expect(replica.skipped).toBeGreaterThan(1000);
    expect(replica.skipped).toBeLessThan(4 * 2500);
  });

  it('reads the same keys around gaps as the model', () => {
    const random = new Random('gaps');
    const [replica, model] = [new Replica(engine), new KvModel()];
    const drawKey = (): string => formatKey(random.int(0, 300));
    const drawRange = (): KeyRange => ({
      start: random.chance(0.3) ? '' : drawKey(),
      end: random.chance(0.3) ? undefined : drawKey(),
    });
    const drawStep = (): TxnStep => {
      if (random.chance(0.25)) return createPut(drawKey(), 'v');
      if (random.chance(0.05)) return remove(drawRange());
      return read({
        range: drawRange(),
        revision: random.chance(0.7) ? 0 : model.revision - random.int(0, 2),
      });
    };
    const check = (operation: Operation): void =>
      expect(replica.apply(operation, {})).toEqual(model.apply(operation));
    for (let i = 0; i < 3; i++)
      check(steps(...Array.from({ length: 100 }, (_, j) => createPut(formatKey(100 * i + j), ''))));
    for (let i = 0; i < 200; i++) {
      if (i % 5 === 0) check(remove(i % 20 === 0 ? ALL : drawRange()));
      if (i % 50 === 0) replica.flushAndCompact();
      check(steps(...Array.from({ length: 15 }, drawStep)));
    }
  });

  it('rejects a sort by values that do not fit into memory, even if only keys are returned', () => {
    const replica = new Replica(engine).fill(17, 'v'.repeat(1_000_000));
    const sorted = read({ keysOnly: true, sortTarget: 'value', sortOrder: 'ascending' });
    expect(replica.machine.query(sorted)).toMatchObject({ reason: 'rangeTooLarge' });
    expect(replica.machine.query(steps(sorted))).toMatchObject({ reason: 'rangeTooLarge' });
    expect(replica.apply(steps(WRITE, sorted), {})).toMatchObject({ reason: 'rangeTooLarge' });
    expect(replica.apply(steps(WRITE, sorted)).kind).toBe('txn');
    expect(replica.machine.query({ ...sorted, sortTarget: 'version' })).toMatchObject({ count: 17 });
  });
});

describe('the budget', () => {
  it('gives the same results on both engines, whatever they have compacted', () => {
    const random = new Random('budgets');
    const [lazy, ...eager] = [new Replica('memory'), new Replica('memory'), new Replica('lsm')];
    const reasons = new Set<string>();
    for (let i = 0; i < 3000; i++) {
      const operation = generateOperation(random, lazy.machine.store.revision);
      const limits = {
        keysVisitedMax: random.int(0, 12),
        bytesVisitedMax: random.int(0, 60),
        keysChangedMax: random.int(0, 4),
      };
      const before = lazy.machine.stateHash();
      const result = lazy.apply(operation, limits);
      if (result.kind === 'refused') reasons.add(result.reason);
      expect(result.kind !== 'refused' || lazy.machine.stateHash() === before).toBe(true);
      for (const replica of eager) {
        expect(replica.apply(operation, limits)).toEqual(result);
        if (random.chance(0.02)) replica.flushAndCompact();
      }
    }
    expect([...reasons]).toEqual(expect.arrayContaining(['tooManyVisits', 'tooManyChanges']));
  });

  it('limits read-only transactions', () => {
    const { machine } = new Replica('memory').fill(5000);
    const counts = Array.from({ length: 101 }, () => read({ countOnly: true }));
    expect(machine.query(steps(...counts))).toMatchObject({ reason: 'tooManyVisits' });
  });

  it.each([undefined, { id: 1, seq: 2, ackedBelow: 1 }])(
    'is added to a command by the leader, and never by a client (session %o)',
    (session) => {
      for (const operation of [remove(ALL), steps(WRITE), createPut('a', '1', 7n)]) {
        const command = addBudget(encodeCommand(createLogCommand(operation, session)));
        expect(decodeCommand(command)).toEqual({ ...createLogCommand(operation, session), budget: BUDGET });
        expect(validateRequest({ kind: 'write', command })).toMatchObject({ code: 'bad_request' });
      }
    },
  );

  it('lets a watch continue inside a large revision without reading again the keys that it has received', () => {
    const engine = new MemoryEngine();
    const machine = new StateMachine(engine);
    const operations = Array.from({ length: 30 }, (_, i) => createPut(formatKey(i), 'v'.repeat(1_000_000)));
    for (const operation of [...operations, remove(ALL)])
      machine.apply(machine.applied + 1, encodeCommand(createLogCommand(operation)));
    const get = vi.spyOn(engine, 'get');
    const keys: string[] = [];
    for (let position = { after: 31, skip: 0 }; position.after === 31;) {
      get.mockClear();
      const result = machine.changes({ ...position, range: { start: formatKey(2), end: 'l' }, prevKv: true });
      if (result.kind !== 'changes') expect.fail(result.reason);
      expect(get.mock.calls.filter(([key, revision]) => revision === 31 && keys.includes(key))).toEqual([]);
      keys.push(...result.changes.map(({ key }) => key));
      position = { after: result.revision, skip: result.skip ?? 0 };
    }
    expect(keys).toEqual(operations.slice(2).map(({ key }) => key));
  });
});
