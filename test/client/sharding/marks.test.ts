/**
 * Tests that new clusters become shards of one store, even if clients die or have wrong lists (src/client/sharding/shard-ids.ts).
 */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { discoverShards } from '../../../src/client/sharding/shard-ids.ts';
import type { TransactionHost } from '../../../src/client/transaction.ts';
import { at } from '../../../src/lib/assert.ts';
import { OxideError, ignoreExpectedError } from '../../../src/lib/errors.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { VirtualShards } from './bench.ts';

/** The lists of shards that clients use, as indexes into three clusters. */
const LISTS: readonly (readonly number[])[] = [
  [0, 1],
  [1, 0],
  [1, 2],
  [0, 2],
  [2, 0, 1],
];

let state = 1;
function below(count: number): number {
  state = (Math.imul(state, 1103515245) + 12345) >>> 0;
  return (state >>> 8) % count;
}

beforeEach(() => {
  vi.spyOn(Math, 'random').mockImplementation(() => below(1000) / 1000);
  vi.spyOn(crypto, 'getRandomValues').mockImplementation((into) => {
    if (into instanceof Uint32Array) into.fill(1 + below(1_000_000));
    return into;
  });
});
afterEach(() => {
  vi.restoreAllMocks();
});

/** Resolves with whether these clusters are shards of one store. It never resolves if the client dies. */
async function use(
  bench: VirtualShards,
  clusters: readonly TransactionHost[],
  list: readonly number[],
): Promise<boolean> {
  try {
    await discoverShards(
      list.map((i) => at(clusters, i)),
      bench.clock,
    );
    return true;
  } catch (error) {
    if (error instanceof OxideError && error.code === 'bad_request') return false;
    throw error;
  }
}

const formatList = (list: readonly number[]): string => list.toSorted((a, b) => a - b).join();

test('at whichever step a client dies, the next client finishes marking the shards', async () => {
  const outcomes: boolean[] = [];
  for (let writes = 0; writes < 12; writes++) {
    const bench = new VirtualShards(3, () => 5);
    const tookMs = await bench.run(() => use(bench, bench.createHosts(writes), [0, 1, 2]));
    outcomes.push(tookMs < Infinity);
    expect(await bench.run(() => discoverShards(bench.createHosts().toReversed(), bench.clock))).toBeLessThan(
      4000,
    );
  }
  expect(outcomes.slice(0, 4)).toEqual([false, false, false, false]);
  expect(outcomes.at(-1)).toBe(true);
});

function away(): Promise<never> {
  return Promise.reject(new OxideError('unavailable', 'It is down'));
}

test('while one cluster is unreachable, either the others know its shard number or the call fails', async () => {
  const known: boolean[] = [];
  for (let writes = 0; writes < 12; writes++)
    for (const missing of [0, 1, 2]) {
      const bench = new VirtualShards(3, () => 5);
      await bench.run(() => use(bench, bench.createHosts(writes), [0, 1, 2]));
      const all = bench.createHosts();
      const some = all.with(missing, { query: away, executeOperation: away });
      let found: readonly (readonly [number, unknown])[] | undefined;
      const look = async (): Promise<void> => {
        found = [...(await discoverShards(some, bench.clock))];
      };
      await bench.run(() => look().catch(ignoreExpectedError));
      known.push(found !== undefined);
      if (found === undefined) continue;
      const whole = async (): Promise<void> => {
        const shards = [...(await discoverShards(all, bench.clock))];
        expect(found).toEqual(
          shards.map(([number, host]) => [number, host === all[missing] ? expect.any(OxideError) : host]),
        );
      };
      await bench.run(whole);
    }
  expect(new Set(known)).toEqual(new Set([false, true]));
});

test('concurrent clients agree on the shards, and wrong lists leave no cluster unusable', async () => {
  for (let seed = 1; seed <= scaleIterations(450); seed++) {
    state = seed;
    const bench = new VirtualShards(4, () => 1 + below(20));
    const used: string[] = [];
    const client = async (): Promise<void> => {
      const list = at(LISTS, below(LISTS.length));
      const writes = below(3) === 0 ? below(10) : Infinity;
      if (await use(bench, bench.createHosts(writes), list)) used.push(formatList(list));
    };
    await bench.run(() => Promise.all([client(), client(), client()]));
    for (const cluster of [0, 1, 2]) {
      const rescue = async (): Promise<void> => {
        for (const list of [...LISTS, [cluster, 3]])
          if (list.includes(cluster) && (await use(bench, bench.createHosts(), list)))
            return void used.push(formatList(list));
      };
      await bench.run(rescue);
      const shardsWith = new Set(used.filter((name) => name.includes(String(cluster))));
      expect([...shardsWith], `Cluster ${cluster} of seed ${seed}`).toHaveLength(1);
    }
  }
});
