/** Tests that locks, counters and watches keep their promises while their processes and the nodes fail. */

import { expect, onTestFinished, test, vi } from 'vitest';
import type { FencedClient } from '../../../src/client/api.ts';
import { OxideError, ignoreExpectedError } from '../../../src/lib/errors.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { listSeeds } from '../../support/seed.ts';
import { type FaultRun, PROCESS_NAMES, SEARCH, searchFaults } from './fault-search.ts';
import type { VirtualProcess } from './virtual-process.ts';

const LOCK_OPTIONS = { ttlMs: 1000 };

/** One call of a lock's callback. */
interface Turn {
  readonly process: VirtualProcess;
  readonly signal: AbortSignal;
  readonly token: number;
  isWorking: boolean;
  hasAbortFired: boolean;
}

/** A holder's signal is aborted before the next holder begins, tokens grow, and a former holder cannot write. */
async function checkLock(run: FaultRun, name: string): Promise<void> {
  const turns: Turn[] = [];

  const checkHandover = (previous: Turn, token: number): void => {
    run.check(token > previous.token, `The token ${token} came after ${previous.token}`);
    if (previous.isWorking) run.count('a working holder is replaced');
    // The event needs a timer of the holder's process. The property `aborted` must be true even without one.
    const mustHaveFired = previous.isWorking && previous.process.isRunning;
    const isAborted = mustHaveFired ? previous.hasAbortFired : previous.signal.aborted;
    run.check(isAborted, `The lock has the token ${token}, but the signal of ${previous.token} was not aborted`);
  };

  /** Repeats a write until the store accepts or refuses it. */
  const writeAsHolder = async (store: FencedClient, token: number): Promise<void> => {
    try {
      const revision = await store.set(`${name}/owner`, String(token));
      const isLate = turns.some((turn) => turn.token > token && turn.token < revision);
      run.check(!isLate, `The holder of ${token} wrote at revision ${revision}, after it was replaced`);
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      if (error.code === 'compare_failed') run.count('a late write is refused');
      else await writeAsHolder(store, token);
    }
  };

  await run.spawnAndJoin(async (process) => {
    const work = async (signal: AbortSignal, token: number, store: FencedClient): Promise<void> => {
      const previous = turns.at(-1);
      if (previous !== undefined) checkHandover(previous, token);
      const turn = { process, signal, token, isWorking: true, hasAbortFired: false };
      signal.addEventListener('abort', () => (turn.hasAbortFired = true));
      turns.push(turn);

      // The work often needs renewals. After an abort it goes on, so that it meets the next holder.
      if (run.hasFaults) await process.sleep(run.random.pick([10, 1000, 2500]));
      if (run.hasFaults && turn.hasAbortFired) await process.sleep(2000);
      await writeAsHolder(store, token);
      turn.isWorking = false;
    };
    while (run.hasFaults) await process.client.lock(name, work, LOCK_OPTIONS);
  });
}

/** A second lock doubles the chance that a fault hits a holder. */
async function checkLocks(run: FaultRun): Promise<void> {
  await Promise.all([checkLock(run, 'backup'), checkLock(run, 'cleanup')]);
}

/** A value that overwrites a lock outlives the lock: neither a renewal nor the release touches it. */
async function checkOverwrittenLocks(run: FaultRun): Promise<void> {
  const writtenKeys: string[] = [];
  let keyCount = 0;

  await run.spawnAndJoin(async (process) => {
    while (run.hasFaults) {
      const key = `report/${keyCount++}`;
      const overwrite = async (): Promise<void> => {
        await process.client.set(key, 'data');
        writtenKeys.push(key);
        run.count('a lock is overwritten');
        await process.sleep(run.random.int(1, 1000));
      };
      await process.client.lock(key, overwrite, LOCK_OPTIONS).catch(ignoreExpectedError);
      await process.sleep(1500);
    }
  });

  const keyValues = await run.client.scan('report/');
  const keptKeys = keyValues.filter(({ lease }) => lease === undefined).map(({ key }) => String(key));
  for (const key of writtenKeys) run.check(keptKeys.includes(key), `The value of ${key} is gone, or will expire`);
}

/** How often a call with each outcome may have been applied. */
const APPLIED_COUNTS = { done: [1], 'not done': [0], unknown: [0, 1] };
type Outcome = keyof typeof APPLIED_COUNTS;

/**
 * Each call adds 1 to its own digit of a counter in base 4, so the counter shows how often each call was applied. A
 * safe integer has this many such digits, and further calls go to the next counter.
 */
const CALLS_PER_COUNTER = 26;

function locateDigit(call: number): { readonly key: string; readonly delta: number } {
  return { key: `counter/${Math.floor(call / CALLS_PER_COUNTER)}`, delta: 4 ** (call % CALLS_PER_COUNTER) };
}

function readDigit(sum: number, delta: number): number {
  return Math.floor(sum / delta) % 4;
}

/** An increment is applied once if it succeeds, at most once if it ends as unknown, and otherwise never. */
async function checkCounters(run: FaultRun): Promise<void> {
  const outcomes: Outcome[] = [];

  const increment = async ({ client }: VirtualProcess): Promise<void> => {
    // The outcome stays unknown if the process crashes.
    const call = outcomes.length;
    outcomes.push('unknown');
    const { key, delta } = locateDigit(call);
    let outcome: Outcome = 'done';
    try {
      const sum = await client.increment(key, delta);
      run.check(readDigit(sum, delta) === 1, `Adding ${delta.toString(4)} to ${key} returned ${sum.toString(4)}`);
    } catch (error) {
      const isExpected = error instanceof OxideError && ['unknown', 'unavailable', 'overloaded'].includes(error.code);
      if (!isExpected) throw error;
      outcome = error.code === 'unknown' ? 'unknown' : 'not done';
    }
    outcomes[call] = outcome;
    run.count(`an increment is ${outcome}`);
  };

  await run.spawnAndJoin(async (process) => {
    while (run.hasFaults) {
      await Promise.all(Array.from({ length: run.random.int(1, 3) }, () => increment(process)));
      await process.sleep(run.random.int(1, 800));
    }
  });

  const sums = new Map((await run.client.scan('counter/')).map(({ key, value }) => [String(key), Number(value)]));
  for (const [call, outcome] of outcomes.entries()) {
    const { key, delta } = locateDigit(call);
    const appliedCount = readDigit(sums.get(key) ?? 0, delta);
    const problem = `Increment ${call} is ${outcome}, and was applied ${appliedCount} times`;
    run.check(APPLIED_COUNTS[outcome].includes(appliedCount), problem);
  }
}

/** A watch delivers each change once and in order. */
async function checkWatches(run: FaultRun): Promise<void> {
  let lastValue = 0;
  const firstRevision = await run.client.set('feed', '0');
  // What each reader has seen last. After a crash, it resumes from there.
  const positions = new Map<string, { readonly value: number; readonly revision: number }>();

  run.spawn(async (process, name) => {
    let position = positions.get(name) ?? { value: 0, revision: firstRevision };
    for await (const change of process.client.watch('feed', { after: position.revision })) {
      const value = Number(change.value);
      run.check(value === position.value + 1, `The watch of ${name} delivered ${value} after ${position.value}`);
      run.count('a change is delivered');
      position = { value, revision: change.revision };
      positions.set(name, position);
      // A slow reader gets several changes in one batch, and its watch may break in the middle of that.
      if (run.random.chance(0.1)) await process.sleep(run.random.int(1, 1000));
    }
  });

  while (run.hasFaults) {
    lastValue += 1;
    await run.client.set('feed', String(lastValue));
    await run.sleep(run.random.int(1, 400));
  }
  await run.until(() => PROCESS_NAMES.every((name) => positions.get(name)?.value === lastValue));
}

test('locks, counters and watches keep their promises under random faults', SEARCH, async () => {
  const emitWarning = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => emitWarning.mockRestore());

  await searchFaults(
    listSeeds(scaleIterations(115)),
    [checkLocks, checkOverwrittenLocks, checkCounters, checkWatches],
    [
      'a working holder is replaced',
      'a lock is overwritten',
      'an increment is done',
      'an increment is not done',
      'an increment is unknown',
      'a change is delivered',
    ],
  );
  expect(emitWarning).toHaveBeenCalledWith(expect.stringContaining('its key was overwritten'));
});
