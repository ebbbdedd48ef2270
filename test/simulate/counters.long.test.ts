/** Tests that shared increments count once, and that a release spares data, under the simulator's faults. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { OxideError, connect } from '../../src/client.ts';
import { TransactionAttempt } from '../../src/client/transaction.ts';
import { simulate } from '../../src/simulate.ts';
import { runInVirtualTime } from '../client/cluster/virtual-fixture.ts';
import { captureWarnings } from './failure.ts';

test.each(['a:9001', 'a:9001+b:9001'])(
  'each increment counts once, or fails with unknown, on %s',
  async (endpoints) => {
    await simulate({ seeds: 30 }, async ({ spawn }) => {
      const client = await connect(endpoints);
      const sums: number[] = [];
      let possibleCount = 0;
      const recordFailure = (error: unknown): void => {
        if (!(error instanceof OxideError) || !['unknown', 'unavailable', 'overloaded'].includes(error.code)) {
          throw error;
        }
        if (error.code !== 'unknown') possibleCount -= 1;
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

test.each(['a:9001', 'a:9001+b:9001'])(
  'an increment that loses every race ends after timeoutMs, on %s',
  async (endpoints) => {
    // oxlint-disable-next-line unbound-method -- it is called with its object
    const { readKey } = TransactionAttempt.prototype;
    await simulate({ seeds: 1, faults: false, nodes: 1 }, async () => {
      const [client, rival] = [await connect(endpoints, { timeoutMs: 2000 }), await connect(endpoints)];
      await rival.set('n', '7');
      await client.get('n');

      // The rival writes after every read.
      const spy = vi.spyOn(TransactionAttempt.prototype, 'readKey');
      onTestFinished(() => spy.mockRestore());
      spy.mockImplementation(async function (this: TransactionAttempt, key) {
        const keyValue = await readKey.call(this, key);
        await rival.set('n', '7');
        return keyValue;
      });

      const startMs = Date.now();
      await expect(client.increment('n')).rejects.toMatchObject({ code: 'overloaded' });
      expect(Math.floor((Date.now() - startMs) / 1000)).toBe(2);
      spy.mockRestore();
      expect(await client.getText('n')).toBe('7');
    });
  },
);

test('400 increments from 16 clients all succeed', async () => {
  await runInVirtualTime(1, async (cluster) => {
    const count = async (): Promise<void> => {
      const client = cluster.client();
      for (let i = 0; i < 25; i++) await client.increment('n');
    };
    await Promise.all(Array.from({ length: 16 }, count));
    expect(await cluster.client().getText('n')).toBe('400');
  });
});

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
