/** Tests that simulated timers behave like those of Node.js, including the corner cases. */
import { setInterval as ticks, setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { simulate } from '../../src/simulate.ts';

/** Uses timers in every possible way, and returns what they did. */
async function useTimers(): Promise<readonly unknown[]> {
  const observations: unknown[] = [];
  const createCallbackThatRecords = (value: unknown) => (): void => void observations.push(value);

  // Timers can be cleared by their ids, given as numbers or as strings.
  clearTimeout(Number(setTimeout(createCallbackThatRecords('never: cleared by its numeric id'), 5)));
  clearInterval(String(Number(setTimeout(createCallbackThatRecords('never: cleared by its id as a string'), 5))));
  const jobsByTimerId = {
    [Number(setInterval(createCallbackThatRecords('never: cleared by an object key'), 5))]: 'a job',
  };
  for (const timerId of Object.keys(jobsByTimerId)) clearInterval(timerId);
  clearTimeout(Number.NaN);
  clearTimeout('none');
  clearTimeout(undefined);

  const timer = setTimeout(function (this: unknown) {
    observations.push(this === timer);
  }, 5);
  observations.push(timer.hasRef(), timer.unref().hasRef(), timer.ref().hasRef(), timer.refresh() === timer);
  const immediate = setImmediate(function (this: unknown) {
    observations.push(this === immediate);
  });
  observations.push(immediate.hasRef());
  let intervalCount = 0;
  setInterval(function (this: NodeJS.Timeout) {
    intervalCount += 1;
    if (intervalCount === 3) clearTimeout(this);
  }, 5);

  // `refresh()` restarts a timer that has fired, but not one that was cleared.
  let refreshedCount = 0;
  const refreshedTimer = setTimeout(() => {
    refreshedCount += 1;
    if (refreshedCount < 3) refreshedTimer.refresh();
  }, 5);
  const clearedTimer = setTimeout(createCallbackThatRecords('never: it was stopped'), 5);
  clearTimeout(clearedTimer);
  clearedTimer.refresh();
  setTimeout(createCallbackThatRecords('never: it was closed'), 5).close();
  setTimeout(createCallbackThatRecords('never: it was disposed of'), 5)[Symbol.dispose]();

  const haveTimersRepeated = (): boolean => intervalCount >= 3 && refreshedCount >= 3;
  while (!haveTimersRepeated()) await sleep(5);
  // Timers fire in order, so a fourth repetition would come before the end of this sleep.
  await sleep(10);
  observations.push(
    intervalCount,
    refreshedCount,
    await promisify(setTimeout)(5, 'a value'),
    await promisify(setImmediate)('now'),
  );
  for await (const value of ticks(5, 'tick')) {
    observations.push(value);
    break;
  }
  const abortedOptions = { signal: AbortSignal.abort(new Error('the abort reason')) };
  const reason = await sleep(5, undefined, abortedOptions).catch((error: unknown) => error);
  observations.push(
    Reflect.get(Object(reason), 'code'),
    Reflect.get(Object(Reflect.get(Object(reason), 'cause')), 'message'),
  );
  try {
    Reflect.apply(setTimeout, undefined, ['no function']);
  } catch (error) {
    observations.push(Reflect.get(Object(error), 'code'));
  }
  return observations;
}

test('timers behave the same inside and outside a simulation', async () => {
  const real = await useTimers();
  let simulated: readonly unknown[] = [];
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    await spawn('anna', async () => void (simulated = await useTimers())).done;
  });
  expect(simulated).toEqual(real);
  expect(real.filter((each) => String(each).startsWith('never'))).toEqual([]);
  expect(real).toContain('tick');
});
