/** Tests that the client keeps its guarantees when its process is frozen, crashed or isolated, and when nodes fail. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { OxideError } from '../../../src/client.ts';
import { type ProcessContext, type Simulation, simulate } from '../../../src/simulate.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { LONG } from '../../support/long.ts';

const POLL_MS = 100;

/** Acquires the leader lock repeatedly. Throws if another process gets the lock before this process's abort signal has fired. */
async function competeForLock({ client }: ProcessContext, shared: { latestToken: number }): Promise<never> {
  const work = async (signal: AbortSignal, token: number): Promise<void> => {
    shared.latestToken = token;
    for (let lastMs = performance.now(); !signal.aborted; lastMs = performance.now()) {
      await sleep(POLL_MS);
      // A process that was frozen may have lost the lock before its signal could fire, so the check is skipped right after a
      // freeze.
      const wasFrozen = performance.now() - lastMs > 2 * POLL_MS;
      if (!signal.aborted && shared.latestToken > token && !wasFrozen)
        throw new Error(`The lock has token ${shared.latestToken}, but the signal of ${token} was not aborted`);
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

async function runLockCompetition({ spawn }: Simulation): Promise<void> {
  const shared = { latestToken: 0 };
  for (const name of ['anna', 'ben']) spawn(name, (context) => competeForLock(context, shared), { restarts: true });
  await sleep(15_000);
}

async function incrementFiveTimes({ client }: ProcessContext): Promise<void> {
  for (let i = 0; i < 5; i++) {
    await client.increment('sum');
    await sleep(500 * Math.random());
  }
}

async function runWatchedCounter({ spawn, client, settle }: Simulation): Promise<void> {
  const watchedSums: number[] = [];
  const reader = spawn('reader', async ({ client: ownClient }) => {
    for await (const { value } of ownClient.watch('sum', { after: 0 })) {
      watchedSums.push(Number(value));
      if (watchedSums.at(-1) === 10) return;
    }
  });
  await Promise.all([spawn('anna', incrementFiveTimes).done, spawn('ben', incrementFiveTimes).done]);
  await settle();
  expect(await client.getText('sum')).toBe('10');
  await reader.done;
  // The watch may have started late. Its first value is then the sum at that time, which may be greater than 1.
  const [first = 0] = watchedSums;
  expect(watchedSums).toEqual(Array.from({ length: 11 - first }, (_, i) => first + i));
}

test('the signal of a lock is aborted before another process acquires the lock', LONG, async () => {
  await simulate({ seeds: scaleIterations(150) }, runLockCompetition);
});

test('a watch delivers each change once and in order, and no concurrent increment is lost', async () => {
  await simulate({ seeds: scaleIterations(300) }, runWatchedCounter);
});
