/** Checks what happens to reads and watches that need more than one turn. */

import { describe, expect, test, vi } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { type Operation, type Query, createPut, createRangeQuery, createTxn } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { ALL_KEYS, createPrefixRange } from '../../../src/lib/key-range.ts';
import { runToEnd } from '../../../src/lib/run-to-end.ts';
import { CANCELLED, type Reply, type WatchEvent } from '../../../src/net/protocol.ts';
import { PAUSED_READS_MAX, READ_WORK_PER_TURN } from '../../../src/node/requests/read-queue.ts';
import { Watches } from '../../../src/node/requests/watches.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { createLogCommand } from '../../support/requests.ts';
import { FIRST_ID, RequestFixture } from './request-fixture.ts';

const KEY_COUNT = 600;
/** Each key counts about 40 units of work, so a scan of all keys takes several turns. */
const VALUE = 'v'.repeat(10_000);
const LIST = { ...createRangeQuery(createPrefixRange('k')), keysOnly: true };
const TIMEOUT_MS = 500;

class Fixture {
  readonly engine = new MemoryEngine();
  readonly machine = new StateMachine(this.engine);
  readonly requests = new RequestFixture(TIMEOUT_MS);
  nowMs = 0;

  constructor() {
    for (let i = 0; i < KEY_COUNT; i++) this.apply(createPut(`k${i}`, VALUE));
  }

  apply(operation: Operation): void {
    this.machine.apply(this.machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
  }

  /** Submits and confirms a read, and returns the list that will receive its reply. */
  submit(query: Query): readonly Reply[] {
    const id = this.requests.submit({ kind: 'query', query });
    this.requests.dispatch(this.nowMs, { id: 1, client: '' }, true);
    this.requests.reportOutcome({ id, ok: true, kind: 'readable', index: 1 });
    return this.requests.replies.at(-1) ?? [];
  }

  /** Runs one turn, and returns its work. */
  runTurn(durationMs = 0): number {
    const { work } = this.machine.meter;
    this.requests.serveReads(this.machine, () => this.nowMs);
    this.requests.tracker.reads.endTurn(this.nowMs);
    this.requests.tracker.expire(this.nowMs);
    this.nowMs += durationMs;
    return this.machine.meter.work - work;
  }

  finish(durationMs = 0): void {
    do expect(this.runTurn(durationMs)).toBeLessThan(2 * READ_WORK_PER_TURN);
    while (this.requests.tracker.needsAnotherTurn);
  }

  openWatch(after: number): { readonly watches: Watches; readonly events: readonly WatchEvent[] } {
    const { machine } = this;
    const watches = new Watches({
      machine,
      wake: () => {},
      historyRevisions: 100,
      findIsolationError: () => undefined,
    });
    const events: WatchEvent[] = [];
    watches.open(
      { range: ALL_KEYS, after, prevKv: false },
      (event) => events.push(event),
      () => expect.fail('No read is needed'),
    );
    return { watches, events };
  }
}

describe.each<[string, Query]>([
  ['range', LIST],
  ['transaction', createTxn([], [LIST, LIST])],
  ['hash', { kind: 'hash', revision: 0 }],
])('a paused %s', (_name, query) => {
  test('stays at its revision while keys are deleted', () => {
    const fixture = new Fixture();
    const result = fixture.machine.query(query);
    const replies = fixture.submit(query);
    fixture.runTurn();
    expect(fixture.requests.tracker.reads.pausedCount).toBe(1);
    fixture.apply({ kind: 'deleteRange', range: ALL_KEYS, prevKv: false });
    fixture.finish();
    expect(replies).toMatchObject([{ result }]);
  });

  test('begins again after a snapshot has ended its iterator', () => {
    const fixture = new Fixture();
    const { machine, engine } = fixture;
    const result = machine.query(query);
    const replies = fixture.submit(query);
    fixture.runTurn();
    engine.replace([...engine.freeze()].flat());
    machine.restore(machine.appliedIndex, [...machine.captureStateLines()]);
    fixture.finish();
    expect(replies).toMatchObject([{ result }]);
  });
});

test('a paused transaction begins again if its revision is compacted before its next step', () => {
  const fixture = new Fixture();
  const query = createTxn([], [LIST, LIST]);
  const replies = fixture.submit(query);
  fixture.runTurn();
  fixture.apply({ kind: 'deleteRange', range: createPrefixRange('k5'), prevKv: false });
  fixture.apply(createPut('x', ''));
  fixture.apply({ kind: 'compact', revision: fixture.machine.store.revision });
  fixture.finish();
  expect(replies).toMatchObject([{ result: fixture.machine.query(query) }]);
});

test('reads that share the turns finish, although that takes longer than their timeout', () => {
  const fixture = new Fixture();
  const replies = Array.from({ length: 8 }, () => fixture.submit(LIST));
  fixture.finish(TIMEOUT_MS / 10);
  expect(fixture.nowMs).toBeGreaterThan(2 * TIMEOUT_MS);
  expect(replies.flat().map(({ kind }) => kind)).toEqual(replies.map(() => 'read'));
});

test('a get does not wait behind many scans, and all scans finish', () => {
  const fixture = new Fixture();
  const replies = Array.from({ length: 30 }, () => fixture.submit(LIST));
  const getReplies = fixture.submit({ kind: 'get', key: 'k1' });
  fixture.runTurn();
  expect(getReplies).toHaveLength(1);
  fixture.finish();
  expect(replies.flat()).toMatchObject(replies.map(() => ({ result: { count: KEY_COUNT } })));
  expect(fixture.engine.hasOpenIterators).toBe(false);
});

test('a node that stops closes the iterators of its paused reads', () => {
  const fixture = new Fixture();
  fixture.submit(LIST);
  fixture.runTurn();
  expect(fixture.engine.hasOpenIterators).toBe(true);
  fixture.requests.tracker.close({ kind: 'error', code: 'unavailable', message: 'stopping' });
  expect(fixture.engine.hasOpenIterators).toBe(false);
});

describe('a watch', () => {
  test('resumes from memory at a node without watches, which keeps only a few changes', () => {
    const fixture = new Fixture();
    const { machine } = fixture;
    expect(machine.readRecentChanges(machine.store.revision - 100)).toBeUndefined();
    const { work } = machine.meter;
    const { watches, events } = fixture.openWatch(machine.store.revision - 1);
    watches.advance(0);
    expect(events).toMatchObject([{ kind: 'started' }, { changes: [{ key: `k${KEY_COUNT - 1}` }] }]);
    expect(machine.meter.work - work).toBeLessThan(100);
  });

  test('cannot start at a compacted revision, even if its changes are still in memory', () => {
    const fixture = new Fixture();
    const { revision } = fixture.machine.store;
    fixture.apply({ kind: 'compact', revision });
    expect(fixture.openWatch(revision - 2).events.at(-1)).toMatchObject({ reason: 'compacted' });
    expect(fixture.openWatch(revision - 1).events).toMatchObject([{ kind: 'started' }]);
  });

  test('finds the previous values in the history of one key with work in proportion to the changes', () => {
    const fixture = new Fixture();
    const { machine } = fixture;
    const after = machine.store.revision;
    for (let i = 0; i < 1000; i++) fixture.apply(createPut('counter', String(i)));
    const { work } = machine.meter;
    const result = runToEnd(machine.readChanges({ range: ALL_KEYS, after, prevKv: true }));
    expect(result.kind === 'changes' && result.changes.at(-1)?.previous?.version).toBe(999);
    expect(machine.meter.work - work).toBeLessThan(5000);
  });
});

test.each<[string, Query]>([
  ['count', { ...LIST, countOnly: true }],
  ['first page', { ...LIST, limit: 10 }],
  ['list', LIST],
])('a %s finishes although each turn appends more than a turn may read', (_name, query) => {
  const fixture = new Fixture();
  const value = 'v'.repeat(1_000_000);
  const replies = fixture.submit(query);
  for (let turn = 0; turn < 20 && replies.length === 0; turn++) {
    fixture.runTurn();
    for (let i = 0; i < 4; i++) fixture.apply(createPut(`kz${100 + turn}/${i}`, value));
  }
  expect(replies).toMatchObject([{ result: { kind: 'range' } }]);
});

test('the keys of a lease are listed over several turns, as they were when the read began', () => {
  const fixture = new Fixture();
  const keys = Array.from({ length: READ_WORK_PER_TURN + 1000 }, (_, i) => `leased${i}`);
  fixture.apply({ kind: 'leaseGrant', id: 1n, ttlSeconds: 60 });
  for (const key of keys) fixture.apply({ ...createPut(key, ''), lease: 1n });
  const replies = fixture.submit({ kind: 'leaseTimeToLive', id: 1n, keys: true });
  fixture.runTurn();
  expect(replies).toEqual([]);
  fixture.apply({ kind: 'leaseRevoke', id: 1n });
  fixture.finish();
  expect(replies).toMatchObject([{ result: { lease: { keys: keys.toSorted() } } }]);
});

describe('the memory of reads', () => {
  const SORTED = { ...LIST, sortTarget: 'modRevision', sortOrder: 'descending' } as const;

  test('a read that would hold too much is rejected, unless it returns few keys or is part of an entry', () => {
    const fixture = new Fixture();
    fixture.machine.meter.heldBytesMax = KEY_COUNT * 200;
    const replies = [SORTED, createTxn([], [SORTED]), { ...SORTED, limit: 1 }].map((query) => fixture.submit(query));
    fixture.finish();
    const tooLarge = [{ result: { reason: 'rangeTooLarge' } }];
    expect(replies).toMatchObject([tooLarge, tooLarge, [{ result: { count: KEY_COUNT } }]]);
    const command = encodeCommand(createLogCommand(createTxn([], [SORTED, createPut('a', '')])));
    expect(fixture.machine.apply(KEY_COUNT + 1, command)).toMatchObject({ result: { succeeded: true } });
  });

  test('concurrent reads wait for each other instead of all holding their results, and none times out', () => {
    const fixture = new Fixture();
    const { meter } = fixture.machine;
    meter.heldBytesMax = KEY_COUNT * 500;
    const hold = vi.spyOn(meter, 'hold');
    const replies = Array.from({ length: 6 }, () => fixture.submit(SORTED));
    do {
      fixture.runTurn(TIMEOUT_MS / 4);
      const heldKeyCount = hold.mock.calls.length - KEY_COUNT * replies.flat().length;
      expect(heldKeyCount).toBeLessThan(2 * KEY_COUNT);
    } while (fixture.requests.tracker.needsAnotherTurn);
    for (const reply of replies) expect(reply).toMatchObject([{ result: { keyValues: { length: KEY_COUNT } } }]);
  });
});

describe('a cancelled read gets its reply, and does no further work', () => {
  test.each([
    ['before it begins', 0],
    ['while it is paused, or waits for a place among the paused reads', PAUSED_READS_MAX],
  ])('%s', (_when, turnCount) => {
    const fixture = new Fixture();
    const replies = Array.from({ length: 2 * PAUSED_READS_MAX }, () => fixture.submit(LIST));
    for (let turn = 0; turn < turnCount; turn++) fixture.runTurn();
    expect(fixture.requests.tracker.reads.pausedCount).toBe(turnCount === 0 ? 0 : replies.length);

    for (const i of replies.keys()) fixture.requests.cancelledIds.add(FIRST_ID + i);
    expect(fixture.runTurn()).toBe(0);
    expect(replies).toEqual(replies.map(() => [CANCELLED]));
    expect(fixture.requests.tracker.needsAnotherTurn).toBe(false);
  });

  test('while it waits for a leader', () => {
    const requests = new RequestFixture(Infinity);
    const id = requests.submit({ kind: 'query', query: LIST });
    requests.dispatch(0, undefined, false);
    requests.cancelledIds.add(id);
    requests.dispatch(requests.tracker.deadlineMs, undefined, false);
    expect(requests.soleReplies).toEqual([CANCELLED]);
  });
});
