/**
 * Tests Node.js features that typical programs use besides the store. Each either works in a simulation or is reported.
 */
import { setInterval as ticks, setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { simulate } from '../../src/simulate.ts';
import { captureFailure } from './failure.ts';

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
