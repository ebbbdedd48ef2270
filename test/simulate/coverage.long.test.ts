/** Tests that a simulation passes only if it has tried every fault injection point, however slow the machine is. */
import { register } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Simulation, type SimulationReport, simulate } from '../../src/simulate.ts';
import { captureError, captureFailure, simulateWithManualTimeout } from './failure.ts';

/**
 * Creates a simulation in which two workers compete for a job by writing a claim that never expires. If the worker that
 * claimed the job is killed, the job is never done. With `shouldCheckJob`, an unfinished job fails the simulation.
 */
const createJobSimulation =
  (shouldCheckJob: boolean) =>
  async ({ spawn, client }: Simulation): Promise<void> => {
    await client.set('job', 'x');
    for (const name of ['anna', 'ben']) {
      spawn(
        name,
        async ({ client: ownClient }) => {
          if ((await ownClient.get('job')) === undefined) return;
          if (!(await ownClient.cas('claim', undefined, 'mine'))) return;
          await sleep(10);
          await ownClient.delete('job');
        },
        { restarts: true },
      );
    }
    await sleep(10_000);
    if (shouldCheckJob) expect(await client.get('job')).toBeUndefined();
  };

/** Runs a search whose time is up at the start of the given run. Seed 1 takes two runs. */
function runOutOfTime(lastRun: number, body: (simulation: Simulation) => unknown): Promise<SimulationReport> {
  let runCount = 0;
  return simulateWithManualTimeout({}, (simulation, endTime) => {
    runCount += 1;
    if (runCount === lastRun) endTime();
    return body(simulation);
  });
}

test('a simulation that runs out of time fails, and says how much time it needs', async () => {
  const error = await captureError(runOutOfTime(4, createJobSimulation(true)));
  expect(error).toMatchObject({ name: 'OxideError', code: 'simulation_incomplete' });
  expect(error.message).toMatch(
    /^No failure found, but only \d+ of \d+ fault points were tried\. Give the test \d+ s\.\n/,
  );
  const [, seconds] = /simulate\(\{ timeoutMs: (\d+)_000 \}/.exec(error.message) ?? [];
  const faultError = await captureFailure({ timeoutMs: Number(seconds) * 1000 }, createJobSimulation(true));
  expect(faultError.message).toMatch(/is killed/);
});

test('without the seeds option, every fault injection point is tried', async () => {
  const { runs } = await simulate({ timeoutMs: 60_000 }, createJobSimulation(false));
  const error = await captureError(runOutOfTime(4, createJobSimulation(false)));
  const [, points] = /of (\d+) fault points/.exec(error.message) ?? [];
  expect(runs).toBeGreaterThan(Number(points));
});

test('slow but correct code passes if it has no fault injection points', async () => {
  const { runs } = await runOutOfTime(2, ({ client }) => client.set('a', '1'));
  expect(runs).toBe(1);
});

test('the error for a run that does not end in time lists the events of that run', async () => {
  const error = await captureError(
    simulateWithManualTimeout({ timeoutMs: 1000 }, async ({ spawn }, endTime) => {
      const server = spawn('anna', async ({ client }) => {
        for (;;) if ((await client.increment('n')) === 5) endTime();
      });
      await server.done;
    }),
  );
  expect(error).toMatchObject({ code: 'simulation_incomplete' });
  expect(error.message).toMatch(
    /^A run did not finish in time: the test body was still waiting after 0\.9 s[^]*anna +transaction: n=\d+/,
  );
  expect(error.message).toContain('give the test 60 s');
});

test('virtual time does not advance while a module is loading, however long that takes', async () => {
  const hooks = `export async function load(url, context, next) {
    if (url.includes('slow server')) await new Promise((done) => setTimeout(done, 2500));
    return next(url, context);
  }`;
  const serverModuleUrl: string = 'data:text/javascript,export const price = 5; // slow server';
  register(`data:text/javascript,${encodeURIComponent(hooks)}`);
  await simulate({ seeds: 2, faults: false }, async ({ spawn, client }) => {
    spawn('anna', async ({ client: ownClient }) => {
      const { price }: { price: number } = await import(/* @vite-ignore */ serverModuleUrl);
      await ownClient.increment('income', price);
    });
    await sleep(1000);
    expect(await client.getText('income')).toBe('5');
  });
});
