/** Tests that clocks, timers and random numbers are virtual for simulated code, and real for all other code. */
import nodeCrypto from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import timers from 'node:timers';
import timersPromises, { scheduler, setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { type Simulation, simulate } from '../../src/simulate.ts';
import { captureFailure, captureWarnings } from './failure.ts';

const RealDate = Date;
const PATCHED_OBJECTS: readonly object[] = [
  globalThis,
  timers,
  timersPromises,
  scheduler,
  nodeCrypto,
  crypto,
  Math,
  performance,
  process,
  process.hrtime,
  RealDate,
  RealDate.prototype,
  AbortSignal,
  console,
];

/** Lists the current functions of all objects that a simulation patches. */
function listFunctions(): readonly unknown[] {
  return PATCHED_OBJECTS.flatMap((owner) =>
    Object.values(Object.getOwnPropertyDescriptors(owner))
      .map(({ value }): unknown => value)
      .filter((value) => typeof value === 'function'),
  );
}

/** Samples each clock and random source in a simulation, after some virtual time has passed. */
async function sampleGlobals(): Promise<readonly unknown[]> {
  const startMs = Date.now();
  const [seconds, ns] = process.hrtime();
  await sleep(1000);
  await scheduler.wait(1000);
  await promisify(setTimeout)(1000);
  await new Promise<void>((resolve) => {
    const timer = setInterval(() => {
      clearInterval(timer);
      resolve();
    }, 1000);
  });
  const signal = AbortSignal.timeout(1000);
  await new Promise((resolve) => signal.addEventListener('abort', resolve));
  const [elapsedSeconds, elapsedNs] = process.hrtime([seconds, ns]);
  return [
    Date.now() - startMs,
    new Date().getTime() - startMs,
    elapsedSeconds + elapsedNs / 1e9,
    signal.reason.name,
    new Date() instanceof Date,
    new Date().constructor === Date,
    Math.random(),
    performance.now(),
  ];
}

test('simulated code sees virtual time and seeded random numbers, which are the same in each run', async () => {
  const samples: (readonly unknown[])[] = [];
  await simulate({ seeds: 1 }, async () => void samples.push(await sampleGlobals()));
  const [first, second] = samples;
  expect(first).toEqual(second);
  expect(first?.slice(0, 6)).toEqual([5000, 5000, 5, 'TimeoutError', true, true]);
});

test('code outside a simulation gets the real globals, and all globals are restored even if the simulation fails', async () => {
  const functionsBefore = listFunctions();
  const startMs = performance.now();
  const simulation = captureFailure({ seeds: 1 }, async () => {
    await sleep(3_600_000);
    throw new Error('an hour later');
  });
  await new Promise((resolve) => setImmediate(resolve));
  // Virtual time begins in January 2026, so a later date must come from the real clock.
  expect(Date.now()).toBeGreaterThan(RealDate.UTC(2026, 1));
  const year = new Date().getFullYear();
  expect(Math.abs(new RealDate(performance.timeOrigin + performance.now()).getFullYear() - year)).toBe(0);
  await sleep(5);
  // The hour that passes in the simulation does not show outside.
  expect(performance.now() - startMs).toBeLessThan(3_600_000);
  expect((await simulation).message).toMatch(/^an hour later/);
  const functionsAfter = new Set(listFunctions());
  expect(functionsBefore.filter((each) => !functionsAfter.has(each))).toEqual([]);
});

test('a nondeterministic run is reported with the first event that differs', async () => {
  let runs = 0;
  const error = await captureFailure({ seeds: 5 }, async ({ client }) => {
    runs += 1;
    for (let i = 0; i < runs; i++) await client.set('a', String(i));
  });
  expect(error.message).toMatch(
    /^Seed 1 is not deterministic: one run has ".*a=\d" where the other has no more events/,
  );
});

function captureSimulationWarnings(body: (simulation: Simulation) => unknown): Promise<string> {
  return captureWarnings(() => simulate({ seeds: 3 }, body));
}

test('virtual time stops during a real file read, and a warning names the source line of the read', async () => {
  const values: (string | undefined)[] = [];
  const warnings = await captureSimulationWarnings(async ({ client }) => {
    const writeAfterRead = readFile(new URL(import.meta.url), 'utf8').then(() => client.set('a', 'file'));
    await Promise.all([writeAfterRead, sleep(100).then(() => client.set('a', 'timer'))]);
    values.push(await client.getText('a'));
  });
  expect(new Set(values)).toEqual(new Set(['timer']));
  expect(warnings).toMatch(/uses real resources:\n {2}a file at .*globals\.long\.test\.ts:\d+/);
});

test('a real timer and an open port cause warnings, and the simulation waits for them if it has nothing else to run', async () => {
  const realSetTimeout = setTimeout;
  const warnings = await captureSimulationWarnings(async ({ client }) => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    await client.set('a', '1');
    await new Promise((resolve) => realSetTimeout(resolve, 5));
    server.close();
  });
  expect(warnings).toMatch(/a socket at .*globals\.long\.test\.ts:\d+/);
  expect(warnings).toMatch(
    /a real timer from a function that was saved before the simulation began at .*globals\.long\.test\.ts:\d+/,
  );
});
