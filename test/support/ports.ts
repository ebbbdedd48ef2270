/** Allocates ports for the processes and clusters that tests start. */

import { type Server, createServer } from 'node:net';

const FIRST_PORT = 12_000;
const PORTS_PER_BLOCK = 16;
/**
 * Each Vitest worker has its own blocks of ports. While a node of one test is down, its port is free and its peers
 * still dial it, so a node of another test must not listen there.
 */
const WORKER_COUNT = 8;
const BLOCKS_PER_WORKER = 125;
let claimedWorker: Promise<number> | undefined;
/** The block that was allocated last. Blocks are used in rotation, so that a port is not reused soon. */
let lastBlock = Math.floor(Math.random() * BLOCKS_PER_WORKER);

/** Returns the first of `count` consecutive free ports, below the range of ephemeral ports. */
export async function findFreePorts(count: number): Promise<number> {
  claimedWorker ??= claimWorker();
  const worker = await claimedWorker;

  for (let attempt = 0; attempt < 100; attempt++) {
    lastBlock = (lastBlock + 1) % BLOCKS_PER_WORKER;
    const firstPort = FIRST_PORT + (lastBlock * WORKER_COUNT + worker) * PORTS_PER_BLOCK;
    const ports = Array.from({ length: count }, (_, i) => firstPort + i);
    const availability = await Promise.all(ports.map(isFree));
    if (availability.every(Boolean)) return firstPort;
  }
  throw new Error(`Cannot find ${count} consecutive free ports`);
}

/**
 * Returns a number that no other process has, by listening on a port of that number until this process ends.
 * `VITEST_POOL_ID` would not do: after a group of files has run alone, Vitest may give two workers the same id.
 */
async function claimWorker(): Promise<number> {
  for (let worker = 0; worker < WORKER_COUNT; worker++) {
    const server = await tryListen(FIRST_PORT - WORKER_COUNT + worker);
    if (server === undefined) continue;
    server.unref();
    return worker;
  }
  // Several runs at once may have more processes than there are numbers, and then have to share their blocks.
  return process.pid % WORKER_COUNT;
}

async function isFree(port: number): Promise<boolean> {
  const server = await tryListen(port);
  if (server === undefined) return false;
  await new Promise((resolve) => server.close(resolve));
  return true;
}

function tryListen(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.on('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}
