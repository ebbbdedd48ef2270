/** Runs random greedy clients of every protocol against a real cluster. The seed determines their sequence. */

import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Cluster } from '../../src/index.ts';
import { Random } from '../../src/lib/random.ts';
import { getValueAtPath } from '../../src/lib/validate.ts';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { pick } from '../support/kv-generators.ts';
import { findFreePorts } from '../support/ports.ts';
import { SEED } from '../support/seed.ts';
import {
  GREEDY_CLIENTS,
  LARGE_KEY_VALUES,
  expectSteadyReadersToFinish,
  expectToBeServed,
  startGreedyClient,
} from './greedy-clients.ts';
import { sendAndReadLines } from './raw-connection.ts';

const DURATION_MS = process.env['EVERYTHING'] === '1' ? 60_000 : 20_000;
const CLIENTS_MAX = 24;
/**
 * How far the resident memory may grow beyond the server's memory budget. The excess consists of uncollected garbage,
 * and of the results that each of the three replicas caches to deduplicate retried writes.
 */
const OVERHEAD_BYTES = 768 * 1_048_576;

test('greedy clients cost bounded memory, cause no election, and starve neither fast nor slow readers', async () => {
  const basePort = await findFreePorts(3);
  await using cluster = await Cluster.start({
    nodes: 3,
    seed: SEED,
    electionMs: 1000,
    clientPorts: { basePort, strict: true },
  });
  const port = basePort + (await cluster.leader()).id - 1;
  for (const [key, value] of LARGE_KEY_VALUES) {
    expect(await sendAndReadLines(port, `${JSON.stringify({ Set: { key, value } })}\n`)).toEqual([
      expect.stringContaining('"ok"'),
    ]);
  }
  const readTerm = async (): Promise<unknown> => {
    const [line = ''] = await sendAndReadLines(port, '"Status"\n');
    return getValueAtPath(getValueAtPath(getValueAtPath(JSON.parse(line), 'data'), 'raft'), 'term');
  };
  const term = await readTerm();
  expect(term).toBeGreaterThan(0);

  const random = new Random(SEED);
  const sockets: Socket[] = [];
  const baselineBytes = process.memoryUsage.rss();
  let maxGrowthBytes = 0;
  const attackTimer = setInterval(() => {
    maxGrowthBytes = Math.max(maxGrowthBytes, process.memoryUsage.rss() - baselineBytes);
    const [, bytes] = pick(random, GREEDY_CLIENTS);
    sockets.push(startGreedyClient(port, bytes));
    if (sockets.length > CLIENTS_MAX) sockets.shift()?.destroy();
  }, 300);
  const endMs = performance.now() + DURATION_MS;
  // The greedy clients go on until the slow readers have finished, too.
  const repeatUntilEnd = async (expectSuccess: (port: number) => Promise<void>): Promise<void> => {
    while (performance.now() < endMs) {
      await expectSuccess(port);
      await sleep(100);
    }
  };
  try {
    await Promise.all([expectToBeServed, expectSteadyReadersToFinish].map(repeatUntilEnd));
  } catch (error) {
    throw new Error(`A well-behaved client was not served with seed ${SEED}`, { cause: error });
  } finally {
    clearInterval(attackTimer);
    for (const socket of sockets) socket.destroy();
  }
  expect(sockets, 'the greedy clients').not.toEqual([]);
  expect(maxGrowthBytes, `seed ${SEED}`).toBeLessThan(SERVER_LIMITS.memoryBudgetBytes + OVERHEAD_BYTES);
  expect(await readTerm(), `seed ${SEED}`).toBe(term);
});
