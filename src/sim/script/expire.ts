/** The command `expire`, which ends one lease at once. */
import type { StoreClient } from '../../client/store-client.ts';
import { textToLatin1 } from '../../lib/bytes.ts';
import { OxideError } from '../../lib/errors.ts';
import { createRejectionError } from '../../net/rejection.ts';

/**
 * Generated lease ids have at least this many hex digits. Shorter numbers are read only as decimal, because otherwise a repeated
 * `expire 10` would end lease 16.
 */
const HEX_DIGITS_MIN = 14;

/**
 * Revokes a lease, and so deletes all its keys. `word` is a key if that key exists, and otherwise the id of a lease.
 *
 * @throws OxideError `bad_request` if the word names no lease
 */
export async function expireLease(word: string, client: StoreClient): Promise<void> {
  const found = await client.query({ kind: 'row', key: textToLatin1(word) });
  if (found.kind !== 'row') throw createRejectionError(found);
  const remedy = 'name a key that has a lease, or the id of a lease, such as 77 or 0x4d';
  if (found.row?.lease === 0n) throw new OxideError('bad_request', `key "${word}" has no lease: ${remedy}`);
  for (const id of found.row === undefined ? parseLeaseIds(word) : [found.row.lease]) {
    const result = await client.executeOperation({ kind: 'leaseRevoke', id });
    if (result.kind === 'leaseRevoke') return;
  }
  throw new OxideError('bad_request', `there is no key or lease "${word}": ${remedy}`);
}

/**
 * Returns the ids that a word may mean, the decimal one first. A word with `0x`, a letter or a leading zero, as etcdctl prints
 * it, is hexadecimal.
 */
function parseLeaseIds(word: string): readonly bigint[] {
  const [, minus, prefix, digits] = /^(-)?(0x)?([\da-f]{1,19})$/i.exec(word) ?? [];
  if (digits === undefined) return [];
  const ids = prefix === undefined && /^[1-9]\d*$/.test(digits) ? [BigInt(digits)] : [];
  if (ids.length === 0 || digits.length >= HEX_DIGITS_MIN) ids.push(BigInt(`0x${digits}`));
  return ids
    .map((id) => (minus === undefined ? id : -id))
    .filter((id) => id !== 0n && id === BigInt.asIntN(64, id));
}
