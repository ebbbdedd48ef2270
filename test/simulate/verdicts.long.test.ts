/** Tests that the result and the report of a simulation reflect what really happened, on every machine. */
import { execFile } from 'node:child_process';
import { pbkdf2 } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type ProcessContext, type Simulation, simulate } from '../../src/simulate.ts';
import { captureFailure, captureWarnings } from './failure.ts';

type Body = (simulation: Simulation) => unknown;

/** Simulates a slow machine by speeding up the real clock, so that all work appears to take `factor` times as long. */
function slowDownMachine(factor: number): void {
  const now = performance.now.bind(performance);
  const spy = vi.spyOn(performance, 'now').mockImplementation(() => now() * factor);
  onTestFinished(() => spy.mockRestore());
}

async function incrementFiveTimes({ client }: ProcessContext): Promise<void> {
  for (let i = 0; i < 5; i++) await client.increment('n');
}

test.each<[string, Body]>([
  ['returns at once', ({ spawn }) => void spawn('anna', incrementFiveTimes)],
  [
    'only reads a key',
    async ({ spawn, client }) => {
      spawn('anna', incrementFiveTimes);
      await client.get('n');
    },
  ],
  [
    'only writes some keys',
    async ({ spawn, client }) => {
      spawn('anna', incrementFiveTimes, { restarts: true });
      for (const key of ['a', 'b']) await client.set(key, '1');
    },
  ],
  [
    'spawns it last and does not wait for it',
    async ({ spawn }) => {
      await spawn('ben', incrementFiveTimes).done;
      spawn('anna', incrementFiveTimes);
    },
  ],
])('warns that a spawned process was not tested if the test %s', async (_, body) => {
  expect(await captureWarnings(() => simulate({ seeds: 3 }, body))).toMatch(
    /^[^\n]* returned before anna could[^\n]*$/,
  );
});

test.each<[string, Body]>([
  ['the process to end', ({ spawn }) => spawn('anna', incrementFiveTimes).done],
  [
    'some time to pass',
    async ({ spawn }) => {
      spawn('anna', incrementFiveTimes);
      await sleep(20);
    },
  ],
  [
    'a change of a key',
    async ({ spawn, client }) => {
      spawn('anna', incrementFiveTimes);
      await client.watch('n')[Symbol.asyncIterator]().next();
      await client.get('n');
    },
  ],
])('does not warn if the test spawns a process and waits for %s', async (_, body) => {
  expect(await captureWarnings(() => simulate({ seeds: 1 }, body))).toBe('');
});

const computeHash = (): Promise<unknown> => promisify(pbkdf2)('secret', 'salt', 200_000, 32, 'sha256');

test.each<[string, number, () => Promise<unknown>]>([
  ['a hash computation', 10_000, computeHash],
  ['a compression', 10_000, async () => promisify(gunzip)(await promisify(gzip)(Buffer.alloc(4e6, 'abc')))],
  ['a decompression that fails', 1, () => promisify(gunzip)('no gzip').catch(() => undefined)],
  ['a child process', 4, () => promisify(execFile)(process.execPath, ['-e', 'setTimeout(() => {}, 300)'])],
])('virtual time waits for %s on a slow machine', async (_, slowdownFactor, work) => {
  slowDownMachine(slowdownFactor);
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    await spawn('anna', async ({ client }) => {
      await client.get('a');
      await work();
      await client.set('a', '1');
    }).done;
  });
});

test('virtual time waits for real asynchronous work that occurs only in runs with a fault', async () => {
  let hashCount = 0;
  await simulate({ seeds: 6 }, async ({ spawn }) => {
    await spawn('anna', async ({ client }) => {
      const startMs = Date.now();
      await client.get('a');
      if (Date.now() - startMs < 500) return;
      await computeHash();
      hashCount += 1;
    }).done;
  });
  expect(hashCount).toBeGreaterThan(0);
});

const failOnRestart: Body = async ({ spawn }) => {
  let starts = 0;
  const server = async ({ client }: ProcessContext): Promise<void> => {
    starts += 1;
    for (let i = 0; i < 20; i++) {
      await client.increment('n').then(
        () => sleep(500),
        () => undefined,
      );
    }
  };
  for (const name of ['anna', 'ben']) spawn(name, server, { restarts: true });
  await sleep(10_000);
  if (starts > 2) throw new Error('a server has restarted');
};

test('a slow machine reports the same faults as a fast one', async () => {
  vi.stubEnv('OXIDE_SEED', '302');
  onTestFinished(() => void vi.unstubAllEnvs());
  const fastMachineError = await captureFailure({ nodes: 1 }, failOnRestart);
  expect(fastMachineError.message).toMatch(/with 1 of its \d+ faults/);
  slowDownMachine(1000);
  expect((await captureFailure({ nodes: 1 }, failOnRestart)).message).toBe(fastMachineError.message);
});

const writeAndRead = async ({ name, client }: ProcessContext): Promise<void> => {
  for (let i = 0; i < 3; i++) {
    await client.set('n', `${name}${i}`);
    await client.get('n');
  }
};

test.each(['freeze', 'crash', 'isolate'] as const)(
  'every read in a report shows the last write before it, no matter when the fault "%s" hits a process',
  async (fault) => {
    for (let atMs = 1; atMs < 30; atMs += 4) {
      const { message } = await captureFailure({ seeds: 1 }, async ({ spawn }) => {
        const anna = spawn('anna', writeAndRead);
        spawn('ben', async (context) => {
          await writeAndRead(context);
          await context.client.get('n');
        });
        await sleep(atMs);
        anna[fault]();
        await sleep(500);
        anna.thaw();
        anna.rejoin();
        await sleep(500);
        throw new Error('report');
      });
      let value: string | undefined;
      const events = [...message.matchAll(/n=(\w+)|get n → (\w+)/g)];
      expect(events.length).toBeGreaterThan(5);
      for (const [, writtenValue, readValue] of events) {
        value = writtenValue ?? value;
        expect(readValue ?? value, message).toBe(value);
      }
    }
  },
);

test.each<[string, (write: () => void) => unknown]>([
  ['a timer', (write) => setTimeout(write, 100)],
  ['a promise', (write) => sleep(100).then(write)],
])('a write from %s that outlives its lock causes only one warning across all runs', async (_, scheduleWrite) => {
  const body: Body = async ({ spawn }) => {
    spawn('anna', ({ client }) => client.lock('job', () => void scheduleWrite(() => void client.set('a', '1'))));
    await sleep(1000);
  };
  const warnings = await captureWarnings(() => simulate({ seeds: 3, faults: false }, body));
  expect(warnings).toMatch(/^The lock "job" was released[^\n]*$/);
});
