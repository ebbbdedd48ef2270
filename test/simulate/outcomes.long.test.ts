/** Tests the planned faults that make a request fail, or that outlast a deadline which only the program knows. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { connect } from '../../src/client.ts';
import { getErrorCode } from '../../src/lib/errors.ts';
import type { TestBody } from '../../src/simulate/search/run.ts';
import type { ProcessContext } from '../../src/simulate.ts';
import { captureError, captureWarnings, simulatePlannedFaults, simulateWithManualTimeout } from './failure.ts';

type Work = (context: ProcessContext) => Promise<unknown>;

const retry = (work: () => Promise<unknown>): Promise<unknown> => work().catch(work);

function createCreditTest(credit: Work): TestBody {
  return async ({ spawn, client }) => {
    await spawn('anna', credit).done;
    const balance = await client.getText('balance');
    if (balance !== '1') throw new Error(`The balance is ${balance}`);
  };
}

test.each<[string, string, Work]>([
  ['a retry', 'unknown', ({ client }) => retry(() => client.increment('balance'))],
  ['an ignored error', 'unavailable', ({ client }) => client.set('balance', '1').catch(() => undefined)],
  [
    'an unknown outcome that is taken for a success',
    'unknown',
    ({ client }) =>
      client.set('balance', '1').catch((error) => (getErrorCode(error) === 'unknown' ? 0 : Promise.reject(error))),
  ],
  [
    'a retry of a fenced write',
    'unknown',
    ({ client }) => retry(() => client.lock('lock', (_signal, _token, store) => store.increment('balance'))),
  ],
  [
    'a repeated claim that refuses itself',
    'unknown',
    async ({ client }) => {
      const isMine = await retry(() => client.cas('claim', undefined, 'mine'));
      if (isMine === true) await client.set('balance', '1');
    },
  ],
  [
    'a retry around the second of two equal writes',
    'unknown',
    async ({ client }) => {
      await client.increment('balance', 0);
      await retry(() => client.increment('balance'));
    },
  ],
])('%s is found by a write that fails with %s', async (_, code, credit) => {
  const { message } = await captureError(simulatePlannedFaults({}, createCreditTest(credit)));
  expect(message).toMatch(
    new RegExp(`^The balance is [^]*a write of anna fails with "${code}"[^]*made a request fail`),
  );
});

/** Creates work that writes a wrong balance if `read` fails, or returns undefined. */
const creditAfter =
  (read: Work): Work =>
  async (context) => {
    const result = await read(context).catch(() => undefined);
    await context.client.set('balance', result === undefined ? '0' : '1');
  };

async function readChanges(changes: AsyncIterable<unknown>, count: number): Promise<number> {
  const iterator = changes[Symbol.asyncIterator]();
  for (let i = 0; i < count; i++) await iterator.next();
  await iterator.return?.();
  return count;
}

test.each<[string, Work]>([
  ['get a', ({ client }) => client.get('a').then(() => 1)],
  ['scan a', async ({ client }) => client.scan('a')],
  ['transaction: get b', ({ client }) => client.transaction((tx) => tx.get('b').then(() => 1))],
  ['connect', () => connect('a:1')],
  ['status', ({ client }) => client.status()],
  [
    'get user/2',
    async ({ client }) => {
      const first = client.get('user/1').catch(() => undefined);
      const second = client.get('user/2');
      return Promise.all([first, second]);
    },
  ],
  [
    'the start of a watch',
    async ({ client }) => {
      const changes = client.watch('a');
      await client.set('a', '1').catch(() => client.set('a', '1'));
      return readChanges(changes, 1);
    },
  ],
  [
    'watch a',
    async ({ client }) => {
      const after = await retry(() => client.set('b', '1'));
      await retry(() => client.set('a', '1'));
      return readChanges(client.watch('a', { after: Number(after) }), 1);
    },
  ],
])('a fallback after a failed read is found: %s', async (text, read) => {
  const { message } = await captureError(simulatePlannedFaults({}, createCreditTest(creditAfter(read))));
  expect(message).toMatch(/^The balance is 0[^]*made a request fail/);
  expect(message).toContain(`a read of anna fails with "unavailable": ${text}\n`);
});

test('a watch also fails after it has delivered a change', async () => {
  const counts = new Set<number>();
  await simulatePlannedFaults({}, async ({ spawn, client }) => {
    const after = await client.set('b', '1');
    await client.set('a', '1');
    spawn('anna', async ({ client: own }) => {
      const keys: Buffer[] = [];
      try {
        for await (const { key } of own.watch('a', { after })) keys.push(key);
      } catch {
        counts.add(keys.length);
      }
    });
    await sleep(1000);
  });
  expect(counts).toEqual(new Set([0, 1]));
});

test('no read or write fails if requestFailures is false', async () => {
  const body = createCreditTest(creditAfter(({ client }) => client.increment('visits')));
  await simulatePlannedFaults({ requestFailures: false }, body);
});

test.each<[string, Work]>([
  ['of a read', ({ client }) => client.get('a').then(() => client.increment('balance'))],
  ['as it is', ({ client }) => client.set('balance', '1')],
  [
    'as a cause',
    ({ client }) => client.set('balance', '1').catch((cause) => Promise.reject(new Error('No', { cause }))),
  ],
  [
    'in a message',
    ({ client }) => client.set('balance', '1').catch((error) => Promise.reject(new Error(`No: ${String(error)}`))),
  ],
  [
    'in a list',
    ({ client }) => client.set('balance', '1').catch((error) => Promise.reject(new AggregateError([error]))),
  ],
])('a program passes if it throws the injected error %s', async (_, credit) => {
  await simulatePlannedFaults({}, createCreditTest(credit));
});

test.each([
  { runner: 'Vitest', fields: { name: 'AssertionError' } },
  { runner: 'Jest', fields: { matcherResult: { pass: false } } },
])('an assertion of $runner that quotes the injected error is a finding', async ({ fields }) => {
  const read: Work = async ({ client }) => {
    const text = await client.getText('a').catch(String);
    if (text !== undefined) throw Object.assign(new Error(`expected ${text} to be undefined`), fields);
  };
  const error = await captureError(simulatePlannedFaults({}, ({ spawn }) => spawn('anna', read).done));
  expect(error.message).toMatch(/has injected this failure[^]*a read of anna fails/);
});

test('a transaction across shards meets every failure, and their codes are true', async () => {
  const outcomes = new Set<string>();
  const transfer = async (): Promise<void> => {
    const client = await connect('a:1+b:1');
    try {
      await client.transaction((tx) => {
        for (const key of 'abcdef') tx.set(key, '1');
      });
    } catch (error) {
      outcomes.add(`${String(getErrorCode(error))} ${await client.getText('a')}`);
      throw error;
    }
  };
  await simulatePlannedFaults({ nodes: 1 }, ({ spawn }) => spawn('anna', transfer).done);
  expect(outcomes).toContain('unavailable undefined');
  expect(outcomes).toContain('unknown 1');
  expect(outcomes).toContain('unknown undefined');
  expect(outcomes).not.toContain('unavailable 1');
});

test.each([
  { claimMs: 5000, testMs: 10_000 },
  { claimMs: 60_000, testMs: undefined },
  { claimMs: 3_600_000, testMs: undefined },
])('a pause outlasts a claim of $claimMs ms in a fake', async ({ claimMs, testMs }) => {
  const body: TestBody = async ({ spawn }) => {
    const job = { claimedAtMs: 0, doneCount: 0 };
    const work = async (): Promise<void> => {
      while (job.doneCount === 0 && Date.now() - job.claimedAtMs < claimMs) await sleep(claimMs / 10);
      if (job.doneCount > 0) return;
      job.claimedAtMs = Date.now();
      await sleep(100);
      job.doneCount += 1;
    };
    const ends = ['anna', 'ben'].map((name) => spawn(name, work).done);
    await (testMs === undefined ? Promise.all(ends) : sleep(testMs));
    if (job.doneCount !== 1) throw new Error(`Done ${job.doneCount} times`);
  };
  const { message } = await captureError(simulatePlannedFaults({}, body));
  expect(message).toMatch(/^Done 2 times[^]*is paused for/);
});

test('a long pause leaves a process the time for the work that the test expects', async () => {
  const durationsMs: number[] = [];
  await simulatePlannedFaults({}, async ({ spawn }) => {
    const countBefore = durationsMs.length;
    spawn('anna', async () => {
      const startMs = Date.now();
      for (let i = 0; i < 5; i++) await sleep(1000);
      durationsMs.push(Date.now() - startMs);
    });
    await sleep(20_000);
    expect(durationsMs).toHaveLength(countBefore + 1);
  });
  expect(Math.max(...durationsMs)).toBeGreaterThan(18_000);
});

test.each([false, true])(
  'a warning says how much longer a test must run for a lock to expire (settle: %s)',
  async (settles) => {
    const search = (testMs: number): Promise<string> =>
      captureWarnings(() =>
        simulatePlannedFaults({}, async ({ spawn, settle }) => {
          spawn('anna', ({ client }) => client.lock('job', () => sleep(5)));
          await sleep(testMs);
          if (settles) await settle();
        }),
      );
    expect(await search(5000)).toContain('Let the test run 9 s longer');
    expect(await search(14_000)).toBe('');
  },
);

test('the warning about a short test says that a counter with a TTL counts as a lock', async () => {
  const warnings = await captureWarnings(() =>
    simulatePlannedFaults({}, async ({ spawn }) => {
      spawn('anna', ({ client }) => client.increment('requests', 1, { ttlMs: 60_000 }));
      await sleep(1000);
    }),
  );
  expect(warnings).toContain('A claim or a counter with ttlMs counts as a lock too');
});

const expectTicks: TestBody = async ({ spawn }) => {
  let tickCount = 0;
  spawn('anna', () => setInterval(() => (tickCount += 1), 1000));
  await sleep(10_000);
  if (tickCount < 5) throw new Error('Too few ticks');
};

test('a check that fails during a long pause causes a warning if no shorter pause fits into the test', async () => {
  const warnings = await captureWarnings(() => simulatePlannedFaults({}, expectTicks));
  expect(warnings).toMatch(/^The simulation passed, but .*settle\(\).*Too few ticks$/);
});

test('a simulation whose time runs out among the failed requests passes with a warning', async () => {
  const warnings = await captureWarnings(() =>
    simulateWithManualTimeout(
      {},
      ({ spawn }, endTime) => spawn('anna', ({ client }) => client.set('a', '1').catch(endTime)).done,
    ),
  );
  expect(warnings).toMatch(/^The simulation passed, but its time ran out before 25 of[^]*timeoutMs: \d+_000/);
});
