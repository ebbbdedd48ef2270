/**
 * Deletes ranges of any size, although the store limits the number of keys that one request may change (kv/budget.ts).
 */

import { PAGE_KEYS_MAX, type Query, type QueryResult } from '../kv/operation.ts';
import { OxideError, hadNoEffect } from '../lib/errors.ts';
import type { KeyRange } from '../lib/key-range.ts';
import { createRejectionError } from '../net/rejection.ts';

/**
 * Deletes a range atomically. If the store rejects that as too large, the keys are deleted page by page, in key order.
 *
 * @param deleteBatch deletes a range with one request, and returns the number of deleted keys
 * @returns the number of deleted keys
 * @throws OxideError `unknown` if a request fails after some keys were deleted
 */
export async function deleteInBatches(
  range: KeyRange,
  query: (query: Query) => Promise<QueryResult>,
  deleteBatch: (batch: KeyRange) => Promise<number>,
): Promise<number> {
  try {
    return await deleteBatch(range);
  } catch (error) {
    if (!(error instanceof OxideError) || error.code !== 'too_large') throw error;
  }

  let deletedCount = 0;
  try {
    for (let remainingRange = range; ;) {
      const page = await query({ kind: 'page', range: remainingRange, revision: 0, limit: PAGE_KEYS_MAX });
      if (page.kind !== 'page') throw createRejectionError(page);
      const lastKeyValue = page.keyValues.at(-1);
      if (!page.more || lastKeyValue === undefined) return deletedCount + (await deleteBatch(remainingRange));

      const nextStart = `${lastKeyValue.key}\0`;
      deletedCount += await deleteBatch({ start: remainingRange.start, end: nextStart });
      remainingRange = { start: nextStart, end: range.end };
    }
  } catch (error) {
    if (deletedCount === 0 || !(error instanceof OxideError) || !hadNoEffect(error)) throw error;
    // The last batch had no effect, but the call as a whole had one, so the error's own code would mislead.
    const progress = `Only the first ${deletedCount} keys were deleted`;
    const message = `${progress}; repeat the call to delete the rest: ${error.message}`;
    throw new OxideError('unknown', message, { cause: error });
  }
}
