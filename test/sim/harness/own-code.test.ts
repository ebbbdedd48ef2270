/** Tests that the client keeps its guarantees when its processes are paused, killed and cut off, and when nodes fail. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { OxideError } from '../../../src/client.ts';
import { type ProcessContext, type Simulation, simulate } from '../../../src/simulate.ts';
import { scaleIterations } from '../../support/iterations.ts';

const LOOK_MS = 100;

/** Acquires the leader lock repeatedly. `newest` is the token of the latest holder. */
async function lead({ client }: ProcessContext, all: { newest: number }): Promise<never> {
  const work = async (signal: AbortSignal, token: number): Promise<void> => {
    all.newest = token;
    for (let lastMs = performance.now(); !signal.aborted; lastMs = performance.now()) {
      await sleep(LOOK_MS);
      // Right after its own pause, a process may find that it has been superseded.
      const hasStood = performance.now() - lastMs > 2 * LOOK_MS;
      if (!signal.aborted && all.newest > token && !hasStood)
        throw new Error(`Another has the lock ${all.newest}, and the holder of ${token} was not told`);
    }
  };
  for (;;) {
    try {
      await client.lock('leader', work, { ttlMs: 3000 });
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
    }
    await sleep(500);
  }
}

async function leaders({ spawn }: Simulation): Promise<void> {
  const all = { newest: 0 };
  for (const name of ['anna', 'ben']) spawn(name, (context) => lead(context, all), { restarts: true });
  await sleep(15_000);
}

async function addFive({ client }: ProcessContext): Promise<void> {
  for (let i = 0; i < 5; i++) {
    await client.increment('sum');
    await sleep(500 * Math.random());
  }
}

async function sums({ spawn, client, settle }: Simulation): Promise<void> {
  const seen: number[] = [];
  const reader = spawn('reader', async ({ client: own }) => {
    for await (const { value } of own.watch('sum', { after: 0 })) {
      seen.push(Number(value));
      if (seen.at(-1) === 10) return;
    }
  });
  await Promise.all([spawn('anna', addFive).done, spawn('ben', addFive).done]);
  await settle();
  expect(await client.getText('sum')).toBe('10');
  await reader.done;
  // The watch may have started late, with the sum at that time.
  const [first = 0] = seen;
  expect(seen).toEqual(Array.from({ length: 11 - first }, (_, i) => first + i));
}

test('the signal of a lock is aborted before another process acquires the lock', async () => {
  await simulate({ seeds: scaleIterations(150) }, leaders);
});

test('a watch delivers each change once and in order, and transactions lose no update', async () => {
  await simulate({ seeds: scaleIterations(300) }, sums);
});
