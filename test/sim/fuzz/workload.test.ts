/**
 * Tests the simulated clients against an in-memory store that responds, rejects, loses data or returns wrong results as each test
 * chooses.
 */
import { decodeCommand } from '../../../src/kv/command-codec.ts';
import {
  createDeleteReply,
  createGetReply,
  createKeyValue,
  createUnmetReply,
  createPutReply,
} from '../../support/requests.ts';
import { describe, expect, test } from 'vitest';
import { assert, unreachable } from '../../../src/lib/assert.ts';
import { fromLatin1, toLatin1 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { type Operation, listSteps } from '../../../src/sim/linearizability/history.ts';
import type { ClientResponse } from '../../../src/sim/engine/scheduler.ts';
import { Workload, type WorkloadOptions } from '../../../src/sim/fuzz/workload.ts';
import { expectViolation } from './fake-cluster.ts';
import type { Command } from '../../../src/kv/command.ts';
import type { Operation as KvOperation } from '../../../src/kv/operation.ts';
import { decodeWriteOperation } from '../../../src/net/request-kinds.ts';

interface PendingRequest {
  readonly node: number;
  readonly request: Request;
  readonly done: (respond: ClientResponse) => void;
}

/** A single-threaded store with sessions, which behaves as a correct cluster should. */
class Store {
  readonly rows: Map<string, Uint8Array> = new Map();
  readonly #answers: Map<string, Reply> = new Map();
  index = 0;

  answer(request: Request): Reply {
    switch (request.kind) {
      case 'query': {
        if (request.query.kind === 'row') return createGetReply(this.rows.get(request.query.key));
        const rows = Array.from(this.rows, ([key, value]) => createKeyValue(key, value));
        const result = { kind: 'page', revision: 1, rows, more: false } as const;
        return { kind: 'read', index: this.index, result };
      }
      case 'write':
        return this.#write(decodeCommand(request.command));
      case 'status':
      case 'ready':
      case 'compact':
      case 'changeMembers':
      case 'transferLeader':
        throw new Error(`No client asks ${request.kind}`);
      default:
        return unreachable(request);
    }
  }

  #write(command: Command): Reply {
    if (command.kind === 'openSession') return { kind: 'session', id: (this.index += 1) };
    const { session, operation } = command;
    const name = session === undefined ? undefined : `${session.id}/${session.seq}`;
    const known = name === undefined ? undefined : this.#answers.get(name);
    if (known !== undefined) return known;
    const respond = this.#apply(operation);
    if (name !== undefined) this.#answers.set(name, respond);
    return respond;
  }

  #apply(operation: KvOperation): Reply {
    const index = (this.index += 1);
    if (operation.kind === 'deleteRange')
      return createDeleteReply(index, this.rows.delete(operation.range.start));
    if (operation.kind !== 'put') throw new Error(`No client asks for ${operation.kind}`);
    const { key, value, onlyIf } = operation;
    const actual = this.rows.get(key);
    if (onlyIf !== undefined && (actual && toLatin1(actual)) !== onlyIf.value)
      return createUnmetReply(index, actual);
    this.rows.set(key, fromLatin1(value));
    return createPutReply(index);
  }
}

/** Connects clients to a store, and lets the test control the delivery of each request. */
class Harness {
  readonly store: Store = new Store();
  readonly asks: PendingRequest[] = [];
  readonly all: PendingRequest[] = [];
  readonly workload: Workload;
  nowMs = 0;

  constructor(options: Partial<WorkloadOptions> = {}) {
    this.workload = new Workload({
      seed: 'bench',
      clientCount: 4,
      keyCount: 3,
      clientTimeoutMs: 50,
      thinkMsMax: 10,
      hasScans: true,
      nowMs: () => this.nowMs,
      send: (node, request, done) => {
        this.asks.push({ node, request, done });
        this.all.push({ node, request, done });
      },
      ...options,
    });
  }

  act(mayBegin = true): void {
    this.workload.tick([1, 2, 3], mayBegin);
  }

  /** Advances the time, and passes every request to `respond`. If that returns undefined, the request gets no response. */
  run(
    ms: number,
    respond: (pendingRequest: PendingRequest) => Reply | 'lost' | undefined,
    mayBegin = true,
  ): void {
    for (let t = 0; t < ms; t += 5) {
      this.nowMs += 5;
      for (const pendingRequest of this.asks.splice(0)) {
        const reply = respond(pendingRequest);
        if (reply !== undefined) pendingRequest.done(reply);
      }
      this.act(mayBegin);
    }
  }

  settle(): void {
    for (let i = 0; i < 10_000 && !this.workload.isIdle; i++)
      this.run(5, ({ request }) => this.store.answer(request), false);
    expect(this.workload.isIdle).toBe(true);
  }
}

function isWrite(request: Request): boolean {
  return decodeWriteOperation(request) !== undefined;
}

/** Returns the value that a set request writes. */
function getWrittenValue(request: Request): string | undefined {
  const operation = decodeWriteOperation(request)?.operation;
  return operation?.kind === 'put' && operation.onlyIf === undefined ? operation.value : undefined;
}

/** Returns the kind of the request's operation or query. */
function getKind(request: Request): string {
  const asked = request.kind === 'query' ? request.query : decodeWriteOperation(request)?.operation;
  return asked?.kind === 'put' && asked.onlyIf !== undefined ? 'cas' : (asked ?? request).kind;
}

/** Returns a handler that randomly responds, fails or stays silent, in every possible way. */
function createUnreliableHandler(
  store: Store,
  random: Random,
): (pendingRequest: PendingRequest) => Reply | 'lost' | undefined {
  return ({ request }) => {
    const refusal = { kind: 'error', message: '' } as const;
    switch (random.int(0, 11)) {
      case 0:
        return 'lost';
      case 1:
        store.answer(request);
        return 'lost';
      case 2:
        return undefined;
      case 3:
        store.answer(request);
        return undefined;
      case 4:
        return { ...refusal, code: 'not_leader', leader: { id: 2, client: '' } };
      case 5:
        return { ...refusal, code: 'unavailable' };
      case 6:
        if (isWrite(request)) store.answer(request);
        return isWrite(request) ? { ...refusal, code: 'unknown' } : store.answer(request);
      case 7:
        return decodeWriteOperation(request)?.session === undefined
          ? store.answer(request)
          : { ...refusal, code: 'session_expired' };
      default:
        return store.answer(request);
    }
  };
}

/** Returns a function that runs the clients against a store that misbehaves after a while. */
function createFaultyRun(wrong: (harness: Harness, pendingRequest: PendingRequest) => Reply): () => void {
  return () => {
    const harness = new Harness();
    harness.run(1000, ({ request }) => harness.store.answer(request));
    harness.run(5000, (pendingRequest) => wrong(harness, pendingRequest));
    harness.settle();
    harness.workload.beginFinalReads();
    harness.act(false);
    harness.settle();
    harness.workload.checkLinearizable();
  };
}

describe('Workload', () => {
  test('runs one operation per client at a time, with all keys and all kinds of operations', () => {
    const harness = new Harness();
    let waiting = 0;
    harness.run(5000, (pendingRequest) => {
      waiting = Math.max(waiting, harness.asks.length + 1);
      return harness.store.answer(pendingRequest.request);
    });
    expect(waiting).toBeLessThanOrEqual(4);
    const kinds = new Set(harness.all.map(({ request }) => getKind(request)));
    expect([...kinds].toSorted()).toEqual(['cas', 'deleteRange', 'page', 'put', 'row', 'write']);
    const { ok, failed, unknown } = harness.workload.counts;
    expect(ok).toBe(harness.workload.history.length);
    expect(ok).toBeGreaterThan(500);
    expect([failed, unknown]).toEqual([0, 0]);
    const keys = new Set(
      harness.workload.history.flatMap(({ action }) => listSteps(action).map((s) => s.key)),
    );
    expect([...keys].toSorted()).toEqual(['k0', 'k1', 'k2']);
    expect(harness.workload.checkLinearizable()).toBe(true);
  });

  test('is deterministic for a seed', () => {
    const texts = ['x', 'x', 'y'].map((seed) => {
      const harness = new Harness({ seed });
      harness.run(500, ({ request }) => harness.store.answer(request));
      return JSON.stringify(harness.all);
    });
    expect(texts[0]).toBe(texts[1]);
    expect(texts[0]).not.toBe(texts[2]);
  });

  test.each(Array.from({ length: 20 }, (_, i) => i))(
    'records a linearizable history against an unreliable store (seed %i)',
    (seed) => {
      const harness = new Harness({ seed: `${seed}`, hasScans: seed % 2 === 0 });
      harness.run(1500, createUnreliableHandler(harness.store, new Random(`mood ${seed}`)));
      harness.settle();
      harness.workload.beginFinalReads();
      harness.act(false);
      harness.settle();
      expect(harness.workload.checkLinearizable()).toBe(true);
      const { ok, failed, unknown } = harness.workload.counts;
      expect(Math.min(ok, failed, unknown)).toBeGreaterThan(0);
      expect(harness.workload.history.length).toBeLessThanOrEqual(ok + failed + unknown);
    },
  );

  test('retries a write in a session with the same tag, and any other write only if it certainly failed', () => {
    const harness = new Harness();
    harness.run(5000, createUnreliableHandler(harness.store, new Random('mood')));
    const attempts = new Map<string, PendingRequest[]>();
    for (const pendingRequest of harness.all) {
      const value = getWrittenValue(pendingRequest.request);
      if (value === undefined) continue;
      attempts.set(value, [...(attempts.get(value) ?? []), pendingRequest]);
    }
    const repeated = [...attempts.values()].filter((asks) => asks.length > 1);
    expect(repeated.length).toBeGreaterThan(20);
    for (const asks of repeated) {
      const tags = new Set(asks.map(({ request }) => JSON.stringify(decodeWriteOperation(request)?.session)));
      expect(tags.size).toBe(1);
    }
  });

  test('never retries a write without a session if it may have taken effect', () => {
    const harness = new Harness();
    harness.run(2000, ({ request }) => (isWrite(request) ? 'lost' : harness.store.answer(request)));
    const loose = harness.all.filter(
      ({ request }) => isWrite(request) && decodeWriteOperation(request)?.session === undefined,
    );
    const values = loose.map(({ request }) => getWrittenValue(request));
    const sets = values.filter((value) => value !== undefined);
    expect(sets.length).toBeGreaterThan(10);
    expect(new Set(sets).size).toBe(sets.length);
  });

  test('follows the leader hint in an error', () => {
    const harness = new Harness({ clientCount: 1 });
    let refused = 0;
    harness.run(1000, ({ node, request }) => {
      if (node === 3) return harness.store.answer(request);
      refused += 1;
      expect(harness.all.length).toBeGreaterThan(0);
      return { kind: 'error', code: 'not_leader', message: '', leader: { id: 3, client: '' } };
    });
    const first = harness.all.findIndex(({ node }) => node !== 3);
    expect(refused).toBeGreaterThan(5);
    expect(harness.all[first + 1]?.node).toBe(3);
  });

  test('continues as a new process after an operation with an unknown outcome', () => {
    const harness = new Harness({ clientCount: 1 });
    harness.run(20_000, createUnreliableHandler(harness.store, new Random('mood')));
    const open = new Set<number>();
    for (const { process, outcome } of harness.workload.history) {
      expect(open.has(process)).toBe(false);
      if (outcome === 'unknown') open.add(process);
    }
    expect(open.size).toBeGreaterThan(3);
  });

  test('times out, ignores late responses, and begins no operation when told not to', () => {
    const harness = new Harness({ clientCount: 1, clientTimeoutMs: 100 });
    harness.run(100, () => undefined);
    const [first] = harness.all;
    assert(first !== undefined, 'a first request');
    harness.run(2000, () => undefined);
    expect(harness.all.length).toBeGreaterThan(2);
    first.done(harness.store.answer(first.request));
    first.done('lost');
    harness.settle();
    const count = harness.all.length;
    harness.run(500, ({ request }) => harness.store.answer(request), false);
    expect(harness.all.length).toBe(count);
  });

  test('waits while no node is available', () => {
    const harness = new Harness();
    harness.nowMs = 1;
    harness.workload.tick([], true);
    expect(harness.all).toEqual([]);
    expect(harness.workload.deadlineMs).toBeGreaterThan(1);
    harness.nowMs = 500;
    harness.act();
    expect(harness.all.length).toBe(4);
  });

  test('reports its next deadline', () => {
    const harness = new Harness({ clientCount: 1 });
    harness.act();
    expect(harness.workload.deadlineMs).toBe(50);
    expect(harness.workload.isIdle).toBe(false);
  });
});

describe('a faulty store is detected', () => {
  test('when it loses an acknowledged write', () => {
    expectViolation(
      'linearizable read',
      createFaultyRun((harness, { request }) => {
        if (getWrittenValue(request) === undefined)
          return { kind: 'error', code: 'unavailable', message: '' };
        harness.store.index += 1;
        return createPutReply(harness.store.index);
      }),
    );
  });

  test('when it returns a stale read', () => {
    const old = new Map<string, Uint8Array>();
    expectViolation(
      'linearizable read',
      createFaultyRun((harness, { request }) => {
        if (old.size === 0) for (const [key, value] of harness.store.rows) old.set(key, value);
        if (request.kind !== 'query' || request.query.kind !== 'row') return harness.store.answer(request);
        return createGetReply(old.get(request.query.key));
      }),
    );
  });

  test('when it applies a write that it rejects', () => {
    expectViolation(
      'linearizable read',
      createFaultyRun((harness, { request }) => {
        const respond = harness.store.answer(request);
        return getWrittenValue(request) !== undefined
          ? { kind: 'error', code: 'unavailable', message: '' }
          : respond;
      }),
    );
  });

  test('when it rejects a compare-and-set although the key has the expected value', () => {
    expectViolation(
      'state machine safety',
      createFaultyRun((harness, { request }) => {
        const operation = decodeWriteOperation(request)?.operation;
        if (operation?.kind !== 'put' || operation.onlyIf === undefined) return harness.store.answer(request);
        harness.store.index += 1;
        const { value } = operation.onlyIf;
        return createUnmetReply(harness.store.index, value === undefined ? undefined : fromLatin1(value));
      }),
    );
  });
});

describe('histories', () => {
  test('record a write of unknown outcome without an end, and a scan as reads of all keys', () => {
    const harness = new Harness();
    harness.run(5000, createUnreliableHandler(harness.store, new Random('mood')));
    const { history } = harness.workload;
    const unknown = history.filter(({ outcome }) => outcome === 'unknown');
    expect(unknown.length).toBeGreaterThan(5);
    expect(unknown.every(({ end, action }) => end === undefined && action.kind !== 'get')).toBe(true);
    const scans = history.filter(({ action }) => action.kind === 'txn');
    expect(scans.length).toBeGreaterThan(5);
    for (const { action } of scans)
      expect(listSteps(action).map((step) => step.key)).toEqual(['k0', 'k1', 'k2']);
    const times = history.flatMap(({ start, end }: Operation) =>
      end === undefined ? [start] : [start, end],
    );
    expect(new Set(times).size).toBe(times.length);
  });
});
