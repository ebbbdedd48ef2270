/** A client's choice of ids must not multiply the work of the state machine. */

import { expect, test } from 'vitest';
import { LeaseTable } from '../../src/kv/leases.ts';
import { LOW_LEASE_ID_END } from '../../src/kv/operation.ts';
import { type SessionResponse, SessionTable } from '../../src/kv/sessions.ts';

function measureCpuMs(action: () => void): number {
  const before = process.cpuUsage();
  action();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

function grantLeases(count: number, firstId: bigint): LeaseTable {
  const leases = new LeaseTable();
  for (let i = 0n; i < count; i++) leases.grant(firstId - i, 60, 1);
  return leases;
}

/** Each function prepares a state, and returns the work to measure: for hostile ids, or for harmless ones. */
const WORKLOADS: Readonly<Record<string, (isHostile: boolean) => () => void>> = {
  'renewing one of many leases again and again'(isHostile) {
    const leases = grantLeases(66_000, 66_000n);
    return () => {
      for (let id = 1n; id <= 60_000; id++) leases.keepAlive(isHostile ? 1n : id, 2);
    };
  },

  'granting the ids that single-key leases would get'(isHostile) {
    const leases = grantLeases(5000, isHostile ? LOW_LEASE_ID_END - 1n : -1n);
    return () => {
      for (let changeId = 0n; changeId < 5000; changeId++) leases.grantSingleKeyLease(1000, changeId, 2);
    };
  },

  'leaving gaps between sequence numbers'(isHostile) {
    const sessions = new SessionTable();
    const response: SessionResponse = { kind: 'done', index: 1, result: { kind: 'leaseClock', revision: 1 } };
    const write = (seq: number, ackedBelow: number): void => {
      const session = { id: 1, seq, ackedBelow };
      expect(sessions.admit(session)).toBeUndefined();
      sessions.storeResponse(session, response);
    };
    sessions.open(1);
    for (let i = 0; i < 4000; i++) write(2 ** 40 + i, 0);

    const step = isHostile ? 5000 : 1;
    return () => {
      for (let i = 1; i <= 10_000; i++) write(i * step, i * step);
    };
  },
};

test.for(Object.entries(WORKLOADS))('%s costs no more than ordinary use', ([, prepare]) => {
  const ordinaryMs = measureCpuMs(prepare(false));
  const hostileMs = measureCpuMs(prepare(true));
  // The margin is for garbage collections. An unprotected table takes seconds.
  expect(hostileMs).toBeLessThan(3 * ordinaryMs + 500);
});
