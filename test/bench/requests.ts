/** Writes single keys, and measures how long a failover holds up such a write. */

import { PutRequest, PutResponse } from '../../src/net/grpc/etcd-messages.ts';
import { type Connection, type GrpcRequest, createRequest } from './grpc.ts';
import { NODE_IDS, type StoreCluster } from './store-cluster.ts';

export const VALUE = 'v'.repeat(100);
export const PUT = createPut('put');

function createPut(key: string): GrpcRequest {
  return createRequest('KV/Put', PutRequest, { key, value: VALUE });
}

/** Writes a key, and returns the new revision. */
export async function put(connection: Connection, key: string): Promise<number> {
  return PutResponse.decode(await connection.call(createPut(key))).header?.revision ?? 0;
}

/**
 * Kills the leader, and returns the milliseconds until another node has acknowledged a put. Then it restarts the old
 * leader.
 */
export async function measureFailover(cluster: StoreCluster): Promise<number> {
  const leader = await cluster.findLeader();
  const startMs = performance.now();
  try {
    await cluster.kill([leader]);
    await cluster.waitUntilServed((leader % NODE_IDS.length) + 1, PUT);
    return performance.now() - startMs;
  } finally {
    cluster.start();
  }
}

/**
 * Freezes the leader, and returns the milliseconds until another node has acknowledged a put. Then it thaws the old
 * leader.
 */
export async function measureFrozenFailover(cluster: StoreCluster): Promise<number> {
  const leader = await cluster.findLeader();
  const startMs = performance.now();
  cluster.signal(leader, 'SIGSTOP');
  try {
    await cluster.waitUntilServed((leader % NODE_IDS.length) + 1, PUT);
    return performance.now() - startMs;
  } finally {
    cluster.signal(leader, 'SIGCONT');
  }
}
