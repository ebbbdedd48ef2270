/** A platform in memory: the nodes are plain objects on this thread, their disks are in memory, and there are no ports. */
import { ClusterIdentity } from '../../cluster/identity.ts';
import { OxideError } from '../../lib/errors.ts';
import { CrashFileSystem } from '../engine/disk.ts';
import { InProcessHost } from '../engine/in-process-host.ts';
import type { ClusterData, DataOptions, Platform } from './platform.ts';

/** For tests and web pages. */
export const MEMORY_PLATFORM: Platform = {
  openData: async (options) => dataOf(options),
  makeHost: (options) => new InProcessHost(options),
  openServers: () => Promise.reject(new OxideError('unavailable', 'There are no ports here')),
};

function dataOf({ nodes, engine, name }: DataOptions): ClusterData {
  const identity = ClusterIdentity.open(new CrashFileSystem(), 'cluster', nodes, engine, name);
  return {
    identity,
    run: identity.countRun(),
    diskOf: () => undefined,
    lockNode: async () => undefined,
    forget: (id) => identity.markRemoved(id),
    restore: () => undefined,
    match: async (ids) => identity.keepOnly(ids),
    close: () => undefined,
  };
}
