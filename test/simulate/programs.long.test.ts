/** Tests programs that share a service, wait busily or deadlock in a simulation. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { OxideError, getErrorMessage } from '../../src/lib/errors.ts';
import { simulate } from '../../src/simulate.ts';
import { captureError, simulateWithManualTimeout } from './failure.ts';

/** Performs one insert at a time. */
class FakeDatabase {
  rowCount = 0;
  #lastInsertion: Promise<unknown> = Promise.resolve();

  insert(): Promise<void> {
    const insertion = this.#lastInsertion.then(() => sleep(5 * Math.random())).then(() => void (this.rowCount += 1));
    this.#lastInsertion = insertion;
    return insertion;
  }

  async fail(): Promise<never> {
    await sleep(1);
    throw new Error('No');
  }
}

test('an object wrapped in `service()` keeps running when its callers crash, and crashed callers get no results', async () => {
  await simulate({ seeds: 30 }, async ({ spawn, service }) => {
    const database = service(new FakeDatabase());
    // This avoids `expect().rejects`, because Vitest would wait for that promise even if the process was killed.
    const server = async (): Promise<void> => {
      await database.insert();
      const errorMessage = await database.fail().catch(getErrorMessage);
      expect(errorMessage).toBe('No');
    };
    await Promise.all(['anna', 'ben'].map((name) => spawn(name, server, { restarts: true }).done));
    expect(database.rowCount).toBeGreaterThan(1);
  });
  await simulate({ seeds: 1 }, async ({ spawn, service }) => {
    const database = service(new FakeDatabase());
    let hasResult = false;
    const anna = spawn('anna', () => database.insert().then(() => (hasResult = true)));
    await sleep(1);
    anna.crash();
    await sleep(10);
    expect([database.rowCount, hasResult]).toEqual([1, false]);
  });
});

test('code that busy-waits on a clock makes progress', async () => {
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    const nowMs = Date.now();
    while (Date.now() === nowMs);
    const anna = { isReady: false };
    spawn('anna', () => sleep(50).then(() => (anna.isReady = true)));
    while (!anna.isReady) await new Promise((resolve) => void setImmediate(resolve));
  });
});

test('a deadlock is reported with the events that led to it', async () => {
  const lockInOrder = (firstKey: string, secondKey: string) => async (client: { lock: LockFunction }) => {
    for (;;) {
      try {
        await client.lock(firstKey, async () => {
          await sleep(50);
          await client.lock(secondKey, () => sleep(10));
        });
      } catch (error) {
        if (!(error instanceof OxideError)) throw error;
      }
    }
  };
  type LockFunction = (key: string, work: () => Promise<unknown>) => Promise<unknown>;
  const error = await captureError(
    simulateWithManualTimeout({}, async ({ spawn }, endTime) => {
      setTimeout(endTime, 5000);
      const anna = spawn('anna', ({ client }) => lockInOrder('a', 'b')(client));
      const ben = spawn('ben', ({ client }) => lockInOrder('b', 'a')(client));
      await Promise.all([anna.done, ben.done]);
    }),
  );
  expect(error.message).toMatch(/^A run did not finish in time/);
  expect(error.message).toMatch(/anna +locks a/);
});
