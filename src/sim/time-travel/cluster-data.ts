/**
 * The storage of a simulated cluster's data, which is either memory or a real directory. The choice does not affect the
 * run.
 */
import { ClusterMetadata } from '../../cluster/cluster-metadata.ts';
import type { EngineKind } from '../../storage/version-engine.ts';
import { CrashFileSystem } from '../engine/disk.ts';
import type { DiskMirror } from '../engine/sim-disk.ts';

export interface DataOptions {
  readonly nodes: number | undefined;
  readonly engine: EngineKind | undefined;
  readonly name: string;
}

export interface ClusterData {
  readonly identity: ClusterMetadata;
  /** How many times a cluster has been started on this data, including the current run. */
  readonly runNumber: number;
  /** Returns the real directory that mirrors a node's disk, or undefined if the disk exists only in memory. */
  getDiskMirror(id: number): DiskMirror | undefined;
  /** Locks the directory of a node. */
  lockNode(id: number): Promise<void>;
  /** Marks a node that is down as removed, and deletes its data unless `keepData` is set. */
  removeNode(id: number, keepData: boolean): void;
  /** Restores the data as it was at the beginning of the run. No node may be running. */
  restore(): void;
  /** Drops all other nodes from the cluster's list of nodes, and locks the directories of the given ones. */
  keepOnlyNodes(ids: readonly number[]): Promise<void>;
  /** Releases the locks on the data. No node may write afterwards. */
  close(): void;
}

/** Creates the data of a new cluster whose disks exist only in memory. */
export function createMemoryData({ nodes, engine, name }: DataOptions): ClusterData {
  const identity = ClusterMetadata.open(new CrashFileSystem(), 'cluster', nodes, engine, name);
  return {
    identity,
    runNumber: identity.incrementRunCount(),
    getDiskMirror: () => undefined,
    lockNode: async () => undefined,
    removeNode: (id) => identity.markRemoved(id),
    restore: () => undefined,
    keepOnlyNodes: async (ids) => identity.keepOnly(ids),
    close: () => undefined,
  };
}
