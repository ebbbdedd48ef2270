/** Tests `simulate()`: processes, the faults that are injected into them, and how a failure is reported. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../src/client.ts';
import { type Simulation, simulate } from '../../src/simulate.ts';
import { LONG } from '../support/tags.ts';
import { captureFailure, captureWarnings, simulatePlannedFaults, simulateWithManualTimeout } from './failure.ts';

/** This is production code, which knows nothing about the simulation. */
async function countVisit(): Promise<void> {
  const client = await connect('127.0.0.1:1');
  const visits = Number((await client.getText('visits')) ?? 0);
  await client.set('visits', String(visits + 1));
  await client.close();
}

test('simulate() rethrows the error of a failed test, and adds the seed and the events to its message', async () => {
  const error = await captureFailure({ seeds: 10 }, async ({ spawn, client }) => {
    await Promise.all(['a', 'b'].map((name) => spawn(name, countVisit).done));
    expect(await client.getText('visits')).toBe('2');
  });
  expect(error).toMatchObject({ name: 'AssertionError', actual: '1', expected: '2' });
  expect(error.stack).toContain('simulate.test.ts');
  const [heading = '', log = '', seedHint = ''] = error.message.split('\n\n').slice(1);
  expect(heading).toMatch(/^Seed 1 fails after 5\.\d{3} s of virtual time, without faults:$/);
  expect(
    log
      .replaceAll(/^ +5\.\d{3} s +/gm, '')
      .split('\n')
      .toSorted(),
  ).toEqual([
    'a        get visits → nothing',
    'a        visits=1',
    'b        get visits → nothing',
    'b        visits=1',
    'test     get visits → 1',
  ]);
  expect(seedHint).toBe('Repeat only this seed: OXIDE_SEED=1\n');
});

test('a killed process runs neither its pending promise callbacks nor its `finally` blocks, and restarts from the beginning', async () => {
  const events: string[] = [];
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    events.length = 0;
    const server = spawn('anna', async ({ client }) => {
      events.push('begins');
      try {
        await client.set('a', '1');
        await sleep(1000);
        events.push('ends');
      } finally {
        events.push('finally');
      }
    });
    await sleep(500);
    server.crash();
    await sleep(5000);
    expect(events).toEqual(['begins']);
    server.restart();
    await server.done;
  });
  expect(events).toEqual(['begins', 'begins', 'ends', 'finally']);
});

test('a frozen process is paused while its clocks advance, and an isolated process gets its response after it rejoins', async () => {
  await simulate({ seeds: 1 }, async ({ spawn, client }) => {
    const gapsMs: number[] = [];
    const ticker = spawn('anna', async () => {
      for (let i = 0; i < 3; i++) {
        const startMs = performance.now();
        await sleep(100);
        gapsMs.push(Math.round(performance.now() - startMs));
      }
    });
    const writer = spawn('ben', async ({ client: ownClient }) => {
      await sleep(100);
      await ownClient.set('a', '1');
    });
    await sleep(150);
    ticker.freeze();
    writer.isolate();
    await sleep(3000);
    expect(gapsMs).toEqual([100]);
    ticker.thaw();
    writer.rejoin();
    await Promise.all([ticker.done, writer.done]);
    expect(gapsMs).toEqual([100, 3050, 100]);
    expect(await client.getText('a')).toBe('1');
  });
});

test('a test can inject faults into nodes by hand, and settle() ends all faults', async () => {
  await simulate({ seeds: 3 }, async ({ client, nodes, settle }) => {
    const leader = nodes.find(({ isLeader }) => isLeader);
    leader?.isolate();
    await client.set('a', '1');
    expect(leader?.isLeader).toBe(false);
    await settle();
    expect(await client.getText('a')).toBe('1');
  });
});

test('a test that waits for something that never happens is reported as hanging, without a long wait in real time', async () => {
  const error = await captureFailure({ seeds: 1 }, async ({ client }) => {
    for await (const change of client.watch('nobody writes this')) expect(change).toBeUndefined();
  });
  expect(error.message).toMatch(/^The test hangs/);
});

function createBodyThatSpawns(work: () => unknown): (simulation: Simulation) => Promise<void> {
  return async ({ spawn }) => {
    spawn('anna', work);
    await sleep(1000);
  };
}

test('an error that a process throws, or leaves unhandled, ends the run', async () => {
  const thrownError = await captureFailure(
    { seeds: 1 },
    createBodyThatSpawns(() => Promise.reject(new Error('thrown'))),
  );
  const unhandledError = await captureFailure(
    { seeds: 1 },
    createBodyThatSpawns(() => void sleep(10).then(() => Promise.reject(new Error('forgotten')))),
  );
  const timerError = await captureFailure(
    { seeds: 1 },
    createBodyThatSpawns(() => void setTimeout(() => expect('a timer').toBe('b'), 10)),
  );
  expect([thrownError, unhandledError, timerError].map(({ message }) => message.split('\n')[0])).toEqual([
    'thrown',
    'forgotten',
    "expected 'a timer' to be 'b' // Object.is equality",
  ]);
  expect(thrownError.message).toContain('anna     ends with an error: thrown');
});

test('the console output of a process appears among the events of the report', async () => {
  const error = await captureFailure({ seeds: 1 }, async ({ spawn }) => {
    // oxlint-disable-next-line no-console -- this test checks console output
    await spawn('anna', () => console.log('%s has %d', 'anna', 3, { a: 1 })).done;
    throw new Error('deliberate failure');
  });
  expect(error.message).toContain('anna     anna has 3 { a: 1 }');
});

test('a simulation stops when its `signal` option is aborted', async () => {
  const controller = new AbortController();
  let runs = 0;
  const simulation = simulate({ seeds: 10, signal: controller.signal }, async ({ client }) => {
    await client.set('a', '1');
    if ((runs += 1) === 5) controller.abort(new Error('time is up'));
  });
  await expect(simulation).rejects.toThrow('time is up');
  expect(runs).toBe(5);
});

test('a global client and a lazily loaded module work in all processes of a program', async () => {
  // This promise stands for a slow `import()`. As with an `import()` in a test runner, the simulation cannot detect
  // that code is waiting for it.
  const moduleLoad = new Promise((resolve) => setTimeout(resolve, 50));
  let globalClient: ReturnType<typeof connect> | undefined;
  let runs = 0;
  const error = await captureFailure({ seeds: 5, faults: false }, async ({ spawn, client }) => {
    for (const name of ['anna', 'ben']) {
      spawn(name, async () => {
        await moduleLoad;
        await (await (globalClient ??= connect('127.0.0.1:1'))).set(name, '1');
      });
    }
    await sleep(1000);
    runs += 1;
    // This must hold in the first run too.
    expect(await client.scan('')).toHaveLength(2);
    if (runs > 3) throw new Error('deliberate failure');
  });
  expect(error.message).toMatch(/ s {2}anna {5}anna=1\n/);
  expect(error.message).toMatch(/ s {2}ben {6}ben=1\n/);
  expect(error.message).not.toContain('real');
});

test('rejects invalid options, a missing body, and a nested simulation', async () => {
  await expect(simulate({ seeds: 0 }, () => undefined)).rejects.toThrow(/seeds/);
  await expect(Reflect.apply(simulate, undefined, [() => undefined])).rejects.toThrow(
    'simulate({}, …) takes a function, and got undefined',
  );
  await expect(simulate({ seeds: 1 }, (simulation) => simulate({}, () => void simulation))).rejects.toThrow(
    'simulate() cannot run in a simulation',
  );
});

test('on Deno, simulate() reports that it needs Node.js', async () => {
  vi.stubGlobal('Deno', {});
  onTestFinished(() => void vi.unstubAllGlobals());
  await expect(simulate({ seeds: 1 }, async () => {})).rejects.toThrow('needs Node.js');
});

test(
  'without the seeds option, 20 random runs follow the planned faults, however slow the machine is',
  LONG,
  async () => {
    let nowMs = performance.now();
    const clockSpy = vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
    onTestFinished(() => clockSpy.mockRestore());
    const createBody =
      (runMs: number) =>
      ({ spawn }: Simulation): Promise<void> => {
        nowMs += runMs;
        return spawn('anna', () => sleep(1)).done;
      };

    const planned = await simulatePlannedFaults({}, createBody(0));
    const fast = await simulateWithManualTimeout({}, createBody(0));
    const slow = await simulateWithManualTimeout({}, createBody(400));
    expect(fast.runs).toBe(planned.runs + 20);
    expect(slow).toEqual(fast);
  },
);

test('a simulation whose time runs out among the random runs passes with a warning', LONG, async () => {
  let runCount = 0;
  const warnings = await captureWarnings(() =>
    simulateWithManualTimeout({}, (_, endTime) => {
      runCount += 1;
      if (runCount === 9) endTime();
    }),
  );
  expect(warnings).toMatch(/^The simulation passed, but .* 15 of its runs with random faults .*timeoutMs: \d+_000/);
});

test(
  'a test that waits for a process that never ends fails with a hint, before the test runner times out',
  LONG,
  async () => {
    const error = await captureFailure({ hangTimeoutMs: 86_400_000 }, async ({ spawn }) => {
      await spawn('anna', async () => {
        for (;;) await sleep(1);
      }).done;
    });
    expect(error.message).toMatch(/^A run did not finish in time/);
  },
);
