/** Tests how requests wait for the check of the store, with which `connect()` refuses a single shard. */

import { expect, test, vi } from 'vitest';
import { PortTransport } from '../../src/client/port-transport.ts';
import { StoreClient } from '../../src/client/store-client.ts';
import type { QueryResult } from '../../src/kv/operation.ts';
import { throwBadRequest } from '../../src/lib/errors.ts';
import { createGetReply, createKeyValue } from '../support/requests.ts';
import { FAKE_CLOCK, FakePort, Outcome, TIMEOUT_MS, advanceTime, useFakeTimers } from './support.ts';

useFakeTimers();

/** Starts a client whose check lists the leases, and fails if there is one. */
function startCheckedClient({ atMostOnce = true } = {}) {
  const transport = new PortTransport(undefined);
  const warnings: string[] = [];
  const client: StoreClient = new StoreClient(transport, {
    timeoutMs: TIMEOUT_MS,
    clock: FAKE_CLOCK,
    atMostOnce,
    warn: (message) => warnings.push(message),
    checkStore: async (options) => {
      const result = await client.query({ kind: 'leases' }, options);
      if (result.kind === 'leases' && result.ids.length > 0) throwBadRequest('Wrong store');
    },
  });
  const port = new FakePort();
  transport.attach(1, port);
  transport.setLeader(1);

  const reply = async (result: QueryResult): Promise<void> => {
    await advanceTime();
    port.reply(port.lastRequest.id, { kind: 'read', confirmedBy: 'index', index: 1, result });
    await advanceTime(1);
  };
  const endCheck = (verdict: 'passes' | 'refuses'): Promise<void> =>
    reply({ kind: 'leases', revision: 1, ids: verdict === 'passes' ? [] : [1n] });
  return { client, port, warnings, endCheck };
}

async function startWatches(port: FakePort): Promise<void> {
  await advanceTime();
  for (const { id } of port.watchItems) port.sendWatchEvent(id, { kind: 'started', revision: 5 });
  await advanceTime();
}

const CHECK = { kind: 'query', query: { kind: 'leases' } };

test('requests share one check, keep their order and arguments, and later ones are sent at once', async () => {
  const { client, port, endCheck } = startCheckedClient();
  const value = Buffer.from('1');
  for (const call of [client.set('a', value), client.get('b'), client.delete('c')]) void new Outcome(call);
  value.fill('9');
  await endCheck('passes');
  void new Outcome(client.get('d'));
  await advanceTime();

  expect(port.requests).toMatchObject([
    CHECK,
    { operation: { key: 'a', value: '1' } },
    { query: { key: 'b' } },
    { operation: { range: { start: 'c' } } },
    { query: { key: 'd' } },
  ]);
});

test('the first write opens its session during the check', async () => {
  const { client, port } = startCheckedClient({ atMostOnce: false });
  void new Outcome(client.set('a', '1'));
  await advanceTime();
  expect(port.frames).toMatchObject([[{ request: { kind: 'openSession' } }, { request: CHECK }]]);
});

test('a refusal fails all requests that wait, and is not remembered', async () => {
  const { client, port, endCheck } = startCheckedClient();
  const refused = [new Outcome(client.set('a', '1')), new Outcome(client.get('a'))];
  await endCheck('refuses');
  expect(refused.map(({ state }) => state)).toEqual(['bad_request', 'bad_request']);

  const read = new Outcome(client.get('a'));
  await endCheck('passes');
  port.reply(port.lastRequest.id, createGetReply(undefined, 1));
  await advanceTime();
  expect(read.state).toEqual({ value: undefined });
  expect(port.requests).toMatchObject([CHECK, CHECK, { query: { key: 'a' } }]);
});

test('each request has its own timeout, and a write that was never sent certainly had no effect', async () => {
  const { client, port, endCheck } = startCheckedClient();
  const first = client.set('a', '1').catch((error: unknown) => error);
  await advanceTime();
  port.reject(port.lastRequest.id, 'overloaded');
  await advanceTime(TIMEOUT_MS / 2);
  const second = new Outcome(client.set('b', '1'));
  // The responses to other requests give no more time.
  void new Outcome(client.compact());
  await advanceTime();
  port.reply(port.lastRequest.id, { kind: 'ok', index: 1 });

  await advanceTime(TIMEOUT_MS / 2 + 30);
  expect(await Promise.race([first, Promise.resolve('waits')])).toMatchObject({
    code: 'unavailable',
    message: 'No answer in time: overloaded',
  });
  expect(second.state).toBeUndefined();
  await endCheck('passes');
  expect(port.lastRequest.request).toMatchObject({ operation: { key: 'b' } });
});

test('a check that gets a senseless response does not make the outcome of a write unknown', async () => {
  const { client, port } = startCheckedClient();
  const write = new Outcome(client.set('a', '1'));
  await advanceTime();
  port.reply(port.lastRequest.id, { kind: 'ok', index: 1 });
  await advanceTime();
  expect(write.state).toBe('unavailable');
});

test('closing the client ends the check and its requests, and leaves no timer', async () => {
  const { client, port } = startCheckedClient();
  const write = new Outcome(client.set('a', '1'));
  const change = new Outcome(client.watch('a', { after: 5 })[Symbol.asyncIterator]().next());
  await startWatches(port);
  await client.close();
  await advanceTime();
  expect([write.state, change.state]).toEqual(['closed', { value: { done: true, value: undefined } }]);
  expect(vi.getTimerCount()).toBe(0);
});

test.each([{}, { after: 0 }, { after: 5 }])('aborting a watch with %j ends its check too', async (options) => {
  const { client, port } = startCheckedClient();
  const controller = new AbortController();
  const changes = client.watch('a', { ...options, signal: controller.signal });
  const change = new Outcome(changes[Symbol.asyncIterator]().next());
  await startWatches(port);
  controller.abort('enough');
  await advanceTime(30);
  expect(change.state).toBe('enough');
  expect(port.requests).toMatchObject([CHECK]);
  expect(vi.getTimerCount()).toBe(0);
});

test('a watch after a revision yields nothing before its check, and waits for that through an outage', async () => {
  const { client, port, warnings, endCheck } = startCheckedClient();
  const change = new Outcome(client.watch('a', { after: 5 })[Symbol.asyncIterator]().next());
  await startWatches(port);
  port.sendWatchEvent(1, { kind: 'changes', revision: 6, changes: [createKeyValue('a', Buffer.from('1'))] });
  await advanceTime(40 * TIMEOUT_MS);
  expect(change.state).toBeUndefined();
  expect(warnings).toEqual([expect.stringContaining('A watch keeps waiting for the store')]);

  const attemptCount = port.requests.length;
  while (port.requests.length === attemptCount) await advanceTime(10);
  await endCheck('passes');
  expect(change.state).toMatchObject({ value: { value: { key: Buffer.from('a') } } });
});
