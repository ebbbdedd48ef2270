/** The platform of a process on Node.js. */
import type { Platform } from './platform.ts';
import { VirtualServers } from './virtual-servers.ts';
import { ClusterDirectory } from './cluster-directory.ts';
import { WorkerHost } from './worker-host.ts';

/** Data in directories, a thread for each node, and ports for other programs. */
export const LOCAL_PLATFORM: Platform = {
  openData: (options) => ClusterDirectory.open(options),
  makeHost: (options) => new WorkerHost(options),
  openServers: (options) => VirtualServers.open(options),
};
