/** Allocates ports for the processes and clusters that tests start. */
import { createServer } from 'node:net';

const PORTS_PER_BLOCK = 16;
/**
 * Each Vitest worker has its own blocks of ports. While a node of one test is down, its port is free and its peers
 * still dial it, so a node of another test must not listen there.
 */
const WORKER_COUNT = 8;
const BLOCKS_PER_WORKER = 125;
const worker = Number(process.env['VITEST_POOL_ID'] ?? 0) % WORKER_COUNT;
/** The block that was allocated last. Blocks are used in rotation, so that a port is not reused soon. */
let lastBlock = Math.floor(Math.random() * BLOCKS_PER_WORKER);

/** Returns the first of `count` consecutive free ports, below the range of ephemeral ports. */
export async function findFreePorts(count: number): Promise<number> {
  for (let attempt = 0; attempt < 100; attempt++) {
    lastBlock = (lastBlock + 1) % BLOCKS_PER_WORKER;
    const firstPort = 12_000 + (lastBlock * WORKER_COUNT + worker) * PORTS_PER_BLOCK;
    const ports = Array.from({ length: count }, (_, i) => firstPort + i);
    const availability = await Promise.all(ports.map(isFree));
    if (availability.every(Boolean)) return firstPort;
  }
  throw new Error(`Cannot find ${count} consecutive free ports`);
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.on('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}
