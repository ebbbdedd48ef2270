/** Tests what the store remembers of leases that have ended, and the limits of that memory. */

import { expect, test } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { ENDED_LEASES_MAX, ENDED_LEASE_BYTES, EndedLeases } from '../../src/kv/ended-leases.ts';
import { type Operation, createDelete, createExpiringPut } from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { at } from '../../src/lib/assert.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { createLogCommand } from '../support/requests.ts';

function apply(machine: StateMachine, operation: Operation): void {
  machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
}

function readRemainingMs(machine: StateMachine, id: bigint, options = {}): number | undefined {
  const result = machine.query({ kind: 'leaseTimeToLive', id, keys: false, ...options });
  return result.kind === 'leaseTimeToLive' ? result.lease?.remainingMs : expect.fail(result.kind);
}

test.each([
  ['set again', createExpiringPut('key', 'new', 5000)],
  ['deleted', createDelete('key')],
])('the lease of a key that was %s keeps counting down, but only for those who ask for it', (_, operation) => {
  const machine = new StateMachine(new MemoryEngine());
  apply(machine, createExpiringPut('key', 'old', 60_000));
  const id = at(machine.leases.ids(), 0);
  apply(machine, { kind: 'leaseClock', clockMs: 0, leaderAppliedIndex: 1 });
  apply(machine, operation);
  apply(machine, { kind: 'leaseClock', clockMs: 1000, leaderAppliedIndex: 3 });

  expect(readRemainingMs(machine, id, { includesEnded: true })).toBe(59_000);
  expect(readRemainingMs(machine, id)).toBeUndefined();
});

test('an expired lease is unknown, even if an earlier one had its id', () => {
  const machine = new StateMachine(new MemoryEngine());
  for (const expiry of [{}, { leaderAppliedIndex: 3 }]) {
    apply(machine, { kind: 'leaseGrant', id: 7n, ttlSeconds: 60 });
    apply(machine, { kind: 'leaseRevoke', id: 7n, ...expiry });
  }
  expect(readRemainingMs(machine, 7n, { includesEnded: true })).toBeUndefined();
});

test.each([
  [Infinity, ENDED_LEASES_MAX],
  [100 * ENDED_LEASE_BYTES, 100],
])('with %d bytes, at most %d leases are kept, and at least the newest half of them', (bytesMax, countMax) => {
  const leases = new EndedLeases<string>();
  leases.limitTo(bytesMax);
  let peakBytes = 0;
  for (let i = 1; i <= 2 * countMax; i++) {
    leases.add(BigInt(i), 'lease');
    peakBytes = Math.max(peakBytes, leases.bytes);
  }
  expect(peakBytes).toBeLessThanOrEqual(countMax * ENDED_LEASE_BYTES);
  expect([leases.get(1n), leases.get(BigInt(1.5 * countMax + 1))]).toEqual([undefined, 'lease']);

  leases.limitTo(0);
  expect(leases.bytes).toBe(0);
});
