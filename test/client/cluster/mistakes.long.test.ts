/** Tests that clients of etcd’s API and of sharded stores reject calls that misuse their API. */
import { afterAll, beforeAll } from 'vitest';
import { Cluster, type ClusterClient, connect, sharded } from '../../../src/index.ts';
import { at } from '../../../src/lib/assert.ts';
import { listTransports } from '../../support/transports.ts';
import { describeMistakes } from './mistakes-suite.ts';

let clusters: readonly Cluster[];

/** Unsharded clients use the first cluster. The other two clusters are the shards. */
beforeAll(async () => {
  clusters = await Promise.all([1, 2, 3].map(() => Cluster.start({ nodes: 1, clientPorts: true })));
});

afterAll(() => Promise.all(clusters.map((cluster) => cluster.stop())));

const CLIENTS: readonly [string, () => ClusterClient | Promise<ClusterClient>][] = [
  // The sharded clients already cover TCP, and mistakes-in-process.long.test.ts covers a MessagePort.
  ...listTransports(() => at(clusters, 0)).filter(([name]) => name !== 'TCP' && name !== 'a MessagePort'),
  ['message ports to two shards', () => sharded(clusters.slice(1).map((cluster) => cluster.client()))],
  [
    'TCP to two shards',
    () =>
      connect(
        clusters
          .slice(1)
          .map((each) => each.node(1).client)
          .join('+'),
      ),
  ],
];

describeMistakes(CLIENTS);
