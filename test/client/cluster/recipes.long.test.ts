/** Tests that the recipes in the guides work while their processes and the nodes fail. */

import { test } from 'vitest';
import { OxideError, ignoreExpectedError } from '../../../src/lib/errors.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { compileExample, findCodeBlocks } from '../../support/readme.ts';
import { listSeeds } from '../../support/seed.ts';
import { type FaultRun, PROCESS_NAMES, SEARCH, searchFaults } from './fault-search.ts';
import type { VirtualProcess } from './virtual-process.ts';

/** Runs the code block with this tag in a process. */
async function runRecipe(tag: string, process: VirtualProcess, globals: object): Promise<void> {
  const program = compileExample(findCodeBlocks(tag).join(''));
  await program({ connect: async () => process.client, sleep: (ms: number) => process.sleep(ms), ...globals });
}

/** Some server leads after all faults have ended. */
async function checkLeaderRecipe(run: FaultRun): Promise<void> {
  const console = { log: () => run.count('a server leads'), error: () => run.count('a write of the leader fails') };
  run.spawn((process) => runRecipe('lead', process, { console }));
  await run.until(() => !run.hasFaults);

  // The first write could be one that a fault has delayed.
  for (let i = 0; i < 2; i++) {
    const { revision } = await run.client.read('last seen');
    await run.until(async () => (await run.client.read('last seen')).modRevision > revision);
  }
}

/** Every server learns the last configuration. */
async function checkConfigRecipe(run: FaultRun): Promise<void> {
  const lastLines = new Map<string, string>();
  run.spawn(async (process, name) => {
    const console = { log: (line: string) => lastLines.set(name, line), error: () => undefined };
    // The recipe fails if it cannot read the present value. Its server is then started again.
    for (;;) await runRecipe('config', process, { console, OxideError }).catch(ignoreExpectedError);
  });

  let color = '';
  for (let shade = 0; run.hasFaults; shade++) {
    color = `grey ${shade}`;
    await run.client.set('config/color', color);
    await run.sleep(1000);
  }
  const lastLine = JSON.stringify({ 'config/color': color });
  await run.until(() => PROCESS_NAMES.every((name) => lastLines.get(name) === lastLine));
}

type Coordinator = { readonly shouldRun: (key: string, ttlMs: number) => Promise<boolean> };

/** Each scheduled run of a job happens at most once. */
async function checkCronRecipe(run: FaultRun): Promise<void> {
  const intervalMs = 1000;
  const executedSlots = new Set<number>();

  await run.spawnAndJoin(async (process) => {
    let coordinator: Coordinator | undefined;
    const cron = { setRunCoordinator: (given: Coordinator) => (coordinator = given), schedule: () => undefined };
    await runRecipe('cron', process, { cron });

    // As with node-cron, every server asks its coordinator at the scheduled time, and runs the job if it may.
    while (run.hasFaults) {
      const slot = Math.floor(process.nowMs() / intervalMs) + 1;
      await process.sleep(slot * intervalMs - process.nowMs() + 1);
      const shouldRun = await coordinator?.shouldRun(`backup/${slot}`, 60_000).catch(ignoreExpectedError);
      if (shouldRun === false) run.count('a server skips the job');
      if (shouldRun !== true) continue;

      run.count('the job runs');
      run.check(!executedSlots.has(slot), `The job ran twice in slot ${slot}`);
      executedSlots.add(slot);
    }
  });
}

/** Each order takes one apple from the stock. The transaction is that of the guide, with a new key for each order. */
async function checkOrderRecipe(run: FaultRun): Promise<void> {
  const initialStock = 1000;
  let orderCount = 0;
  await run.client.set('stock/apples', String(initialStock));

  await run.spawnAndJoin(async (process) => {
    while (run.hasFaults) {
      const orderKey = `orders/${orderCount++}`;
      const order = process.client.transaction(async (tx) => {
        const apples = Number(await tx.getText('stock/apples'));
        tx.set('stock/apples', String(apples - 1));
        tx.set(orderKey, '1 apple');
      });
      await order.then(() => run.count('an order is placed'), ignoreExpectedError);
      await process.sleep(run.random.int(1, 1000));
    }
  });

  const total = await run.client.transaction(
    async (tx) => Number(await tx.getText('stock/apples')) + (await tx.scan('orders/')).length,
  );
  run.check(total === initialStock, `The stock and the orders add up to ${total}, not ${initialStock}`);
}

/** An order that is repeated after `unknown` takes one apple. Its keys get a prefix, apart from those above. */
async function checkRetryRecipe(run: FaultRun): Promise<void> {
  const program = compileExample(
    findCodeBlocks('retry')
      .join('')
      .replaceAll(/(?:stock|orders)\//g, 'retried/$&'),
  );
  const initialStock = 1000;
  const placedIds: number[] = [];
  let orderCount = 0;
  await run.client.set('retried/stock/apples', String(initialStock));

  await run.spawnAndJoin(async (process) => {
    const console = { error: (text: string) => text.includes('may not have') && run.count('an order is unknown') };
    const globals = { client: process.client, sleep: (ms: number) => process.sleep(ms), console, OxideError };
    while (run.hasFaults) {
      const id = orderCount++;
      await program({ ...globals, crypto: { randomUUID: () => id } });
      placedIds.push(id);
      await process.sleep(run.random.int(1, 1000));
    }
  });

  const [stock, orders] = await run.client.transaction((tx) =>
    Promise.all([tx.getText('retried/stock/apples'), tx.scan('retried/orders/')]),
  );
  run.check(Number(stock) + orders.length === initialStock, `${orders.length} orders have left a stock of ${stock}`);
  const keys = new Set(orders.map(({ key }) => String(key)));
  for (const id of placedIds) run.check(keys.has(`retried/orders/${id}`), `Order ${id} is missing`);
}

test('the recipes for a leader, a configuration, a scheduled job and orders work under random faults', SEARCH, () =>
  searchFaults(
    listSeeds(scaleIterations(69)),
    [checkLeaderRecipe, checkConfigRecipe, checkCronRecipe, checkOrderRecipe, checkRetryRecipe],
    ['a server leads', 'the job runs', 'a server skips the job', 'an order is placed', 'an order is unknown'],
  ),
);
