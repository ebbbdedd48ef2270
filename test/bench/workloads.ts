/** The workloads of the benchmark. `npm run bench -- --only NAME` runs one of them. */

import { setTimeout as sleep } from 'node:timers/promises';
import { findLowerBound } from '../../src/lib/binary-search.ts';
import { Random } from '../../src/lib/random.ts';
import type { LoadClient } from './load-client.ts';
import type { Load } from './load-runner.ts';
import { VALUE } from './requests.ts';
import { type StoreCluster, readChildrenCpuMs } from './store-cluster.ts';
import { type Row, formatNumber } from './table.ts';

export interface Workload extends Load {
  readonly name: string;
  readonly label: string;
  /** Whether the nodes need about ten turns to compile its code. It then takes all turns again, for a warm figure. */
  readonly isSlowToWarmUp?: boolean;
}

/** A measurement of a cluster without load. It returns a figure for each of its rows. */
export interface Probe {
  readonly name: string;
  readonly rows: readonly Row[];
  readonly measure: (cluster: StoreCluster) => Promise<readonly number[]>;
}

/** The workloads of a suite share a new cluster. They alternate, so that they can be compared with each other too. */
export interface Suite {
  /** These loads write the data, and are not measured. */
  readonly preparations: readonly Load[];
  /** The time without requests after the preparations. */
  readonly restSeconds?: number;
  readonly workloads: readonly (Workload | Probe)[];
}

/** The workloads that `--baseline` runs by default. */
export const SMALL_REQUESTS = ['put', 'get', 'put-alone', 'get-alone', 'swap', 'renew'];
export const FIRST_PUTS: Load = { count: 5000, clients: 64, run: (client) => client.put('put', VALUE) };

const YCSB_KEYS = 200_000;
const KEYS_PER_TXN = 50;
const IDLE_SECONDS = 2;
const COMMANDS_PER_TURN = 10;

const source = new Random('values');
const BINARY = Buffer.from(Array.from({ length: 100_000 }, () => source.int(0, 255))).toString('latin1');
const JSON_TEXT = JSON.stringify(
  Array.from({ length: 200 }, (_, id) => ({ id, name: String(source.uint32()).repeat(4) })),
);

function pad(index: number): string {
  return String(index).padStart(8, '0');
}

/** Returns distinct positive numbers in a scattered order (Knuth's multiplicative hash). */
function scatter(index: number): number {
  return 2 ** 32 + (Math.imul(index, 2_654_435_761) >>> 0);
}

/** Creates a load that passes `keyCount` keys to `write`, some at a time. */
function createBulkLoad(
  keyCount: number,
  formatKey: (index: number) => string,
  write: (client: LoadClient, keys: readonly string[]) => Promise<unknown>,
): Load {
  const listKeys = (first: number): readonly string[] =>
    Array.from({ length: Math.min(KEYS_PER_TXN, keyCount - first) }, (_, i) => formatKey(first + i));
  return {
    count: Math.ceil(keyCount / KEYS_PER_TXN),
    clients: 8,
    run: (client, { index }) => write(client, listKeys(index * KEYS_PER_TXN)),
  };
}

/** Returns a function that picks a rank below `count`. As in YCSB, rank r has the weight 1 / (r + 1)^0.99. */
function createZipfian(count: number): (random: Random) => number {
  const sums: number[] = [];
  let total = 0;
  for (let rank = 0; rank < count; rank++) {
    total += (rank + 1) ** -0.99;
    sums.push(total);
  }
  return (random) => {
    const target = random.fraction() * total;
    return findLowerBound(sums, (sum) => sum < target);
  };
}

/** After the Yahoo! Cloud Serving Benchmark. Its data are larger than the LSM engine's memtable and block cache. */
function createYcsbSuites(keyCount: number): readonly Suite[] {
  const size = `${formatNumber(keyCount)} keys of 1 KB`;
  const listedCount = Math.min(keyCount, 10_000);
  const record = JSON_TEXT.slice(0, 1000);
  const pickRank = createZipfian(keyCount);
  // The factor is a prime, so the ranks are spread over all keys.
  const locate = (rank: number): number => (rank * 1_000_003) % keyCount;
  const formatKey = (rank: number): string => pad(locate(rank));
  const pickKey = (random: Random): string => formatKey(pickRank(random));
  // A scan names its end, because etcd would otherwise count all later keys.
  const scan = (client: LoadClient, first: number, count: number): Promise<void> =>
    client.list(pad(first), pad(first + count), Math.min(count, keyCount - first) * record.length);

  const setUp = {
    preparations: [createBulkLoad(keyCount, formatKey, (client, keys) => client.putAll(keys, record))],
    // Oxide-KV saves a snapshot after 30 s at rest, which must not fall into a turn of reads.
    restSeconds: 32,
  };
  const mixes: readonly Workload[] = [
    {
      name: 'ycsb-a',
      label: `YCSB A (half reads, half updates), ${size}`,
      // The default rounds write as much as the store holds, and so include a snapshot of the memory engine.
      count: 28_000,
      clients: 64,
      connections: 6,
      run: (client, { random }) =>
        random.chance(0.5) ? client.get(pickKey(random), record.length) : client.put(pickKey(random), record),
    },
    {
      name: 'ycsb-c',
      label: `YCSB C (reads), ${size}`,
      count: 5000,
      clients: 64,
      connections: 6,
      run: (client, { random }) => client.get(pickKey(random), record.length),
    },
    {
      name: 'ycsb-e',
      label: `YCSB E (scans of 1 to 100 keys), ${size}`,
      count: 600,
      clients: 16,
      connections: 6,
      run: (client, { random, index }) =>
        random.chance(0.05)
          ? client.put(`${formatKey(index)}+`, record)
          : scan(client, locate(pickRank(random)), random.int(1, 100)),
    },
  ];
  const list: Workload = {
    name: 'list',
    label: `lists of ${formatNumber(listedCount)} keys of 1 KB`,
    count: 5,
    clients: 1,
    run: (client, { random }) => scan(client, random.int(0, keyCount - listedCount), listedCount),
  };

  // The lists get a store that nobody has updated. Taking turns with YCSB's writes doubles their ratio to etcd.
  return [
    { ...setUp, workloads: mixes },
    { ...setUp, workloads: [list] },
  ];
}

/** etcd's page "Performance" uses this shape, with keys of 8 bytes in sequence and values of 256 random bytes. */
const CROWD = { count: 5000, clients: 1000, connections: 100, isSpread: true };
const ALONE = { clients: 1, isSlowToWarmUp: true };
const putSmall: Load['run'] = (client, { index }) => client.put(pad(index), BINARY.slice(0, 256));
const getSmall: Load['run'] = (client, { index }) => client.get(pad(index % 1000), 256);

const SMALL_SUITE: Suite = {
  preparations: [
    { count: 1000, clients: 64, run: putSmall },
    { count: 1000, clients: 64, run: (client, { index }) => client.grant(1 + index) },
    { count: 1, clients: 1, run: (client) => client.put('swap', VALUE) },
  ],
  workloads: [
    { name: 'put', label: 'puts of 256 bytes, 1,000 clients on 100 connections', ...CROWD, run: putSmall },
    { name: 'get', label: 'gets of 256 bytes, 1,000 clients on 100 connections', ...CROWD, run: getSmall },
    { name: 'put-alone', label: 'puts of 256 bytes, one client', ...ALONE, count: 300, run: putSmall },
    { name: 'get-alone', label: 'gets of 256 bytes, one client', ...ALONE, count: 600, run: getSmall },
    {
      name: 'swap',
      label: 'compare-and-swaps of one key, 64 clients',
      count: 4000,
      clients: 64,
      run: (client) => client.swap('swap', VALUE),
    },
    {
      name: 'renew',
      label: 'lease renewals, 64 clients',
      count: 5000,
      clients: 64,
      connections: 6,
      run: (client, { index }) => client.renew(1 + (index % 1000)),
    },
  ],
};

const LARGE_PUTS: Load = {
  count: 250,
  clients: 16,
  connections: 6,
  run: (client, { index }) => client.put(pad(index % 250), BINARY),
};

const LARGE_SUITE: Suite = {
  preparations: [LARGE_PUTS],
  workloads: [
    { name: 'put-large', label: 'puts of 100 KB, binary', ...LARGE_PUTS, count: 150 },
    {
      name: 'get-large',
      label: 'gets of 100 KB',
      count: 1000,
      clients: 16,
      connections: 6,
      run: (client, { index }) => client.get(pad(index % 250), BINARY.length),
    },
  ],
};

/** All watchers watch one key. The next put waits until each of them has received the value. */
function createWatchSuite(name: string, size: string, value: string, count: number): Suite {
  const workload: Workload = {
    name,
    label: `puts of ${size}, each delivered to 1,000 watchers`,
    count,
    clients: 1,
    connections: 100,
    isSpread: true,
    isSlowToWarmUp: true,
    open: (client) => client.watch('watched', 10),
    run: (client, { allClients }) =>
      Promise.all([client.put('watched', value), ...allClients.map((watcher) => watcher.readWatches(value.length))]),
  };
  return { preparations: [], workloads: [workload] };
}

/** The earlier holders and jobs are written in bulk. Neither store compacts their tombstones during a run. */
async function leaveTombstones(client: LoadClient, keys: readonly string[]): Promise<void> {
  await client.putAll(keys, '');
  await client.deleteAll(keys);
}

const OLD_HOLDERS = createBulkLoad(20_000, (index) => `lock/${scatter(-1 - index).toString(16)}`, leaveTombstones);
const OLD_JOBS = createBulkLoad(20_000, (index) => `jobs/${pad(index)}`, leaveTombstones);
const ONE_BY_ONE = { count: 80, clients: 1 };
const passOldLock: Load['run'] = (client, { index }) => client.passLock('lock', scatter(index));

const LOCK_SUITE: Suite = {
  preparations: [OLD_HOLDERS, OLD_JOBS, FIRST_PUTS],
  workloads: [
    {
      name: 'lock-new',
      label: 'locks (grant, lock, revoke), new',
      ...ONE_BY_ONE,
      run: (client, { index }) => client.passLock(`lock-${index}`, scatter(index)),
    },
    { name: 'lock', label: 'locks after 20,000 holders', ...ONE_BY_ONE, run: passOldLock },
    {
      name: 'queue-new',
      label: 'jobs (put, find the first, delete), new queue',
      ...ONE_BY_ONE,
      run: (client, { index }) => client.passJob(`jobs-${index}/`, pad(0), VALUE),
    },
    {
      name: 'queue',
      label: 'jobs after 20,000 jobs',
      ...ONE_BY_ONE,
      run: (client, { index }) => client.passJob('jobs/', pad(20_000 + index), VALUE),
    },
  ],
};

function createRestartSuite(name: string, writes: string, load: Load): Suite {
  const rows = [{ label: `restart after 20,000 holders and ${writes}, CPU of all nodes in ms` }];
  return { preparations: [OLD_HOLDERS, load], workloads: [{ name, rows, measure: measureRestartCpu }] };
}

async function measureRestartCpu(cluster: StoreCluster): Promise<readonly number[]> {
  await cluster.kill();
  cluster.start();
  await cluster.findLeader();
  await cluster.waitUntilQuiet();
  return [cluster.readCpuMs()];
}

const COMMAND_SUITE: Suite = {
  preparations: [{ count: 1, clients: 1, run: (client) => client.put('greeting', 'hello') }],
  workloads: [
    {
      name: 'get-command',
      rows: [{ label: '`oxide-kv get` or `etcdctl get`, CPU of the command in ms' }],
      async measure(cluster) {
        const startCpuMs = readChildrenCpuMs();
        for (let i = 0; i < COMMANDS_PER_TURN; i++) {
          if (!cluster.runGetCommand('greeting').includes('hello')) throw new Error('the command printed no value');
        }
        return [(readChildrenCpuMs() - startCpuMs) / COMMANDS_PER_TURN];
      },
    },
  ],
};

const IDLE_SUITE: Suite = {
  preparations: [],
  // In its first minute, a node also spends CPU time on compiling its code.
  restSeconds: 60,
  workloads: [
    {
      name: 'idle',
      rows: [{ label: 'idle, CPU of all nodes in ms per second' }, { label: 'idle, memory per node in MiB' }],
      async measure(cluster) {
        const startCpuMs = cluster.readCpuMs();
        await sleep(IDLE_SECONDS * 1000);
        return [(cluster.readCpuMs() - startCpuMs) / IDLE_SECONDS, cluster.readResidentMiB()];
      },
    },
  ],
};

export function listSuites(keysMax: number = YCSB_KEYS): readonly Suite[] {
  return [
    ...createYcsbSuites(Math.min(keysMax, YCSB_KEYS)),
    SMALL_SUITE,
    LARGE_SUITE,
    createWatchSuite('watch', '10 KB', JSON_TEXT.slice(0, 10_000), 15),
    createWatchSuite('watch-small', '256 bytes', BINARY.slice(0, 256), 60),
    LOCK_SUITE,
    // Each lock takes three writes.
    createRestartSuite('restart-locks', '400 locks', { count: 400, clients: 1, run: passOldLock }),
    createRestartSuite('restart-puts', '1,200 puts', { count: 1200, clients: 1, run: putSmall }),
    COMMAND_SUITE,
    IDLE_SUITE,
  ];
}
