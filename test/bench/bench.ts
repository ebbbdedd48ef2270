/**
 * `npm run bench` measures durable writes through the JS client on three nodes with fsync enabled. If etcd is on the PATH, it is
 * measured in the same run. The results are only printed, and never cause a failure.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { arch, cpus, platform, release, tmpdir, totalmem } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Cluster, connect } from '../../src/index.ts';
import { EtcdCluster, readEtcdVersion } from './etcd.ts';
import { KEY_BYTES, type MeasuredSystem, type Measurement, VALUE_BYTES, measure } from './measure.ts';

const HELP = `Usage: npm run bench -- [options]

Measures durable writes through the JS client on three nodes.

  --seconds N     length of each measurement (default 5)
  --rounds N      measurements of each setting; the median is printed (default 3)
  --warm N        seconds of load on each system before the first measurement (default 20): a new thread is three
                  times as slow until the JIT compiler has optimized its code
  --in-flight L   numbers of concurrent writes to measure, comma-separated (default 1,64,256,1024)
  --data DIR      where the logs go (default: the system's temporary directory)
  --soak SECONDS  instead, run full load for this long, and print the memory use every ten seconds
  --json          one JSON object instead of text

Examples:
  npm run bench
  npm run bench -- --seconds 2 --rounds 1 --in-flight 256
  npm run bench -- --soak 120
`;

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '5' },
    rounds: { type: 'string', default: '3' },
    warm: { type: 'string', default: '20' },
    'in-flight': { type: 'string', default: '1,64,256,1024' },
    data: { type: 'string' },
    soak: { type: 'string' },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', short: 'h', default: false },
  },
});

interface ResultRow {
  readonly system: string;
  readonly inFlight: number;
  readonly measured: Measurement;
}

function print(text: string): void {
  if (!values.json) process.stdout.write(`${text}\n`);
}

function describeMachine(): object {
  const [cpu] = cpus();
  return {
    cpu: cpu?.model ?? 'unknown',
    cores: cpus().length,
    memoryGiB: Math.round(totalmem() / 2 ** 30),
    os: `${platform()} ${release()} ${arch()}`,
    node: process.version,
  };
}

function findMedian(runs: readonly Measurement[]): Measurement {
  const sorted = runs.toSorted((a, b) => a.writesPerSecond - b.writesPerSecond);
  const median = sorted[Math.floor(sorted.length / 2)];
  if (median === undefined) throw new Error('Nothing was measured');
  return median;
}

async function compareSystems(directory: string): Promise<void> {
  const seconds = Number(values.seconds);
  const rounds = Number(values.rounds);
  const warmUpSeconds = Number(values.warm);
  const settings = {
    nodes: 3,
    sync: 'fdatasync',
    keyBytes: KEY_BYTES,
    valueBytes: VALUE_BYTES,
    seconds,
    rounds,
    warmUpSeconds,
  };
  print(`machine   ${JSON.stringify(describeMachine())}`);
  print(`settings  ${JSON.stringify(settings)}`);
  const version = readEtcdVersion();
  print(
    version === undefined
      ? 'etcd      not on the PATH: not measured'
      : `etcd      ${version}, through the same client, over gRPC to its leader`,
  );
  const cluster = await Cluster.start({ nodes: 3, dataDir: join(directory, 'oxide') });
  await cluster.leader();
  const client = cluster.client();
  const etcd = version === undefined ? undefined : await EtcdCluster.start(directory);
  const systems = new Map<string, MeasuredSystem>([['oxide-kv', { write: (key, value) => client.set(key, value) }]]);
  const etcdClient = etcd && (await connect(`etcd://127.0.0.1:${etcd.port}`));
  if (etcd !== undefined && etcdClient !== undefined) {
    systems.set('etcd', {
      write: (key, value) => etcdClient.set(key, value),
      readExternalCpuMicros: () => etcd.readCpuMicros(),
    });
  }
  for (const system of systems.values()) await measure(system, { inFlight: 256, seconds: warmUpSeconds });
  const rows: ResultRow[] = [];
  for (const inFlight of values['in-flight'].split(',').map(Number)) {
    const runs = new Map<string, Measurement[]>([...systems.keys()].map((system) => [system, []]));
    for (let round = 0; round < rounds; round++) {
      for (const [name, system] of systems) runs.get(name)?.push(await measure(system, { inFlight, seconds }));
    }
    for (const [system, measured] of runs) rows.push({ system, inFlight, measured: findMedian(measured) });
    printRows(rows.filter((row) => row.inFlight === inFlight));
  }
  await client.close();
  await cluster.stop();
  await etcdClient?.close();
  await etcd?.close();
  if (values.json)
    process.stdout.write(`${JSON.stringify({ machine: describeMachine(), settings, etcd: version ?? null, rows })}\n`);
}

function printRows(rows: readonly ResultRow[]): void {
  const oxideResult = rows.find((row) => row.system === 'oxide-kv')?.measured;
  for (const { system, inFlight, measured } of rows) {
    const { cpuMicrosPerWrite } = measured;
    const cells = [
      `${inFlight} in flight`.padEnd(16),
      system.padEnd(10),
      `${Math.round(measured.writesPerSecond)}/s`.padStart(10),
      `p50 ${measured.p50Ms.toFixed(2)} ms`.padStart(14),
      `p99 ${measured.p99Ms.toFixed(2)} ms`.padStart(16),
      (cpuMicrosPerWrite === undefined ? '' : `CPU ${cpuMicrosPerWrite.toFixed(1)} µs per write`).padStart(24),
    ];
    const ratio =
      oxideResult === undefined || system === 'oxide-kv'
        ? ''
        : `   oxide-kv: ${(oxideResult.writesPerSecond / measured.writesPerSecond).toFixed(2)} × its writes/s, ${(oxideResult.p50Ms / measured.p50Ms).toFixed(2)} × its p50`;
    print(cells.join(' ') + ratio);
  }
}

async function runSoakTest(directory: string, seconds: number): Promise<void> {
  print(`machine   ${JSON.stringify(describeMachine())}`);
  print(`soak      256 writes in flight for ${seconds} s, 10000 keys; resident memory of the whole process`);
  const cluster = await Cluster.start({ nodes: 3, dataDir: join(directory, 'soak') });
  const leader = await cluster.leader();
  const term = cluster.view().term;
  const client = cluster.client();
  const samples: number[] = [];
  const load = measure({ write: (key, value) => client.set(key, value) }, { inFlight: 256, seconds });
  for (let elapsedSeconds = 10; elapsedSeconds <= seconds; elapsedSeconds += 10) {
    await sleep(10_000);
    const mebibytes = process.memoryUsage().rss / 2 ** 20;
    samples.push(mebibytes);
    print(`${String(elapsedSeconds).padStart(5)} s  ${mebibytes.toFixed(0)} MiB`);
  }
  const measured = await load;
  const secondHalf = samples.slice(Math.floor(samples.length / 2));
  const growthMiB = ((secondHalf.at(-1) ?? 0) - (secondHalf[0] ?? 0)).toFixed(0);
  print(
    `${measured.count} writes, ${Math.round(measured.writesPerSecond)}/s; memory grew ${growthMiB} MiB over the second half`,
  );
  print(`leader n${leader.id} in term ${term} at the start, term ${cluster.view().term} at the end`);
  await cluster.stop();
  if (values.json)
    process.stdout.write(`${JSON.stringify({ machine: describeMachine(), seconds, samples, measured })}\n`);
}

if (values.help) process.stdout.write(HELP);
else {
  const directory = mkdtempSync(join(values.data ?? tmpdir(), 'oxide-kv-bench-'));
  try {
    if (values.soak === undefined) await compareSystems(directory);
    else await runSoakTest(directory, Number(values.soak));
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
