/** Tests that simulated timers behave like those of Node.js, including the corner cases. */
import { setInterval as ticks, setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { simulate } from '../../../src/simulate.ts';

/** Uses timers in every possible way, and returns what they did. */
async function useTimers(): Promise<readonly unknown[]> {
  const seen: unknown[] = [];
  const see = (what: unknown) => (): void => void seen.push(what);

  // Timers can be cleared by their ids, given as numbers or as strings.
  clearTimeout(Number(setTimeout(see('never: its number'), 5)));
  clearInterval(String(Number(setTimeout(see('never: the text of its number'), 5))));
  const table = { [Number(setInterval(see('never: a key'), 5))]: 'a job' };
  for (const number of Object.keys(table)) clearInterval(number);
  clearTimeout(Number.NaN);
  clearTimeout('none');
  clearTimeout(undefined);

  const timer = setTimeout(function (this: unknown) {
    seen.push(this === timer);
  }, 5);
  seen.push(timer.hasRef(), timer.unref().hasRef(), timer.ref().hasRef(), timer.refresh() === timer);
  const immediate = setImmediate(function (this: unknown) {
    seen.push(this === immediate);
  });
  seen.push(immediate.hasRef());
  let beats = 0;
  setInterval(function (this: NodeJS.Timeout) {
    beats += 1;
    if (beats === 3) clearTimeout(this);
  }, 5);

  // `refresh()` restarts a timer that has fired, but not one that was cleared.
  let rounds = 0;
  const again = setTimeout(() => {
    rounds += 1;
    if (rounds < 3) again.refresh();
  }, 5);
  const stopped = setTimeout(see('never: it was stopped'), 5);
  clearTimeout(stopped);
  stopped.refresh();
  setTimeout(see('never: it was closed'), 5).close();
  setTimeout(see('never: it was disposed of'), 5)[Symbol.dispose]();

  await sleep(100);
  seen.push(beats, rounds, await promisify(setTimeout)(5, 'a value'), await promisify(setImmediate)('now'));
  for await (const value of ticks(5, 'tick')) {
    seen.push(value);
    break;
  }
  const aborted = { signal: AbortSignal.abort(new Error('why')) };
  const reason = await sleep(5, undefined, aborted).catch((error: unknown) => error);
  seen.push(
    Reflect.get(Object(reason), 'code'),
    Reflect.get(Object(Reflect.get(Object(reason), 'cause')), 'message'),
  );
  try {
    Reflect.apply(setTimeout, undefined, ['no function']);
  } catch (error) {
    seen.push(Reflect.get(Object(error), 'code'));
  }
  return seen;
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
