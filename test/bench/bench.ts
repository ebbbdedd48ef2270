/**
 * `npm run bench` puts the same gRPC load on three processes of etcd and of each engine, and prints the figures as
 * Markdown.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { at } from '../../src/lib/assert.ts';
import { describeMachine, printProgress, readArguments } from '../live/report.ts';
import * as large from './large-store.ts';
import { COMPARE_AND_SWAP, GET, PUT, measureFailover, measureFrozenFailover, measureLoad } from './requests.ts';
import { PORT_COUNT, type Store, StoreCluster, findExecutable } from './store-cluster.ts';
import { type Column, type Row, Table, formatNumber } from './table.ts';

const DESCRIPTION = `Puts the same gRPC load on three processes of each store, and prints the medians as Markdown tables. All stores have
their default settings, and values have 100 bytes. It needs Linux, etcd and h2load, and takes several minutes.

First the stores take turns at small requests for a single key, which h2load sends to the leader. Failovers follow:
the leader is killed with SIGKILL, or frozen with SIGSTOP.
Then each store in turn is filled with keys, read, watched, and restarted after SIGKILL: at once, and again after a rest.
Last, a new store lists a few keys that were written many times.
With several rounds, their lowest and highest figures follow the median. Where ranges overlap, a difference may be noise.
A measurement that fails says so in its cell, and makes the exit code 1.

Examples:
  npm run bench
  npm run bench -- --keys 20000 --rounds 1 --rest 0
  npm run bench -- --stores memory,lsm --baseline ../older-clone --rounds 7 --fills 0`;

const args = readArguments('bench', DESCRIPTION, {
  stores: { help: 'etcd, or engines of Oxide-KV', value: 'etcd,memory,lsm' },
  baseline: { help: 'another built clone, whose engines are measured too and compared with these', value: '' },
  rounds: { help: 'rounds of failovers and small requests; 0 skips them', value: '3' },
  seconds: { help: 'duration of each load of small requests', value: '1.5' },
  warm: { help: 'seconds of each load on each store before the first round, for the JIT compiler', value: '5' },
  keys: { help: 'keys in a filled store', value: '1000000' },
  fills: { help: 'rounds of filling, reading and restarting; 0 skips them', value: '1' },
  rest: { help: 'seconds without requests before the second restart', value: '60' },
  port: { help: `first of the ports, of which each store uses ${PORT_COUNT}`, value: '23790' },
  data: { help: 'where the files go', value: tmpdir() },
});
const settings = {
  rounds: args.number('rounds'),
  seconds: args.decimal('seconds'),
  warmSeconds: args.decimal('warm'),
  keys: args.number('keys'),
  fills: args.number('fills'),
  restSeconds: args.decimal('rest'),
};

interface Contestant extends Column {
  readonly store: Store;
  /** Whether it gets the reads that may keep etcd or an older version busy for many minutes. */
  readonly hasHeavyReads: boolean;
}

/** A contestant with its running processes. */
interface Entry extends Contestant {
  readonly cluster: StoreCluster;
}

/** The root of this clone, as seen from the compiled file in dist/test/bench. */
const CHECKOUT = fileURLToPath(new URL('../../..', import.meta.url));
const LOADS = [
  { load: PUT, inFlight: 1 },
  { load: PUT, inFlight: 64 },
  { load: PUT, inFlight: 256 },
  { load: GET, inFlight: 64 },
  { load: COMPARE_AND_SWAP, inFlight: 64 },
] as const;
/** The time limit of a measurement. Filling a store may take three times as long. */
const LIMIT_SECONDS = 60 * Math.max(1, settings.keys / 1e6) + Math.max(settings.seconds, settings.warmSeconds);
const MISSED_KEYS = 60_000;
const BUSY_WRITES = 40_000;
const PROGRESS_INTERVAL_MS = 5000;

function exitWithError(code: number, message: string): never {
  printProgress(message);
  process.exit(code);
}

function listContestants(storeName: string): readonly Contestant[] {
  if (storeName === 'etcd') return [{ name: 'etcd', store: { kind: 'etcd' }, hasHeavyReads: false }];
  if (storeName !== 'memory' && storeName !== 'lsm') exitWithError(64, '--stores needs a list of etcd, memory and lsm');
  const store = { kind: 'oxide-kv', engine: storeName, checkout: CHECKOUT } as const;
  const contestant = { name: `Oxide-KV ${storeName}`, store, hasHeavyReads: true };
  if (args.text('baseline') === '') return [contestant];
  const checkout = resolve(args.text('baseline'));
  if (!existsSync(findExecutable(checkout))) {
    exitWithError(
      64,
      `--baseline needs a clone in which "npm run build" has run: ${findExecutable(checkout)} is missing`,
    );
  }
  const baseline = { name: `baseline ${storeName}`, store: { ...store, checkout }, hasHeavyReads: false };
  return [baseline, { ...contestant, baseline: baseline.name }];
}

/** Returns the version of a program. If it is not installed, this explains what to do and exits. */
function requireProgram(program: string, debianPackage: string, alternative: string): string {
  const { status, stdout } = spawnSync(program, ['--version'], { encoding: 'utf8' });
  if (status === 0) return /\d+\.\d+\.\d+/.exec(stdout)?.[0] ?? 'unknown';
  return exitWithError(
    69,
    `${program} is not on the PATH. Install it (on Debian: apt install ${debianPackage}), or run with ${alternative}.`,
  );
}

const contestants = [...new Set(args.text('stores').split(','))].flatMap(listContestants);
if (settings.keys === 0 || settings.seconds === 0) exitWithError(64, '--keys and --seconds must be more than 0');
if (!existsSync(args.text('data'))) exitWithError(64, '--data needs a directory that exists');
if (process.platform !== 'linux') {
  exitWithError(69, 'The benchmark needs Linux, because it reads CPU times from /proc.');
}
const hasEtcd = contestants.some(({ store }) => store.kind === 'etcd');
const versions = {
  etcd: hasEtcd ? requireProgram('etcd', 'etcd-server', '--stores memory,lsm') : undefined,
  h2load: settings.rounds > 0 ? requireProgram('h2load', 'nghttp2-client', '--rounds 0') : undefined,
};
const firstPort = args.number('port');
const machine = describeMachine();
const table = new Table(contestants);
const directory = mkdtempSync(join(args.text('data'), 'oxide-kv-bench-'));
const clusters: StoreCluster[] = [];

function report({ name }: Contestant, text: string): void {
  printProgress(`${process.uptime().toFixed(0).padStart(4)} s  ${name}: ${text}`);
}

function start(contestant: Contestant): Entry {
  const port = firstPort + PORT_COUNT * contestants.indexOf(contestant);
  const cluster = new StoreCluster(contestant.store, mkdtempSync(join(directory, 'store-')), port);
  clusters.push(cluster);
  cluster.start();
  return { ...contestant, cluster };
}

/** Runs one measurement, and records a figure or the failure for each of its rows. Returns whether it succeeded. */
async function measure(
  entry: Entry,
  rows: readonly Row[],
  run: () => Promise<number | readonly number[]>,
  limitSeconds = LIMIT_SECONDS,
): Promise<boolean> {
  const timer = new AbortController();
  const timeout = sleep(limitSeconds * 1000, undefined, timer).then(() => {
    throw new Error(`took more than ${limitSeconds} s`);
  });
  try {
    const figures = [await Promise.race([run(), timeout])].flat();
    for (const [i, row] of rows.entries()) {
      table.add(row, entry.name, at(figures, i));
      report(entry, `${row.label}: ${formatNumber(at(figures, i))}`);
    }
    return true;
  } catch (thrown) {
    const error = thrown instanceof Error ? thrown : new Error(String(thrown));
    for (const row of rows) table.add(row, entry.name, error);
    report(entry, `${rows[0]?.label ?? 'preparation'} failed: ${error.message}`);
    process.exitCode = 1;
    return false;
  } finally {
    timer.abort();
    entry.cluster.disconnect();
  }
}

/** Reverses the order in every other round, so that a drift of the machine's speed favours nobody. */
function alternate<T>(items: readonly T[], round: number): readonly T[] {
  return round % 2 === 0 ? items : items.toReversed();
}

async function measureRequests(entry: Entry, { load, inFlight }: (typeof LOADS)[number]): Promise<void> {
  const subject = `${load === GET ? 'linearizable get' : load.name}s, ${inFlight} in flight`;
  const rows = [
    { label: `${subject}, per second` },
    { label: `${subject}, p50 in ms`, isDetail: true },
    { label: `${subject}, p99 in ms`, isDetail: true },
    { label: `${subject}, CPU of all nodes in µs each`, isDetail: true },
  ];
  await measure(entry, rows, async () => {
    const result = await measureLoad(entry.cluster, load, { inFlight, seconds: settings.seconds, directory });
    return [result.perSecond, result.p50Ms, result.p99Ms, result.cpuMicros];
  });
}

/** Runs every load on every store without recording it. The stores take turns, as they do in the rounds. */
async function warmUp(entries: readonly Entry[]): Promise<void> {
  for (const { load, inFlight } of LOADS) {
    const options = { inFlight, seconds: settings.warmSeconds, directory };
    for (const entry of entries) {
      report(entry, `warming up ${load.name}s, ${inFlight} in flight`);
      await measure(entry, [], async () => (await measureLoad(entry.cluster, load, options)).perSecond);
    }
  }
}

/** All clusters keep running, so that they can take short turns without being warmed up again. */
async function compareEmptyStores(): Promise<void> {
  const entries: Entry[] = [];
  for (const contestant of contestants) {
    const entry = start(contestant);
    entries.push(entry);
    report(entry, 'starting');
    await measure(entry, [], () => entry.cluster.findLeader());
  }

  if (settings.warmSeconds > 0) await warmUp(entries);

  for (let round = 0; round < settings.rounds; round++) {
    for (const load of LOADS) {
      for (const entry of alternate(entries, round)) await measureRequests(entry, load);
    }
  }

  for (const { cluster } of entries) await cluster.kill();
}

/** These clusters are new, so that a killed leader has no long log to replay before the next round. */
async function compareFailovers(): Promise<void> {
  for (const contestant of contestants) {
    const entry = start(contestant);
    for (let round = 0; round < settings.rounds; round++) {
      await measure(entry, [{ label: 'failover after kill -9, ms' }], () => measureFailover(entry.cluster));
    }
    for (let round = 0; round < settings.rounds; round++) {
      await measure(entry, [{ label: 'failover from a frozen leader, ms' }], () =>
        measureFrozenFailover(entry.cluster),
      );
    }
    await entry.cluster.kill();
  }
}

async function fillStore(entry: Entry, size: string): Promise<boolean> {
  let reportedMs = performance.now();
  const onProgress = (stored: number): void => {
    if (performance.now() < reportedMs + PROGRESS_INTERVAL_MS) return;
    reportedMs = performance.now();
    report(entry, `${formatNumber(stored)} of ${size}`);
  };
  report(entry, `filling with ${size}`);
  const rows = [{ label: `filling with ${size}, keys per second` }];
  return measure(entry, rows, () => large.fill(entry.cluster, settings.keys, onProgress), 3 * LIMIT_SECONDS);
}

async function measureFilledStore(entry: Entry): Promise<void> {
  const { cluster } = entry;
  const { keys } = settings;
  const size = `${formatNumber(keys)} keys`;
  const measureMemory = (row: Row): Promise<boolean> =>
    measure(entry, [row], async () => {
      await cluster.findLeader();
      return cluster.readResidentMiB();
    });
  const measureSilence = async (
    during: string,
    work: Parameters<typeof large.measureSilenceCpuMs>[1],
  ): Promise<void> => {
    const rows = [
      { label: `longest silence, CPU ms of the node's thread: ${during}`, isDetail: true },
      { label: `longest silence, CPU ms of all threads: ${during}`, isDetail: true },
    ];
    if (entry.hasHeavyReads) await measure(entry, rows, () => large.measureSilenceCpuMs(cluster, work));
  };
  if (!(await fillStore(entry, size))) return;
  await measureMemory({ label: `memory per node with ${size}, MiB` });
  await measureSilence('the first page', large.readFirstPage);
  const pageRow = { label: `warm page of ${large.PAGE_KEYS} out of ${size}, ms` };
  await measure(entry, [pageRow], () => large.measureWarmPage(cluster, keys));
  await measureMemory({ label: 'memory per node after the pages, MiB', isDetail: true });
  await measureSilence('short lists, counts, a filter, a hash', large.scanKeys);
  await measureSilence('a sixteenth of the keys in one response', large.readLargeResponse);
  await measureSilence('resumed watches', large.resumeWatches);
  await measureSilence('a sixteenth of the keys, sorted', large.readSorted);
  const listRow = { label: 'list of all keys under writes, CPU of the leader in s', isDetail: true };
  if (entry.hasHeavyReads) {
    await measure(entry, [listRow], async () => (await large.measureListCpuMs(cluster, keys)) / 1000);
  }
  const missedKeys = Math.min(keys, MISSED_KEYS);
  const watchRow = { label: `resumed watch, ${formatNumber(missedKeys)} missed of ${size}, ms` };
  await measure(entry, [watchRow], () => large.measureResumedWatch(cluster, missedKeys));
  await measureRestarts(entry, size);
}

async function measureRestarts(entry: Entry, size: string): Promise<void> {
  const { cluster } = entry;
  const { restSeconds } = settings;
  const restart = async (): Promise<number> => (await large.measureRestart(cluster)) / 1000;
  await measure(entry, [{ label: `restart with ${size}, after the writes, s` }], restart);

  const restAndRestart = async (): Promise<number> => {
    // The rest begins when the slowest node has replayed its log.
    await cluster.findLeader();
    report(entry, `resting for ${restSeconds} s`);
    await sleep(restSeconds * 1000);
    return restart();
  };
  const restRow = { label: `restart with ${size}, after ${restSeconds} s at rest, s` };
  await measure(entry, [restRow], restAndRestart, restSeconds + 2 * LIMIT_SECONDS);
}

/** This cluster is new, so that the figure depends only on the history of the listed keys. */
async function measureBusyKeys(contestant: Contestant): Promise<void> {
  const entry = start(contestant);
  const row = { label: `list of ${large.BUSY_KEYS} keys after ${formatNumber(BUSY_WRITES)} writes to them, ms` };
  await measure(entry, [row], () => large.measureBusyList(entry.cluster, BUSY_WRITES));
  await entry.cluster.kill();
}

function printResults(): void {
  const setup = { machine, versions, settings };
  const text = args.json
    ? JSON.stringify({ ...setup, results: table })
    : [table.format(), '', ...Object.entries(setup).map(([name, value]) => `${name}: ${JSON.stringify(value)}`)].join(
        '\n',
      );
  process.stdout.write(`${text}\n`);
}

process.on('exit', () => {
  for (const cluster of clusters) void cluster.kill();
  rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.on(signal, () => {
    printResults();
    exitWithError(130, 'Interrupted, so the results are incomplete.');
  });
}

if (settings.rounds > 0) {
  await compareEmptyStores();
  await compareFailovers();
}
for (let round = 0; round < settings.fills; round++) {
  for (const contestant of alternate(contestants, round)) {
    const entry = start(contestant);
    await measureFilledStore(entry);
    await entry.cluster.kill();
    await measureBusyKeys(contestant);
  }
}
printResults();
