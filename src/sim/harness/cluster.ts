/** A cluster for ordinary tests. Its virtual clock stands still, except for the milliseconds that a response takes. */
import type { ClientOptions, LogClient } from '../../client/api.ts';
import type { MemberChangeOptions, ClusterHandle, ClusterOptions } from '../../cluster/api.ts';
import { awaitLeader } from '../../cluster/calls.ts';
import { checkArgument, checkOptions } from '../../lib/options.ts';
import { expectNatural, expectNumber, expectEnum } from '../../lib/validate.ts';
import { VirtualCluster } from '../time-travel/virtual-cluster.ts';

/** The same `seed` gives the same run. The default seed is 1. */
export type SimulatedClusterOptions = Pick<ClusterOptions, 'nodes' | 'seed' | 'engine'>;

/** A cluster in virtual time. */
export interface SimulatedCluster extends ClusterHandle {
  client(options?: ClientOptions): LogClient;
  /**
   * Advances virtual time by `ms` without waiting in real time. Resolves when all events up to then have run.
   *
   * @throws OxideError `bad_request` unless `ms` is from 0 to 86,400,000 (one day)
   */
  advance(ms: number): Promise<void>;
}

/**
 * A deterministic in-memory cluster with the methods of `ClusterHandle`. Its virtual clock stands still until `advance()` is
 * called, except for the milliseconds that a response takes.
 *
 * @example
 * import { SimulatedCluster } from 'oxide-kv/simulate';
 *
 * const cluster = await SimulatedCluster.start({ seed: 7 });
 * const client = cluster.client();
 * await client.set('session', 'ada', { ttlMs: 60_000 });
 * await cluster.advance(120_000);
 * console.log(await client.get('session')); // undefined
 * await cluster.stop();
 */
export const SimulatedCluster: { start(options?: SimulatedClusterOptions): Promise<SimulatedCluster> } = {
  async start(options = {}) {
    const rules = { nodes: expectNatural(1, 9), seed: expectNatural(0), engine: expectEnum('memory', 'lsm') };
    const { seed = 1, ...others } = checkOptions('SimulatedCluster.start()', options, rules);
    const cluster = await VirtualCluster.start({
      ...others,
      seed,
      clientPorts: false,
      quiesceAfterMs: 1,
      autoAdvances: true,
    });
    return Object.assign(cluster, {
      // The data are kept in memory.
      dataDir: '',
      leader: (wait: MemberChangeOptions = {}) =>
        awaitLeader(cluster, wait, cluster.time, () => cluster.view().leader),
      [Symbol.asyncDispose]: () => cluster.stop(),
      async advance(ms: number): Promise<void> {
        const byMs = checkArgument('advance()', 'ms', ms, expectNumber(0, 86_400_000));
        await cluster.time.runFor(byMs, () => false);
      },
    });
  },
};
