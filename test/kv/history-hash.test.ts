/**
 * Tests that the hash of the key-value history equals etcd's. The expected numbers are what etcd 3.4 computes for the
 * same history.
 */

import { beforeEach, expect, test } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { type Operation, createPut } from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { createSingleKeyRange } from '../../src/lib/key-range.ts';
import { getValueAtPath } from '../../src/lib/validate.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';

let machine: StateMachine;

beforeEach(() => {
  machine = new StateMachine(new MemoryEngine());
});

function apply(operation: Operation): void {
  machine.apply(machine.appliedIndex + 1, encodeCommand({ kind: 'operation', operation, session: undefined }));
}

const queryHash = (revision: number): unknown => machine.query({ kind: 'hash', revision });
const readHashes = (...revisions: readonly number[]): readonly unknown[] =>
  revisions.map((revision) => getValueAtPath(queryHash(revision), 'hash'));

test('the hash matches etcd at each revision and after compactions', () => {
  apply(createPut('a', '1'));
  apply({ kind: 'leaseGrant', id: -77n, ttlSeconds: 3000 });
  apply(createPut('b', '2', -77n));
  apply(createPut('a', ''));
  apply({
    kind: 'txn',
    compares: [],
    success: [
      createPut('c', '3'),
      createPut('d', '\0'.repeat(300)),
      { kind: 'deleteRange', range: createSingleKeyRange('b'), prevKv: false },
    ],
    failure: [],
  });
  expect(queryHash(0)).toMatchObject({ hash: 4_152_979_365, revision: 5 });
  expect([2, 3, 4, 5].map(queryHash)).toMatchObject([
    { hash: 2_587_454_935 },
    { hash: 2_870_859_935 },
    { hash: 3_545_322_044 },
    { hash: 4_152_979_365 },
  ]);
  expect(queryHash(6)).toMatchObject({ reason: 'futureRevision' });
  apply({ kind: 'compact', revision: 4 });
  expect([0, 4, 5].map(queryHash)).toMatchObject([
    { hash: 3_533_890_408, compactedRevision: 4 },
    { reason: 'compacted' },
    { hash: 3_533_890_408 },
  ]);
  apply(createPut('a', '9'));
  apply({ kind: 'compact', revision: 5 });
  expect([0, 5, 6].map(queryHash)).toMatchObject([
    { hash: 2_023_875_514 },
    { reason: 'compacted' },
    { hash: 2_023_875_514 },
  ]);
});

test('the hash of a store whose keys are all deleted still includes the versions that have not been compacted', () => {
  const deleteAllKeys = (): void => apply({ kind: 'deleteRange', range: { start: '', end: undefined }, prevKv: false });
  expect(readHashes(0)).toEqual([1_084_519_789]);
  apply(createPut('h', '1'));
  apply(createPut('h', '2'));
  apply({ kind: 'compact', revision: 3 });
  expect(readHashes(0)).toEqual([3_588_358_684]);
  deleteAllKeys();
  expect(readHashes(0, 4)).toEqual([3_912_631_963, 3_912_631_963]);
  // At revision 4, all keys are deleted. Later writes do not change the hash at that revision.
  apply(createPut('h', '3'));
  apply(createPut('i', '4'));
  expect(readHashes(0, 4, 5, 6)).toEqual([1_297_629_629, 3_912_631_963, 2_253_999_930, 1_297_629_629]);
  deleteAllKeys();
  expect(readHashes(0, 7)).toEqual([4_277_216_351, 4_277_216_351]);
  apply({ kind: 'compact', revision: 6 });
  expect(readHashes(0, 7)).toEqual([3_550_498_221, 3_550_498_221]);
  apply({ kind: 'compact', revision: 7 });
  expect(readHashes(0)).toEqual([1_084_519_789]);
  apply(createPut('j', '5'));
  expect(readHashes(0)).toEqual([2_080_041_146]);
});
