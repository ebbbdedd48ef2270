/** Tests the budget of an entry with large amounts of data. */
import { describe, expect, it, vi } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import {
  LEASES_MAX,
  type Operation,
  type Put,
  type TxnStep,
  createExpiringPut,
  createPut,
} from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import type { KeyRange } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import { runToEnd } from '../../src/lib/run-to-end.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { generateOperation } from '../support/kv-generators.ts';
import { KvModel } from '../support/kv-model.ts';
import { createLogCommand } from '../support/requests.ts';
import { ENGINES, K_PREFIX, PUT_X, Replica, deleteRange, formatKey, readRange, txn } from './budget-fixture.ts';

function putWithTtl(key: string): Put {
  return createExpiringPut(key, '', 1000);
}

describe.each(ENGINES)('the budget of an entry, on the %s engine', (engine) => {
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

describe('the budget', () => {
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
