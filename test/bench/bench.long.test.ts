/** Runs the benchmark with few keys. The tests check that it measures and cleans up, and never how fast a store is. */

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { requireLinux } from '../support/requirements.ts';
import { DEEP } from '../support/tags.ts';
import { type Load, LoadRunner } from './load-runner.ts';
import { PORT_COUNT, StoreCluster, findExecutable } from './store-cluster.ts';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const BENCH = join(ROOT, 'test/bench/bench.ts');

function listProcesses(): string {
  return execFileSync('ps', ['-eww', '-o', 'args'], { encoding: 'utf8' });
}

/** Starts the benchmark, with ports for two stores and no rest between the restarts. */
async function startBench(options: string, env = process.env) {
  const data = temporaryDirectory();
  const port = await findFreePorts(2 * PORT_COUNT);
  const args = [BENCH, `--data=${data}`, `--port=${port}`, '--rest=0', ...options.split(' ')];
  const child = spawn(process.execPath, args, { cwd: ROOT, env });
  onTestFinished(() => void child.kill());
  const output = { stdout: '', stderr: '' };
  child.stdout.on('data', (chunk: Buffer) => (output.stdout += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => (output.stderr += chunk.toString()));
  return { child, data, output, exitCode: once(child, 'close').then(() => child.exitCode) };
}

test(
  'the benchmark has a figure in every row, for etcd and for an engine',
  { ...requireLinux('etcd', 'etcdctl'), ...DEEP, timeout: 600_000 },
  async () => {
    const { data, output, exitCode } = await startBench(
      '--stores etcd,lsm --keys 1200 --rounds 5 --scale 0.05 --warm 0 --starts 1 --fills 1',
    );
    expect(await exitCode, output.stderr).toBe(0);
    const [comparison = '', details = ''] = output.stdout.split('\n\n');
    expect(
      comparison.match(/per second +\| +[\d,.]+ \| +[\d,.]+ \([\d.]+×, [\d.]+–[\d.]+, (?:ahead|behind|level)\) \|$/gm)
        ?.length,
    ).toBeGreaterThanOrEqual(22);
    // A CPU time may be too short to measure, and then has no ratio.
    expect(comparison.match(/\| +[\d,.]+ \| +[\d,.]+ (?:\(.+\) )?\|$/gm)).toHaveLength(37);
    expect(comparison.match(/\| +[\d,.]+ \| +[\d,.]+ \([\d.]+×, too few samples\) \|$/gm)).toHaveLength(10);
    expect(details.match(/\| +[\d,.]+ (?:\(.+\) )?\|$/gm)).toHaveLength(100);
    expect(details).toContain('YCSB C (reads), 1,200 keys of 1 KB, p99 in ms');
    expect(readdirSync(data)).toEqual([]);
  },
);

test(
  'a store that fails says so in its cell, and the next one is still measured',
  { ...requireLinux(), ...DEEP },
  async () => {
    const baseline = temporaryDirectory();
    mkdirSync(dirname(findExecutable(baseline)), { recursive: true });
    writeFileSync(findExecutable(baseline), 'process.stderr.write("broken"); process.exitCode = 3;');
    const { output, exitCode } = await startBench(
      `--stores memory --baseline ${baseline} --keys 100 --rounds 0 --fills 1 --json`,
    );
    expect(await exitCode).toBe(1);
    expect(JSON.parse(output.stdout)).toMatchObject({
      results: {
        'filling with 100 keys, keys per second': {
          'baseline memory': { figure: null, errors: [expect.stringContaining('ended with code 3: broken')] },
          'Oxide-KV memory': { figure: expect.any(Number), errors: [] },
        },
      },
    });
  },
);

test('Ctrl-C leaves neither processes nor files', requireLinux('ps'), async () => {
  const { child, data, output, exitCode } = await startBench('--stores lsm --rounds 0 --starts 0');
  await expect.poll(() => output.stderr).toContain('filling');
  expect(listProcesses()).toContain(data);
  child.kill('SIGINT');
  expect(await exitCode).toBe(130);
  await expect.poll(listProcesses).not.toContain(data);
  expect(readdirSync(data)).toEqual([]);
});

test('without etcd, the benchmark suggests leaving it out', requireLinux(), async () => {
  const { output, exitCode } = await startBench('--stores etcd', { PATH: temporaryDirectory() });
  expect(await exitCode).toBe(69);
  expect(output.stderr).toMatch(/^etcd is not on the PATH.* --stores memory,lsm/);
});

test('a workload runs alone by its name, and an unknown name is an error', requireLinux(), async () => {
  const { output, exitCode } = await startBench('--stores memory --only watch --rounds 1 --warm 0 --scale 0.1');
  expect(await exitCode, output.stderr).toBe(0);
  expect(output.stdout.match(/^.*per second/gm)).toEqual([
    expect.stringContaining('1,000 watchers, per second'),
    expect.stringContaining('1,000 watchers, warm, per second'),
  ]);

  const misspelled = await startBench('--stores memory --only wach');
  expect(await misspelled.exitCode).toBe(64);
});

test('the command line is measured beside etcdctl', requireLinux('etcd', 'etcdctl'), async () => {
  const { output, exitCode } = await startBench('--stores etcd,memory --only get-command --rounds 1 --warm 0');
  expect(await exitCode, output.stderr).toBe(0);
  expect(output.stdout).toMatch(/`etcdctl get`, CPU of the command in ms +\| +[\d.]+ \| +[\d.]+ \(/);
});

test('rejected requests, missing data and failed swaps do not count as throughput', requireLinux(), async () => {
  const directory = temporaryDirectory();
  const store = { kind: 'oxide-kv', engine: 'memory', checkout: ROOT } as const;
  const cluster = new StoreCluster(store, directory, await findFreePorts(PORT_COUNT));
  onTestFinished(async () => {
    cluster.disconnect();
    await cluster.kill();
  });
  cluster.start();
  const runsByError: Record<string, Load['run']> = {
    'Put: no response': (client) => client.put('', 'a value without a key'),
    'of 256 bytes': (client) => client.get('missing', 256),
    'a swap has failed': (client) => client.swap('missing', 'value'),
    'a lease does not exist': (client) => client.renew(404),
  };
  for (const [error, run] of Object.entries(runsByError)) {
    const runner = new LoadRunner(cluster, { count: 20, clients: 4, run });
    await expect(runner.measureTurn()).rejects.toThrow(error);
    runner.disconnect();
  }
});
