/** Chains random calls of a cluster, and checks that each keeps its promise, so that the next one is safe. */

import { Socket } from 'node:dgram';
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Worker } from 'node:worker_threads';
import { expect, onTestFailed, onTestFinished, test, vi } from 'vitest';
import { Random } from '../../src/lib/random.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { awaitInVirtualTime } from '../client/cluster/virtual-fixture.ts';
import { scaleIterations } from '../support/iterations.ts';
import { findFreePorts } from '../support/ports.ts';
import { listSeeds } from '../support/seed.ts';
import { CallChain } from './call-chain.ts';
import { startCluster } from './support.ts';

const TESTS_PER_CLUSTER = 4;
/** Each call may add a node, which takes the next port. */
const PORT_COUNT = 32;

/** Returns a function that counts the threads and the reserved ports that were opened since, and are still there. */
function trackResources(): () => { threads: number; ports: number } {
  const workers: Worker[] = [];
  const onWorker = (worker: Worker): void => void workers.push(worker);
  process.on('worker', onWorker);
  const bind = vi.spyOn(Socket.prototype, 'bind');
  const close = vi.spyOn(Socket.prototype, 'close');
  onTestFinished(() => {
    process.off('worker', onWorker);
    bind.mockRestore();
    close.mockRestore();
  });

  // The ports of a node end with its thread. The supervisor reserves them beforehand with UDP sockets.
  return () => ({
    threads: workers.filter(({ threadId }) => threadId !== -1).length,
    ports: bind.mock.contexts.filter((socket) => !close.mock.contexts.includes(socket)).length,
  });
}

test.for(listSeeds(scaleIterations(130)))('a real cluster keeps its promises, run %$', async (seed) => {
  // Any eight seeds in a row have all combinations. The ports are fixed, because the system may give one that it has
  // chosen to another socket while its node is down.
  const options = {
    seed,
    transport: seed % 2 === 0 ? 'channel' : 'tcp',
    autoRestart: seed % 4 < 2,
    clientPorts: seed % 8 >= 4 && { basePort: await findFreePorts(PORT_COUNT) },
  } as const;
  const countResources = trackResources();
  const cluster = await startCluster(options);
  const random = new Random(seed);
  const chain = new CallChain(cluster, random);
  onTestFailed(() => void process.stderr.write(`${JSON.stringify(options)}\n${chain.describe()}\n`));

  for (let i = 0; i < TESTS_PER_CLUSTER; i++) await chain.runTest();

  // The stop meets a new node just before its start, during it, or while it is being added.
  if (random.chance(0.5)) await chain.startRandomCalls();
  void chain.startCall('add a voter &', () => cluster.addNode());
  if (random.chance(0.3)) void chain.startCall('reset &', () => cluster.reset());
  if (random.chance(0.5)) await sleep(random.int(0, 200));
  for (let left = random.int(2, 6); left > 0; left--) await Promise.resolve();
  await cluster.stop();

  const listRemains = (): object => ({ ...countResources(), hasFolder: existsSync(cluster.dataDir) });
  const nothing = { threads: 0, ports: 0, hasFolder: false };
  expect(listRemains(), 'when stop() has resolved').toEqual(nothing);
  await chain.awaitCalls();
  expect(listRemains(), 'when all calls have settled').toEqual(nothing);
});

test.for(listSeeds(scaleIterations(500)))('a simulated cluster keeps its promises, run %$', async (seed) => {
  const cluster = await VirtualCluster.start({ nodes: 3, seed });
  onTestFinished(() => cluster.stop());
  const chain = new CallChain(cluster, new Random(seed));
  onTestFailed(() => void process.stderr.write(`Seed ${seed}\n${chain.describe()}\n`));

  for (let i = 0; i < TESTS_PER_CLUSTER; i++) await awaitInVirtualTime([cluster], chain.runTest());
});
