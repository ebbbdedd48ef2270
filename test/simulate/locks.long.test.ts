/** Tests that injected faults last long enough for the locks of the affected process to expire. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type SingleFault, listSingleFaults } from '../../src/simulate/search/faults.ts';
import { simulateGlobals } from '../../src/simulate/runtime/globals.ts';
import { type TestBody, type RunResult, runOnce } from '../../src/simulate/search/run.ts';
import { EventLog } from '../../src/simulate/events/event-log.ts';
import { FailureTrace } from '../../src/simulate/events/failure-trace.ts';
import { createIdMask } from '../../src/simulate/runtime/ids.ts';
import type { ProcessContext } from '../../src/simulate.ts';
import { captureFailure } from './failure.ts';

/** Records, outside the store, which process believes that it holds the lock. */
interface LockTracker {
  holder: string | undefined;
  readonly takeovers: string[];
}

/** Waits for a lock, and holds it for a moment. Records a takeover if the previous holder has not finished. */
async function holdLockBriefly({ name, client }: ProcessContext, ttlMs: number, lock: LockTracker): Promise<void> {
  while (!(await client.cas('lock', undefined, name, { ttlMs }))) await sleep(ttlMs / 5);
  if (lock.holder !== undefined) lock.takeovers.push(`${lock.holder} to ${name}`);
  lock.holder = name;
  await sleep(20);
  lock.holder = undefined;
  if ((await client.getText('lock')) === name) await client.delete('lock');
}

async function runWithFault(body: TestBody, singleFault?: SingleFault): Promise<RunResult> {
  const restoreGlobals = simulateGlobals(globalThis);
  try {
    const faults = singleFault === undefined ? { kind: 'none' as const } : { kind: 'single' as const, singleFault };
    return await runOnce(
      {
        seed: 1,
        nodes: 3,
        mask: createIdMask(),
        faults,
        hangTimeoutMs: 600_000,
        log: new EventLog(),
        failureTrace: new FailureTrace(),
      },
      body,
    );
  } finally {
    restoreGlobals();
  }
}

test.each([1000, 90_000])(
  'a lock with a TTL of %d ms expires while its holder is frozen or crashed, and another process takes it',
  async (ttlMs) => {
    let takeovers: string[] = [];
    const body: TestBody = async ({ spawn }) => {
      takeovers = [];
      const lock: LockTracker = { holder: undefined, takeovers };
      for (const name of ['anna', 'ben']) {
        spawn(name, (context) => holdLockBriefly(context, ttlMs, lock), { restarts: true });
      }
      await sleep(3 * ttlMs + 10_000);
    };
    const faultlessRun = await runWithFault(body);
    expect(takeovers).toEqual([]);
    const faultsCausingTakeover = new Set<string>();
    for (const single of listSingleFaults(faultlessRun.processes)) {
      if (single.processName !== 'anna' || single.faultKind === 'isolate') continue;
      const { hasActiveFault } = await runWithFault(body, single);
      expect(hasActiveFault).toBe(false);
      if (takeovers.includes('anna to ben')) faultsCausingTakeover.add(single.faultKind);
    }
    expect([...faultsCausingTakeover].toSorted()).toEqual(['crash', 'freeze']);
  },
);

test('a lock holder is frozen for longer than the TTL of its lock, even if the TTL is long', async () => {
  const error = await captureFailure({ seeds: 40 }, async ({ spawn }) => {
    let holder = '';
    const holdLockOnce = async ({ name, client }: ProcessContext): Promise<void> => {
      if (!(await client.cas('lock', undefined, name, { ttlMs: 90_000 }))) return;
      holder = name;
      await sleep(20);
      if (holder !== name) throw new Error('Two lock holders');
    };
    const runRepeatedly = async (context: ProcessContext): Promise<void> => {
      for (let i = 0; i < 80; i++) await holdLockOnce(context).then(() => sleep(1500));
    };
    await Promise.all(['anna', 'ben'].map((name) => spawn(name, runRepeatedly).done));
  });
  expect(error.message).toMatch(/Two lock holders[^]*is paused for 92000 ms/);
});

test('a fault that would outlast the test is shortened', async () => {
  const error = await captureFailure({ seeds: 40 }, async ({ spawn }) => {
    let visits = 0;
    spawn('anna', async ({ client }) => {
      await client.cas('lock', undefined, 'anna', { ttlMs: 60_000 });
      const visitsBefore = visits;
      await sleep(20);
      if (visits > visitsBefore) throw new Error('A visit gets lost');
    });
    spawn('ben', () => sleep(1000).then(() => (visits += 1)));
    await sleep(10_000);
  });
  expect(error.message).toMatch(/A visit gets lost[^]*anna is paused for 2000 ms/);
});
