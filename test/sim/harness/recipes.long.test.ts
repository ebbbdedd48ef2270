/** Tests that the recipes in the guides work with several processes that are paused, killed and cut off. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { OxideError, connect } from '../../../src/client.ts';
import { type ProcessContext, type Simulation, simulate } from '../../../src/simulate.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { findBlocks, compileExample } from '../../support/readme.ts';

const [lead, configure, schedule] = ['lead', 'config', 'cron'].map((mark) => {
  const program = compileExample(findBlocks(mark).join(''));
  return (given: object): unknown => program({ connect, sleep, console, ...given });
});

async function leaders({ spawn, client, settle }: Simulation): Promise<void> {
  for (const name of ['anna', 'ben', 'cleo']) spawn(name, () => lead?.({}), { restarts: true });
  await sleep(20_000);
  await settle();
  // This leaves time for a lost lock to expire, and for a second leader change.
  await sleep(15_000);
  const seen = await client.getText('last seen');
  await sleep(2000);
  expect(await client.getText('last seen')).not.toBe(seen);
}

async function configurations({ spawn, client, settle }: Simulation): Promise<void> {
  const shown = new Map<string, string>();
  const server = ({ name }: ProcessContext): unknown =>
    configure?.({ console: { log: (line: string) => void shown.set(name, line) } });
  for (const name of ['anna', 'ben']) spawn(name, server, { restarts: true });
  for (const color of ['green', 'blue', 'red']) {
    await sleep(3000);
    await client.set('config', JSON.stringify({ color }));
  }
  await settle();
  await sleep(15_000);
  expect([...shown.values()]).toEqual(['The color is red', 'The color is red']);
}

async function jobs({ spawn }: Simulation): Promise<void> {
  const runs: number[] = [];
  // As with node-cron, all servers try at the same time, and those that get permission run the job.
  const server = (): unknown => {
    let shouldRun: (key: string, ttlMs: number) => Promise<boolean>;
    const cron = {
      setRunCoordinator: (coordinator: { readonly shouldRun: typeof shouldRun }) =>
        void ({ shouldRun } = coordinator),
      schedule: async () => {
        for (;;) {
          await sleep(2000 - (performance.now() % 2000));
          const due = Math.floor(performance.now() / 2000);
          try {
            if (await shouldRun(`backup/${due}`, 60_000)) runs.push(due);
          } catch (error) {
            if (!(error instanceof OxideError)) throw error;
          }
        }
      },
    };
    return schedule?.({ cron });
  };
  for (const name of ['anna', 'ben', 'cleo']) spawn(name, server, { restarts: true });
  await sleep(20_000);
  expect(new Set(runs).size).toBe(runs.length);
  expect(runs.length).toBeGreaterThan(0);
}

/** Buys apples one by one, as in README.md, until none are left. */
async function buy({ name, client }: ProcessContext): Promise<void> {
  for (let i = 1; i <= 5; i++) {
    await sleep(500 * Math.random());
    await client.transaction(async (tx) => {
      const apples = Number(await tx.getText('stock/apples'));
      if (apples === 0) return;
      tx.set('stock/apples', String(apples - 1));
      tx.set(`orders/${name}/${i}`, '1 apple');
    });
  }
}

async function orders({ spawn, client, settle }: Simulation): Promise<void> {
  await client.set('stock/apples', '8');
  await Promise.all(['anna', 'ben'].map((name) => spawn(name, buy).done));
  await settle();
  expect(await client.getText('stock/apples')).toBe('0');
  expect(await client.scan('orders/')).toHaveLength(8);
}

test.each([
  ['somebody leads, whatever happens', leaders],
  ['every server learns the last configuration', configurations],
  ['each run of a job happens once', jobs],
  ['what is sold is as much as there was', orders],
])('%s', async (_, story) => {
  await simulate({ seeds: scaleIterations(150) }, story);
});
