/** How much memory changes take on their way to a client. */
import type { Change } from '../kv/operation.ts';

/** The overhead of a change besides its key and values. */
const CHANGE_BYTES = 64;

/** The size of a list of changes. */
export function bytesIn(changes: readonly Change[]): number {
  return changes.reduce((sum, change) => sum + bytesOf(change), 0);
}

/** The size of one change. */
export function bytesOf({ key, value, previous }: Change): number {
  return CHANGE_BYTES + key.length + value.length + (previous?.value.length ?? 0);
}
