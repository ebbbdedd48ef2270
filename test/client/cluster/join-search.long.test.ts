/**
 * Searches for a wrong result while two clusters are joined, and each also has a client that takes it for the store.
 *
 * A seed decides what those single clients do before each request of the join, whether the join waits for them, and
 * whether the joining client dies. Another client then repeats the join. Each call of a single client has its own key.
 */

import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type Clock, SYSTEM_CLOCK } from '../../../src/client/clock.ts';
import { discoverShards } from '../../../src/client/sharding/shard-ids.ts';
import type { StoreClient } from '../../../src/client/store-client.ts';
import type { StoreConnection } from '../../../src/client/transaction.ts';
import { type ClusterClient, connect } from '../../../src/index.ts';
import { at } from '../../../src/lib/assert.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import { catchErrorCode, createStoreClient, startCluster } from '../../cluster/support.ts';
import { LONG_TIMEOUT } from '../../support/client-timeouts.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { listSeeds } from '../../support/seed.ts';

const SEED_COUNT = scaleIterations(2000);
/** With this clock, a client soon gives up waiting for the locks of a dead one. */
const HASTY_CLOCK: Clock = { ...SYSTEM_CLOCK, nowMs: () => 1000 * SYSTEM_CLOCK.nowMs() };
/** The keys of users sort before, between and after those of a join. */
const KEY_PREFIXES = ['\0\0', '\0d', '\0lock\0', '\0m', '\0t', 'k'];
const JOIN_KEY_PATTERN = /^\0(?:coordinator|shard)\0/;

const WRITES: readonly ((client: ClusterClient, key: string) => Promise<unknown>)[] = [
  (client, key) => client.set(key, ''),
  (client, key) => client.cas(key, null, ''),
  (client, key) => client.increment(key),
  (client, key) => client.transaction(async (tx) => tx.set(key, (await tx.get(key)) ?? '')),
];

interface Member {
  /** No node refuses this client. */
  readonly store: StoreClient;
  /** The clients of `connect()`, one for each node. */
  readonly singleClients: readonly ClusterClient[];
}

/** A write, and perhaps the deletion of its key. The code of a call is `none` if the call has succeeded. */
interface Visit {
  readonly member: Member;
  readonly key: string;
  readonly writeCode: string;
  readonly deleteCode: string | undefined;
}

async function startMember(nodes: number): Promise<Member> {
  const cluster = await startCluster({ nodes, clientPorts: true });
  const singleClients = await Promise.all(cluster.nodes.map(({ client }) => connect(client, LONG_TIMEOUT)));
  onTestFinished(async () => void (await Promise.all(singleClients.map((client) => client.close()))));
  return { store: createStoreClient(cluster, LONG_TIMEOUT), singleClients };
}

async function emptyCluster({ store, singleClients }: Member): Promise<void> {
  await store.deleteRange(createPrefixRange(''), { keepsReservedKeys: false });
  // The reads make each node apply the deletion.
  await Promise.all(singleClients.map((client) => client.get('any')));
}

async function visit(member: Member, random: Random, key: string): Promise<Visit> {
  const client = random.pick(member.singleClients);
  const shouldDelete = random.chance(0.7);
  const writeCode = await catchErrorCode(random.pick(WRITES)(client, key));
  const deleteCode = shouldDelete && writeCode === 'none' ? await catchErrorCode(client.delete(key)) : undefined;
  return { member, key, writeCode, deleteCode };
}

/** Runs the first join beside the single clients, until it ends or its client dies. Returns what they have done. */
async function raceJoin(members: readonly Member[], random: Random): Promise<readonly Visit[]> {
  const visits: Promise<Visit>[] = [];
  const requests: Promise<unknown>[] = [];
  const visitChance = random.pick([0.05, 0.15, 0.4]);
  // Two writes assign the numbers, and the third creates the coordinator. The next ones prepare, decide and finish.
  let writesBeforeDeath = random.pick([2, 3, 4, 4, 4, 5, 5, 6, Infinity, Infinity, Infinity, Infinity]);
  const death = Promise.withResolvers<void>();

  const send = async <T>(sendRequest: () => Promise<T>, isWrite: boolean): Promise<T> => {
    if (isWrite) writesBeforeDeath -= 1;
    if (writesBeforeDeath < 0) {
      death.resolve();
      return await new Promise(() => {});
    }

    const key = `${random.pick(KEY_PREFIXES)}${requests.length}`;
    const started =
      random.chance(isWrite ? 2 * visitChance : visitChance / 2) && visit(random.pick(members), random, key);
    if (started) visits.push(started);
    const request = Promise.resolve(random.chance(0.4) ? started : yieldToEventLoop()).then(sendRequest);
    requests.push(request);
    return await request;
  };
  const connections = members.map(({ store }): StoreConnection => ({
    query: (query) => send(() => store.query(query), false),
    executeOperation: (operation) => send(() => store.executeOperation(operation), true),
  }));

  await Promise.race([catchErrorCode(discoverShards(connections, HASTY_CLOCK)), death.promise]);
  // A request that is under way must not reach the next seed.
  writesBeforeDeath = -1;
  await Promise.all(requests);
  visits.push(...members.filter(() => random.chance(0.3)).map((member) => visit(member, random, 'late')));
  return await Promise.all(visits);
}

/** Returns the outcomes that the seed has reached. */
async function runSeed(members: readonly Member[], seed: number): Promise<readonly string[]> {
  await Promise.all(members.map(emptyCluster));
  const visits = await raceJoin(members, new Random(seed));
  const codesBefore = await Promise.all(
    members.map(({ singleClients }) => catchErrorCode(at(singleClients, 0).get('k'))),
  );
  const stores = members.map(({ store }) => store);
  const joinResult = await discoverShards(stores, HASTY_CLOCK).then(() => 'joined', String);
  const isJoined = joinResult === 'joined';

  const calls = visits.map(({ member, ...rest }) => ({ cluster: members.indexOf(member), ...rest }));
  const message = `seed ${seed}: ${joinResult} after ${JSON.stringify(calls)}`;
  expect(joinResult, message).toMatch(/^joined$|already contains keys/);
  let userKeyCount = 0;
  for (const member of members) {
    const keys = (await member.store.scan(''))
      .map(({ key }) => String(key))
      .filter((key) => !JOIN_KEY_PATTERN.test(key));
    const ownVisits = visits.filter((each) => each.member === member);
    const listKeys = (isListed: (each: Visit) => boolean): string[] => ownVisits.filter(isListed).map(({ key }) => key);
    const certainKeys = listKeys(
      ({ writeCode, deleteCode = 'bad_request' }) => writeCode === 'none' && deleteCode === 'bad_request',
    );
    const possibleKeys = listKeys(({ writeCode, deleteCode }) => writeCode === 'unknown' || deleteCode === 'unknown');

    expect(
      keys.filter((key) => !possibleKeys.includes(key)),
      message,
    ).toEqual(certainKeys.toSorted());
    // A joined cluster has no key whose write was acknowledged. If its deletion ended as `unknown`, that has happened.
    const acknowledgedKeys = listKeys(({ writeCode }) => writeCode === 'none').filter((key) => keys.includes(key));
    if (isJoined) expect(acknowledgedKeys, message).toEqual([]);
    for (const client of member.singleClients) {
      const codes = [await catchErrorCode(client.get('k')), await catchErrorCode(client.delete('k'))];
      expect(codes, message).toEqual(isJoined ? ['bad_request', 'bad_request'] : ['none', 'none']);
    }
    userKeyCount += keys.length;
  }
  if (!isJoined) expect(userKeyCount, message).toBeGreaterThan(0);

  const wasUnfinished = new Set(codesBefore).size > 1;
  const writeOutcomes = visits.map(({ writeCode }) => `write: ${writeCode}`);
  return [isJoined ? 'joined' : 'refused', ...(wasUnfinished ? ['unfinished'] : []), ...writeOutcomes];
}

test('a join beside single clients hides no acknowledged write, and leaves all clusters usable', async () => {
  const members = [await startMember(3), await startMember(1)];
  const outcomes = new Set<string>();
  for (const seed of listSeeds(SEED_COUNT)) for (const outcome of await runSeed(members, seed)) outcomes.add(outcome);

  // The search proves little unless it has reached these. Whether a write ends as `unknown` depends on the timing.
  outcomes.delete('write: unknown');
  expect([...outcomes].toSorted()).toEqual(['joined', 'refused', 'unfinished', 'write: bad_request', 'write: none']);
});
