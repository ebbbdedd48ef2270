/**
 * `npm run bench` puts the same gRPC load on three processes of etcd and of each engine, and prints the figures as
 * Markdown.
 */

import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { cpus, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { at } from '../../src/lib/assert.ts';
import { computePercentiles, describeMachine, printProgress, readArguments } from '../live/report.ts';
import * as large from './large-store.ts';
import { type Load, LoadRunner } from './load-runner.ts';
import { ROUNDS_MIN } from './ratio.ts';
import { measureFailover, measureFrozenFailover } from './requests.ts';
import { PORT_COUNT, type Store, StoreCluster, findExecutable } from './store-cluster.ts';
import { type Column, type Row, Table, formatNumber } from './table.ts';
import { FIRST_PUTS, type Probe, SMALL_REQUESTS, type Suite, type Workload, listSuites } from './workloads.ts';

const NAMES_BY_SUITE = listSuites().map(({ workloads }) => workloads.map(({ name }) => name));
const DESCRIPTION = `Puts the same gRPC load on three processes of each store, and prints Markdown tables. All stores have their default
settings. It needs Linux, etcd, etcdctl and an idle machine, and takes about half an hour.

First the stores take short turns at these workloads. A turn lasts until its snapshots and merges have ended.
${NAMES_BY_SUITE.map((names) => `  ${names.join(', ')}`).join('\n')}
The workloads of one client and of watchers then take all their turns again, for a warm figure.
Then new clusters get their first puts, and their leader is killed with SIGKILL, and frozen with SIGSTOP.
Then each store in turn is filled with JSON values of 100 bytes, read, watched, and restarted after SIGKILL: at once, and after a rest.
Last, a new store lists a few keys that were written many times.

A figure covers all rounds together. Its ratio to etcd's figure follows, with a 95 % interval from ${ROUNDS_MIN} rounds on.
In every row, more than 1× is better: a rate is divided by etcd's, and etcd's time or memory is divided by ours.
A figure from fewer rounds is followed by their range instead.
The verdict is "ahead" or "behind" if the whole interval lies beyond 10 %, and "level" otherwise.
A measurement that fails says so in its cell, and makes the exit code 1.

With --baseline, it compares this build with another instead, by the CPU time of small requests, in about five minutes.

Examples:
  npm run bench
  npm run bench -- --only lock-new,lock
  npm run bench -- --keys 20000 --scale 0.2 --rounds 5 --starts 1 --fills 1 --rest 0
  npm run bench -- --baseline ../older-clone`;

const args = readArguments('bench', DESCRIPTION, {
  baseline: { help: 'another built clone, with whose engines these are compared', value: '' },
  stores: { help: 'etcd, or engines of Oxide-KV (default etcd,memory,lsm; with --baseline memory,lsm)', value: '' },
  only: { help: 'the workloads to run (default all; with --baseline those of small requests)', value: '' },
  rounds: { help: 'turns of each store at each workload; 0 skips them (default 15; with --baseline 25)', value: '' },
  scale: { help: 'factor for the number of operations in a turn', value: '1' },
  warm: { help: 'turns before the first round, for the JIT compiler', value: '3' },
  starts: { help: 'rounds of new clusters and failovers (default 5; with --baseline or --only 0)', value: '' },
  keys: { help: 'keys in a filled store, and at most in YCSB', value: '1000000' },
  fills: { help: 'rounds of filling, reading and restarting (default 2; with --baseline or --only 0)', value: '' },
  rest: { help: 'seconds without requests before the second restart, and at most before a workload', value: '60' },
  port: { help: `first of the ports, of which each store uses ${PORT_COUNT}`, value: '23790' },
  data: { help: 'where the files go', value: tmpdir() },
});
const hasBaseline = args.text('baseline') !== '';
const isWholeRun = !hasBaseline && args.text('only') === '';
const DEFAULTS = {
  stores: hasBaseline ? 'memory,lsm' : 'etcd,memory,lsm',
  only: (hasBaseline ? SMALL_REQUESTS : NAMES_BY_SUITE.flat()).join(),
  rounds: hasBaseline ? 25 : 15,
  starts: isWholeRun ? 5 : 0,
  fills: isWholeRun ? 2 : 0,
};
const storeNames = new Set((args.text('stores') || DEFAULTS.stores).split(','));
const workloadNames = new Set((args.text('only') || DEFAULTS.only).split(','));
const settings = {
  rounds: args.text('rounds') === '' ? DEFAULTS.rounds : args.number('rounds'),
  scale: args.decimal('scale'),
  warmRounds: args.number('warm'),
  starts: args.text('starts') === '' ? DEFAULTS.starts : args.number('starts'),
  keys: args.number('keys'),
  fills: args.text('fills') === '' ? DEFAULTS.fills : args.number('fills'),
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

const CHECKOUT = fileURLToPath(new URL('../..', import.meta.url));
/** The time limit of a measurement. Filling a store may take three times as long. */
const LIMIT_SECONDS = 60 * Math.max(1, settings.keys / 1e6, settings.scale);
const MISSED_KEYS = 60_000;
const BUSY_WRITES = 40_000;
const PROGRESS_INTERVAL_MS = 5000;
/** The machine counts as busy if other programs use this many cores, during a sample of this length. */
const BUSY_CORES = 0.25;
const BUSY_SAMPLE_MS = 500;

function exitWithError(code: number, message: string): never {
  printProgress(message);
  process.exit(code);
}

function listContestants(storeName: string): readonly Contestant[] {
  if (storeName === 'etcd') return [{ name: 'etcd', store: { kind: 'etcd' }, hasHeavyReads: false }];
  if (storeName !== 'memory' && storeName !== 'lsm') exitWithError(64, '--stores needs a list of etcd, memory and lsm');
  const store = { kind: 'oxide-kv', engine: storeName, checkout: CHECKOUT } as const;
  const contestant = { name: `Oxide-KV ${storeName}`, store, hasHeavyReads: true, baseline: 'etcd' };
  if (!hasBaseline) return [contestant];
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

/** Returns the version of etcd. If it is not installed, this explains what to do and exits. */
function requireEtcd(): string {
  const { status, stdout } = spawnSync('etcd', ['--version'], { encoding: 'utf8' });
  if (status === 0) return /\d+\.\d+\.\d+/.exec(stdout)?.[0] ?? 'unknown';
  return exitWithError(
    69,
    'etcd is not on the PATH. Install it with etcdctl (on Debian: apt install etcd-server etcd-client), or run with --stores memory,lsm.',
  );
}

const contestants = [...storeNames].flatMap(listContestants);
if (settings.keys === 0 || settings.scale === 0) exitWithError(64, '--keys and --scale must be more than 0');
for (const name of workloadNames) {
  if (!NAMES_BY_SUITE.flat().includes(name)) exitWithError(64, `There is no workload "${name}". --help lists them.`);
}
if (!existsSync(args.text('data'))) exitWithError(64, '--data needs a directory that exists');
if (process.platform !== 'linux') {
  exitWithError(69, 'The benchmark needs Linux, because it reads CPU times from /proc.');
}
const versions = { etcd: storeNames.has('etcd') ? requireEtcd() : undefined };
const firstPort = args.number('port');
const machine = describeMachine();
const table = new Table(contestants);
const directory = mkdtempSync(join(args.text('data'), 'oxide-kv-bench-'));
const clusters: StoreCluster[] = [];
const warnings: string[] = [];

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
    }
    if (rows[0] !== undefined) report(entry, `${rows[0].label}: ${formatNumber(at(figures, 0))}`);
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

function readBusyMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0);
}

/** Must be called while no store runs, so that all CPU time is that of other programs. */
async function warnIfBusy(when: string): Promise<void> {
  const startBusyMs = readBusyMs();
  await sleep(BUSY_SAMPLE_MS);
  const cores = (readBusyMs() - startBusyMs) / BUSY_SAMPLE_MS;
  if (cores < BUSY_CORES) return;

  const warning = `The machine is busy: other programs used ${cores.toFixed(1)} cores ${when}. Do not trust the ratios.`;
  warnings.push(warning);
  printProgress(warning);
}

/** Lets another store go first in each round, so that neither the machine's drift nor a predecessor favours one. */
function rotate<T>(items: readonly T[], round: number): readonly T[] {
  return items.map((_, i) => at(items, (i + round) % items.length));
}

/** Lets the stores take turns at each workload. The rounds that warm them up are not recorded. */
async function compareWorkloads(entries: readonly Entry[], workloads: readonly Workload[]): Promise<void> {
  const playersByWorkload = workloads.map((workload) =>
    entries.map((entry) => ({
      entry,
      label: workload.label,
      runner: new LoadRunner(entry.cluster, { ...workload, count: Math.ceil(workload.count * settings.scale) }),
      latenciesMs: new Array<readonly number[]>(),
    })),
  );

  for (let round = 0; round < settings.warmRounds + settings.rounds; round++) {
    const isRecorded = round >= settings.warmRounds;
    const turns = playersByWorkload.flatMap((players) => rotate(players, round));
    for (const { entry, label, runner, latenciesMs } of turns) {
      const rows = [
        { label: `${label}, per second`, isRate: true, isDetail: hasBaseline },
        { label: `${label}, CPU of all nodes in µs each`, isDetail: !hasBaseline },
      ];
      if (!isRecorded) report(entry, `warming up ${label}`);
      const hasSucceeded = await measure(entry, isRecorded ? rows : [], async () => {
        const result = await runner.measureTurn();
        if (isRecorded) latenciesMs.push(result.latenciesMs);
        return [result.perSecond, result.cpuMicros];
      });
      if (!hasSucceeded) runner.disconnect();
    }
  }

  for (const { entry, label, runner, latenciesMs } of playersByWorkload.flat()) {
    runner.disconnect();
    addLatencies(entry, label, latenciesMs.flat());
  }
}

/** A probe takes seconds, so it gets only the rounds that an interval needs. */
async function compareProbe(entries: readonly Entry[], probe: Probe): Promise<void> {
  for (let round = 0; round < Math.min(settings.rounds, ROUNDS_MIN); round++) {
    for (const entry of rotate(entries, round)) await measure(entry, probe.rows, () => probe.measure(entry.cluster));
  }
}

/** The percentiles are those of all turns together, because a single turn seldom contains a flush. */
function addLatencies({ name }: Entry, subject: string, latenciesMs: readonly number[]): void {
  const { count, p50, p99, max } = computePercentiles(latenciesMs.map((ms) => ms * 1000));
  if (count === 0) return;
  for (const [percentile, micros] of Object.entries({ p50, p99, slowest: max })) {
    table.add({ label: `${subject}, ${percentile} in ms`, isDetail: true }, name, micros / 1000);
  }
}

/** Runs a single turn of a load, and records its rate if there is a row for it. */
async function runOnce(entry: Entry, rows: readonly Row[], load: Load): Promise<void> {
  const runner = new LoadRunner(entry.cluster, load);
  await measure(entry, rows, async () => (await runner.measureTurn()).perSecond, 3 * LIMIT_SECONDS);
  runner.disconnect();
}

/** All clusters keep running, so that they can take short turns without being warmed up again. */
async function runSuite({ preparations, restSeconds = 0, workloads }: Suite): Promise<void> {
  const chosen = workloads.filter(({ name }) => workloadNames.has(name));
  if (chosen.length === 0 || settings.rounds === 0) return;

  const entries = contestants.map(start);
  for (const entry of entries) {
    report(entry, `preparing ${chosen.map(({ name }) => name).join(', ')}`);
    await measure(entry, [], () => entry.cluster.findLeader());
    for (const load of preparations) await runOnce(entry, [], load);
  }
  await sleep(Math.min(restSeconds, settings.restSeconds) * 1000);
  for (const entry of entries) await measure(entry, [], () => entry.cluster.waitUntilQuiet());

  const loads = chosen.filter((workload) => 'run' in workload);
  const probes = chosen.filter((workload) => 'measure' in workload);
  const warmLoads = loads
    .filter(({ isSlowToWarmUp }) => isSlowToWarmUp)
    .map((load) => ({ ...load, label: `${load.label}, warm` }));
  await compareWorkloads(entries, loads);
  await compareWorkloads(entries, warmLoads);
  for (const probe of probes) await compareProbe(entries, probe);
  for (const { cluster } of entries) await cluster.kill();
}

/** The JIT compiler has not seen this cluster's first puts, and its killed leader has no long log to replay. */
async function measureNewCluster(contestant: Contestant): Promise<void> {
  const entry = start(contestant);
  const { cluster } = entry;
  const row = { label: `first ${formatNumber(FIRST_PUTS.count)} puts after a start, per second`, isRate: true };
  await runOnce(entry, [row], FIRST_PUTS);

  await measure(entry, [{ label: 'failover after kill -9, ms' }], () => measureFailover(cluster));
  await measure(entry, [{ label: 'failover from a frozen leader, ms' }], () => measureFrozenFailover(cluster));
  await cluster.kill();
}

async function fillStore(entry: Entry, size: string): Promise<boolean> {
  let reportedMs = performance.now();
  const onProgress = (stored: number): void => {
    if (performance.now() < reportedMs + PROGRESS_INTERVAL_MS) return;
    reportedMs = performance.now();
    report(entry, `${formatNumber(stored)} of ${size}`);
  };
  report(entry, `filling with ${size}`);
  const rows = [{ label: `filling with ${size}, keys per second`, isRate: true }];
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
  const setup = { machine, versions, settings, warnings };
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

await warnIfBusy('before the first round');
for (const suite of listSuites(settings.keys)) await runSuite(suite);
for (let round = 0; round < settings.starts; round++) {
  for (const contestant of rotate(contestants, round)) await measureNewCluster(contestant);
}
for (let round = 0; round < settings.fills; round++) {
  for (const contestant of rotate(contestants, round)) {
    const entry = start(contestant);
    await measureFilledStore(entry);
    await entry.cluster.kill();
    await measureBusyKeys(contestant);
  }
}
await warnIfBusy('after the last round');
printResults();
