/** A green simulation has tried every place where something can go wrong. How fast the machine is decides nothing else. */
import { register } from 'node:module';
import { performance } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Simulation, simulate } from '../../../src/simulate.ts';
import { failureOf } from './failure.ts';

/** Of the machine: simulated code has virtual time. */
const realMs = performance.now.bind(performance);

function compute(ms: number): void {
  for (const untilMs = realMs() + ms; realMs() < untilMs;);
}

/** Two workers, of which one takes a job, and for ever. Each begins with some work. */
const jobs =
  (workMs: number, isLost: boolean) =>
  async ({ spawn, client }: Simulation): Promise<void> => {
    await client.set('job', 'x');
    for (const name of ['anna', 'ben'])
      spawn(
        name,
        async ({ client: own }) => {
          compute(workMs);
          if ((await own.get('job')) === undefined) return;
          if (!(await own.cas('claim', undefined, 'mine'))) return;
          await sleep(10);
          await own.delete('job');
        },
        { restarts: true },
      );
    await sleep(10_000);
    if (isLost) expect(await client.get('job')).toBeUndefined();
  };

test('a simulation that has no time to try everything is not green, and says how much time it needs', async () => {
  const error = await failureOf({ timeoutMs: 2000 }, jobs(150, true));
  expect(error).toMatchObject({ name: 'OxideError', code: 'untried' });
  expect(error.message).toMatch(
    /^No fault found, but only \d+ of \d+ places were tried\. Give the test \d+ s\.\n/,
  );
  const [, seconds] = /simulate\(\{ timeoutMs: (\d+)_000 \}/.exec(error.message) ?? [];
  const found = await failureOf({ timeoutMs: Number(seconds) * 1000 }, jobs(0, true));
  expect(found.message).toMatch(/is killed/);
});

test('without seeds every place is tried', async () => {
  const { runs } = await simulate({ timeoutMs: 60_000 }, jobs(0, false));
  const error = await failureOf({ timeoutMs: 2000 }, jobs(150, false));
  const [, places] = /of (\d+) places/.exec(error.message) ?? [];
  expect(runs).toBeGreaterThan(Number(places));
});

test('right code that takes long is green if nothing can go wrong in it', async () => {
  const { runs } = await simulate({ timeoutMs: 1500 }, async ({ client }) => {
    compute(900);
    await client.set('a', '1');
  });
  expect(runs).toBe(1);
});

test('a run that does not end in time is told, with what has happened in it', async () => {
  const error = await failureOf({ timeoutMs: 1000, limitMs: 86_400_000 }, async ({ spawn }) => {
    const server = spawn('anna', async ({ client }) => {
      for (;;) await client.increment('n').then(() => sleep(1));
    });
    await server.done;
  });
  expect(error).toMatchObject({ code: 'untried' });
  expect(error.message).toMatch(
    /^A run does not end in time: its test still waits after 0\.9 s[^]*anna +n=\d+/,
  );
});

test('virtual time waits for a module, however long it takes to load', async () => {
  const hooks = `export async function load(url, context, next) {
    if (url.includes('slow server')) await new Promise((done) => setTimeout(done, 2500));
    return next(url, context);
  }`;
  const server: string = 'data:text/javascript,export const price = 5; // slow server';
  register(`data:text/javascript,${encodeURIComponent(hooks)}`);
  await simulate({ seeds: 2, faults: false }, async ({ spawn, client }) => {
    spawn('anna', async ({ client: own }) => {
      const { price }: { price: number } = await import(/* @vite-ignore */ server);
      await own.increment('income', price);
    });
    await sleep(1000);
    expect(await client.getText('income')).toBe('5');
  });
});
