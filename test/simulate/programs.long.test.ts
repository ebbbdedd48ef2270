/**
 * Tests what typical programs do besides using the store. Each feature of Node.js either works in a simulation or is
 * reported, and so are busy waits and deadlocks.
 */
import { setInterval as ticks, setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { OxideError, getErrorMessage } from '../../src/lib/errors.ts';
import { simulate } from '../../src/simulate.ts';
import { captureError, captureFailure, simulateWithManualTimeout } from './failure.ts';

test('process.exit() ends only the simulated process that calls it, which starts again if `restarts` is set', async () => {
  const starts: string[] = [];
  const server = async ({ name }: { name: string }): Promise<void> => {
    starts.push(name);
    if (starts.filter((each) => each === name).length < 3) process.exit(1);
    await sleep(10);
  };
  await simulate({ seeds: 1, faults: false }, async ({ spawn }) => {
    starts.length = 0;
    await spawn('anna', server, { restarts: true }).done;
    await spawn('ben', () => process.exit()).done;
  });
  expect(starts).toEqual(['anna', 'anna', 'anna']);
  const error = await captureFailure({ seeds: 1 }, ({ spawn }) => spawn('anna', () => process.exit(3)).done);
  expect(error.message).toMatch(/^anna exits with code 3/);
});

test('`vi.waitFor()` and `expect.poll()` wait in virtual time', async () => {
  await simulate({ seeds: 3 }, async ({ spawn, client }) => {
    spawn('anna', async ({ client: ownClient }) => {
      await sleep(3000);
      await ownClient.set('x', '1');
    });
    await vi.waitFor(async () => expect(await client.getText('x')).toBe('1'), { timeout: 60_000 });
    await expect.poll(() => client.getText('x'), { timeout: 60_000 }).toBe('1');
  });
});

test('all clocks agree, and work between the ticks of an interval does not delay the next tick', async () => {
  await simulate({ seeds: 1 }, async () => {
    const today = new Intl.DateTimeFormat('en-CA', { timeZone: 'UTC' }).format();
    expect(today).toBe(new Date().toISOString().slice(0, 10));
    expect(Math.abs(performance.timeOrigin + performance.now() - Date.now())).toBeLessThan(2);
    expect(process.uptime()).toBeCloseTo(performance.now() / 1000);
    const startMs = performance.now();
    let count = 0;
    for await (const value of ticks(100, 'tick')) {
      expect(value).toBe('tick');
      await sleep(50);
      if ((count += 1) === 10) break;
    }
    expect(performance.now() - startMs).toBeCloseTo(1050, 0);
    const controller = new AbortController();
    const abortedLoop = (async () => {
      for await (const _ of ticks(100, undefined, { signal: controller.signal })) controller.abort();
    })();
    await expect(abortedLoop).rejects.toThrow('aborted');
  });
});

test('`process` event listeners that a simulated process adds are removed after the simulation', async () => {
  const count = process.listenerCount('SIGTERM');
  await simulate(
    { seeds: 5 },
    ({ spawn, client }) => spawn('anna', () => void process.once('SIGTERM', () => void client.close())).done,
  );
  expect(process.listenerCount('SIGTERM')).toBe(count);
});

test('an error that occurs only in the first runs is still reported', async () => {
  let runs = 0;
  const error = await captureFailure({ seeds: 3 }, () => {
    if ((runs += 1) < 5) throw new Error('The cache is cold');
  });
  expect(error.message).toMatch(/^The cache is cold\n\nSeed 1 is not deterministic/);
});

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
