/** Tests that shared increments count once, and that a release spares data, under the simulator's faults. */
import { expect, test } from 'vitest';
import { OxideError, connect } from '../../src/client.ts';
import { simulate } from '../../src/simulate.ts';
import { captureWarnings } from './failure.ts';

test.each(['a:9001', 'a:9001+b:9001'])(
  'each increment counts once, or fails with unknown, on %s',
  async (endpoints) => {
    await simulate({ seeds: 30 }, async ({ spawn }) => {
      const client = await connect(endpoints);
      const sums: number[] = [];
      let possibleCount = 0;
      const recordFailure = (error: unknown): void => {
        if (!(error instanceof OxideError) || !['unknown', 'unavailable'].includes(error.code)) throw error;
        if (error.code === 'unavailable') possibleCount -= 1;
      };
      const servers = ['anna', 'ben', 'cleo'].map((name) =>
        spawn(name, async () => {
          possibleCount += 4;
          const calls = Array.from({ length: 4 }, () => client.increment('n'));
          await Promise.all(calls.map((call) => call.then((sum) => sums.push(sum), recordFailure)));
        }),
      );
      await Promise.all(servers.map(({ done }) => done));

      const total = Number((await client.getText('n')) ?? 0);
      expect(new Set(sums).size).toBe(sums.length);
      expect(total).toBeGreaterThanOrEqual(Math.max(0, ...sums));
      expect(total).toBeLessThanOrEqual(possibleCount);
    });
  },
);

test('a value that overwrites a lock outlives the lock', async () => {
  const warnings = await captureWarnings(() =>
    simulate({ seeds: 30 }, async ({ spawn, client }) => {
      let isWritten = false;
      const holder = spawn('holder', async (server) => {
        if (isWritten || (await server.client.getText('report')) === 'data') return;
        const write = async (): Promise<void> => {
          await server.client.set('report', 'data');
          isWritten = true;
        };
        await server.client.lock('report', write).catch((error: unknown) => expect(error).toBeInstanceOf(OxideError));
      });
      await holder.done;
      expect(!isWritten || (await client.getText('report')) === 'data').toBe(true);
    }),
  );
  expect(warnings).toContain('its key was overwritten');
});
