/** Regular leases may have any id, even one from the range that single-key leases use. */

import { expect, test } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { type Operation, createDelete, createPut, createExpiringPut } from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';

/** The id that a single-key lease gets in an empty store. */
const FIRST_SINGLE_KEY_ID = -(2n ** 62n) - 4097n;

function apply(machine: StateMachine, operation: Operation): unknown {
  return machine.apply(machine.appliedIndex + 1, encodeCommand({ kind: 'operation', operation, session: undefined }));
}

test('a regular lease and a single-key lease with neighboring ids keep their kinds in a snapshot', () => {
  const engine = new MemoryEngine();
  const original = new StateMachine(engine);
  apply(original, { kind: 'leaseGrant', id: FIRST_SINGLE_KEY_ID, ttlSeconds: 60 });
  apply(original, createExpiringPut('own', '', 5000));
  apply(original, createPut('regular', '', FIRST_SINGLE_KEY_ID));
  const machine = new StateMachine(engine);
  machine.restore(original.appliedIndex, [...original.captureStateLines()]);
  expect(machine.leases.count).toBe(2);
  // This put would renew a single-key lease. A regular lease must keep its time to live.
  apply(machine, { ...createExpiringPut('regular', '', 1), ignoreValue: true });
  for (const key of ['own', 'regular']) apply(machine, createDelete(key));
  expect([...machine.leases.values()]).toMatchObject([{ id: FIRST_SINGLE_KEY_ID, ttlMs: 60_000 }]);
});

test('leases are listed by expiry, and then in the order of their grants and renewals', () => {
  const machine = new StateMachine(new MemoryEngine());
  const checkpoint = (clockMs: number): unknown =>
    apply(machine, { kind: 'leaseClock', clockMs, leaderAppliedIndex: machine.appliedIndex });
  for (const id of [5n, 9n, 2n]) apply(machine, { kind: 'leaseGrant', id, ttlSeconds: 60 });
  apply(machine, { kind: 'leaseGrant', id: 7n, ttlSeconds: 50 });
  apply(machine, { kind: 'leaseKeepAlive', id: 5n });
  expect(machine.leases.ids()).toEqual([7n, 9n, 2n, 5n]);
  checkpoint(1000);
  expect(machine.leases.ids()).toEqual([7n, 9n, 2n, 5n]);
  checkpoint(21_000);
  apply(machine, { kind: 'leaseKeepAlive', id: 7n });
  expect(machine.leases.ids()).toEqual([9n, 2n, 5n, 7n]);
});
