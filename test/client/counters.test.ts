/** Tests `increment()` against a fake node that reports conflicts. */
import { expect, test } from 'vitest';
import { PortTransport } from '../../src/client/port-transport.ts';
import { StoreClient } from '../../src/client/store-client.ts';
import { ATTEMPTS_MAX } from '../../src/client/transaction.ts';
import { FAKE_CLOCK, FakePort, advanceTime, openSession, useFakeTimers } from './support.ts';

useFakeTimers();

test('increments retry their conflicts without a limit, and waiting calls join the next attempt', async () => {
  const port = new FakePort();
  const transport = new PortTransport();
  const client = new StoreClient(transport, { clock: FAKE_CLOCK });
  transport.attach(1, port);
  transport.setLeader(1);
  const sums = Promise.all([client.increment('n'), client.increment('n', 2)]);
  await advanceTime();

  for (let attempt = 0; attempt <= ATTEMPTS_MAX; attempt++) {
    const range = { kind: 'range', revision: 1, keyValues: [], more: false, count: 0 } as const;
    port.reply(port.lastRequest.id, { kind: 'read', index: 1, result: range, confirmedBy: 'index' });
    await advanceTime();
    if (attempt === 0) await openSession(port);

    const result = { kind: 'txn', revision: 1, succeeded: attempt === ATTEMPTS_MAX, responses: [] } as const;
    port.reply(port.lastRequest.id, { kind: 'done', index: 1, result });
    await advanceTime(100);
  }
  expect(await sums).toEqual([1, 3]);
});
