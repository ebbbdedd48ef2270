/** Allocates ports for the processes and clusters that tests start. */
import { createServer } from 'node:net';

const BLOCK_PORTS = 16;
/**
 * Each Vitest worker has its own blocks of ports. While a node of one test is down, its port is free and its peers still dial it,
 * so a node of another test must not listen there.
 */
const WORKERS = 8;
const BLOCKS = 125;
const worker = Number(process.env['VITEST_POOL_ID'] ?? 0) % WORKERS;
/** The block that was allocated last. This process will not reuse it soon. */
let block = Math.floor(Math.random() * BLOCKS);

/** Returns the first of `count` consecutive free ports, below the range of ephemeral ports. */
export async function findFreePorts(count: number): Promise<number> {
  for (let attempt = 0; attempt < 100; attempt++) {
    block = (block + 1) % BLOCKS;
    const first = 12_000 + (block * WORKERS + worker) * BLOCK_PORTS;
    const ports = Array.from({ length: count }, (_, i) => first + i);
    const free = await Promise.all(ports.map(isFree));
    if (free.every(Boolean)) return first;
  }
  throw new Error(`No ${count} free ports`);
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.on('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}
