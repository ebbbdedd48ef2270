/**
 * Tests that every reachable state of the state machine can be restored from a checkpoint (an on-disk snapshot), even
 * when the state is at its size limits.
 */

import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import type { Command, Result } from '../../src/kv/command.ts';
import {
  LEASES_MAX,
  LEASE_TTL_SECONDS_MAX,
  type Operation,
  TXN_OPERATIONS_MAX,
  TXN_TREE_OPERATIONS_MAX,
  createPut,
  createTxn,
} from '../../src/kv/operation.ts';
import { SESSIONS_MAX, SESSION_RESPONSES_MAX } from '../../src/kv/sessions.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { ALL_KEYS } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import { LIMITS } from '../../src/net/protocol.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { CheckpointStore } from '../../src/storage/checkpoint.ts';
import { openStore } from '../../src/storage/open-store.ts';
import type { EngineKind } from '../../src/storage/version-engine.ts';
import { generateOperation } from '../support/kv-generators.ts';
import { HOSTILE_KEYS } from './hostile.ts';

const ONE_DAY_TTL = { ttlMs: 86_400_000 };
const MAX_INT = Number.MAX_SAFE_INTEGER;

/** A state machine whose store is on a simulated disk. */
class Replica {
  readonly #fs = new CrashFileSystem();
  readonly #kind: EngineKind;
  #store: CheckpointStore;
  machine: StateMachine;

  constructor(kind: EngineKind) {
    this.#kind = kind;
    for (const folder of ['snapshots', 'lsm']) this.#fs.makeDirectory(`data/${folder}`);
    this.#store = this.#open();
    this.machine = new StateMachine(this.#store.engine);
  }

  apply(command: Command): Result {
    return this.machine.apply(this.machine.appliedIndex + 1, encodeCommand(command));
  }

  write(operation: Operation): Result {
    return this.apply({ kind: 'operation', operation, session: undefined });
  }

  /** Puts 1,000 keys in one transaction. */
  putMany(prefix: string, expiry: { readonly lease: bigint } | { readonly ttlMs: number }): Result {
    const putHundred = (i: number): ReturnType<typeof createTxn> =>
      createTxn(
        [],
        Array.from({ length: 100 }, (_, j) => ({ ...createPut(`${prefix}/${i}/${j}`, ''), ...expiry })),
      );
    return this.write(
      createTxn(
        [],
        Array.from({ length: 10 }, (_, i) => putHundred(i)),
      ),
    );
  }

  /** Saves a checkpoint, reopens the store from that checkpoint, and checks that the state is unchanged. */
  expectRestorable(): void {
    const { machine: original } = this;
    const pageQuery = { kind: 'page', range: ALL_KEYS, revision: 0, limit: 100 } as const;
    const pageJson = JSON.stringify(original.query(pageQuery), (_, value: unknown) => toJsonValue(value));
    const writer = this.#store.beginCheckpoint({ index: original.appliedIndex, term: 1 }, [
      ...original.captureStateLines(),
    ]);
    while (!writer.advance());
    this.#store.close();
    this.#store = this.#open();
    this.machine = new StateMachine(this.#store.engine);
    this.machine.restore(original.appliedIndex, this.#store.newestCheckpoint?.state ?? []);
    expect(this.machine.stateHash()).toBe(original.stateHash());
    expect(this.machine.sessionCount).toBe(original.sessionCount);
    expect(JSON.stringify(this.machine.query(pageQuery), (_, value: unknown) => toJsonValue(value))).toBe(pageJson);
  }

  #open(): CheckpointStore {
    return openStore({ fs: this.#fs, directory: 'data', choice: { kind: this.#kind } });
  }
}

function toJsonValue(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  return typeof value === 'bigint' ? String(value) : value;
}

/**
 * Generates an operation with extreme numbers, sizes or nesting depth. The operation may also use the lease of another
 * key.
 */
function generateExtremeOperation(random: Random, machine: StateMachine): Operation {
  const key = random.pick([...HOSTILE_KEYS, '\xef\xbb\xbfa', '\xff'.repeat(LIMITS.keyBytesMax)]);
  const id = random.pick([1n, -1n, 2n ** 63n - 1n, -(2n ** 62n)]);
  const lookup = machine.query({ kind: 'get', key: random.pick(HOSTILE_KEYS) });
  const sharedLease = lookup.kind === 'get' ? (lookup.keyValue?.lease ?? 0n) : 0n;
  const lease = random.pick([id, sharedLease, sharedLease]);
  const expiry = random.chance(0.6) ? { lease } : { ttlMs: random.pick([1, 1000 * LEASE_TTL_SECONDS_MAX]) };
  const value = random.chance(0.01) ? '\0'.repeat(1_000_000) : random.pick(HOSTILE_KEYS);
  const put = { ...createPut(key, value), ...expiry, prevKv: true };
  let nestedTxn = createTxn([], [put]);
  for (let depth = random.int(TXN_OPERATIONS_MAX - 3, TXN_OPERATIONS_MAX); depth > 1; depth--) {
    nestedTxn = createTxn([], [nestedTxn]);
  }
  return random.pick<Operation>([
    put,
    put,
    { ...put, value: '', ignoreValue: true },
    nestedTxn,
    { kind: 'leaseGrant', id, ttlSeconds: random.pick([-MAX_INT, 0, LEASE_TTL_SECONDS_MAX, MAX_INT]) },
    { kind: 'leaseKeepAlive', id: lease },
    { kind: 'leaseRevoke', id: lease },
    { kind: 'leaseClock', clockMs: machine.leases.clockMs + random.int(0, 2 ** 30), leaderAppliedIndex: MAX_INT },
    { kind: 'compact', revision: random.pick([-MAX_INT, 0, machine.store.revision, MAX_INT]) },
  ]);
}

/** Applies random commands, most of them in sessions. */
function applyRandomCommands(replica: Replica, random: Random, count: number): void {
  for (let i = 0; i < count; i++) {
    const { machine } = replica;
    const id = random.pick([1, 2, SESSIONS_MAX, MAX_INT]);
    if (random.chance(0.05)) replica.apply({ kind: 'openSession', id });
    const seq = random.chance(0.05) ? MAX_INT - random.int(0, 40) : machine.appliedIndex + 1;
    const ackedBelow = random.chance(0.02) ? machine.appliedIndex : 0;
    const operation = random.chance(0.5)
      ? generateExtremeOperation(random, machine)
      : generateOperation(random, machine.store.revision);
    // Skip range operations on a large store, because a wide deletion would take the store below its size limits.
    if (
      machine.store.keyCount > 1000 &&
      /"(?:deleteRange|range)"/.test(JSON.stringify(operation, (_, value: unknown) => toJsonValue(value)))
    ) {
      continue;
    }
    replica.apply({
      kind: 'operation',
      operation,
      session: random.chance(0.8) ? { id, seq, ackedBelow } : undefined,
    });
  }
}

describe.each(['memory', 'lsm'] as const)('with the engine %s', (kind) => {
  test('random operations with extreme arguments leave a state that can be restored', () => {
    for (let seed = 1; seed <= 5; seed++) {
      const replica = new Replica(kind);
      const random = new Random(seed);
      for (let round = 0; round < 5; round++) {
        applyRandomCommands(replica, random, 200);
        replica.expectRestorable();
      }
    }
  });

  test('full tables of sessions, responses and leases can be restored', () => {
    const replica = new Replica(kind);
    for (let id = 1; id <= SESSIONS_MAX + 1; id++) replica.apply({ kind: 'openSession', id });
    for (let seq = 1; seq <= SESSION_RESPONSES_MAX + 1; seq++) {
      replica.apply({
        kind: 'operation',
        operation: createPut('a', ''),
        session: { id: 2, seq, ackedBelow: 0 },
      });
    }
    for (let i = 0; i < LEASES_MAX / 1000; i++) replica.putMany(`own/${i}`, ONE_DAY_TTL);
    // Attach new keys to an existing single-key lease, and then put them again with a TTL. Each key gets a new lease,
    // which grows the table beyond its limit.
    const [sharedLease = 0n] = replica.machine.leases.ids();
    for (let i = 0; i < 3; i++) {
      for (const expiry of [{ lease: sharedLease }, ONE_DAY_TTL]) replica.putMany(`more/${i}`, expiry);
    }
    expect(replica.machine.leases.count).toBeGreaterThan(LEASES_MAX + TXN_TREE_OPERATIONS_MAX);
    applyRandomCommands(replica, new Random(kind), 500);
    replica.expectRestorable();
  });
});
