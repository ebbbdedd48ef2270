/** Checks that matching many changes to many watches costs about their sum, and not their product. */

import { expect, test } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { type KeyRange, contains, createPrefixRange, createSingleKeyRange } from '../../../src/lib/key-range.ts';
import { Watches } from '../../../src/node/requests/watches.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { createLogCommand } from '../../support/requests.ts';
import { LONG } from '../../support/tags.ts';

test('many changes reach exactly their watches, without being compared with every watch', LONG, () => {
  const machine = new StateMachine(new MemoryEngine());
  const watches = new Watches({
    machine,
    wake: () => {},
    historyRevisions: 100_000,
    readWorkPerTurn: Infinity,
    findIsolationError: () => undefined,
  });
  const watchKeys = (range: KeyRange): readonly string[] => {
    const received: string[] = [];
    watches.open(
      { range, after: machine.store.revision, prevKv: false },
      (event) => {
        if (event.kind === 'changes') received.push(...event.changes.map(({ key }) => key));
      },
      () => expect.fail('No read is needed'),
    );
    return received;
  };
  let comparisonCount = 0;
  for (let i = 0; i < 2000; i++) {
    watchKeys({
      get start() {
        comparisonCount += 1;
        return 'x';
      },
      end: `y${i}`,
    });
  }
  const keys = Array.from({ length: 1000 }, (_, i) => `k${1999 - i}`);
  const ranges = [
    ...keys.filter((_, i) => i < 200 || i > 990).map((key) => createSingleKeyRange(key)),
    createPrefixRange('k10'),
    { start: 'k1100x', end: 'k1102' },
    { start: 'k', end: 'k1000' },
    { start: 'k1', end: undefined },
  ];
  const received = ranges.map((range) => watchKeys(range));
  watches.advance(0);
  comparisonCount = 0;
  for (const key of keys) machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(createPut(key, ''))));
  watches.advance(0);
  expect(received).toEqual(ranges.map((range) => keys.filter((key) => contains(range, key))));
  expect(comparisonCount).toBeLessThan(300_000);
});

test('progress notifications to many idle watches are spread over several batches of changes', () => {
  const machine = new StateMachine(new MemoryEngine());
  const watches = new Watches({ machine, wake: () => {}, historyRevisions: 4, findIsolationError: () => undefined });
  let notifiedCount = 0;
  for (let i = 0; i < 5000; i++) {
    watches.open(
      { range: createSingleKeyRange('idle'), after: machine.store.revision, prevKv: false },
      (event) => (notifiedCount += event.kind === 'changes' ? 1 : 0),
      () => expect.fail('No read is needed'),
    );
  }
  const counts = ['a', 'b', 'c'].map((key) => {
    machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(createPut(key, ''))));
    watches.advance(0);
    return notifiedCount;
  });
  expect(counts).toEqual([0, 4096, 5000]);
});
