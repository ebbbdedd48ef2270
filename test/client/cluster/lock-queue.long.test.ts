/** Tests the queue of `lock()` and the time that `close()` leaves a callback, in virtual time. */

import { once } from 'node:events';
import { expect, onTestFinished, test, vi } from 'vitest';
import { SYSTEM_CLOCK, sleepFor } from '../../../src/client/clock.ts';
import { LOCK_QUEUE_PREFIX } from '../../../src/client/sharding/reserved-keys.ts';
import { at } from '../../../src/lib/assert.ts';
import type { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';
import { runInVirtualTime } from './virtual-fixture.ts';
import { VirtualProcess } from './virtual-process.ts';

const LONG_TTL = { ttlMs: 600_000 };
/** The places in the queue of the lock `job` begin with this prefix. */
const QUEUE = `${LOCK_QUEUE_PREFIX}"job"`;

interface Contender {
  readonly process: VirtualProcess;
  /** Settles with the call of `lock()`. */
  readonly done: Promise<void>;
}

/** Starts a process that requests the lock, and gives its request the time to arrive. */
async function startContender(cluster: VirtualCluster, work: (process: VirtualProcess) => unknown): Promise<Contender> {
  const process = new VirtualProcess(cluster);
  onTestFinished(() => process.crash());
  await process.client.get('job');
  const done = process.client.lock('job', async () => void (await work(process)), LONG_TTL);
  await sleepFor(cluster.time, 100);
  return { process, done };
}

/** Lets anna, ben, cleo and dan request the lock in this order. Anna holds it for `holdMs`. */
async function startQueue(
  cluster: VirtualCluster,
  holdMs: number,
): Promise<{ readonly turns: readonly string[]; readonly ben: Contender; readonly dan: Contender }> {
  const turns: string[] = [];
  const start = (name: string, workMs: number): Promise<Contender> =>
    startContender(cluster, (process) => {
      turns.push(name);
      return process.sleep(workMs);
    });

  await start('anna', holdMs);
  const ben = await start('ben', 1);
  await start('cleo', 1);
  return { turns, ben, dan: await start('dan', 1) };
}

test('a lock takes two log entries, and two more for a caller that has to wait', () =>
  runInVirtualTime(1, async (cluster) => {
    const client = cluster.client();
    const countEntries = async (callCount: number): Promise<number> => {
      const { index } = await client.write('probe', '');
      await Promise.all(Array.from({ length: callCount }, () => client.lock('job', () => undefined, LONG_TTL)));
      return (await client.write('probe', '')).index - index - 1;
    };
    expect(await countEntries(1)).toBe(2);
    // The leader may add a few checkpoints of the lease clock.
    expect(await countEntries(50)).toBeLessThan(4 * 50 + 10);
  }));

test('waiters keep their order for much longer than their places live without a renewal', () =>
  runInVirtualTime(1, async (cluster) => {
    const client = cluster.client();
    const { turns, dan } = await startQueue(cluster, 40_000);
    const places = await client.scan(QUEUE);
    expect(places).toHaveLength(3);

    await sleepFor(cluster.time, 30_000);
    expect(await client.scan(QUEUE)).toEqual(places);
    await dan.done;
    expect(turns).toEqual(['anna', 'ben', 'cleo', 'dan']);
  }));

test('a dead waiter delays the others by at most 10 s', () =>
  runInVirtualTime(1, async (cluster) => {
    const { turns, ben, dan } = await startQueue(cluster, 1000);
    ben.process.crash();
    const crashedAtMs = cluster.time.nowMs();
    await dan.done;
    expect(turns).toEqual(['anna', 'cleo', 'dan']);
    expect(cluster.time.nowMs() - crashedAtMs).toBeLessThan(10_000);
  }));

test('a waiter whose place has expired during a pause joins again at the end', () =>
  runInVirtualTime(1, async (cluster) => {
    const { turns, ben } = await startQueue(cluster, 20_000);
    await ben.process.freeze(12_000);
    await sleepFor(cluster.time, 1000);
    expect(await cluster.client().scan(QUEUE)).toHaveLength(3);
    await ben.done;
    expect(turns).toEqual(['anna', 'cleo', 'dan', 'ben']);
  }));

test('deleting the queue admits no second holder, and loses no waiter', () =>
  runInVirtualTime(1, async (cluster) => {
    const { turns } = await startQueue(cluster, 5000);
    expect(await cluster.client().clear(QUEUE)).toBe(3);
    await sleepFor(cluster.time, 4000);
    expect(turns).toEqual(['anna']);
    await sleepFor(cluster.time, 2000);
    expect(turns.toSorted()).toEqual(['anna', 'ben', 'cleo', 'dan']);
  }));

test('a waiter fails if an ordinary key has taken the name of the lock, instead of waiting for its deletion', () =>
  runInVirtualTime(1, async (cluster) => {
    const client = cluster.client();
    const holder = await startContender(cluster, (process) => process.sleep(1000));
    const waiter = await startContender(cluster, () => undefined);
    void waiter.process.freeze(2000);
    await holder.done;
    await client.set('job', 'data');

    await expect(waiter.done).rejects.toMatchObject({ code: 'bad_request' });
    await sleepFor(cluster.time, 1000);
    expect(await client.scan(QUEUE)).toEqual([]);
  }));

test('a waiter fails if an ordinary key overwrites the lock of a dead holder', () =>
  runInVirtualTime(1, async (cluster) => {
    const holder = await startContender(cluster, (process) => process.sleep(1000));
    const waiter = await startContender(cluster, () => undefined);
    holder.process.crash();
    await cluster.client().set('job', 'data');
    await expect(waiter.done).rejects.toMatchObject({ code: 'bad_request' });
  }));

test('a waiter removes the places that have no lease, but not those of live waiters', () =>
  runInVirtualTime(1, async (cluster) => {
    const client = cluster.client();
    await client.set(`${QUEUE}copied`, '');
    await client.set(`${QUEUE}copied too`, '');
    const { turns, dan } = await startQueue(cluster, 1000);
    await sleepFor(cluster.time, 2000);
    expect(turns).toEqual(['anna', 'ben', 'cleo', 'dan']);
    await dan.done;
    expect(await client.scan(QUEUE)).toEqual([]);
  }));

test('a lock that does not wait overtakes a place without a lease, but not one with a lease', () =>
  runInVirtualTime(1, async (cluster) => {
    const client = cluster.client();
    const tryLock = (): Promise<string> => client.lock('job', () => 'ran', { wait: false });
    await client.set(`${QUEUE}copied`, '');
    expect(await tryLock()).toBe('ran');
    await client.set(`${QUEUE}live`, '', LONG_TTL);
    await expect(tryLock()).rejects.toMatchObject({ code: 'compare_failed' });
  }));

test('a waiter notices that the place before it has lost its lease', () =>
  runInVirtualTime(1, async (cluster) => {
    const client = cluster.client();
    const { turns, ben } = await startQueue(cluster, 1000);
    ben.process.crash();
    const places = (await client.scan(QUEUE)).toSorted((a, b) => a.created - b.created);
    await client.set(at(places, 0).key, '');
    await sleepFor(cluster.time, 2000);
    expect(turns).toEqual(['anna', 'cleo', 'dan']);
  }));

test.each([
  { ttlMs: 9000, workMs: 500, waitMs: 500 },
  { ttlMs: 3000, workMs: 60_000, waitMs: 1000 },
  { ttlMs: 600_000, workMs: 60_000, waitMs: 3300 },
])('close() frees a lock of $ttlMs ms after $waitMs ms if its callback needs $workMs ms', ({ ttlMs, workMs, waitMs }) =>
  runInVirtualTime(1, async (cluster) => {
    const { time } = cluster;
    // `close()` limits its waits by the system clock, whatever the clock of its client.
    const runEvery = vi.spyOn(SYSTEM_CLOCK, 'runEvery').mockImplementation((ms, run) => time.runEvery(ms, run));
    onTestFinished(() => runEvery.mockRestore());

    const holder = cluster.client();
    void holder.lock('job', (signal) => once(signal, 'abort').then(() => sleepFor(time, workMs)), { ttlMs });
    await sleepFor(time, 2000);
    const closedAtMs = time.nowMs();
    void holder.close();

    const delayMs = await cluster.client().lock('job', () => time.nowMs() - closedAtMs);
    expect(delayMs).toBeGreaterThanOrEqual(waitMs);
    expect(delayMs).toBeLessThan(waitMs + 100);
  }),
);
