/** Tests `increment()` against a fake node that reports conflicts. */

import { expect, test } from 'vitest';
import { PortTransport } from '../../src/client/port-transport.ts';
import { StoreClient } from '../../src/client/store-client.ts';
import { ATTEMPTS_MAX } from '../../src/client/transaction.ts';
import { FAKE_CLOCK, FakePort, advanceTime, openSession, useFakeTimers } from './support.ts';

useFakeTimers();

function createClient(timeoutMs: number): { readonly port: FakePort; readonly client: StoreClient } {
  const port = new FakePort();
  const transport = new PortTransport();
  const client = new StoreClient(transport, { clock: FAKE_CLOCK, timeoutMs });
  transport.attach(1, port);
  transport.setLeader(1);
  return { port, client };
}

async function replyToRead(port: FakePort, delayMs: number): Promise<void> {
  await advanceTime(delayMs);
  const range = { kind: 'range', revision: 1, keyValues: [], more: false, count: 0 } as const;
  port.reply(port.lastRequest.id, { kind: 'read', index: 1, result: range, confirmedBy: 'index' });
  await advanceTime();
}

async function replyToCommit(port: FakePort, delayMs: number, succeeded: boolean): Promise<void> {
  await advanceTime(delayMs);
  const result = { kind: 'txn', revision: 1, succeeded, responses: [] } as const;
  port.reply(port.lastRequest.id, { kind: 'done', index: 1, result });
  await advanceTime();
}

test('increments retry more conflicts than a transaction, and waiting calls join the next attempt', async () => {
  const { port, client } = createClient(60_000);
  const sums = Promise.all([client.increment('n'), client.increment('n', 2)]);
  for (let attempt = 0; attempt <= ATTEMPTS_MAX; attempt++) {
    await replyToRead(port, 100);
    if (attempt === 0) await openSession(port);
    await replyToCommit(port, 0, attempt === ATTEMPTS_MAX);
  }
  expect(await sums).toEqual([1, 3]);
});

test('a conflict fails only the calls that are older than timeoutMs, and a late commit still counts', async () => {
  const { port, client } = createClient(1000);
  const oldCall = client.increment('n').catch((error: unknown) => error);
  await replyToRead(port, 600);
  await openSession(port);
  const youngCall = client.increment('n', 10);
  await replyToCommit(port, 0, false);

  await replyToRead(port, 600);
  await replyToCommit(port, 0, false);
  await replyToRead(port, 300);
  await replyToCommit(port, 300, true);
  expect([await oldCall, await youngCall]).toMatchObject([{ code: 'overloaded' }, 10]);
});

test('a commit without a response ends as unknown, however old its call is', async () => {
  const { port, client } = createClient(1000);
  const call = client.increment('n').catch((error: unknown) => error);
  await replyToRead(port, 600);
  await openSession(port);
  await replyToCommit(port, 0, false);
  await replyToRead(port, 600);
  await advanceTime(2000);
  expect(await call).toMatchObject({ code: 'unknown' });
});
