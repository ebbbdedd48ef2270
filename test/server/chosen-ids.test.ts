/** V8 hashes numbers without a seed, so no id that a client chooses may become a key of a Map or a Set. */

import { connect } from 'node:net';
import { expect, test } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import type { Command } from '../../src/kv/command.ts';
import { LeaseClock } from '../../src/kv/lease-clock.ts';
import { createPut } from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { createPrefixRange } from '../../src/lib/key-range.ts';
import { NativeHandler } from '../../src/server/native/handler.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { buildHeaders, openTestConnection } from '../support/http2-frames.ts';
import { FakeService } from './fake-service.ts';
import { HOST, send, startServerWithProbes } from './turns-fixture.ts';

/** These ids also share one slot of an InFlightMap. */
const IDS = [1, 2, 3, 4].map((i) => 7_000_003 + i * 2 ** 20);

/** Returns those of {@link IDS} that `action` has added to any Map or Set, as a number, a bigint or digits. */
async function findHashedIds(action: () => unknown): Promise<readonly number[]> {
  const keys: unknown[] = [];
  const methods = [[Map.prototype, 'set'] as const, [Set.prototype, 'add'] as const].map(([prototype, name]) => {
    const original: (...args: unknown[]) => unknown = Reflect.get(prototype, name);
    Reflect.set(prototype, name, function (this: unknown, ...args: unknown[]) {
      keys.push(args[0]);
      return original.apply(this, args);
    });
    return { prototype, name, original };
  });

  try {
    await action();
  } finally {
    for (const { prototype, name, original } of methods) Reflect.set(prototype, name, original);
  }
  return IDS.filter((id) => [id, BigInt(id), String(id)].some((key) => keys.includes(key)));
}

/** Applies the commands as a leader does, and restores the result from a snapshot. */
function applyAndRestore(commands: readonly Command[]): StateMachine {
  const engine = new MemoryEngine();
  const machine = new StateMachine(engine);
  new LeaseClock(machine.leases).becomeLeader(0, 0);
  for (const command of commands) machine.apply(machine.appliedIndex + 1, encodeCommand(command));

  const restored = new StateMachine(engine);
  restored.restore(machine.appliedIndex, [...machine.captureStateLines()]);
  return restored;
}

const USES: Readonly<Record<string, () => unknown>> = {
  leases() {
    const grants = IDS.map((id) => ({ kind: 'leaseGrant', id: BigInt(id), ttlSeconds: 60 }) as const);
    const machine = applyAndRestore(grants.map((operation) => ({ kind: 'operation', operation, session: undefined })));
    expect(machine.leases.count).toBe(IDS.length);
  },

  sessions() {
    const machine = applyAndRestore(IDS.map((id) => ({ kind: 'openSession', id })));
    expect([...machine.captureStateLines()].join()).toContain(`"session":${IDS[0]}`);
  },

  'sequence numbers'() {
    const writes = IDS.map((seq): Command => {
      return { kind: 'operation', operation: createPut('a', ''), session: { id: 1, seq, ackedBelow: 0 } };
    });
    const machine = applyAndRestore([{ kind: 'openSession', id: 1 }, ...writes]);
    expect([...machine.captureStateLines()].join()).toContain(`"seq":${IDS[0]}`);
  },

  'HTTP/2 streams'() {
    const connection = openTestConnection();
    // A connection files each stream under half its id.
    connection.send(...IDS.map((id) => buildHeaders(2 * id + 1)));
    expect(connection.streams.size).toBe(IDS.length);
  },

  'native watches'() {
    const handler = new NativeHandler(new FakeService(), { onItems: () => undefined });
    const watch = { range: createPrefixRange('a'), after: 1, prevKv: false };
    handler.handleItems(IDS.map((id) => ({ kind: 'watch', id, watch })));
    expect(handler.watchCount).toBe(IDS.length);
  },

  async "etcd's watches"() {
    const service = new FakeService();
    const { port } = await startServerWithProbes({ service });
    const body = IDS.map((id) => JSON.stringify({ create_request: { key: 'YQ==', watch_id: id } })).join('');
    send(connect(port, HOST), `POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    await expect.poll(() => service.openWatchCount).toBe(IDS.length);
  },
};

test.for(Object.entries(USES))('the ids of %s are not hashed as numbers', async ([, use]) => {
  expect(await findHashedIds(use)).toEqual([]);
});
