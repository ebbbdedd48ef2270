/** Tests that the recipes in the guides work with several processes that are frozen, crashed and isolated. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { OxideError, connect } from '../../src/client.ts';
import { type ProcessContext, type Simulation, simulate } from '../../src/simulate.ts';
import { findCodeBlocks, compileExample } from '../support/readme.ts';

const [runLeaderRecipe, runConfigRecipe, runCronRecipe] = ['lead', 'config', 'cron'].map((marker) => {
  const program = compileExample(findCodeBlocks(marker).join(''));
  return (globals: object): unknown => program({ connect, sleep, console, ...globals });
});

async function checkLeaderRecipe({ spawn, client, settle }: Simulation): Promise<void> {
  for (const name of ['anna', 'ben', 'cleo']) spawn(name, () => runLeaderRecipe?.({}), { restarts: true });
  await sleep(20_000);
  await settle();
  // This leaves time for a lost lock to expire, and for a second leader change.
  await sleep(15_000);
  const lastSeen = await client.getText('last seen');
  await sleep(2000);
  expect(await client.getText('last seen')).not.toBe(lastSeen);
}

async function checkConfigRecipe({ spawn, client, settle }: Simulation): Promise<void> {
  const lastLineByServer = new Map<string, string>();
  const server = ({ name }: ProcessContext): unknown =>
    runConfigRecipe?.({ console: { log: (line: string) => void lastLineByServer.set(name, line) } });
  for (const name of ['anna', 'ben']) spawn(name, server, { restarts: true });
  for (const color of ['green', 'blue', 'red']) {
    await sleep(3000);
    await client.set('config', JSON.stringify({ color }));
  }
  await settle();
  await sleep(15_000);
  expect([...lastLineByServer.values()]).toEqual(['The color is red', 'The color is red']);
}

async function checkCronRecipe({ spawn }: Simulation): Promise<void> {
  const executedSlots: number[] = [];
  // As with node-cron, all servers call `shouldRun()` at the scheduled time, and a server runs the job if the result is
  // true.
  const server = (): unknown => {
    let shouldRun: (key: string, ttlMs: number) => Promise<boolean>;
    const cron = {
      setRunCoordinator: (coordinator: { readonly shouldRun: typeof shouldRun }) => void ({ shouldRun } = coordinator),
      schedule: async () => {
        for (;;) {
          await sleep(2000 - (performance.now() % 2000));
          const timeSlot = Math.floor(performance.now() / 2000);
          try {
            if (await shouldRun(`backup/${timeSlot}`, 60_000)) executedSlots.push(timeSlot);
          } catch (error) {
            if (!(error instanceof OxideError)) throw error;
          }
        }
      },
    };
    return runCronRecipe?.({ cron });
  };
  for (const name of ['anna', 'ben', 'cleo']) spawn(name, server, { restarts: true });
  await sleep(20_000);
  expect(new Set(executedSlots).size).toBe(executedSlots.length);
  expect(executedSlots.length).toBeGreaterThan(0);
}

/** Buys apples one by one, as in the guide, until none are left. */
async function buyApples({ name, client }: ProcessContext): Promise<void> {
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

async function checkOrderRecipe({ spawn, client, settle }: Simulation): Promise<void> {
  await client.set('stock/apples', '8');
  await Promise.all(['anna', 'ben'].map((name) => spawn(name, buyApples).done));
  await settle();
  expect(await client.getText('stock/apples')).toBe('0');
  expect(await client.scan('orders/')).toHaveLength(8);
}

test.each([
  ['some server leads after all faults have ended', checkLeaderRecipe],
  ['every server learns the last configuration', checkConfigRecipe],
  ['each scheduled run of a job happens at most once', checkCronRecipe],
  ['the number of orders equals the initial stock', checkOrderRecipe],
])('%s', async (_, scenario) => {
  await simulate({ seeds: 7 }, scenario);
});
