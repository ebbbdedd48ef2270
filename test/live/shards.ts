/** Implements `npm run tool -- shards`, which the help text below describes. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterClient } from '../../src/client/api.ts';
import { ShardedClient, checkStoreClients } from '../../src/client/sharding/sharded.ts';
import type { StoreClient } from '../../src/client/store-client.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { at } from '../../src/lib/assert.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { describeMachine, printResult, readArguments } from './report.ts';

const DESCRIPTION = `Runs cross-shard transactions that transfer money, increment counters and swap on-call shifts, while nodes and clients crash.
Money must be conserved, and somebody must always be on duty. Two counters that are incremented together must stay equal, and no
increment may apply twice. At the end, sweep() must remove the records of all abandoned transactions. Exit code 1 if a check fails.`;

const args = readArguments('shards', DESCRIPTION, {
  seconds: { help: 'duration of the run', value: '120' },
  shards: { help: 'number of clusters, with three nodes each', value: '3' },
});
const ACCOUNT_COUNT = 12;
const ON_CALL_PAIR_COUNT = 4;
const CLIENT_CRASH_PROBABILITY = 0.01;
const TIMEOUT_MS = 3000;

const endMs = performance.now() + 1000 * args.number('seconds');
const clusters = await Promise.all(Array.from({ length: args.number('shards') }, () => Cluster.start({ nodes: 3 })));
const counts = new Map<string, number>();
const countEvent = (event: string): void => void counts.set(event, (counts.get(event) ?? 0) + 1);
const randomInt = (n: number): number => Math.floor(Math.random() * n);

function createClients(): readonly StoreClient[] {
  return checkStoreClients(clusters.map((cluster) => cluster.client({ timeoutMs: TIMEOUT_MS })));
}

/** Creates a client that simulates a crash at a random request. From then on, it sends and receives nothing. */
function createCrashingClient(): ClusterClient {
  let hasCrashed = false;
  const clients = createClients();
  const sendUnlessCrashed = async <T>(send: () => Promise<T>): Promise<T> => {
    if (!hasCrashed && Math.random() < CLIENT_CRASH_PROBABILITY) {
      hasCrashed = true;
      countEvent('clientCrashes');
    }
    const response = hasCrashed ? undefined : await send();
    return response === undefined || hasCrashed ? new Promise<T>(() => {}) : response;
  };
  for (const client of clients) {
    const [executeOperation, query] = [client.executeOperation.bind(client), client.query.bind(client)];
    client.executeOperation = (operation) => sendUnlessCrashed(() => executeOperation(operation));
    client.query = (request, options) => sendUnlessCrashed(() => query(request, options));
  }
  return new ShardedClient(clients);
}

async function repeatUntilEnd(work: () => Promise<void>): Promise<void> {
  while (performance.now() < endMs) {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      countEvent(error.code);
    }
  }
}

const createTransferTask = (store: ClusterClient) => async (): Promise<void> => {
  const from = randomInt(ACCOUNT_COUNT);
  const to = (from + 1 + randomInt(ACCOUNT_COUNT - 1)) % ACCOUNT_COUNT;
  const amount = 1 + randomInt(10);
  await store.transaction(async (tx) => {
    const [a, b] = [await tx.getText(`account/${from}`), await tx.getText(`account/${to}`)].map(Number);
    if (a === undefined || b === undefined || a < amount) return;
    tx.set(`account/${from}`, String(a - amount));
    tx.set(`account/${to}`, String(b + amount));
  });
  countEvent('transfers');
};

/** Increments two counters together, which exposes a write that is applied twice or on only one shard. */
const createIncrementTask = (store: ClusterClient) => async (): Promise<void> => {
  try {
    await store.transaction(async (tx) => {
      for (const name of ['left', 'right']) {
        tx.set(`count/${name}`, String(Number((await tx.getText(`count/${name}`)) ?? 0) + 1));
      }
    });
    countEvent('acknowledgedIncrements');
  } catch (error) {
    if (error instanceof OxideError && error.code === 'unknown') countEvent('unknownIncrements');
    throw error;
  }
};

/**
 * Takes one member of a pair off duty, but only while the other member is on duty. Write skew would leave nobody on
 * duty.
 */
const createShiftTask = (store: ClusterClient, ownName: string, otherName: string) => async (): Promise<void> => {
  const pair = randomInt(ON_CALL_PAIR_COUNT);
  await store.transaction(async (tx) => {
    const ownState = await tx.getText(`duty/${pair}/${ownName}`);
    const otherState = await tx.getText(`duty/${pair}/${otherName}`);
    if (ownState === 'off' && otherState === 'off') countEvent('NOBODY ON DUTY');
    tx.set(`duty/${pair}/${ownName}`, ownState === 'on' && otherState === 'on' ? 'off' : 'on');
  });
  countEvent('shifts');
};

/** Checks that the total balance is unchanged, and that the two counters are equal. */
const createAuditTask = (store: ClusterClient) => async (): Promise<void> => {
  const keys = Array.from({ length: ACCOUNT_COUNT }, (_, i) => `account/${i}`);
  // The keys are read in parallel, because sequential reads would leave more time for conflicts.
  const [left, right, ...balances] = await store.transaction((tx) =>
    Promise.all(['count/left', 'count/right', ...keys].map((key) => tx.getText(key))),
  );
  const sum = balances.reduce((total, each) => total + Number(each), 0);
  countEvent(sum === 100 * ACCOUNT_COUNT && left === right ? 'audits' : 'WRONG AUDIT');
  await sleep(50);
};

const crashAndRestartNode = async (): Promise<void> => {
  // No node is crashed in the last three seconds, so that all nodes are up for the final checks.
  if (performance.now() > endMs - 3000) return sleep(100);
  const node = at(clusters, randomInt(clusters.length)).node(1 + randomInt(3));
  await node.crash();
  countEvent('nodeCrashes');
  await sleep(300 + randomInt(700));
  await node.restart();
};

const runCrashingClient = async (): Promise<void> => {
  const work = repeatUntilEnd(createTransferTask(createCrashingClient()));
  await Promise.race([work, sleep(500 + randomInt(1000))]);
};

const stores = Array.from({ length: 6 }, () => new ShardedClient(createClients()));
const getStore = (i: number): ShardedClient => at(stores, i);
await getStore(0).transaction((tx) => {
  for (let i = 0; i < ACCOUNT_COUNT; i++) tx.set(`account/${i}`, '100');
  for (let i = 0; i < ON_CALL_PAIR_COUNT; i++) for (const name of ['a', 'b']) tx.set(`duty/${i}/${name}`, 'on');
});
await Promise.all(
  [
    createTransferTask(getStore(0)),
    createTransferTask(getStore(1)),
    createIncrementTask(getStore(2)),
    createIncrementTask(getStore(3)),
    createShiftTask(getStore(4), 'a', 'b'),
    createShiftTask(getStore(5), 'b', 'a'),
    createAuditTask(getStore(0)),
    crashAndRestartNode,
    runCrashingClient,
    runCrashingClient,
  ].map(repeatUntilEnd),
);

await createAuditTask(getStore(0))();
const finalCounterValue = Number(await getStore(0).getText('count/left'));
await Promise.all(stores.slice(1).map((each) => each.close()));
// Requests that crashed clients have already sent may still arrive, so wait until they have timed out.
await sleep(TIMEOUT_MS);
for (let i = 0; i < 3; i++) await getStore(0).sweep();
await getStore(0).close();
/**
 * Internal keys begin with a NUL byte. After the sweeps, no transaction records may remain, only the permanent keys
 * that mark a cluster as a shard (`SHARD_MARKER_PREFIX`).
 */
const scanResults = await Promise.all(createClients().map((client) => client.scan('\0')));
const leftoverTransactionRecords = scanResults
  .flat()
  .filter(({ key }) => !key.toString('latin1').startsWith('\0shard\0'))
  .map(({ key, value }) => `${JSON.stringify(key.toString('latin1'))} ${value.toString('latin1')}`);
const [acknowledgedIncrements = 0, unknownIncrements = 0] = [
  counts.get('acknowledgedIncrements'),
  counts.get('unknownIncrements'),
];
const passed =
  // A run in which no transaction commits has tested nothing.
  ['transfers', 'acknowledgedIncrements', 'shifts'].every((event) => counts.has(event)) &&
  !counts.has('WRONG AUDIT') &&
  !counts.has('NOBODY ON DUTY') &&
  leftoverTransactionRecords.length === 0 &&
  finalCounterValue >= acknowledgedIncrements &&
  finalCounterValue <= acknowledgedIncrements + unknownIncrements;
printResult(
  { machine: describeMachine(), ...Object.fromEntries(counts), finalCounterValue, leftoverTransactionRecords, passed },
  args.json,
);
await Promise.all(clusters.map((cluster) => cluster.stop()));
process.exit(passed ? 0 : 1);
