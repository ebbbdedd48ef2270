/** Checks that counts are exact, and that a page costs what it returns. */

import { describe, expect, test } from 'vitest';
import { BUDGET } from '../../src/kv/budget.ts';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { KeyCounter } from '../../src/kv/key-counter.ts';
import { type Operation, type Query, createPut, createRangeQuery, createTxn } from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { WorkMeter } from '../../src/kv/work-meter.ts';
import { type KeyRange, createPrefixRange } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import { runToEnd } from '../../src/lib/run-to-end.ts';
import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { DIRECTORY, newDisk } from '../support/checkpoints.ts';
import { createLogCommand } from '../support/requests.ts';

const PREFIX = createPrefixRange('k');

function formatKey(i: number): string {
  return `k${String(i).padStart(4, '0')}`;
}

function apply(machine: StateMachine, operation: Operation): void {
  machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
}

function createPage(range: KeyRange, revision = 0): Query {
  return { ...createRangeQuery(range), limit: 10, revision };
}

function measureWork(machine: StateMachine, query: Query): number {
  const { work } = machine.meter;
  machine.query(query);
  return machine.meter.work - work;
}

describe.each(['memory', 'lsm'])('on the %s engine', (kind) => {
  function createMachine(keyCount: number, value = ''): StateMachine {
    const engine = kind === 'lsm' ? new LsmStore({ fs: newDisk(), directory: DIRECTORY }).engine : new MemoryEngine();
    const machine = new StateMachine(engine);
    for (let i = 0; i < keyCount; i++) apply(machine, createPut(formatKey(i), value));
    return machine;
  }

  test('counts equal those of a scan, at new and old revisions, while keys are created and deleted', () => {
    const random = new Random('counts');
    // Large values make segments of a few keys.
    const value = 'v'.repeat(8000);
    const machine = createMachine(100, value);
    const generateRange = (keysMax: number): KeyRange => {
      const start = random.int(0, 200);
      return { start: formatKey(start), end: formatKey(start + random.int(0, keysMax)) };
    };
    for (let i = 0; i < 400; i++) {
      if (random.chance(0.8)) apply(machine, createPut(formatKey(random.int(0, 200)), value));
      else apply(machine, { kind: 'deleteRange', range: generateRange(10), prevKv: false });
      const range = generateRange(200);
      const revision = machine.store.revision - (random.chance(0.5) ? 0 : random.int(0, 5));
      const count = [...machine.store.scan(range, revision)].length;
      expect(machine.query({ ...createRangeQuery(range), countOnly: true, revision })).toMatchObject({ count });
    }
  });

  test('only the first page scans the range, also if the list continues at an older revision', () => {
    const machine = createMachine(5000);
    expect(measureWork(machine, createPage(PREFIX))).toBeGreaterThan(5000);
    apply(machine, createPut('k0100a', ''));
    expect(measureWork(machine, createPage(PREFIX))).toBeLessThan(600);
    const { revision } = machine.store;
    apply(machine, createPut('k0200a', ''));
    const nextPage = createPage({ start: formatKey(10), end: PREFIX.end }, revision);
    expect(measureWork(machine, nextPage)).toBeLessThan(100);
    expect(machine.query(nextPage)).toMatchObject({ count: 4991, more: true });
  });

  test('a transaction in the log exceeds its budget even if the count is known', () => {
    const machine = createMachine(1000);
    const count = { ...createRangeQuery(PREFIX), countOnly: true };
    machine.query(count);
    const operation = createTxn([], [createPut('x', ''), count]);
    const budget = { ...BUDGET, keysVisitedMax: 999 };
    const bytes = encodeCommand({ kind: 'operation', operation, session: undefined, budget });
    expect(machine.apply(machine.appliedIndex + 1, bytes)).toMatchObject({ result: { reason: 'tooManyVisits' } });
  });

  test('tombstones and the newer versions of a key count as work', () => {
    const machine = createMachine(1000);
    apply(machine, { kind: 'deleteRange', range: PREFIX, prevKv: false });
    expect(measureWork(machine, createRangeQuery(PREFIX))).toBeGreaterThan(1000);
    for (let i = 0; i < 1000; i++) apply(machine, createPut('x', ''));
    expect(measureWork(machine, createPage({ start: 'x', end: 'x\0' }, 2))).toBeGreaterThan(1000);
  });
});

test('a key that a client sends never becomes the start of a segment, where it would stay in memory', () => {
  const keys = Array.from({ length: 2000 }, (_, i) => formatKey(i));
  const scanStarts: string[] = [];
  const counter = new KeyCounter({
    revision: 1,
    keyCount: keys.length,
    liveBytes: 0,
    meter: new WorkMeter(),
    scanInSteps: () => [],
    countFirstKeys({ start, end = 'z' }, workMax) {
      scanStarts.push(start);
      const found = keys.filter((key) => key >= start && key < end).slice(0, workMax);
      return found.length < workMax ? { count: found.length } : { count: workMax, stopKey: `${found.at(-1)}\0` };
    },
  });
  const longStart = formatKey(999).padEnd(60_000, 'x');
  expect(runToEnd(counter.count({ start: longStart, end: undefined }, 0))).toBe(1000);
  // A count that ends inside a segment scans that segment from its start.
  scanStarts.length = 0;
  expect(runToEnd(counter.count({ start: 'k', end: formatKey(1100) }, 0))).toBe(1100);
  expect(scanStarts.filter((start) => start.length > 10)).toHaveLength(0);
});
