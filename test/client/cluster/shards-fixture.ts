/** Two real clusters for the tests of a sharded client. */
import { onTestFinished } from 'vitest';
import type { ClusterClient } from '../../../src/client/api.ts';
import { sharded } from '../../../src/client/sharding/sharded.ts';
import type { StoreClient } from '../../../src/client/store-client.ts';
import { sharedCluster, createStoreClient } from '../../cluster/support.ts';

/**
 * Shares two clusters among the tests of a file. The returned function empties them, and returns one sharded client for
 * both clusters and a direct client for each.
 */
export function shareShards(): () => Promise<{
  readonly store: ClusterClient;
  readonly clients: readonly StoreClient[];
}> {
  const clusterGetters = [sharedCluster({ nodes: 1 }), sharedCluster({ nodes: 1 })];
  return async () => {
    const clusters = await Promise.all(clusterGetters.map((getCluster) => getCluster()));
    const clients = clusters.map(createStoreClient);
    const store = sharded(clusters.map((cluster) => cluster.client()));
    onTestFinished(async () => {
      await store.close();
      await Promise.all(clients.map((client) => client.close()));
    });
    return { store, clients };
  };
}

/** These keys are spread over both shards. */
export const KEYS = Array.from({ length: 12 }, (_, i) => `key/${i}`);
