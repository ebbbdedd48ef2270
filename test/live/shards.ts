/** Implements `npm run tool -- shards`, which the help text below describes. */
import type { ClusterClient } from '../../src/client/api.ts';
import { ShardedClient, checkStoreClients } from '../../src/client/sharding/sharded.ts';
import type { StoreClient } from '../../src/client/store-client.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { at } from '../../src/lib/assert.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { machine, print, readArguments } from './report.ts';

const DESCRIPTION = `Has clients move money, count and share duties over several clusters, whose nodes crash, while other clients die in the
middle of their transactions. Money must be conserved, two counters that only go up together must be equal, nobody may count twice, somebody
must always be on duty, and three sweeps must clear up. Exit code 1 when something was wrong.`;

const args = readArguments('shards', DESCRIPTION, {
  seconds: { help: 'how long', value: '120' },
  shards: { help: 'clusters of three nodes', value: '3' },
});
const ACCOUNTS = 12;
const PAIRS = 4;
const DEATH_CHANCE = 0.01;
const TIMEOUT_MS = 3000;

const endMs = performance.now() + 1000 * args.number('seconds');
const clusters = await Promise.all(
  Array.from({ length: args.number('shards') }, () => Cluster.start({ nodes: 3 })),
);
const counts = new Map<string, number>();
const count = (what: string): void => void counts.set(what, (counts.get(what) ?? 0) + 1);
const randomInt = (n: number): number => Math.floor(Math.random() * n);
const pause = (ms: number): Promise<void> => new Promise((resolve) => void setTimeout(resolve, ms));

function createClients(): readonly StoreClient[] {
  return checkStoreClients(clusters.map((cluster) => cluster.client({ timeoutMs: TIMEOUT_MS })));
}

/** Creates a client that dies at a random request, after which it sends and receives nothing. */
function createDyingClient(): ClusterClient {
  let isDead = false;
  const clients = createClients();
  const sendUnlessDead = async <T>(send: () => Promise<T>): Promise<T> => {
    if (!isDead && Math.random() < DEATH_CHANCE) {
      isDead = true;
      count('deaths');
    }
    const response = isDead ? undefined : await send();
    return response === undefined || isDead ? new Promise<T>(() => {}) : response;
  };
  for (const client of clients) {
    const [operate, query] = [client.executeOperation.bind(client), client.query.bind(client)];
    client.executeOperation = (operation) => sendUnlessDead(() => operate(operation));
    client.query = (asked, options) => sendUnlessDead(() => query(asked, options));
  }
  return new ShardedClient(clients);
}

async function repeat(work: () => Promise<void>): Promise<void> {
  while (performance.now() < endMs) {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      count(error.code);
    }
  }
}

const transfer = (store: ClusterClient) => async (): Promise<void> => {
  const from = randomInt(ACCOUNTS);
  const to = (from + 1 + randomInt(ACCOUNTS - 1)) % ACCOUNTS;
  const sum = 1 + randomInt(10);
  await store.transaction(async (tx) => {
    const [a, b] = [await tx.getText(`account/${from}`), await tx.getText(`account/${to}`)].map(Number);
    if (a === undefined || b === undefined || a < sum) return;
    tx.set(`account/${from}`, String(a - sum));
    tx.set(`account/${to}`, String(b + sum));
  });
  count('transfers');
};

/** Increments two counters together, which exposes a write that is applied twice or on only one shard. */
const increment = (store: ClusterClient) => async (): Promise<void> => {
  try {
    await store.transaction(async (tx) => {
      for (const name of ['left', 'right'])
        tx.set(`count/${name}`, String(Number((await tx.getText(`count/${name}`)) ?? 0) + 1));
    });
    count('counted');
  } catch (error) {
    if (error instanceof OxideError && error.code === 'unknown') count('perhaps counted');
    throw error;
  }
};

/** Goes off duty only while the other client is on duty. Write skew would leave nobody on duty. */
const shift = (store: ClusterClient, me: string, other: string) => async (): Promise<void> => {
  const pair = randomInt(PAIRS);
  await store.transaction(async (tx) => {
    const mine = await tx.getText(`duty/${pair}/${me}`);
    const theirs = await tx.getText(`duty/${pair}/${other}`);
    if (mine === 'off' && theirs === 'off') count('NOBODY ON DUTY');
    tx.set(`duty/${pair}/${me}`, mine === 'on' && theirs === 'on' ? 'off' : 'on');
  });
  count('shifts');
};

const audit = (store: ClusterClient) => async (): Promise<void> => {
  const keys = Array.from({ length: ACCOUNTS }, (_, i) => `account/${i}`);
  // The keys are read in parallel, because sequential reads would leave more time for conflicts.
  const [left, right, ...sums] = await store.transaction((tx) =>
    Promise.all(['count/left', 'count/right', ...keys].map((key) => tx.getText(key))),
  );
  const sum = sums.reduce((all, each) => all + Number(each), 0);
  count(sum === 100 * ACCOUNTS && left === right ? 'audits' : 'WRONG AUDIT');
  await pause(50);
};

const crash = async (): Promise<void> => {
  if (performance.now() > endMs - 3000) return pause(100);
  const node = at(clusters, randomInt(clusters.length)).node(1 + randomInt(3));
  await node.crash();
  count('crashes');
  await pause(300 + randomInt(700));
  await node.restart();
};

const die = async (): Promise<void> => {
  const work = repeat(transfer(createDyingClient()));
  await Promise.race([work, pause(500 + randomInt(1000))]);
};

const stores = Array.from({ length: 6 }, () => new ShardedClient(createClients()));
const store = (i: number): ShardedClient => at(stores, i);
await store(0).transaction((tx) => {
  for (let i = 0; i < ACCOUNTS; i++) tx.set(`account/${i}`, '100');
  for (let i = 0; i < PAIRS; i++) for (const who of ['a', 'b']) tx.set(`duty/${i}/${who}`, 'on');
});
await Promise.all(
  [
    transfer(store(0)),
    transfer(store(1)),
    increment(store(2)),
    increment(store(3)),
    shift(store(4), 'a', 'b'),
    shift(store(5), 'b', 'a'),
    audit(store(0)),
    crash,
    die,
    die,
  ].map(repeat),
);

await audit(store(0))();
const counted = Number(await store(0).getText('count/left'));
await Promise.all(stores.slice(1).map((each) => each.close()));
// Requests of dead clients may still arrive.
await pause(TIMEOUT_MS);
for (let i = 0; i < 3; i++) await store(0).sweep();
await store(0).close();
const rows = await Promise.all(createClients().map((client) => client.scan('\0')));
const leftOver = rows
  .flat()
  .filter(({ key }) => !key.toString('latin1').startsWith('\0shard\0'))
  .map(({ key, value }) => `${JSON.stringify(key.toString('latin1'))} ${value.toString('latin1')}`);
const [certainCount = 0, uncertainCount = 0] = [counts.get('counted'), counts.get('perhaps counted')];
const isRight =
  !counts.has('WRONG AUDIT') &&
  !counts.has('NOBODY ON DUTY') &&
  leftOver.length === 0 &&
  counted >= certainCount &&
  counted <= certainCount + uncertainCount;
print({ machine: machine(), ...Object.fromEntries(counts), counted, leftOver, isRight }, args.json);
await Promise.all(clusters.map((cluster) => cluster.stop()));
process.exit(isRight ? 0 : 1);
