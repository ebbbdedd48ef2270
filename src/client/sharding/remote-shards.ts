/** The client that `connect()` returns for several clusters. It is loaded on demand, because few stores have shards. */

import { OxideError } from '../../lib/errors.ts';
import { ShardedClient } from './sharded.ts';

export class RemoteShards extends ShardedClient {
  readonly status: () => Promise<never> = rejectForShardedClient;
  readonly addNode: () => Promise<never> = rejectForShardedClient;
  readonly promoteNode: () => Promise<never> = rejectForShardedClient;
  readonly removeNode: () => Promise<never> = rejectForShardedClient;
}

async function rejectForShardedClient(): Promise<never> {
  throw new OxideError(
    'bad_request',
    'This client spans several clusters: for status and members, connect to one cluster',
  );
}
