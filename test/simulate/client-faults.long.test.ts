/** Tests that the client keeps its guarantees when its process is frozen, crashed or isolated, and when nodes fail. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type ProcessContext, type Simulation, simulate } from '../../src/simulate.ts';

async function incrementFiveTimes({ client }: ProcessContext): Promise<void> {
  for (let i = 0; i < 5; i++) {
    await client.increment('sum');
    await sleep(500 * Math.random());
  }
}

async function runWatchedCounter({ spawn, client, settle }: Simulation): Promise<void> {
  const watchedSums: number[] = [];
  const reader = spawn('reader', async ({ client: ownClient }) => {
    for await (const { value } of ownClient.watch('sum', { after: 0 })) {
      watchedSums.push(Number(value));
      if (watchedSums.at(-1) === 10) return;
    }
  });
  await Promise.all([spawn('anna', incrementFiveTimes).done, spawn('ben', incrementFiveTimes).done]);
  await settle();
  expect(await client.getText('sum')).toBe('10');
  await reader.done;
  // The watch may have started late. Its first value is then the sum at that time, which may be greater than 1.
  const [first = 0] = watchedSums;
  expect(watchedSums).toEqual(Array.from({ length: 11 - first }, (_, i) => first + i));
}

test('a watch delivers each change once and in order, and no concurrent increment is lost', async () => {
  await simulate({ seeds: 14 }, runWatchedCounter);
});
