/**
 * Tests how clients initialize new clusters as the shards of one store, by writing a shard number to each cluster
 * (src/client/sharding/shard-ids.ts). This must work even if clients die or are given different lists of clusters.
 */

import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { discoverShards } from '../../../src/client/sharding/shard-ids.ts';
import type { StoreConnection } from '../../../src/client/transaction.ts';
import { at } from '../../../src/lib/assert.ts';
import { OxideError, ignoreExpectedError } from '../../../src/lib/errors.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { VirtualShards } from './virtual-shards.ts';

/** The cluster lists that the clients are given. Each number is the index of a cluster. */
const CLUSTER_LISTS: readonly (readonly number[])[] = [
  [0, 1],
  [1, 0],
  [1, 2],
  [0, 2],
  [2, 0, 1],
];

let randomState = 1;
function randomBelow(count: number): number {
  randomState = (Math.imul(randomState, 1103515245) + 12345) >>> 0;
  return (randomState >>> 8) % count;
}

beforeEach(() => {
  vi.spyOn(Math, 'random').mockImplementation(() => randomBelow(1000) / 1000);
  vi.spyOn(crypto, 'getRandomValues').mockImplementation((array) => {
    if (array instanceof Uint32Array) array.fill(1 + randomBelow(1_000_000));
    return array;
  });
});
afterEach(() => {
  vi.restoreAllMocks();
});

/**
 * Runs shard discovery on the clusters whose indexes are in `list`, and resolves with whether the list was accepted.
 * The promise never settles if the client dies.
 */
async function tryDiscoverShards(
  simulation: VirtualShards,
  clusters: readonly StoreConnection[],
  list: readonly number[],
): Promise<boolean> {
  try {
    await discoverShards(
      list.map((i) => at(clusters, i)),
      simulation.clock,
    );
    return true;
  } catch (error) {
    if (error instanceof OxideError && error.code === 'bad_request') return false;
    throw error;
  }
}

const formatList = (list: readonly number[]): string => list.toSorted((a, b) => a - b).join();

test('if a client dies at any step of initializing the shards, the next client completes the initialization', async () => {
  const didFinish: boolean[] = [];
  for (let writesBeforeDeath = 0; writesBeforeDeath < 12; writesBeforeDeath++) {
    const simulation = new VirtualShards(3, () => 5);
    const elapsedMs = await simulation.run(() =>
      tryDiscoverShards(simulation, simulation.createConnections(writesBeforeDeath), [0, 1, 2]),
    );
    didFinish.push(elapsedMs < Infinity);
    expect(
      await simulation.run(() => discoverShards(simulation.createConnections().toReversed(), simulation.clock)),
    ).toBeLessThan(4000);
  }
  expect(didFinish.slice(0, 4)).toEqual([false, false, false, false]);
  expect(didFinish.at(-1)).toBe(true);
});

function failAsUnavailable(): Promise<never> {
  return Promise.reject(new OxideError('unavailable', 'The cluster is down'));
}

test('while one cluster is unreachable, discovery either learns that cluster’s shard number from the others or fails', async () => {
  const didSucceed: boolean[] = [];
  for (let writesBeforeDeath = 0; writesBeforeDeath < 12; writesBeforeDeath++) {
    for (const downIndex of [0, 1, 2]) {
      const simulation = new VirtualShards(3, () => 5);
      await simulation.run(() =>
        tryDiscoverShards(simulation, simulation.createConnections(writesBeforeDeath), [0, 1, 2]),
      );
      const allConnections = simulation.createConnections();
      const connectionsWithOneDown = allConnections.with(downIndex, {
        query: failAsUnavailable,
        executeOperation: failAsUnavailable,
      });
      let discovered: readonly (readonly [number, unknown])[] | undefined;
      const discoverWithOneDown = async (): Promise<void> => {
        discovered = [...(await discoverShards(connectionsWithOneDown, simulation.clock))];
      };
      await simulation.run(() => discoverWithOneDown().catch(ignoreExpectedError));
      didSucceed.push(discovered !== undefined);
      if (discovered === undefined) continue;
      const compareWithAllUp = async (): Promise<void> => {
        const shards = [...(await discoverShards(allConnections, simulation.clock))];
        expect(discovered).toEqual(
          shards.map(([number, connection]) => [
            number,
            connection === allConnections[downIndex] ? expect.any(OxideError) : connection,
          ]),
        );
      };
      await simulation.run(compareWithAllUp);
    }
  }
  expect(new Set(didSucceed)).toEqual(new Set([false, true]));
});

test('concurrent clients agree on the shards, and every cluster stays usable even if their cluster lists conflict', async () => {
  for (let seed = 1; seed <= scaleIterations(450); seed++) {
    randomState = seed;
    const simulation = new VirtualShards(4, () => 1 + randomBelow(20));
    const acceptedLists: string[] = [];
    const runClient = async (): Promise<void> => {
      const list = at(CLUSTER_LISTS, randomBelow(CLUSTER_LISTS.length));
      const writesBeforeDeath = randomBelow(3) === 0 ? randomBelow(10) : Infinity;
      if (await tryDiscoverShards(simulation, simulation.createConnections(writesBeforeDeath), list)) {
        acceptedLists.push(formatList(list));
      }
    };
    await simulation.run(() => Promise.all([runClient(), runClient(), runClient()]));
    for (const cluster of [0, 1, 2]) {
      const findAcceptedList = async (): Promise<void> => {
        for (const list of [...CLUSTER_LISTS, [cluster, 3]]) {
          if (list.includes(cluster) && (await tryDiscoverShards(simulation, simulation.createConnections(), list))) {
            return void acceptedLists.push(formatList(list));
          }
        }
      };
      await simulation.run(findAcceptedList);
      const listsWithCluster = new Set(acceptedLists.filter((name) => name.includes(String(cluster))));
      expect([...listsWithCluster], `Cluster ${cluster} of seed ${seed}`).toHaveLength(1);
    }
  }
});
