/** A cluster for ordinary tests. Its virtual clock stands still, except for the milliseconds that an answer takes. */
import type { ClientOptions, LogClient } from '../../client/api.ts';
import type { MemberChangeOptions, ClusterHandle, ClusterOptions } from '../../cluster/api.ts';
import { awaitLeader } from '../../cluster/calls.ts';
import { checkArgument, checkOptions } from '../../lib/options.ts';
import { natural, number, oneOf } from '../../lib/validate.ts';
import { VirtualCluster } from '../time-travel/virtual-cluster.ts';

/** The same `seed` gives the same run. Default seed: 1. */
export type SimulatedClusterOptions = Pick<ClusterOptions, 'nodes' | 'seed' | 'engine'>;

/** A cluster in virtual time. */
export interface SimulatedCluster extends ClusterHandle {
  client(options?: ClientOptions): LogClient;
  /** Advances virtual time by `ms`, without waiting in real time. Resolves when all events up to then have run. */
  advance(ms: number): Promise<void>;
}

/** Start it like the package's main `Cluster`: `await Cluster.start()`. */
export const SimulatedCluster: { start(options?: SimulatedClusterOptions): Promise<SimulatedCluster> } = {
  async start(options = {}) {
    const rules = { nodes: natural(1, 9), seed: natural(0), engine: oneOf('memory', 'lsm') };
    const { seed = 1, ...others } = checkOptions('SimulatedCluster.start()', options, rules);
    const cluster = await VirtualCluster.start({
      ...others,
      seed,
      clientPorts: false,
      quiesceAfterMs: 1,
      answersAtOnce: true,
    });
    return Object.assign(cluster, {
      // It is in memory.
      dataDir: '',
      leader: (wait: MemberChangeOptions = {}) =>
        awaitLeader(cluster, wait, cluster.time, () => cluster.view().leader),
      [Symbol.asyncDispose]: () => cluster.stop(),
      async advance(ms: number): Promise<void> {
        const byMs = checkArgument('advance()', 'ms', ms, number(0, 86_400_000));
        await cluster.time.runFor(byMs, () => false);
      },
    });
  },
};
