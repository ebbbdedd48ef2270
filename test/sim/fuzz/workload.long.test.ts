/**
 * Tests the simulated clients against an in-memory store. Each test decides whether the store responds correctly,
 * rejects requests, loses data or returns wrong results.
 */

import { describe, expect, test } from 'vitest';
import { decodeCommand } from '../../../src/kv/command-codec.ts';
import type { Command } from '../../../src/kv/command.ts';
import type { Operation as KvOperation } from '../../../src/kv/operation.ts';
import { assert, at, unreachable } from '../../../src/lib/assert.ts';
import { fromLatin1, toLatin1 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { decodeWriteOperation } from '../../../src/net/request-kinds.ts';
import type { ClientResponse } from '../../../src/sim/engine/scheduler.ts';
import { Workload, type WorkloadOptions } from '../../../src/sim/fuzz/workload.ts';
import { type Operation, listSteps } from '../../../src/sim/linearizability/history.ts';
import {
  createDeleteReply,
  createGetReply,
  createKeyValue,
  createCasMismatchReply,
  createPutReply,
} from '../../support/requests.ts';
import { expectViolation } from './fake-cluster.ts';

interface PendingRequest {
  readonly node: number;
  readonly request: Request;
  readonly done: (response: ClientResponse) => void;
}

/** A single-threaded store with sessions, which behaves as a correct cluster should. */
class FakeStore {
  readonly values: Map<string, Uint8Array> = new Map();
  readonly #cachedResponses: Map<string, Reply> = new Map();
  index = 0;

  respond(request: Request): Reply {
    switch (request.kind) {
      case 'query': {
        if (request.query.kind === 'get') return createGetReply(this.values.get(request.query.key));
        const keyValues = Array.from(this.values, ([key, value]) => createKeyValue(key, value));
        const result = { kind: 'page', revision: 1, keyValues, more: false } as const;
        return { kind: 'read', confirmedBy: 'index', index: this.index, result };
      }
      case 'write':
        return this.#write(decodeCommand(request.command));
      case 'status':
      case 'ready':
      case 'compact':
      case 'changeMembers':
      case 'transferLeader':
        throw new Error(`Unexpected request: ${request.kind}`);
      default:
        return unreachable(request);
    }
  }

  #write(command: Command): Reply {
    if (command.kind === 'openSession') return { kind: 'session', id: (this.index += 1) };
    const { session, operation } = command;
    const cacheKey = session === undefined ? undefined : `${session.id}/${session.seq}`;
    const cachedResponse = cacheKey === undefined ? undefined : this.#cachedResponses.get(cacheKey);
    if (cachedResponse !== undefined) return cachedResponse;
    const response = this.#apply(operation);
    if (cacheKey !== undefined) this.#cachedResponses.set(cacheKey, response);
    return response;
  }

  #apply(operation: KvOperation): Reply {
    const index = (this.index += 1);
    if (operation.kind === 'deleteRange') return createDeleteReply(index, this.values.delete(operation.range.start));
    if (operation.kind !== 'put') throw new Error(`Unexpected operation: ${operation.kind}`);
    const { key, value, onlyIf } = operation;
    const actual = this.values.get(key);
    if (onlyIf !== undefined && (actual && toLatin1(actual)) !== onlyIf.value) {
      return createCasMismatchReply(index, actual);
    }
    this.values.set(key, fromLatin1(value));
    return createPutReply(index);
  }
}

/** Connects clients to a store, and lets the test control the delivery of each request. */
class WorkloadDriver {
  readonly store: FakeStore = new FakeStore();
  readonly pendingRequests: PendingRequest[] = [];
  readonly sentRequests: PendingRequest[] = [];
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
        this.pendingRequests.push({ node, request, done });
        this.sentRequests.push({ node, request, done });
      },
      ...options,
    });
  }

  tick(canStartOperations = true): void {
    this.workload.tick([1, 2, 3], canStartOperations);
  }

  /**
   * Advances the time, and passes every request to `respond`. If that returns undefined, the request gets no response.
   */
  run(
    ms: number,
    respond: (pendingRequest: PendingRequest) => Reply | 'lost' | undefined,
    canStartOperations = true,
  ): void {
    for (let t = 0; t < ms; t += 5) {
      this.nowMs += 5;
      for (const pendingRequest of this.pendingRequests.splice(0)) {
        const reply = respond(pendingRequest);
        if (reply !== undefined) pendingRequest.done(reply);
      }
      this.tick(canStartOperations);
    }
  }

  runUntilIdle(): void {
    for (let i = 0; i < 10_000 && !this.workload.isIdle; i++) {
      this.run(5, ({ request }) => this.store.respond(request), false);
    }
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
  const content = request.kind === 'query' ? request.query : decodeWriteOperation(request)?.operation;
  return content?.kind === 'put' && content.onlyIf !== undefined ? 'cas' : (content ?? request).kind;
}

/**
 * Returns a handler that randomly answers a request, rejects it, reports it as lost or ignores it. A lost or ignored
 * request may still be executed.
 */
function createUnreliableHandler(
  store: FakeStore,
  random: Random,
): (pendingRequest: PendingRequest) => Reply | 'lost' | undefined {
  return ({ request }) => {
    const rejection = { kind: 'error', message: '' } as const;
    switch (random.int(0, 11)) {
      case 0:
        return 'lost';
      case 1:
        store.respond(request);
        return 'lost';
      case 2:
        return undefined;
      case 3:
        store.respond(request);
        return undefined;
      case 4:
        return { ...rejection, code: 'not_leader', leader: { id: 2, client: '' } };
      case 5:
        return { ...rejection, code: 'unavailable' };
      case 6:
        if (isWrite(request)) store.respond(request);
        return isWrite(request) ? { ...rejection, code: 'unknown' } : store.respond(request);
      case 7:
        return decodeWriteOperation(request)?.session === undefined
          ? store.respond(request)
          : { ...rejection, code: 'session_expired' };
      default:
        return store.respond(request);
    }
  };
}

/** Returns a function that runs the clients against a store that misbehaves after a while. */
function createFaultyRun(
  respondWrongly: (driver: WorkloadDriver, pendingRequest: PendingRequest) => Reply,
): () => void {
  return () => {
    const driver = new WorkloadDriver();
    driver.run(1000, ({ request }) => driver.store.respond(request));
    driver.run(5000, (pendingRequest) => respondWrongly(driver, pendingRequest));
    driver.runUntilIdle();
    driver.workload.beginFinalReads();
    driver.tick(false);
    driver.runUntilIdle();
    driver.workload.checkLinearizable();
  };
}

describe('Workload', () => {
  test('runs one operation per client at a time', () => {
    const driver = new WorkloadDriver({ clientCount: 4, thinkMsMax: 10, clientTimeoutMs: 60_000 });
    for (let responseCount = 0; responseCount < 100; responseCount++) {
      // Every client has enough time to begin further operations, but none times out.
      driver.run(50, () => undefined);
      expect(driver.sentRequests).toHaveLength(4 + responseCount);
      const { request, done } = at(driver.sentRequests, responseCount);
      done(driver.store.respond(request));
    }
  });

  test('uses all keys and all kinds of operations', () => {
    const driver = new WorkloadDriver();
    driver.run(5000, ({ request }) => driver.store.respond(request));
    const kinds = new Set(driver.sentRequests.map(({ request }) => getKind(request)));
    // The kind 'write' stands for the requests that open a session.
    expect([...kinds].toSorted()).toEqual(['cas', 'deleteRange', 'get', 'page', 'put', 'write']);
    const { ok, failed, unknown } = driver.workload.counts;
    expect(ok).toBe(driver.workload.history.length);
    expect(ok).toBeGreaterThan(500);
    expect([failed, unknown]).toEqual([0, 0]);
    const keys = new Set(driver.workload.history.flatMap(({ action }) => listSteps(action).map((s) => s.key)));
    expect([...keys].toSorted()).toEqual(['k0', 'k1', 'k2']);
    expect(driver.workload.checkLinearizable()).toBe(true);
  });

  test('is deterministic for a seed', () => {
    const texts = ['x', 'x', 'y'].map((seed) => {
      const driver = new WorkloadDriver({ seed });
      driver.run(500, ({ request }) => driver.store.respond(request));
      return JSON.stringify(driver.sentRequests);
    });
    expect(texts[0]).toBe(texts[1]);
    expect(texts[0]).not.toBe(texts[2]);
  });

  test.each(Array.from({ length: 20 }, (_, i) => i))(
    'records a linearizable history against an unreliable store (seed %i)',
    (seed) => {
      const driver = new WorkloadDriver({ seed: `${seed}`, hasScans: seed % 2 === 0 });
      driver.run(1500, createUnreliableHandler(driver.store, new Random(`mood ${seed}`)));
      driver.runUntilIdle();
      driver.workload.beginFinalReads();
      driver.tick(false);
      driver.runUntilIdle();
      expect(driver.workload.checkLinearizable()).toBe(true);
      const { ok, failed, unknown } = driver.workload.counts;
      expect(Math.min(ok, failed, unknown)).toBeGreaterThan(0);
      expect(driver.workload.history.length).toBeLessThanOrEqual(ok + failed + unknown);
    },
  );

  test('retries a write with the same session id and sequence number', () => {
    const driver = new WorkloadDriver();
    driver.run(5000, createUnreliableHandler(driver.store, new Random('mood')));
    const attempts = new Map<string, PendingRequest[]>();
    for (const pendingRequest of driver.sentRequests) {
      const value = getWrittenValue(pendingRequest.request);
      if (value === undefined) continue;
      attempts.set(value, [...(attempts.get(value) ?? []), pendingRequest]);
    }
    const retriedWrites = [...attempts.values()].filter((requests) => requests.length > 1);
    expect(retriedWrites.length).toBeGreaterThan(20);
    for (const requests of retriedWrites) {
      const sessions = new Set(requests.map(({ request }) => JSON.stringify(decodeWriteOperation(request)?.session)));
      expect(sessions.size).toBe(1);
    }
  });

  test('never retries a write without a session if it may have taken effect', () => {
    const driver = new WorkloadDriver();
    driver.run(2000, ({ request }) => (isWrite(request) ? 'lost' : driver.store.respond(request)));
    const sessionlessWrites = driver.sentRequests.filter(
      ({ request }) => isWrite(request) && decodeWriteOperation(request)?.session === undefined,
    );
    const values = sessionlessWrites.map(({ request }) => getWrittenValue(request));
    const setValues = values.filter((value) => value !== undefined);
    expect(setValues.length).toBeGreaterThan(10);
    expect(new Set(setValues).size).toBe(setValues.length);
  });

  test('follows the leader hint in an error', () => {
    const driver = new WorkloadDriver({ clientCount: 1 });
    let rejectionCount = 0;
    driver.run(1000, ({ node, request }) => {
      if (node === 3) return driver.store.respond(request);
      rejectionCount += 1;
      expect(driver.sentRequests.length).toBeGreaterThan(0);
      return { kind: 'error', code: 'not_leader', message: '', leader: { id: 3, client: '' } };
    });
    const firstRejectedIndex = driver.sentRequests.findIndex(({ node }) => node !== 3);
    expect(rejectionCount).toBeGreaterThan(5);
    expect(driver.sentRequests[firstRejectedIndex + 1]?.node).toBe(3);
  });

  test('gives a client a new process id in the history after an operation with an unknown outcome, as Jepsen does', () => {
    const driver = new WorkloadDriver({ clientCount: 1 });
    driver.run(20_000, createUnreliableHandler(driver.store, new Random('mood')));
    const abandonedProcesses = new Set<number>();
    for (const { process, outcome } of driver.workload.history) {
      expect(abandonedProcesses.has(process)).toBe(false);
      if (outcome === 'unknown') abandonedProcesses.add(process);
    }
    expect(abandonedProcesses.size).toBeGreaterThan(3);
  });

  test('times out, ignores late responses, and starts no operation while new operations are disabled', () => {
    const driver = new WorkloadDriver({ clientCount: 1, clientTimeoutMs: 100 });
    driver.run(100, () => undefined);
    const [firstRequest] = driver.sentRequests;
    assert(firstRequest !== undefined, 'Expected the client to have sent a request');
    driver.run(2000, () => undefined);
    expect(driver.sentRequests.length).toBeGreaterThan(2);
    firstRequest.done(driver.store.respond(firstRequest.request));
    firstRequest.done('lost');
    driver.runUntilIdle();
    const count = driver.sentRequests.length;
    driver.run(500, ({ request }) => driver.store.respond(request), false);
    expect(driver.sentRequests.length).toBe(count);
  });

  test('waits while no node is available', () => {
    const driver = new WorkloadDriver();
    driver.nowMs = 1;
    driver.workload.tick([], true);
    expect(driver.sentRequests).toEqual([]);
    expect(driver.workload.deadlineMs).toBeGreaterThan(1);
    driver.nowMs = 500;
    driver.tick();
    expect(driver.sentRequests.length).toBe(4);
  });

  test('reports its next deadline', () => {
    const driver = new WorkloadDriver({ clientCount: 1 });
    driver.tick();
    expect(driver.workload.deadlineMs).toBe(50);
    expect(driver.workload.isIdle).toBe(false);
  });
});

describe('a faulty store is detected', () => {
  test('when it loses an acknowledged write', () => {
    expectViolation(
      'linearizable read',
      createFaultyRun((driver, { request }) => {
        if (getWrittenValue(request) === undefined) return { kind: 'error', code: 'unavailable', message: '' };
        driver.store.index += 1;
        return createPutReply(driver.store.index);
      }),
    );
  });

  test('when it returns a stale read', () => {
    const staleValues = new Map<string, Uint8Array>();
    expectViolation(
      'linearizable read',
      createFaultyRun((driver, { request }) => {
        if (staleValues.size === 0) for (const [key, value] of driver.store.values) staleValues.set(key, value);
        if (request.kind !== 'query' || request.query.kind !== 'get') return driver.store.respond(request);
        return createGetReply(staleValues.get(request.query.key));
      }),
    );
  });

  test('when it applies a write that it rejects', () => {
    expectViolation(
      'linearizable read',
      createFaultyRun((driver, { request }) => {
        const response = driver.store.respond(request);
        return getWrittenValue(request) !== undefined ? { kind: 'error', code: 'unavailable', message: '' } : response;
      }),
    );
  });

  test('when it rejects a compare-and-set although the key has the expected value', () => {
    expectViolation(
      'state machine safety',
      createFaultyRun((driver, { request }) => {
        const operation = decodeWriteOperation(request)?.operation;
        if (operation?.kind !== 'put' || operation.onlyIf === undefined) return driver.store.respond(request);
        driver.store.index += 1;
        const { value } = operation.onlyIf;
        return createCasMismatchReply(driver.store.index, value === undefined ? undefined : fromLatin1(value));
      }),
    );
  });
});

describe('the recorded history', () => {
  test('has no end time for a write with an unknown outcome, and represents a scan as reads of all keys', () => {
    const driver = new WorkloadDriver();
    driver.run(5000, createUnreliableHandler(driver.store, new Random('mood')));
    const { history } = driver.workload;
    const unknownOperations = history.filter(({ outcome }) => outcome === 'unknown');
    expect(unknownOperations.length).toBeGreaterThan(5);
    expect(unknownOperations.every(({ end, action }) => end === undefined && action.kind !== 'get')).toBe(true);
    const scans = history.filter(({ action }) => action.kind === 'txn');
    expect(scans.length).toBeGreaterThan(5);
    for (const { action } of scans) expect(listSteps(action).map((step) => step.key)).toEqual(['k0', 'k1', 'k2']);
    const times = history.flatMap(({ start, end }: Operation) => (end === undefined ? [start] : [start, end]));
    expect(new Set(times).size).toBe(times.length);
  });
});
