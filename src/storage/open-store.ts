/** Opens the checkpoint store of the chosen engine. Only this file knows where each engine keeps its files. */

import { unreachable } from '../lib/assert.ts';
import type { CheckpointStore } from './checkpoint.ts';
import type { FileSystem } from './fs.ts';
import { LsmStore } from './lsm/lsm-store.ts';
import { type Compactor, DEFAULT_LSM_OPTIONS, type LsmOptions } from './lsm/table-format.ts';
import { MemoryStore } from './memory-store.ts';

export type StorageChoice =
  | { readonly kind: 'memory' }
  /** `options` overrides {@link DEFAULT_LSM_OPTIONS}, which suit a server. */
  | { readonly kind: 'lsm'; readonly options?: Partial<LsmOptions> };

interface OpenStoreOptions {
  readonly fs: FileSystem;
  /** The node's data directory. */
  readonly directory: string;
  readonly choice: StorageChoice;
  /** Runs compactions on another thread. If it is omitted, the LSM tree runs them incrementally on this thread. */
  readonly compactor?: Compactor | undefined;
}

/**
 * Opens the store in a data directory that `openDataDirectory` has created.
 *
 * @throws CorruptionError if a file is damaged, StorageError if the disk fails or a file has a newer format
 */
export function openStore({ fs, directory, choice, compactor }: OpenStoreOptions): CheckpointStore {
  switch (choice.kind) {
    case 'memory':
      return new MemoryStore({ fs, directory: `${directory}/snapshots` });
    case 'lsm':
      return new LsmStore({
        fs,
        directory: `${directory}/lsm`,
        options: { ...DEFAULT_LSM_OPTIONS, ...choice.options },
        compactor,
      });
    default:
      return unreachable(choice);
  }
}
