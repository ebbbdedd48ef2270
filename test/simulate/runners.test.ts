/** Tests `simulate()` beside what other test runners do to the process. */
import timers, * as timerImports from 'node:timers';
import vm from 'node:vm';
import { expect, onTestFinished, test, vi } from 'vitest';
import { CURRENT_ENV } from '../../src/simulate/runtime/globals.ts';
import { simulate } from '../../src/simulate.ts';

test('the copy of `process` that Jest gives a test file is simulated too', async () => {
  const seen = { starts: 0, realExits: 0, uptime: 0 };
  const copy = { uptime: () => -1, exit: () => void (seen.realExits += 1) };
  const original = { ...copy };
  const code = `async ({ spawn }) => {
    seen.starts = 0;
    await spawn('anna', () => ++seen.starts === 1 && process.exit(1), { restarts: true }).done;
    seen.uptime = Math.floor(process.uptime());
  }`;
  await simulate({ seeds: 1 }, vm.runInNewContext(code, { process: copy, seen }));
  expect(seen).toEqual({ starts: 2, realExits: 0, uptime: 5 });
  expect(copy).toEqual(original);
});

test('mock timers stay in their module, and do not get into its named imports', async () => {
  const real = timers.setInterval;
  const mock = vi.fn<() => void>();
  Reflect.set(timers, 'setInterval', mock);
  try {
    await simulate({ seeds: 1 }, ({ client }) => client.set('a', 'b'));
    expect(timers.setInterval).toBe(mock);
  } finally {
    timers.setInterval = real;
  }
  expect(timerImports.setInterval).toBe(real);
});

/** Simulates a body from a realm without Vitest's globals. The search's timer fires during the fifth run. */
function simulateInRealm(globals: object): Promise<{ readonly runs: number }> {
  let runCount = 0;
  const spy = vi.spyOn(globalThis, 'setTimeout');
  onTestFinished(() => spy.mockRestore());
  const onRun = (): void => {
    if (++runCount !== 5) return;
    clearTimeout(spy.mock.results[0]?.value);
    CURRENT_ENV.exit(() => spy.mock.calls[0]?.[0]());
  };
  return simulate({ nodes: 1 }, vm.runInNewContext('() => onRun()', { ...globals, onRun }));
}

test('without Vitest and Jest, a slow simulation reports its progress and finishes all runs', async () => {
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  expect(await simulateInRealm({})).toMatchObject({ runs: 22 });
  expect(write).toHaveBeenCalledWith(expect.stringMatching(/still running after \d+ s: 1 of 20 runs/));
});

test('in Jest, a slow simulation stops before the timeout of its test', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  expect(await simulateInRealm({ [Symbol.for('jest-native-promise')]: Promise })).toMatchObject({ runs: 3 });
});
