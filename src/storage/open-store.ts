/** Opens the checkpoint store of the chosen engine. Only this file knows where each engine keeps its files. */
import { unreachable } from '../lib/assert.ts';
import type { CheckpointStore } from './checkpoint.ts';
import type { FileSystem } from './fs.ts';
import { LsmStore } from './lsm/lsm-store.ts';
import { type Compactor, LSM_OPTIONS, type LsmOptions } from './lsm/table-format.ts';
import { MemoryStore } from './memory-store.ts';

export type StorageChoice =
  | { readonly kind: 'memory' }
  /** `options` defaults to {@link LSM_OPTIONS}, which suit a server. */
  | { readonly kind: 'lsm'; readonly options?: LsmOptions };

export interface OpenStoreOptions {
  readonly fs: FileSystem;
  /** The node's data directory. */
  readonly directory: string;
  readonly choice: StorageChoice;
  /** Runs compactions on another thread; without it the tree runs them itself, in slices. */
  readonly compactor?: Compactor | undefined;
}

/**
 * Opens the store in a data directory, which data-directory.ts has created.
 *
 * @throws CorruptionError for damage, StorageError for a failure of the disk or a later format
 */
export function openStore({ fs, directory, choice, compactor }: OpenStoreOptions): CheckpointStore {
  switch (choice.kind) {
    case 'memory':
      return new MemoryStore({ fs, directory: `${directory}/snapshots` });
    case 'lsm':
      return new LsmStore({
        fs,
        directory: `${directory}/lsm`,
        options: choice.options ?? LSM_OPTIONS,
        ...(compactor === undefined ? {} : { compactor }),
      });
    default:
      return unreachable(choice);
  }
}
