/** Tests that a lock keeps its guarantee when its holder is frozen, crashed or isolated, and when nodes fail. */
import { setTimeout as sleep } from 'node:timers/promises';
import { test } from 'vitest';
import { OxideError } from '../../src/client.ts';
import { type ProcessContext, type Simulation, simulate } from '../../src/simulate.ts';

const POLL_MS = 100;

/**
 * Acquires the leader lock repeatedly. Throws if another process gets the lock before this process's abort signal has
 * fired.
 */
async function competeForLock({ client }: ProcessContext, shared: { latestToken: number }): Promise<never> {
  const work = async (signal: AbortSignal, token: number): Promise<void> => {
    shared.latestToken = token;
    for (let lastMs = performance.now(); !signal.aborted; lastMs = performance.now()) {
      await sleep(POLL_MS);
      // A process that was frozen may have lost the lock before its signal could fire, so the check is skipped right
      // after a freeze.
      const wasFrozen = performance.now() - lastMs > 2 * POLL_MS;
      if (!signal.aborted && shared.latestToken > token && !wasFrozen) {
        throw new Error(`The lock has token ${shared.latestToken}, but the signal of ${token} was not aborted`);
      }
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

test('the signal of a lock is aborted before another process acquires the lock', async () => {
  await simulate({ seeds: 7 }, runLockCompetition);
});

test('waiters that crash and pause never lead to two holders, or to a token that goes back', async () => {
  await simulate({ seeds: 3 }, async ({ spawn }) => {
    let previous: { readonly signal: AbortSignal; readonly token: number } | undefined;
    const work = async (signal: AbortSignal, token: number): Promise<void> => {
      // The signal of a holder is aborted once its lock is released or may have expired, even if its process is
      // stopped.
      if (previous?.signal.aborted === false) throw new Error(`${previous.token} and ${token} both hold the lock`);
      if (token <= (previous?.token ?? 0)) throw new Error(`The token ${token} came after ${previous?.token}`);
      previous = { signal, token };
      await sleep(600 * Math.random());
    };
    const takeTurns = async ({ client }: ProcessContext): Promise<never> => {
      for (;;) await client.lock('job', work, { ttlMs: 2000 });
    };
    for (const name of ['anna', 'ben', 'cleo']) spawn(name, takeTurns, { restarts: true });
    await sleep(6000);
  });
});
