/** Tests which failures make a lock or a watch warn while it keeps retrying, against a fake node. */

import { expect, test, vi } from 'vitest';
import { RetryWarnings } from '../../src/client/retry-warnings.ts';
import { type ErrorCode, OxideError } from '../../src/lib/errors.ts';
import { createErrorReply } from '../../src/net/protocol.ts';
import { DISPUTE_TEXT } from '../../src/net/request-kinds.ts';
import { FAKE_CLOCK, type FakePort, Outcome, advanceTime, openSession, startClient, useFakeTimers } from './support.ts';

useFakeTimers();

function startWithWarnings(): ReturnType<typeof startClient> & { readonly warnings: readonly string[] } {
  const warnings: string[] = [];
  return { ...startClient({ warn: (message) => void warnings.push(message) }), warnings };
}

/** Rejects every request and every new watch for `ms`. */
async function rejectAll(port: FakePort, code: ErrorCode, ms: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 100) {
    for (const { id } of port.frames.splice(0).flat()) port.reject(id, code);
    for (const { id } of port.watchItems.splice(0)) port.sendWatchEvent(id, { kind: 'error', code, message: code });
    await advanceTime(100);
  }
}

test.each(['storage_full', 'storage_failed', 'overloaded'] as const)(
  'the waiters of a lock share one warning about %s, and keep waiting',
  async (code) => {
    const { client, port, warnings } = startWithWarnings();
    const outcomes = [1, 2].map(() => new Outcome(client.lock('job', () => 'done')));
    await openSession(port);
    port.frames.splice(0, 1);
    await rejectAll(port, code, 5000);

    expect(warnings).toEqual([expect.stringMatching(`^The lock "job" keeps waiting for the store: .*${code}$`)]);
    expect(outcomes.map(({ state }) => state)).toEqual([undefined, undefined]);
  },
);

test.each([
  ['dispute', 2],
  [undefined, 0],
] as const)('with the reason %s, a lock and a watch give %i early warnings', async (reason, warningCount) => {
  const { client, port, warnings } = startWithWarnings();
  void new Outcome(client.lock('job', () => 'done'));
  await openSession(port);
  void client.watch('a', { after: 1 })[Symbol.asyncIterator]().next();

  // The text is the same in both cases, because only the reason counts.
  const error = createErrorReply('unavailable', DISPUTE_TEXT, reason);
  for (let elapsedMs = 0; elapsedMs < 20_000; elapsedMs += 100) {
    for (const { id } of port.frames.splice(0).flat()) port.reply(id, error);
    for (const { id } of port.watchItems.splice(0)) port.sendWatchEvent(id, error);
    await advanceTime(100);
  }
  expect(warnings).toHaveLength(warningCount);
});

test('a lock is acquired once the store has room, and a later call warns again', async () => {
  const { client, port, warnings } = startWithWarnings();
  const run = vi.fn<() => void>();
  void client.lock('job', run);
  await openSession(port);
  await rejectAll(port, 'storage_full', 1000);

  await advanceTime(100);
  const result = { kind: 'txn', revision: 5, succeeded: true, responses: [] } as const;
  port.reply(port.lastRequest.id, { kind: 'done', index: 5, result });
  await advanceTime();
  expect([run.mock.calls.length, warnings.length]).toEqual([1, 1]);

  void client.lock('job', run);
  await rejectAll(port, 'storage_full', 1000);
  expect(warnings).toHaveLength(2);
});

test('a lock and a watch are silent during a short outage, and warn once about a long one', async () => {
  const { client, port, warnings } = startWithWarnings();
  void client.lock('job', () => undefined);
  void client.watch('', { after: 1 })[Symbol.asyncIterator]().next();

  await rejectAll(port, 'unavailable', 29_000);
  expect(warnings).toEqual([]);
  await rejectAll(port, 'unavailable', 6000);
  expect(warnings).toEqual([expect.stringMatching(/^A watch/), expect.stringMatching(/^The lock "job"/)]);
});

test('watches have time to find another node before they warn, and warn again after they have resumed', async () => {
  const { client, port, warnings } = startWithWarnings();
  for (const prefix of ['a', 'b']) void client.watch(prefix, { after: 1 })[Symbol.asyncIterator]().next();

  for (const count of [0, 1]) {
    await rejectAll(port, 'storage_failed', 2000);
    expect(warnings).toHaveLength(count);
    await rejectAll(port, 'storage_failed', 5000);
    expect(warnings.slice(count)).toEqual(['A watch keeps waiting for the store: storage_failed']);

    await advanceTime(100);
    for (const { id } of port.watchItems) port.sendWatchEvent(id, { kind: 'started', revision: 1 });
    await advanceTime();
  }
});

test('a pause of the process between two failures is not a long outage', async () => {
  const warn = vi.fn<() => void>();
  const failures = new RetryWarnings(FAKE_CLOCK, warn).createStreak('A watch');
  failures.record(new OxideError('unavailable', 'No leader is known'));
  await advanceTime(3_600_000);
  failures.record(new OxideError('unavailable', 'No leader is known'));
  expect(warn).not.toHaveBeenCalled();
});

test('replicas that differ cause a warning at once, although their code is that of an outage', () => {
  const warnings: string[] = [];
  const streak = new RetryWarnings(FAKE_CLOCK, (message) => void warnings.push(message)).createStreak('A watch');
  streak.record(new OxideError('unavailable', DISPUTE_TEXT, { reason: 'dispute' }));
  expect(warnings).toEqual([`A watch keeps waiting for the store: ${DISPUTE_TEXT}`]);
});
