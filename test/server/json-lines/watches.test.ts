/** Tests a watch that shares its connection with earlier requests, and its end when the server stops. */

import { Duplex } from 'node:stream';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { getValueAtPath } from '../../../src/lib/validate.ts';
import { SERVER_LIMITS } from '../../../src/server/connection.ts';
import { ServerMetrics } from '../../../src/server/counters.ts';
import { JsonConnection } from '../../../src/server/json-lines/connection.ts';
import { MemoryBudget } from '../../../src/server/memory-budget.ts';
import { TurnScheduler } from '../../../src/server/turns.ts';
import { until } from '../../support/until.ts';
import { StoreService } from '../etcd/store-service.ts';

const IN_FLIGHT_MAX = 4;
const VALUES = Array.from({ length: 3 * IN_FLIGHT_MAX }, (_, i) => String(i));

/** Sends writes whose replies wait for `releaseReplies`, and then a watch. The watched key is set to each of `VALUES`. */
async function watchBehindWrites(writeCount: number, concurrent: boolean) {
  let text = '';
  const socket = new Duplex({
    read: () => undefined,
    write(chunk, _encoding, done) {
      text += String(chunk);
      done();
    },
  });
  const service = new StoreService();
  const heldReplies: (() => void)[] = [];
  service.deliver = (send) => heldReplies.push(send);
  const connection = new JsonConnection(socket, {
    service,
    metrics: new ServerMetrics(),
    forward: false,
    handshaker: undefined,
    scheduler: new TurnScheduler(),
    limits: { ...SERVER_LIMITS, inFlightMax: IN_FLIGHT_MAX },
    budget: new MemoryBudget(SERVER_LIMITS),
    nowMs: () => 0,
  });
  onTestFinished(() => connection.destroy());

  // Each write has its own key, so that all of them are in flight together.
  for (let i = 0; i < writeCount; i++) {
    socket.push(`${JSON.stringify({ Set: { key: `a${i}`, value: '', concurrent } })}\n`);
  }
  socket.push('{"Watch":{"prefix":"w","after":1}}\n');
  for (const value of VALUES) {
    service.apply(createPut('w', value));
    // Each change gets a batch of its own, if the connection asks for one.
    for (let turn = 0; turn < 3; turn++) await yieldToEventLoop();
  }

  const releaseReplies = (): void => heldReplies.forEach((send) => send());
  const readLines = (): readonly unknown[] =>
    text
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line));
  return { connection, socket, service, releaseReplies, readLines };
}

describe.each([
  ['alone', 0, false],
  ['behind a concurrent request', 1, true],
  ['behind concurrent requests in all other slots', IN_FLIGHT_MAX - 1, true],
  ['that waits for requests in all other slots', IN_FLIGHT_MAX - 1, false],
])('a watch %s', (_, writeCount, isConcurrent) => {
  test('gets every change', async () => {
    const { releaseReplies, readLines } = await watchBehindWrites(writeCount, isConcurrent);
    releaseReplies();
    await expect.poll(() => readLines().flatMap((line) => getValueAtPath(line, 'value') ?? [])).toEqual(VALUES);
  });

  test.each([1, 2])('ends with one error after %d calls of finish()', async (callCount) => {
    const { connection, socket, service, releaseReplies, readLines } = await watchBehindWrites(
      writeCount,
      isConcurrent,
    );
    for (let i = 0; i < callCount; i++) connection.finish();
    service.apply(createPut('w', 'late'));
    releaseReplies();
    await until(() => socket.writableFinished);

    const lines = readLines();
    expect(lines.filter((line) => getValueAtPath(line, 'index') !== undefined)).toHaveLength(writeCount);
    expect(lines.at(-1)).toMatchObject({ status: 'error', code: 'unavailable', message: 'The node is stopping' });
    expect(lines.filter((line) => getValueAtPath(line, 'status') === 'error')).toHaveLength(1);
  });
});
