/** Checks that writes are slowed down in proportion to the earlier write rate, and wait instead of being rejected. */
import { createGetRequest } from '../support/requests.ts';
import { createPut } from '../../src/kv/operation.ts';
import { describe, expect, test } from 'vitest';
import type { LeaderHint, WriteRequest } from '../../src/net/protocol.ts';
import { BackPressure } from '../../src/node/back-pressure.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { RequestFixture } from './request-fixture.ts';
import { Solo } from './solo.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';

const SET: WriteRequest = createWriteRequest(createPut('k', 'v'));
const GET = createGetRequest('k');
const SELF: LeaderHint = { id: 1, client: 'here' };
const OTHER: LeaderHint = { id: 2, client: 'there' };

/** Creates back-pressure that has measured `bytesPerMs` for a long time, and is now asked to slow writes down. */
function createBackPressure(pressurePercent: number, bytesPerMs = 10_000): BackPressure {
  const gate = new BackPressure(0);
  for (let nowMs = 1; nowMs <= 60_000; nowMs++) {
    gate.update(nowMs, 0);
    gate.recordApplied(bytesPerMs);
  }
  gate.update(60_001, pressurePercent);
  return gate;
}

/**
 * Measures the bytes per millisecond that are admitted over ten seconds, when writes of `writeBytes` arrive as fast as allowed.
 */
function measureAdmittedRate(gate: BackPressure, pressurePercent: number, writeBytes = 1000): number {
  let bytes = 0;
  for (let nowMs = 60_001; nowMs <= 70_000; nowMs++) {
    gate.update(nowMs, pressurePercent);
    while (gate.state === 'open') {
      gate.recordAdmitted(writeBytes);
      bytes += writeBytes;
    }
  }
  return bytes / 10_000;
}

/** Creates back-pressure that admits no write before 50 ms. */
function createPausedBackPressure(): BackPressure {
  const gate = new BackPressure(0);
  gate.update(0, 50);
  gate.recordAdmitted(50 * 512);
  expect([gate.state, gate.opensAtMs]).toEqual(['paused', 50]);
  return gate;
}

function createRejectingBackPressure(): BackPressure {
  const gate = new BackPressure(0);
  gate.update(0, 100);
  return gate;
}

describe('BackPressure', () => {
  test.each([
    [20, 8000],
    [50, 5000],
    [80, 2000],
    [99, 100],
  ])('at %i percent of pressure, admits %i of 10,000 bytes', (percent, expected) => {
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
    const gate = createBackPressure(50);
    gate.recordAdmitted(1e9);
    expect(gate.state).toBe('paused');
    gate.update(60_002, 0);
    expect(gate.state).toBe('open');
  });

  test('rejects writes at full pressure', () => {
    expect(createBackPressure(100).state).toBe('rejecting');
  });

  test('assumes at least a megabyte per second if the rate is unknown', () => {
    const gate = createBackPressure(50, 0);
    expect(measureAdmittedRate(gate, 50)).toBeCloseTo(512, -2);
  });

  test('does not include writes that are applied under pressure in the measured rate', () => {
    const gate = createBackPressure(50);
    for (let nowMs = 60_002; nowMs <= 70_000; nowMs++) {
      gate.update(nowMs, 50);
      gate.recordApplied(5000);
    }
    gate.update(70_001, 0);
    gate.update(70_002, 80);
    let bytes = 0;
    for (let nowMs = 70_003; nowMs <= 80_002; nowMs++) {
      gate.update(nowMs, 80);
      for (; gate.state === 'open'; bytes += 1000) gate.recordAdmitted(1000);
    }
    expect(bytes / 10_000 / 2000).toBeGreaterThan(0.95);
    expect(bytes / 10_000 / 2000).toBeLessThan(1.05);
  });
});

describe('Requests under back-pressure', () => {
  test('rejects writes with a definite error while the engine is stalled, and still serves reads', () => {
    const desk = new RequestFixture();
    desk.ask(SET);
    expect(desk.dispatch(0, SELF, true, createRejectingBackPressure()).proposals).toEqual([]);
    expect(desk.only).toEqual([
      {
        kind: 'error',
        code: 'overloaded',
        message: 'The leader rejects writes until its LSM compaction catches up',
      },
    ]);
    const read = desk.ask(GET);
    expect(desk.dispatch(0, SELF, true, createRejectingBackPressure()).reads).toEqual([read]);
    const later = desk.ask(SET);
    expect(desk.dispatch(0, SELF, true, new BackPressure(0)).proposals.map(({ id }) => id)).toEqual([later]);
  });

  test('holds writes in order during a pause, sets a deadline for its end, and still serves reads', () => {
    const desk = new RequestFixture();
    const gate = createPausedBackPressure();
    const [first, second] = [desk.ask(SET), desk.ask(SET)];
    const read = desk.ask(GET);
    expect(desk.dispatch(30, SELF, true, gate)).toMatchObject({ proposals: [], reads: [read] });
    expect(desk.requests.deadlineMs).toBe(50);
    const third = desk.ask(SET);
    expect(desk.dispatch(40, SELF, true, gate).proposals).toEqual([]);
    gate.update(50, 20);
    const { proposals } = desk.dispatch(50, SELF, true, gate);
    expect(proposals.map(({ id }) => id)).toEqual([first, second, third]);
    expect(desk.requests.deadlineMs).toBeGreaterThan(50);
  });

  test('rejects held writes when the engine can take no more, and forwards them after a leader change', () => {
    const desk = new RequestFixture();
    desk.ask(SET);
    desk.dispatch(30, SELF, true, createPausedBackPressure());
    expect(desk.dispatch(40, SELF, true, createRejectingBackPressure()).proposals).toEqual([]);
    expect(desk.only).toMatchObject([{ code: 'overloaded' }]);
    const id = desk.ask(SET);
    desk.dispatch(60, SELF, true, createPausedBackPressure());
    const { forwards } = desk.dispatch(70, OTHER, false, createPausedBackPressure());
    expect(forwards.map((forward) => [forward.to, forward.id])).toEqual([[OTHER.id, id]]);
    expect(desk.requests.deadlineMs).toBeGreaterThan(100);
  });

  test('fails a write that is held for too long with a definite error', () => {
    const desk = new RequestFixture();
    desk.ask(SET);
    desk.dispatch(30, SELF, true, createPausedBackPressure());
    desk.requests.expire(100_000);
    expect(desk.only).toMatchObject([{ kind: 'error', code: 'unavailable' }]);
    expect(desk.dispatch(100_000, SELF, true, new BackPressure(0)).proposals).toEqual([]);
  });
});

describe('a node whose engine falls behind', () => {
  test('admits writes at a fraction of the earlier rate, serves reads, and rejects writes at full pressure', () => {
    let pressurePercent = 0;
    const solo = new Solo({
      voters: [1],
      openStore: (fs, path) => {
        const store = new MemoryStore({ fs, directory: `${path}/snapshots` });
        Object.defineProperty(store.engine, 'pressurePercent', { get: () => pressurePercent });
        return store;
      },
    });
    solo.turn(10_000);
    const write = createWriteRequest(createPut('k', 'v'.repeat(10_000)));
    for (let i = 0; i < 5000; i++) {
      solo.ask(write);
      solo.turn(2);
    }
    // The rate was 5,000 bytes per millisecond, and half of that is admitted now.
    pressurePercent = 50;
    const replies = Array.from({ length: 500 }, () => solo.ask(write));
    const answered = (): number => replies.filter(([reply]) => reply?.kind === 'done').length;
    for (let nowMs = 0; nowMs < 800; nowMs += 2) solo.turn(2);
    expect(answered()).toBeGreaterThan(150);
    expect(answered()).toBeLessThan(230);
    const read = solo.ask(GET);
    solo.turn(1);
    expect(read).toMatchObject([{ kind: 'read' }]);
    pressurePercent = 100;
    const refused = solo.ask(write);
    solo.turn(1);
    expect(refused).toMatchObject([{ code: 'overloaded' }]);
    pressurePercent = 0;
    const taken = solo.ask(write);
    solo.turn(1);
    expect(taken).toMatchObject([{ kind: 'done' }]);
    expect(replies.every((all) => all.length === 1)).toBe(true);
  });
});
