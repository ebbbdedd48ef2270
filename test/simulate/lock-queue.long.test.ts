/** Tests the queue of `lock()` and the time that `close()` leaves a callback, in virtual time. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type SimulatedProcess, type Simulation, SimulatedCluster, simulate } from '../../src/simulate.ts';

const ONE_RUN = { seeds: 1, faults: false, nodes: 1 };
const LONG_TTL = { ttlMs: 600_000 };

/** Starts processes that request one lock at intervals of 100 ms. The first holds it for `holdMs`. */
async function spawnContenders(
  { spawn }: Simulation,
  holdMs: number,
): Promise<{ readonly turns: Map<string, number>; readonly ben: SimulatedProcess; readonly done: Promise<void> }> {
  const turns = new Map<string, number>();
  const start = async (name: string): Promise<SimulatedProcess> => {
    const work = (): Promise<void> => {
      turns.set(name, performance.now());
      return sleep(name === 'anna' ? holdMs : 1);
    };
    const contender = spawn(name, ({ client }) => client.lock('job', work, LONG_TTL));
    await sleep(100);
    return contender;
  };
  await start('anna');
  const ben = await start('ben');
  await start('cleo');
  return { turns, ben, done: (await start('dan')).done };
}

test('a lock takes two log entries, and two more for a caller that has to wait', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 1 });
  onTestFinished(() => cluster.stop());
  const client = cluster.client();
  const countEntries = async (callCount: number): Promise<number> => {
    const { index } = await client.write('probe', '');
    await Promise.all(Array.from({ length: callCount }, () => client.lock('job', () => undefined, LONG_TTL)));
    return (await client.write('probe', '')).index - index - 1;
  };
  expect(await countEntries(1)).toBe(2);
  // The leader may add a few checkpoints of the lease clock.
  expect(await countEntries(50)).toBeLessThan(4 * 50 + 10);
});

test('waiters keep their order for much longer than their places live without a renewal', async () => {
  await simulate(ONE_RUN, async (simulation) => {
    const { turns, done } = await spawnContenders(simulation, 40_000);
    const places = await simulation.client.scan('\0');
    await sleep(30_000);
    expect(places).toHaveLength(3);
    expect(await simulation.client.scan('\0')).toEqual(places);
    await done;
    expect([...turns.keys()]).toEqual(['anna', 'ben', 'cleo', 'dan']);
  });
});

test('a dead waiter delays the others by at most 10 s', async () => {
  await simulate(ONE_RUN, async (simulation) => {
    const { turns, ben, done } = await spawnContenders(simulation, 1000);
    ben.crash();
    const crashedAtMs = performance.now();
    await done;
    expect([...turns.keys()]).toEqual(['anna', 'cleo', 'dan']);
    expect(performance.now() - crashedAtMs).toBeLessThan(10_000);
  });
});

test('a waiter whose place has expired during a pause joins again at the end', async () => {
  await simulate(ONE_RUN, async (simulation) => {
    const { turns, ben } = await spawnContenders(simulation, 20_000);
    ben.freeze();
    await sleep(12_000);
    ben.thaw();
    await sleep(1000);
    expect(await simulation.client.scan('\0')).toHaveLength(3);
    await ben.done;
    expect([...turns.keys()]).toEqual(['anna', 'cleo', 'dan', 'ben']);
  });
});

test('deleting the queue admits no second holder, and loses no waiter', async () => {
  await simulate(ONE_RUN, async (simulation) => {
    const { turns } = await spawnContenders(simulation, 5000);
    expect(await simulation.client.clear('\0')).toBe(3);
    await sleep(4000);
    expect([...turns.keys()]).toEqual(['anna']);
    await sleep(2000);
    expect(turns.size).toBe(4);
  });
});

test('a waiter fails if an ordinary key has taken the name of the lock, instead of waiting for its deletion', async () => {
  await simulate(ONE_RUN, async ({ spawn, client }) => {
    const held = client.lock('job', () => sleep(1000));
    await sleep(100);
    let outcome: unknown;
    const ben = spawn('ben', (context) =>
      context.client.lock('job', () => undefined).catch((error: unknown) => (outcome = error)),
    );
    await sleep(100);
    ben.freeze();
    await held;
    await client.set('job', 'data');
    ben.thaw();
    await sleep(1000);
    expect(outcome).toMatchObject({ code: 'bad_request' });
    expect(await client.scan('\0')).toEqual([]);
  });
});

test.each([
  { ttlMs: 9000, workMs: 500, waitMs: 500 },
  { ttlMs: 3000, workMs: 60_000, waitMs: 1000 },
  { ttlMs: 600_000, workMs: 60_000, waitMs: 3300 },
])(
  'close() frees a lock of $ttlMs ms after $waitMs ms if its callback needs $workMs ms',
  async ({ ttlMs, workMs, waitMs }) => {
    await simulate(ONE_RUN, async ({ spawn, client: other }) => {
      spawn('anna', ({ client }) => {
        setTimeout(() => void client.close(), 2000);
        return client.lock('job', (signal) => once(signal, 'abort').then(() => sleep(workMs)), { ttlMs });
      });
      await sleep(2000);
      const closedAtMs = performance.now();
      const delayMs = await other.lock('job', () => performance.now() - closedAtMs);
      expect(delayMs).toBeGreaterThanOrEqual(waitMs);
      expect(delayMs).toBeLessThan(waitMs + 100);
    });
  },
);

test('a waiter removes the places that have no lease, but not those of live waiters', async () => {
  await simulate(ONE_RUN, async (simulation) => {
    const { client } = simulation;
    await client.set('\0queue\0"job"copied', '');
    await client.set('\0queue\0"job"copied too', '');
    const { turns, done } = await spawnContenders(simulation, 1000);
    await sleep(2000);
    expect([...turns.keys()]).toEqual(['anna', 'ben', 'cleo', 'dan']);
    await done;
    expect(await client.scan('\0')).toEqual([]);
  });
});

test('a lock that does not wait overtakes a place without a lease, but not one with a lease', async () => {
  await simulate(ONE_RUN, async ({ client }) => {
    const tryLock = (): Promise<string> => client.lock('job', () => 'ran', { wait: false });
    await client.set('\0queue\0"job"copied', '');
    expect(await tryLock()).toBe('ran');
    await client.set('\0queue\0"job"live', '', { ttlMs: 600_000 });
    await expect(tryLock()).rejects.toMatchObject({ code: 'compare_failed' });
  });
});

test('a waiter notices that the place before it has lost its lease', async () => {
  await simulate(ONE_RUN, async (simulation) => {
    const { turns, ben } = await spawnContenders(simulation, 1000);
    ben.crash();
    const places = await simulation.client.scan('\0');
    for (const { key } of places.toSorted((a, b) => a.created - b.created).slice(0, 1)) {
      await simulation.client.set(key, '');
    }
    await sleep(2000);
    expect([...turns.keys()]).toEqual(['anna', 'cleo', 'dan']);
  });
});

test('a waiter fails if an ordinary key overwrites the lock of a dead holder', async () => {
  await simulate(ONE_RUN, async ({ spawn, client }) => {
    const anna = spawn('anna', (context) => context.client.lock('job', () => sleep(1000)));
    await sleep(100);
    let outcome: unknown;
    client.lock('job', () => undefined).catch((error: unknown) => (outcome = error));
    await sleep(100);
    anna.crash();
    await client.set('job', 'data');
    await sleep(1000);
    expect(outcome).toMatchObject({ code: 'bad_request' });
  });
});
