/**
 * Tests real threads and processes on slow disks and busy machines, with what the profile `steady` of the simulator
 * cannot show.
 */

import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { defined } from '../../src/lib/assert.ts';
import { Random } from '../../src/lib/random.ts';
import { CliProcess, runCli } from '../cli/processes.ts';
import { listIsolatingLinks } from '../live/links.ts';
import { NodeProcesses } from '../live/nodes.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { requireLinux } from '../support/requirements.ts';

const PRELOAD = fileURLToPath(new URL('../support/slow-syncs.cjs', import.meta.url));
const WAIT = { timeout: 40_000, interval: 50 };
/** If the machine stalls for this long on top of an injected delay, the two together may justify an election. */
const MACHINE_STALL_MS = 200;

/** Returns the environment for processes whose syncs block, and a function that sets for how long. */
function createSlowDisk(directory: string): { env: Record<string, string>; setSyncMs: (ms: number) => void } {
  const path = join(directory, 'sync-ms');
  return {
    env: { NODE_OPTIONS: `--require ${JSON.stringify(PRELOAD)}`, SLOW_SYNCS_FILE: path },
    setSyncMs(ms) {
      writeFileSync(`${path}.new`, String(ms));
      renameSync(`${path}.new`, path);
    },
  };
}

/**
 * Sends a put through etcd's JSON gateway, so that no client hides a failure by retrying. Returns the term, or NaN
 * after an error.
 */
async function put(endpoint: string): Promise<number> {
  const response = await fetch(`http://${endpoint}/v3/kv/put`, { method: 'POST', body: '{"key":"YQ=="}' });
  return Number(/"raft_term":"(\d+)"/.exec(await response.text())?.[1]);
}

test('slow syncs, pauses and reset sockets cause no new term, and writes go on', requireLinux(), async () => {
  const directory = temporaryDirectory();
  const { env, setSyncMs } = createSlowDisk(directory);
  const options = { nodeCount: 3, directory, snapshotEntries: 100_000, random: new Random(1), env };
  const nodes = await NodeProcesses.start(options);
  onTestFinished(() => nodes.close());
  const putAtAllNodes = (): Promise<number[]> => Promise.all(nodes.endpoints.map(put));
  const resetLinks = (node: number): void => {
    for (const link of listIsolatingLinks(node, nodes.count)) nodes.resetMidFrame(link);
  };
  const pause = async (node: number, during = (): void => {}): Promise<void> => {
    nodes.suspend(node);
    during();
    await sleep(500);
    nodes.resume(node);
  };
  const adversities: Record<string, (leader: number) => Promise<void>> = {
    'syncs of 300 ms': async () => {
      setSyncMs(300);
      await sleep(2500);
      setSyncMs(0);
    },
    'a pause of the leader': (leader) => pause(leader),
    'a pause of both followers': async (leader) =>
      void (await Promise.all([1, 2].map((offset) => pause((leader + offset) % nodes.count)))),
    'reset sockets': async (leader) => {
      resetLinks(leader);
      await sleep(500);
    },
    'reset sockets during a pause of the leader': (leader) => pause(leader, () => resetLinks(leader)),
  };

  /**
   * Writes at every node during an adversity. Returns the terms in which the puts succeeded, with NaN for a failed put.
   */
  const writeDuring = async (adversity: (leader: number) => Promise<void>): Promise<Set<number>> => {
    let leader = 0;
    const findLeader = async (): Promise<void> => {
      leader = defined(await nodes.findLeader(), 'a leader');
    };
    await expect.poll(findLeader, WAIT).toBeUndefined();
    const terms = new Set(await putAtAllNodes());
    const progress = { isOver: false };
    const writers = nodes.endpoints.map(async (endpoint) => {
      for (; !progress.isOver; await sleep(20)) terms.add(await put(endpoint));
      terms.add(await put(endpoint));
    });
    await adversity(leader);
    progress.isOver = true;
    await Promise.all(writers);
    return terms;
  };

  await expect.poll(() => putAtAllNodes(), WAIT).not.toContain(NaN);
  const stalls = monitorEventLoopDelay();
  stalls.enable();
  onTestFinished(() => void stalls.disable());
  for (const [name, adversity] of Object.entries(adversities)) {
    let terms: Set<number>;
    // The proxies and the timer that ends a pause run in this process. If it stalls, the adversity was worse than
    // intended, and a new term proves nothing. Only then is the adversity repeated.
    do {
      stalls.reset();
      terms = await writeDuring(adversity);
    } while (terms.size > 1 && stalls.max / 1e6 > MACHINE_STALL_MS);
    expect([...terms], `${name}\n${nodes.outputLines.join('\n')}`).toEqual([expect.toSatisfy(Number.isInteger)]);
  }
  expect(nodes.unexpectedExits).toEqual([]);
});

/** Matches the explanation for syncs of at least 100 ms and a timeout of 40 ms. */
function matchSlowSync(remedy: string): RegExp {
  return new RegExp(`a disk sync took \\d{3,} ms, which is too slow for an election timeout of 40 ms; ${remedy}`);
}

test('Cluster.start() names slow syncs in its errors and its status while they prevent elections', async () => {
  const cluster = await Cluster.start({ nodes: 2, seed: 1, electionMs: 40 });
  onTestFinished(() => cluster.stop());
  const explanation = matchSlowSync('raise the option electionMs');
  const listProblems = (): string =>
    cluster
      .view()
      .nodes.flatMap(({ status }) => status?.problems ?? [])
      .join();
  for (const node of cluster.nodes) node.setDisk('slow');
  await expect.poll(() => cluster.client({ timeoutMs: 200 }).set('a', '1').catch(String), WAIT).toMatch(explanation);
  await expect.poll(() => cluster.leader({ timeoutMs: 50 }).catch(String), WAIT).toMatch(explanation);
  await expect.poll(listProblems, WAIT).toMatch(explanation);
  for (const node of cluster.nodes) node.setDisk('healthy');
  await expect.poll(listProblems, WAIT).toBe('');
});

test('serve names slow syncs in its log, its status and its readiness while they prevent elections', async () => {
  const directory = temporaryDirectory();
  const { env, setSyncMs } = createSlowDisk(directory);
  setSyncMs(100);
  const port = await findFreePorts(2);
  const args = ['--nodes', '2', '--election-ms', '40', '--data', join(directory, 'data'), '--client-port', `${port}`];
  const server = new CliProcess(['serve', ...args], { env });
  onTestFinished(async () => void (await server.stop('SIGKILL')));
  const explanation = matchSlowSync('raise --election-ms');
  await expect.poll(() => server.err, WAIT).toMatch(explanation);
  await expect.poll(async () => (await runCli(['status', '-e', `127.0.0.1:${port}`])).out, WAIT).toMatch(explanation);
  await expect.poll(async () => (await fetch(`http://127.0.0.1:${port}/readyz`)).text(), WAIT).toMatch(explanation);
});
