/** Prepares a store in the same way as a starting node. */
import type { CheckpointStore } from '../../src/storage/checkpoint.ts';

/** Removes leftover files, as a node does once its log matches the store. Closes the store if that fails. */
export function tidyStore<Store extends CheckpointStore>(store: Store): Store {
  try {
    store.removeOrphans();
  } catch (error) {
    store.close();
    throw error;
  }
  return store;
}
