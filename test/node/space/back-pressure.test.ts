/**
 * Tests write throttling. When the storage engine falls behind, the leader admits only a fraction of the earlier write
 * rate and delays the rest. It rejects writes only at 100 percent pressure.
 */

import { describe, expect, test } from 'vitest';
import { createLockTxn, createPut, createUnlockTxn } from '../../../src/kv/operation.ts';
import { at } from '../../../src/lib/assert.ts';
import type { LeaderHint, WriteRequest } from '../../../src/net/protocol.ts';
import { createWriteRequest, decodeWriteOperation } from '../../../src/net/request-kinds.ts';
import { NODE_SESSION_ID_MIN } from '../../../src/net/session.ts';
import { BackPressure } from '../../../src/node/space/back-pressure.ts';
import { MemoryStore } from '../../../src/storage/memory-store.ts';
import { createGetRequest } from '../../support/requests.ts';
import { LONG } from '../../support/tags.ts';
import { RequestFixture } from '../requests/request-fixture.ts';
import { SoloNode } from '../solo.ts';

const PUT_REQUEST: WriteRequest = createWriteRequest(createPut('k', 'v'));
const GET_REQUEST = createGetRequest('k');
const SELF: LeaderHint = { id: 1, client: 'here' };
const OTHER_LEADER: LeaderHint = { id: 2, client: 'there' };

/**
 * Creates a `BackPressure` that has measured a write rate of `bytesPerMs` for a minute, and whose engine now reports
 * `pressurePercent`.
 */
function createBackPressure(pressurePercent: number, bytesPerMs = 10_000): BackPressure {
  const backPressure = new BackPressure(0);
  for (let nowMs = 1; nowMs <= 60_000; nowMs++) {
    backPressure.update(nowMs, 0);
    backPressure.recordApplied(bytesPerMs);
  }
  backPressure.update(60_001, pressurePercent);
  return backPressure;
}

/**
 * Measures the bytes per millisecond that are admitted over ten seconds, when writes of `writeBytes` arrive as fast as
 * allowed.
 */
function measureAdmittedRate(backPressure: BackPressure, pressurePercent: number, writeBytes = 1000): number {
  let bytes = 0;
  for (let nowMs = 60_001; nowMs <= 70_000; nowMs++) {
    backPressure.update(nowMs, pressurePercent);
    while (backPressure.state === 'open') {
      backPressure.recordAdmitted(writeBytes);
      bytes += writeBytes;
    }
  }
  return bytes / 10_000;
}

/** Creates a `BackPressure` that admits no write until the time 50 ms. */
function createPausedBackPressure(): BackPressure {
  const backPressure = new BackPressure(0);
  backPressure.update(0, 50);
  // At 50 percent pressure, half of the minimum rate is admitted, which is 512 bytes per millisecond. This write
  // therefore causes a pause of 50 ms.
  backPressure.recordAdmitted(50 * 512);
  expect([backPressure.state, backPressure.pausedUntilMs]).toEqual(['paused', 50]);
  return backPressure;
}

function createRejectingBackPressure(): BackPressure {
  const backPressure = new BackPressure(0);
  backPressure.update(0, 100);
  return backPressure;
}

describe('BackPressure', () => {
  test.each([
    [20, 8000],
    [50, 5000],
    [80, 2000],
    [99, 100],
  ])('at %i percent of pressure, admits %i of the earlier 10,000 bytes per millisecond', (percent, expected) => {
    const rate = measureAdmittedRate(createBackPressure(percent), percent);
    expect(rate / expected).toBeGreaterThan(0.95);
    expect(rate / expected).toBeLessThan(1.05);
  });

  test('admits a large write, and pauses longer afterwards', () => {
    const rate = measureAdmittedRate(createBackPressure(50), 50, 1_000_000);
    expect(rate).toBeGreaterThan(4500);
    expect(rate).toBeLessThan(5500);
  });

  test('admits every write while there is no pressure', () => {
    const backPressure = createBackPressure(50);
    backPressure.recordAdmitted(1e9);
    expect(backPressure.state).toBe('paused');
    backPressure.update(60_002, 0);
    expect(backPressure.state).toBe('open');
  });

  test('renews the memory budget once the admitted writes are applied, even if the log has grown meanwhile', () => {
    const backPressure = new BackPressure(0);
    backPressure.updateMemoryBudget(8e6, 10, 10, true);
    backPressure.recordAdmitted(4e6);
    // The write is entry 11, and the leader keeps appending entries of its own.
    const states = [10, 10, 11].map((appliedIndex, i) => {
      backPressure.updateMemoryBudget(8e6, appliedIndex, 11 + i, true);
      return backPressure.state;
    });
    expect(states).toEqual(['paused', 'paused', 'open']);
  });

  test('makes a new leader wait for the entries that it has inherited, and for no others', () => {
    const backPressure = new BackPressure(0);
    backPressure.updateMemoryBudget(8e6, 10, 20, false);
    backPressure.updateMemoryBudget(8e6, 19, 21, true);
    expect(backPressure.state).toBe('paused');
    backPressure.updateMemoryBudget(8e6, 20, 30, true);
    expect(backPressure.state).toBe('open');
  });

  test('rejects writes at full pressure', () => {
    expect(createBackPressure(100).state).toBe('rejecting');
  });

  test('assumes at least a megabyte per second if the rate is unknown', () => {
    const backPressure = createBackPressure(50, 0);
    // The pressure of 50 percent halves the assumed 1,024 bytes per millisecond.
    expect(measureAdmittedRate(backPressure, 50)).toBeCloseTo(512, -2);
  });

  test('does not include writes that are applied under pressure in the measured rate', () => {
    const backPressure = createBackPressure(50);
    for (let nowMs = 60_002; nowMs <= 70_000; nowMs++) {
      backPressure.update(nowMs, 50);
      backPressure.recordApplied(5000);
    }
    backPressure.update(70_001, 0);
    backPressure.update(70_002, 80);
    let bytes = 0;
    for (let nowMs = 70_003; nowMs <= 80_002; nowMs++) {
      backPressure.update(nowMs, 80);
      for (; backPressure.state === 'open'; bytes += 1000) backPressure.recordAdmitted(1000);
    }
    // Over these 10,000 ms, a fifth of the original rate is admitted, which is 2,000 bytes per millisecond.
    expect(bytes / 10_000 / 2000).toBeGreaterThan(0.95);
    expect(bytes / 10_000 / 2000).toBeLessThan(1.05);
  });
});

describe('RequestTracker under back-pressure', () => {
  test('rejects writes as overloaded while the engine is stalled, and still serves reads', () => {
    const fixture = new RequestFixture();
    fixture.submit(PUT_REQUEST);
    expect(fixture.dispatch(0, SELF, true, createRejectingBackPressure()).proposals).toEqual([]);
    expect(fixture.soleReplies).toEqual([
      {
        kind: 'error',
        code: 'overloaded',
        message: 'The leader rejects writes until its LSM compaction catches up',
      },
    ]);
    const readId = fixture.submit(GET_REQUEST);
    expect(fixture.dispatch(0, SELF, true, createRejectingBackPressure()).leaseReads).toEqual([readId]);
    const laterWriteId = fixture.submit(PUT_REQUEST);
    expect(fixture.dispatch(0, SELF, true, new BackPressure(0)).proposals.map(({ id }) => id)).toEqual([laterWriteId]);
  });

  test('queues writes in order during a pause, schedules a wake-up for the end of the pause, and still serves reads', () => {
    const fixture = new RequestFixture();
    const backPressure = createPausedBackPressure();
    const [first, second] = [fixture.submit(PUT_REQUEST), fixture.submit(PUT_REQUEST)];
    const readId = fixture.submit(GET_REQUEST);
    expect(fixture.dispatch(30, SELF, true, backPressure)).toMatchObject({
      proposals: [],
      leaseReads: [readId],
    });
    expect(fixture.tracker.deadlineMs).toBe(50);
    const third = fixture.submit(PUT_REQUEST);
    expect(fixture.dispatch(40, SELF, true, backPressure).proposals).toEqual([]);
    backPressure.update(50, 20);
    const { proposals } = fixture.dispatch(50, SELF, true, backPressure);
    expect(proposals.map(({ id }) => id)).toEqual([first, second, third]);
    expect(fixture.tracker.deadlineMs).toBeGreaterThan(50);
  });

  test('lets renewals, and nothing else, overtake the queued writes', () => {
    const fixture = new RequestFixture();
    const backPressure = createPausedBackPressure();
    const others = [createPut('k', 'v'), createLockTxn('lock', 1000, 0), createUnlockTxn('lock', 7)];
    for (const operation of others) fixture.submit(createWriteRequest(operation));
    const renewals = [{ kind: 'leaseKeepAlive', id: 1n } as const, createLockTxn('lock', 1000, 7)];
    const ids = renewals.map((operation) => fixture.submit(createWriteRequest(operation)));
    expect(fixture.dispatch(30, SELF, true, backPressure).proposals.map(({ id }) => id)).toEqual(ids);
    expect(fixture.tracker.deadlineMs).toBe(50);
  });

  test("lets a renewal overtake the writes that have filled the node's session, and retries it like them", () => {
    const fixture = new RequestFixture();
    const backPressure = createPausedBackPressure();
    /** Commits the opening of a session, which must be the only request that is proposed. */
    const openSession = (index: number): void => {
      const { proposals } = fixture.dispatch(30, SELF, true, backPressure);
      expect(proposals).toHaveLength(1);
      fixture.reportOutcome({ id: at(proposals, 0).id, ok: true, kind: 'committed', index });
      fixture.tracker.onApplied(index, { kind: 'session', id: NODE_SESSION_ID_MIN + index });
    };
    for (let i = 0; i < 2000; i++) fixture.submit(PUT_REQUEST, true, true);
    openSession(1);
    fixture.submit(createWriteRequest({ kind: 'leaseKeepAlive', id: 1n }), true, true);
    openSession(2);
    const { proposals } = fixture.dispatch(30, SELF, true, backPressure);
    expect(proposals).toHaveLength(1);
    const { id } = at(proposals, 0);
    fixture.reject(id, { kind: 'lostLeadership', mayCommit: true });
    const { forwards } = fixture.dispatch(60, OTHER_LEADER, false);
    expect(decodeWriteOperation(at(forwards, 0).request)?.operation.kind).toBe('leaseKeepAlive');
  });

  test('rejects queued writes when the engine stalls, and forwards queued writes when another node becomes leader', () => {
    const fixture = new RequestFixture();
    fixture.submit(PUT_REQUEST);
    fixture.dispatch(30, SELF, true, createPausedBackPressure());
    expect(fixture.dispatch(40, SELF, true, createRejectingBackPressure()).proposals).toEqual([]);
    expect(fixture.soleReplies).toMatchObject([{ code: 'overloaded' }]);
    const id = fixture.submit(PUT_REQUEST);
    fixture.dispatch(60, SELF, true, createPausedBackPressure());
    const { forwards } = fixture.dispatch(70, OTHER_LEADER, false, createPausedBackPressure());
    expect(forwards.map((forward) => [forward.to, forward.id])).toEqual([[OTHER_LEADER.id, id]]);
    expect(fixture.tracker.deadlineMs).toBeGreaterThan(100);
  });

  test('fails a write as unavailable if it is queued for too long', () => {
    const fixture = new RequestFixture();
    fixture.submit(PUT_REQUEST);
    fixture.dispatch(30, SELF, true, createPausedBackPressure());
    fixture.tracker.expire(100_000);
    expect(fixture.soleReplies).toMatchObject([{ kind: 'error', code: 'unavailable' }]);
    expect(fixture.dispatch(100_000, SELF, true, new BackPressure(0)).proposals).toEqual([]);
  });
});

test('a deletion at full pressure does not pause the writes that follow when the pressure has dropped', () => {
  const backPressure = createBackPressure(100);
  backPressure.recordAdmitted(20);
  backPressure.update(61_000, 50);
  expect(backPressure.state).toBe('open');
});

describe('a node whose engine falls behind', LONG, () => {
  test('admits writes at a fraction of the earlier rate, serves reads, and rejects writes at full pressure', () => {
    let pressurePercent = 0;
    const solo = new SoloNode({
      voters: [1],
      openStore: (fs, path) => {
        const store = new MemoryStore({ fs, directory: `${path}/snapshots` });
        Object.defineProperty(store.engine, 'pressurePercent', { get: () => pressurePercent });
        return store;
      },
    });
    solo.runTurns(10_000);
    const write = createWriteRequest(createPut('k', 'v'.repeat(10_000)));
    for (let i = 0; i < 5000; i++) {
      solo.submit(write);
      solo.runTurns(2);
    }
    // The rate was 5,000 bytes per millisecond, and half of that is admitted now.
    pressurePercent = 50;
    const replies = Array.from({ length: 500 }, () => solo.submit(write));
    const countCompleted = (): number => replies.filter(([reply]) => reply?.kind === 'done').length;
    for (let nowMs = 0; nowMs < 800; nowMs += 2) solo.runTurns(2);
    // In 800 ms, that rate admits about 200 writes of 10,000 bytes.
    expect(countCompleted()).toBeGreaterThan(150);
    expect(countCompleted()).toBeLessThan(230);
    const readReplies = solo.submit(createGetRequest('k'));
    solo.runTurns(1);
    expect(readReplies).toMatchObject([{ kind: 'read' }]);
    pressurePercent = 100;
    const rejectedReplies = solo.submit(write);
    solo.runTurns(1);
    expect(rejectedReplies).toMatchObject([{ code: 'overloaded' }]);
    pressurePercent = 0;
    const acceptedReplies = solo.submit(write);
    solo.runTurns(1);
    expect(acceptedReplies).toMatchObject([{ kind: 'done' }]);
    expect(replies.every((writeReplies) => writeReplies.length === 1)).toBe(true);
  });
});
