/** Where a simulated cluster keeps its data. The location does not influence the run. */
import { ClusterIdentity } from '../../cluster/identity.ts';
import type { EngineKind } from '../../storage/version-engine.ts';
import { CrashFileSystem } from '../engine/disk.ts';
import type { DiskMirror } from '../engine/sim-disk.ts';

export interface DataOptions {
  readonly nodes: number | undefined;
  readonly engine: EngineKind | undefined;
  readonly name: string;
}

export interface ClusterData {
  readonly identity: ClusterIdentity;
  /** Counts the runs on this data, from 1. */
  readonly run: number;
  /** Returns the real directory that mirrors a node's disk, or undefined if the disk exists only in memory. */
  getDiskMirror(id: number): DiskMirror | undefined;
  /** Locks the directory of a node. */
  lockNode(id: number): Promise<void>;
  /** Removes the data of a node that is down. */
  forget(id: number, keepData: boolean): void;
  /** Restores the data as it was at the beginning of the run. No node may be running. */
  restore(): void;
  /** Keeps only these nodes, and locks their directories. */
  match(ids: readonly number[]): Promise<void>;
  /** Releases the data. No node may write afterwards. */
  close(): void;
}

/** Creates the data of a new cluster whose disks exist only in memory. */
export function createMemoryData({ nodes, engine, name }: DataOptions): ClusterData {
  const identity = ClusterIdentity.open(new CrashFileSystem(), 'cluster', nodes, engine, name);
  return {
    identity,
    run: identity.incrementRunCount(),
    getDiskMirror: () => undefined,
    lockNode: async () => undefined,
    forget: (id) => identity.markRemoved(id),
    restore: () => undefined,
    match: async (ids) => identity.keepOnly(ids),
    close: () => undefined,
  };
}
