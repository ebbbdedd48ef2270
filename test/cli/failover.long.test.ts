/** Tests early elections with real processes and threads. The election timeout is so long that it never fires. */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { at } from '../../src/lib/assert.ts';
import { Random } from '../../src/lib/random.ts';
import { awaitConvergence } from '../cluster/support.ts';
import { LinkProxy, OPEN } from '../live/proxy.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { until } from '../support/until.ts';
import { runInProcess } from './fake-context.ts';
import { CliProcess } from './processes.ts';

const ELECTION_MS = 60_000;

test('a leader survives a reset of its connections during a pause, and is replaced after kill -9', async () => {
  const directory = temporaryDirectory();
  const secret = join(directory, 'secret');
  await writeFile(secret, new Uint8Array(32).fill(1));
  const basePort = await findFreePorts(6);
  const proxies = await Promise.all([0, 1, 2].map((i) => LinkProxy.listen(basePort + i, new Random(i))));
  const peers = proxies.map(({ port }) => `127.0.0.1:${port}`);
  const clients = [3, 4, 5].map((i) => `127.0.0.1:${basePort + i}`);
  const nodes = peers.map((address, i) => {
    const addresses = ['--addr', address, '--listen', `127.0.0.1:${basePort + i}`, '--client-addr', at(clients, i)];
    const options = ['--secret', secret, '--election-ms', `${ELECTION_MS}`, '--data', join(directory, `node-${i}`)];
    return new CliProcess(['node', ...addresses, ...options, '--peers', ...peers]);
  });
  onTestFinished(async () => {
    await Promise.all([...nodes.map((node) => node.stop('SIGKILL')), ...proxies.map((proxy) => proxy.close())]);
  });
  const write = (i: number): Promise<void> =>
    until('a write succeeds', async () => (await runInProcess(['set', 'k', 'v', '-e', at(clients, i)])).code === 0);
  const findWinner = (term: number): number => nodes.findIndex(({ out }) => out.includes(`won term ${term} `));
  for (const i of [0, 1, 2]) await write(i);
  await until('the first leader has logged its election', () => findWinner(1) !== -1);
  const leader = findWinner(1);

  at(nodes, leader).child.kill('SIGSTOP');
  for (const proxy of proxies) for (const state of [{ kind: 'dropping' } as const, OPEN]) proxy.setState(state);
  await sleep(400);
  at(nodes, leader).child.kill('SIGCONT');
  for (const i of [0, 1, 2]) await write(i);
  expect(findWinner(2)).toBe(-1);

  await Promise.all([at(nodes, leader).stop('SIGKILL'), at(proxies, leader).close()]);
  await until('another node leads', () => findWinner(2) !== -1);
  await write((leader + 1) % 3);
});

test.each([
  ['server', 'channel'],
  ['server', 'tcp'],
  ['demo', 'tcp'],
  ['library', 'channel'],
] as const)('only a server replaces a crashed thread before the timeout: %s on %s', async (entryPoint, transport) => {
  const cluster = await Cluster.start({ transport, seed: 1, electionMs: ELECTION_MS }, entryPoint);
  onTestFinished(() => cluster.stop());
  await cluster.client().set('k', 'v');
  await awaitConvergence(cluster);
  const leader = await cluster.leader();
  await leader.crash();
  const hasNewLeader = (): boolean => ![0, leader.id].includes(cluster.view().leader);
  await (entryPoint === 'server' ? until('another node leads', hasNewLeader) : sleep(400));
  expect(hasNewLeader()).toBe(entryPoint === 'server');
});
