/** Implements the `expire` command, which ends a lease immediately. */

import type { StoreClient } from '../client/store-client.ts';
import { textToLatin1 } from '../lib/bytes.ts';
import { OxideError } from '../lib/errors.ts';
import { createRejectionError } from '../net/rejection.ts';

/**
 * Generated lease ids have at least this many hex digits. Shorter numbers are read only as decimal, because otherwise a
 * repeated `expire 10` would end lease 16.
 */
const HEX_DIGITS_MIN = 14;

/**
 * Revokes a lease, and so deletes all its keys. `keyOrLeaseId` is read as a key if that key exists, and otherwise as a
 * lease id.
 *
 * @throws OxideError `bad_request` if there is no such lease
 */
export async function expireLease(keyOrLeaseId: string, client: StoreClient): Promise<void> {
  const lookup = await client.query({ kind: 'get', key: textToLatin1(keyOrLeaseId) });
  if (lookup.kind !== 'get') throw createRejectionError(lookup);
  const remedy = 'name a key that has a lease, or the id of a lease, such as 77 or 0x4d';
  if (lookup.keyValue?.lease === 0n) {
    throw new OxideError('bad_request', `key "${keyOrLeaseId}" has no lease: ${remedy}`);
  }
  for (const id of lookup.keyValue === undefined ? parseLeaseIds(keyOrLeaseId) : [lookup.keyValue.lease]) {
    const result = await client.executeOperation({ kind: 'leaseRevoke', id });
    if (result.kind === 'leaseRevoke') return;
  }
  throw new OxideError('bad_request', `there is no key or lease "${keyOrLeaseId}": ${remedy}`);
}

/**
 * Returns the lease ids that a text may denote, in the order in which to try them. The text is hexadecimal if it has
 * `0x`, a letter, or a leading zero (as etcdctl prints ids). Otherwise it is decimal. A long run of decimal digits may
 * also be hexadecimal, so both ids are returned.
 */
function parseLeaseIds(text: string): readonly bigint[] {
  const [, minus, prefix, digits] = /^(-)?(0x)?([\da-f]{1,19})$/i.exec(text) ?? [];
  if (digits === undefined) return [];
  const ids = prefix === undefined && /^[1-9]\d*$/.test(digits) ? [BigInt(digits)] : [];
  if (ids.length === 0 || digits.length >= HEX_DIGITS_MIN) ids.push(BigInt(`0x${digits}`));
  return ids.map((id) => (minus === undefined ? id : -id)).filter((id) => id !== 0n && id === BigInt.asIntN(64, id));
}
