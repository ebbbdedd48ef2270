/** Tests how requests wait for the check of the store, with which `connect()` refuses a single shard. */

import { isDeepStrictEqual } from 'node:util';
import { expect, test, vi } from 'vitest';
import { PortTransport } from '../../src/client/port-transport.ts';
import { StoreClient } from '../../src/client/store-client.ts';
import type { QueryResult } from '../../src/kv/operation.ts';
import { throwBadRequest } from '../../src/lib/errors.ts';
import { createGetReply, createKeyValue } from '../support/requests.ts';
import { FAKE_CLOCK, FakePort, Outcome, TIMEOUT_MS, advanceTime, useFakeTimers } from './support.ts';

useFakeTimers();

const LEASES_BY_VERDICT = { passes: [], 'passes for now': [1n], refuses: [1n, 2n] };

/** Starts a client whose check lists the leases, and takes its verdict from their number. */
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
      if (result.kind !== 'leases' || result.ids.length > 1) throwBadRequest('Wrong store');
      return result.ids.length === 0;
    },
  });
  const port = new FakePort();
  transport.attach(1, port);
  transport.setLeader(1);

  const listCheckIds = (): readonly number[] =>
    port.frames.flat().flatMap((item) => (isDeepStrictEqual(item.request, CHECK) ? item.id : []));
  const endCheck = async (verdict: keyof typeof LEASES_BY_VERDICT): Promise<void> => {
    await advanceTime();
    const result: QueryResult = { kind: 'leases', revision: 1, ids: LEASES_BY_VERDICT[verdict] };
    port.reply(listCheckIds().at(-1) ?? 0, { kind: 'read', confirmedBy: 'index', index: 1, result });
    await advanceTime(1);
  };
  return { client, port, warnings, listCheckIds, endCheck };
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
  expect(port.frames).toMatchObject([[{ request: CHECK }, { request: { kind: 'openSession' } }]]);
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

test('each request waits for a check until the store is trusted', async () => {
  const { client, port, endCheck } = startCheckedClient();
  for (const verdict of ['passes for now', 'passes for now', 'passes'] as const) {
    void new Outcome(client.get('a'));
    await endCheck(verdict);
  }
  void new Outcome(client.get('b'));
  await advanceTime();

  const read = { query: { key: 'a' } };
  expect(port.requests).toMatchObject([CHECK, read, CHECK, read, CHECK, read, { query: { key: 'b' } }]);
});

test('a trusted store is checked beside the requests, once a second, and only a refusal ends the trust', async () => {
  const { client, port, listCheckIds, endCheck } = startCheckedClient();
  const answerRead = async (read: Outcome): Promise<void> => {
    await advanceTime();
    port.reply(port.lastRequest.id, createGetReply(undefined, 1));
    await advanceTime();
    expect(read.state).toEqual({ value: undefined });
  };
  const first = new Outcome(client.get('a'));
  await endCheck('passes');
  await answerRead(first);

  // An idle client sends nothing.
  await advanceTime(60_000);
  expect([listCheckIds().length, vi.getTimerCount()]).toEqual([1, 0]);

  // These checks get no response, and time out.
  for (let i = 0; i <= 120; i++) {
    await answerRead(new Outcome(client.get('a')));
    await advanceTime(100);
  }
  expect(listCheckIds()).toHaveLength(1 + 13);

  await endCheck('refuses');
  const write = new Outcome(client.set('a', '1'));
  await endCheck('refuses');
  expect([write.state, port.lastRequest.request]).toEqual(['bad_request', CHECK]);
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

test('a check beside a watch ends with that watch', async () => {
  const { client, port, listCheckIds, endCheck } = startCheckedClient();
  const changes = client.watch('a', { after: 5 })[Symbol.asyncIterator]();
  const change = new Outcome(changes.next());
  await startWatches(port);
  await endCheck('passes');

  await advanceTime(1000);
  port.sendWatchEvent(1, { kind: 'changes', revision: 6, changes: [createKeyValue('a', Buffer.from('1'))] });
  await advanceTime(1);
  expect([change.state, listCheckIds().length]).toMatchObject([{ value: { done: false } }, 2]);
  await changes.return?.();
  await advanceTime(30);
  expect(vi.getTimerCount()).toBe(0);
});
