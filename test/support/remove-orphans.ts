/** Prepares a store in the same way as a starting node. */

import type { CheckpointStore } from '../../src/storage/checkpoint.ts';

/**
 * Removes orphaned files, as a starting node does after it has checked its log against the store. Closes the store if
 * that fails.
 */
export function removeOrphansClosingOnError<Store extends CheckpointStore>(store: Store): Store {
  try {
    store.removeOrphans();
  } catch (error) {
    store.close();
    throw error;
  }
  return store;
}
