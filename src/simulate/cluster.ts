/**
 * A simulated cluster for ordinary tests. Its virtual clock advances only when `advance()` is called or while a client
 * waits for a response.
 */
import type { ClientOptions, LogClient } from '../client/api.ts';
import type { MemberChangeOptions, ClusterHandle, ClusterOptions } from '../cluster/api.ts';
import { awaitLeader } from '../cluster/shared-methods.ts';
import { checkArgument, checkOptions } from '../lib/options.ts';
import { expectNatural, expectNumber, expectEnum } from '../lib/validate.ts';
import { VirtualCluster } from '../sim/virtual/virtual-cluster.ts';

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
 * A deterministic in-memory cluster with the methods of `ClusterHandle`. Its virtual clock advances only when
 * `advance()` is called, and by a few milliseconds while a client waits for a response.
 *
 * @example
 *   import { SimulatedCluster } from 'oxide-kv/simulate';
 *
 *   const cluster = await SimulatedCluster.start({ seed: 7 });
 *   const client = cluster.client();
 *   await client.set('session', 'ada', { ttlMs: 60_000 });
 *   await cluster.advance(120_000);
 *   console.log(await client.get('session')); // undefined
 *   await cluster.stop();
 */
export const SimulatedCluster: { start(options?: SimulatedClusterOptions): Promise<SimulatedCluster> } = {
  async start(options = {}) {
    const validators = {
      nodes: expectNatural(1, 9),
      seed: expectNatural(0),
      engine: expectEnum('memory', 'lsm'),
    };
    const { seed = 1, ...otherOptions } = checkOptions('SimulatedCluster.start()', options, validators);

    const cluster = await VirtualCluster.start({
      ...otherOptions,
      seed,
      quiesceAfterMs: 1,
      autoAdvances: true,
    });

    return Object.assign(cluster, {
      // There is no data directory, because all data is kept in memory.
      dataDir: '',
      leader: (waitOptions: MemberChangeOptions = {}) =>
        awaitLeader(cluster, waitOptions, cluster.time, () => cluster.view().leader),
      [Symbol.asyncDispose]: () => cluster.stop(),
      async advance(ms: number): Promise<void> {
        const durationMs = checkArgument('advance()', 'ms', ms, expectNumber(0, 86_400_000));
        await cluster.time.runFor(durationMs, () => false);
      },
    });
  },
};
