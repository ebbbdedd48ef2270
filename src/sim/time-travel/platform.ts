/**
 * The platform below a cluster in virtual time: storage, threads and ports. It does not influence the run, so a cluster
 * in a web page, which has none of them, behaves the same.
 */
import type { ClusterIdentity } from '../../cluster/identity.ts';
import type { NodeHost } from '../engine/host.ts';
import type { InProcessHost, InProcessOptions } from '../engine/in-process-host.ts';
import type { DiskHome } from '../engine/sim-disk.ts';
import type { EngineKind } from '../../storage/version-engine.ts';
import type { VirtualServers } from './virtual-servers.ts';

/** A host whose nodes can be inspected between calls. */
export type VisibleHost = NodeHost & Pick<InProcessHost, 'node'>;

export interface HostOptions extends InProcessOptions {
  /** Whether the user is waiting for a replay. If so, threads start only after it. Default: never. */
  readonly isHurried?: () => boolean;
}

export interface DataOptions {
  readonly dataDir: string | undefined;
  readonly nodes: number | undefined;
  readonly engine: EngineKind | undefined;
  readonly name: string;
}

/** The data of a cluster. */
export interface ClusterData {
  readonly identity: ClusterIdentity;
  /** Counts the runs on this data, from 1. */
  readonly run: number;
  /** The real directory that mirrors a node's disk; undefined: it is in memory only. */
  diskOf(id: number): DiskHome | undefined;
  /** Locks the directory of a node. */
  lockNode(id: number): Promise<void>;
  /** Removes the data of a node that is down. */
  forget(id: number, keepData: boolean): void;
  /** Restores the data of the beginning of the run. No node may be running. */
  restore(): void;
  /** Keeps only these nodes, and locks their directories. */
  match(ids: readonly number[]): Promise<void>;
  /** Releases the data. No node may write afterwards. */
  close(): void;
}

export interface Platform {
  /** @throws StorageError when the directory is in use or holds other files; CorruptionError when the data cannot be read */
  openData(options: DataOptions): Promise<ClusterData>;
  makeHost(options: HostOptions): VisibleHost;
  readonly openServers: typeof VirtualServers.open;
}
