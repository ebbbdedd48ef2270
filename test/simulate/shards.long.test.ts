/** Tests two-phase commit between simulated clusters with transfers of money, whose total must not change. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { OxideError, connect } from '../../src/client.ts';
import { type Simulation, simulate } from '../../src/simulate.ts';

/** The `+` separates two clusters, each of which stores some of the keys. */
const ENDPOINTS = 'a:9001+b:9001';
const ACCOUNTS = ['ann', 'bob', 'cleo', 'dora'];

/** Repeatedly transfers 1 from one account to the next. */
async function runTransfers(): Promise<void> {
  const client = await connect(ENDPOINTS);
  for (let i = 0; i < 6; i++) {
    const [from = '', to = ''] = [ACCOUNTS[i % 4], ACCOUNTS[(i + 1) % 4]];
    try {
      await client.transaction(async (tx) => {
        tx.set(from, String(Number(await tx.getText(from)) - 1));
        tx.set(to, String(Number(await tx.getText(to)) + 1));
      });
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
    }
    await sleep(300 * Math.random());
  }
}

async function checkTotalBalance({ spawn, settle }: Simulation): Promise<void> {
  const client = await connect(ENDPOINTS);
  const readTotal = (): Promise<number> =>
    client.transaction(async (tx) => {
      const balances = await Promise.all(ACCOUNTS.map((name) => tx.getText(name)));
      return balances.reduce((total, each) => total + Number(each), 0);
    });
  await client.transaction((tx) => ACCOUNTS.forEach((name) => tx.set(name, '10')));
  const senders = ['anna', 'ben'].map((name) => spawn(name, runTransfers, { restarts: true }));
  expect(await readTotal()).toBe(40);
  await Promise.all(senders.map(({ done }) => done));
  await settle();
  expect(await readTotal()).toBe(40);
}

test('transfers between clusters preserve the total balance, whichever process dies', async () => {
  await simulate({ seeds: 7 }, checkTotalBalance);
});
