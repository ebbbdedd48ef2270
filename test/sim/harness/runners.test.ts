/** Tests `simulate()` beside what other test runners do to the process. */
import timers, * as timerImports from 'node:timers';
import vm from 'node:vm';
import { expect, test, vi } from 'vitest';
import { simulate } from '../../../src/simulate.ts';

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
