/** Reads the remaining time of leases from a running cluster, for exports, backups and scans. */
import type { StoreScan } from '../client/scan.ts';
import { refusal } from '../net/rejection.ts';
import type { PortableLease } from './offline/portable.ts';

/** Every key with a time to live has a lease of its own: there may be 100,000. */
const LEASES_AT_ONCE = 1000;

/** The leases of `rows`, by id. A lease that has expired meanwhile gets 1 ms, so that the copies of its keys expire, too. */
export async function leasesOf(
  rows: readonly { readonly lease: bigint }[],
  store: StoreScan['store'],
): Promise<Map<bigint, PortableLease>> {
  const leases = new Map<bigint, PortableLease>();
  const wanted = [...new Set(rows.map(({ lease }) => lease))].filter((id) => id !== 0n);
  for (let i = 0; i < wanted.length; i += LEASES_AT_ONCE) {
    const queries = wanted
      .slice(i, i + LEASES_AT_ONCE)
      .map((id) => store.query({ kind: 'leaseTimeToLive', id, keys: false }));
    for (const result of await Promise.all(queries)) {
      if (result.kind !== 'leaseTimeToLive') throw refusal(result);
      const { id, lease } = result;
      const { grantedTtlSeconds = 1, remainingMs = 1 } = lease ?? {};
      leases.set(id, { id, ttlMs: Math.max(1, remainingMs), grantedTtlSeconds });
    }
  }
  return leases;
}
