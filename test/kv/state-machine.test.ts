import { describe, expect, it } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import type { Command } from '../../src/kv/command.ts';
import {
  RANGE_QUERY_DEFAULTS,
  type Operation,
  type OperationResult,
  type Put,
  createDelete,
  createExpiringPut,
  createPut,
  createRangeQuery,
  createTxn,
} from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { defined } from '../../src/lib/assert.ts';
import { CorruptionError } from '../../src/lib/errors.ts';
import { ALL_KEYS, createSingleKeyRange } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { scaleIterations } from '../support/iterations.ts';
import { generateOperation, generateRangeQuery } from '../support/kv-generators.ts';
import { KvModel } from '../support/kv-model.ts';
import { ModelEngine } from '../support/model-engine.ts';
import { createLogCommand } from '../support/requests.ts';

function applyCommand(machine: StateMachine, command: Command): ReturnType<StateMachine['apply']> {
  return machine.apply(machine.appliedIndex + 1, encodeCommand(command));
}

function apply(machine: StateMachine, operation: Operation): OperationResult {
  const response = applyCommand(machine, createLogCommand(operation));
  if (response.kind !== 'done') expect.fail(response.kind);
  return response.result;
}

function put(key: string, value: string, lease = 0n): Put {
  return createPut(key, value, lease);
}

/** Creates a command for an operation in the session that was opened first. */
function createSessionCommand(seq: number, operation: Operation): Command {
  return createLogCommand(operation, { id: 1, seq, ackedBelow: 0 });
}

/** Creates a new state machine from the serialized state of `machine` and a copy of the versions in `sourceEngine`. */
function restoreCopy(machine: StateMachine, sourceEngine: ModelEngine): StateMachine {
  const engine = new ModelEngine();
  for (const version of sourceEngine.versions) engine.put(version);
  const copy = new StateMachine(engine);
  copy.restore(machine.appliedIndex, [...machine.captureStateLines()]);
  return copy;
}

describe('StateMachine', () => {
  it.each(['model', 'memory'])(
    'agrees with a simple model that keeps a full copy of every revision, on the %s engine',
    (name) => {
      for (let seed = 1; seed <= scaleIterations(20); seed++) {
        const random = new Random(`revisions ${seed}`);
        const engine = name === 'model' ? new ModelEngine() : new MemoryEngine();
        const machine = new StateMachine(engine);
        const model = new KvModel();
        for (let i = 0; i < 400; i++) {
          const operation = generateOperation(random, model.revision);
          expect(apply(machine, operation), `seed ${seed}, operation ${i}`).toEqual(model.apply(operation));
          expect(machine.store.revision).toBe(model.revision);
          if (random.chance(0.3)) engine.doBackgroundWork();
          const query = generateRangeQuery(random, model.revision);
          const isReadable = query.revision <= 0 || query.revision >= model.compactedRevision;
          if (isReadable && query.revision <= model.revision) {
            expect(machine.query(query), `seed ${seed}, query ${i}`).toEqual(model.range(query));
          } else {
            expect(machine.query(query).kind).toBe('rejected');
          }
        }
        let bytes = 0;
        for (const { key, value } of model.keyValues.values()) bytes += key.length + value.length;
        expect([machine.store.keyCount, machine.store.liveBytes]).toEqual([model.keyValues.size, bytes]);
        expect(new Set(machine.leases.ids())).toEqual(new Set(model.leases.keys()));
      }
    },
  );

  it('gives the same serialized state and hash for the same commands, and behaves the same after a restore', () => {
    const random = new Random('restore');
    const engines = [new ModelEngine(), new ModelEngine()] as const;
    const machine = new StateMachine(engines[0]);
    let replica = new StateMachine(engines[1]);
    let replicaEngine = engines[1];
    const sessionIds: number[] = [];
    for (let i = 0; i < 600; i++) {
      const operation = generateOperation(random, machine.store.revision);
      const id = sessionIds.at(random.int(0, Math.max(0, sessionIds.length - 1)));
      const session = id === undefined ? undefined : { id, seq: random.int(1, 40), ackedBelow: random.int(0, 9) };
      const command: Command = random.chance(0.02)
        ? { kind: 'openSession', id: undefined }
        : createLogCommand(operation, random.chance(0.5) ? session : undefined);
      const result = applyCommand(machine, command);
      expect(applyCommand(replica, command)).toEqual(result);
      if (result.kind === 'session') sessionIds.push(result.id);
      expect(replica.stateHash()).toBe(machine.stateHash());
      if (i % 40 !== 0) continue;
      expect([...replica.captureStateLines()]).toEqual([...machine.captureStateLines()]);
      const engine = new ModelEngine();
      for (const version of replicaEngine.versions) engine.put(version);
      const restoredReplica = new StateMachine(engine);
      restoredReplica.restore(replica.appliedIndex, [...replica.captureStateLines()]);
      expect(restoredReplica.stateHash()).toBe(machine.stateHash());
      expect(restoredReplica.query({ kind: 'hash', revision: 0 })).toEqual(
        machine.query({ kind: 'hash', revision: 0 }),
      );
      replica = restoredReplica;
      replicaEngine = engine;
    }
    expect(machine.sessionCount).toBeGreaterThan(3);
    expect(machine.store.revision).toBeGreaterThan(150);
  });

  it('has a different state hash if any key, value, lease or revision differs', () => {
    const hashes = new Set<string>();
    const histories: readonly (readonly Operation[])[] = [
      [],
      [put('a', '1')],
      [put('a', '2')],
      [put('b', '1')],
      [put('a', '1'), put('a', '1')],
      [put('b', '1'), put('a', '1')],
      [{ kind: 'leaseGrant', id: 7n, ttlSeconds: 60 }],
      [{ kind: 'leaseGrant', id: 7n, ttlSeconds: 61 }],
      [{ kind: 'leaseGrant', id: -7n, ttlSeconds: 60 }],
      [{ kind: 'leaseGrant', id: 7n + 2n ** 32n, ttlSeconds: 60 }],
      [{ kind: 'leaseGrant', id: 7n, ttlSeconds: 60 }, put('a', '1', 7n)],
      [{ kind: 'leaseGrant', id: 7n, ttlSeconds: 60 }, put('a', '1')],
      [
        { kind: 'leaseGrant', id: 7n, ttlSeconds: 60 },
        { kind: 'leaseClock', clockMs: 5, leaderAppliedIndex: 1 },
      ],
      [{ kind: 'leaseClock', clockMs: 5, leaderAppliedIndex: 0 }],
      [{ kind: 'compact', revision: 1 }],
      [put('a', '1'), { kind: 'deleteRange', range: { start: 'a', end: 'b' }, prevKv: false }],
    ];
    for (const operations of histories) {
      const machine = new StateMachine(new ModelEngine());
      for (const operation of operations) apply(machine, operation);
      hashes.add(machine.stateHash());
    }
    expect(hashes.size).toBe(histories.length);
  });

  it('accepts a compaction at revision 0 only once, even across a restore, as etcd does', () => {
    const engine = new ModelEngine();
    const machine = new StateMachine(engine);
    expect(apply(machine, { kind: 'compact', revision: 0 }).kind).toBe('compact');
    const copy = restoreCopy(machine, engine);
    for (const each of [machine, copy]) {
      expect(apply(each, { kind: 'compact', revision: 0 })).toMatchObject({ reason: 'compacted' });
    }
    expect(apply(copy, { kind: 'compact', revision: 1 }).kind).toBe('compact');
  });

  it('remembers the responses to operations, including rejections, across a restore', () => {
    const engine = new ModelEngine();
    let machine = new StateMachine(engine);
    applyCommand(machine, { kind: 'openSession', id: undefined });
    const putResponse = applyCommand(machine, createSessionCommand(1, { ...put('a', '1'), prevKv: true }));
    const rejection = applyCommand(machine, createSessionCommand(2, put('a', '2', 9n)));
    const deleteResponse = applyCommand(
      machine,
      createSessionCommand(3, { kind: 'deleteRange', range: { start: '', end: undefined }, prevKv: true }),
    );
    apply(machine, { kind: 'leaseGrant', id: 9n, ttlSeconds: 5 });
    machine = restoreCopy(machine, engine);
    const { revision } = machine.store;
    expect(applyCommand(machine, createSessionCommand(1, put('a', '1')))).toEqual(putResponse);
    expect(applyCommand(machine, createSessionCommand(2, put('a', '2', 9n)))).toEqual(rejection);
    expect(applyCommand(machine, createSessionCommand(3, put('a', '3')))).toEqual(deleteResponse);
    expect(machine.store.revision).toBe(revision);
    expect(rejection).toMatchObject({ result: { kind: 'rejected', reason: 'leaseNotFound' } });
  });

  it('rejects a serialized state with a missing, duplicated, misplaced or corrupted line', () => {
    const engine = new ModelEngine();
    const machine = new StateMachine(engine);
    applyCommand(machine, { kind: 'openSession', id: undefined });
    apply(machine, { kind: 'leaseGrant', id: 7n, ttlSeconds: 60 });
    apply(machine, { kind: 'leaseGrant', id: -8n, ttlSeconds: 60 });
    apply(machine, put('\xff', '1', 7n));
    apply(machine, put('k', '1', 7n));
    const lines = [...machine.captureStateLines()];
    const restoreFrom = (stateLines: readonly string[]): (() => void) => {
      return () => new StateMachine(engine).restore(machine.appliedIndex, stateLines);
    };
    expect(restoreFrom(lines)).not.toThrow();
    for (let i = 0; i < lines.length; i++) {
      const line = defined(lines[i], 'line');
      // Removing a session, or a lease without keys, gives a different state that is still valid.
      const isRequiredLine = line.includes('"revision"') || line.includes('"lease":"7"');
      if (isRequiredLine) expect(restoreFrom(lines.toSpliced(i, 1)), line).toThrow(CorruptionError);
      expect(restoreFrom(lines.toSpliced(i, 0, line))).toThrow(CorruptionError);
      if (i > 0) {
        expect(restoreFrom([...lines.slice(1, i + 1), ...lines.slice(0, 1), ...lines.slice(i + 1)])).toThrow(
          CorruptionError,
        );
      }
      for (let offset = 0; offset < line.length; offset++) {
        const changedLine = `${line.slice(0, offset)}~${line.slice(offset + 1)}`;
        const acceptsAnyCharacter = /"(?:keys|hash)"/.test(line);
        if (!acceptsAnyCharacter) expect(restoreFrom(lines.with(i, changedLine)), changedLine).toThrow(CorruptionError);
      }
    }
    expect(restoreFrom([])).toThrow(CorruptionError);
  });

  it('captures state lines that later commands do not change', () => {
    const machine = new StateMachine(new ModelEngine());
    applyCommand(machine, { kind: 'openSession', id: undefined });
    apply(machine, { kind: 'leaseGrant', id: 7n, ttlSeconds: 60 });
    applyCommand(machine, createSessionCommand(1, put('a', '1', 7n)));
    const lines = [...machine.captureStateLines()];
    const captured = machine.captureStateLines();

    applyCommand(machine, createLogCommand(put('b', '1', 7n), { id: 1, seq: 2, ackedBelow: 2 }));
    apply(machine, { kind: 'leaseClock', clockMs: 1000, leaderAppliedIndex: machine.appliedIndex });
    apply(machine, { kind: 'leaseGrant', id: 8n, ttlSeconds: 60 });
    expect([...captured]).toEqual(lines);
  });

  it('rejects bytes that are not a command, and applies nothing', () => {
    const machine = new StateMachine(new ModelEngine());
    expect(() => machine.apply(1, Uint8Array.of(0x15, 0, 0x99))).toThrow(CorruptionError);
    expect(machine.appliedIndex).toBe(0);
  });

  it('tracks the size of its history across a restart and a compaction', () => {
    const engine = new ModelEngine();
    const machine = new StateMachine(engine);
    const sizes: number[] = [];
    const recordSize = (): void => void sizes.push(machine.store.historyBytes);
    for (let i = 0; i < 9; i++) apply(machine, put('a', 'v'.repeat(999)));
    recordSize();
    apply(machine, put('b', 'v'));
    recordSize();
    applyCommand(machine, createLogCommand(createDelete('a')));
    recordSize();
    expect(restoreCopy(machine, engine).store.historyBytes).toBe(machine.store.historyBytes);
    apply(machine, { kind: 'compact', revision: 6 });
    recordSize();
    apply(machine, { kind: 'compact', revision: machine.store.revision });
    recordSize();
    // A version counts as a fixed overhead of 256 bytes, plus its key and value. Only superseded versions count as
    // history.
    const bytesPerVersion = 256 + 1000;
    expect(sizes).toEqual([
      8 * bytesPerVersion,
      8 * bytesPerVersion,
      9 * bytesPerVersion,
      // Such a short history is one span, of whose ten revisions six remain.
      Math.floor(9 * bytesPerVersion * 0.6),
      0,
    ]);
  });

  it('reports when the history is long enough for an automatic compaction', () => {
    const machine = new StateMachine(new ModelEngine());
    for (let i = 0; i < 12; i++) apply(machine, put('a', String(i)));
    expect(machine.findDueCompaction(10)).toBeUndefined();
    for (let i = 0; i < 2; i++) apply(machine, put('a', String(i)));
    const dueRevision = defined(machine.findDueCompaction(10), 'revision');
    expect(machine.store.revision - dueRevision).toBe(9);
    expect(apply(machine, { kind: 'compact', revision: dueRevision }).kind).toBe('compact');
    expect(machine.findDueCompaction(10)).toBeUndefined();
  });

  it('lists the most recently written keys first, and forgets them in a restore', () => {
    const engine = new ModelEngine();
    const machine = new StateMachine(engine);
    for (const key of ['c', 'a', 'b', 'd']) apply(machine, put(key, '1'));
    apply(machine, put('a', '2'));
    apply(machine, { kind: 'deleteRange', range: { start: 'd', end: undefined }, prevKv: false });
    expect([...machine.recentKeys()]).toEqual(['d', 'a', 'd', 'b', 'a', 'c']);
    expect([...restoreCopy(machine, engine).recentKeys()]).toEqual([]);
  });

  it('rejects a transaction that reads more than a response may hold, and writes nothing', () => {
    const machine = new StateMachine(new MemoryEngine());
    // Seventeen values of 1 MB exceed the size limit of a response.
    const keys = Array.from({ length: 17 }, (_, i) => `k${i}`);
    for (const key of keys) apply(machine, put(key, 'v'.repeat(1_000_000)));
    const reads = keys.map((key) => ({ ...RANGE_QUERY_DEFAULTS, range: createSingleKeyRange(key) }));
    const txn = { kind: 'txn', compares: [], success: [put('a', '1'), ...reads], failure: [] } as const;
    expect(apply(machine, txn)).toMatchObject({ kind: 'rejected', reason: 'rangeTooLarge' });
    expect(machine.get('a')).toBeUndefined();
  });

  it('attaches a new key to a single-key lease, even after the same transaction has deleted the lease’s original key', () => {
    const machine = new StateMachine(new MemoryEngine());
    apply(machine, createExpiringPut('a', '1', 1000));
    const lease = defined(machine.leases.ids()[0], 'lease');
    const txn = createTxn([], [createDelete('a'), put('b', '1', lease)]);
    expect(apply(machine, txn).kind).toBe('txn');
    expect(machine.leases.get(lease)?.keys).toEqual(new Set(['b']));
    apply(machine, createDelete('b'));
    expect(machine.leases.count).toBe(0);
  });

  it('rejects listing the keys of a lease if they exceed the size limit of a response', () => {
    const machine = new StateMachine(new MemoryEngine());
    apply(machine, { kind: 'leaseGrant', id: 7n, ttlSeconds: 60 });
    for (let i = 0; i < 250; i++) apply(machine, put(String(i).padEnd(65_000), '', 7n));
    const query = { kind: 'leaseTimeToLive', id: 7n } as const;
    expect(machine.query({ ...query, keys: true }).kind).toBe('rejected');
    expect(machine.query({ ...query, keys: false }).kind).toBe('leaseTimeToLive');
  });

  describe('the size of the response to a transaction', () => {
    const largeValue = 'v'.repeat(1_000_000);
    // Seventeen values of 1 MB exceed the size limit of a response, and fifteen fit.
    const keys = Array.from({ length: 17 }, (_, i) => `k${i}`);

    it('includes values that the transaction puts and then reads', () => {
      const machine = new StateMachine(new MemoryEngine());
      const reads = keys.map(() => ({ ...RANGE_QUERY_DEFAULTS, range: createSingleKeyRange('a') }));
      expect(apply(machine, createTxn([], [put('a', largeValue), ...reads])).kind).toBe('rejected');
      expect(machine.get('a')).toBeUndefined();
      expect(apply(machine, createTxn([], [put('a', largeValue), ...reads.slice(2)])).kind).toBe('txn');
    });

    it('includes the keys that a read with a limit returns only because the transaction deleted the keys before them', () => {
      const machine = new StateMachine(new MemoryEngine());
      apply(machine, createTxn([], [put('a', '1'), put('b', largeValue)]));
      const reads = keys.map(() => ({ ...RANGE_QUERY_DEFAULTS, range: ALL_KEYS, limit: 1 }));
      expect(apply(machine, createTxn([], [createDelete('a'), ...reads])).kind).toBe('rejected');
      expect(apply(machine, createTxn([], [createDelete('a'), ...reads.slice(2)])).kind).toBe('txn');
    });

    it('includes the previous key-values that the transaction’s puts return', () => {
      const machine = new StateMachine(new MemoryEngine());
      for (const key of keys) apply(machine, put(key, largeValue));
      const puts = keys.map((key) => ({ ...put(key, ''), prevKv: true }));
      expect(apply(machine, createTxn([], puts)).kind).toBe('rejected');
      expect(apply(machine, createTxn([], puts.slice(2))).kind).toBe('txn');
    });
  });
});

it('stores the values of a response in buffers of their own, because a session may keep them for long', () => {
  const machine = new StateMachine(new MemoryEngine());
  applyCommand(machine, { kind: 'openSession', id: undefined });
  for (const key of ['a', 'b', 'c']) apply(machine, put(key, 'v'.repeat(100)));
  const steps = [
    createRangeQuery(createSingleKeyRange('a')),
    { ...put('b', 'new'), prevKv: true },
    createTxn([], [{ ...createDelete('c'), prevKv: true }]),
  ];
  const command = createSessionCommand(1, createTxn([], steps));

  applyCommand(machine, command);
  const storedResponse = applyCommand(machine, command);

  const bufferSizes: number[] = [];
  JSON.stringify(storedResponse, (_key, value: unknown) => {
    if (value instanceof Uint8Array) bufferSizes.push(value.buffer.byteLength);
    return typeof value === 'bigint' ? undefined : value;
  });
  expect(bufferSizes).toEqual([100, 100, 100]);
});
