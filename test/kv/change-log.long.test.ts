/** Tests that a watch receives exactly the changes that happened, even across compactions and snapshot restores. */

import { describe, expect, it } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { type Change, type Operation, createPut } from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { contains, ALL_KEYS, type KeyRange } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import { runToEnd } from '../../src/lib/run-to-end.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import type { VersionEngine } from '../../src/storage/version-engine.ts';
import { generateOperation, generateRange } from '../support/kv-generators.ts';
import { KvModel, type ModelEvent } from '../support/kv-model.ts';
import { ModelEngine } from '../support/model-engine.ts';
import { createLogCommand } from '../support/requests.ts';

const EMPTY_VALUE = new Uint8Array(0);

function apply(machine: StateMachine, operation: Operation): void {
  machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
}

/**
 * Reads all changes after a revision. Returns one list per response, with the revision of each change in that response.
 */
function readAllChanges(machine: StateMachine, afterRevision: number): readonly (readonly number[])[] {
  const responses: number[][] = [];
  let skip = 0;
  for (let after = afterRevision; ;) {
    const result = runToEnd(machine.readChanges({ range: ALL_KEYS, after, skip, prevKv: false }));
    if (result.kind !== 'changes' || result.changes.length === 0) return responses;
    responses.push(result.changes.map(({ modRevision }) => modRevision));
    ({ revision: after, skip = 0 } = result);
  }
}

/**
 * Converts an event of the model to the change that a watch receives. The change includes the previous key-value if
 * that has not been compacted.
 */
function toChange({ key, revision, keyValue, previous }: ModelEvent, compactedRevision: number): Change {
  const tombstone = {
    key,
    createRevision: 0,
    modRevision: revision,
    version: 0,
    lease: 0n,
    value: EMPTY_VALUE,
  };
  const hasPrevious = previous !== undefined && revision > compactedRevision;
  return { ...(keyValue ?? tombstone), ...(hasPrevious ? { previous } : {}) };
}

describe('ChangeLog', () => {
  it.each(['model', 'memory'])('gives every watch exactly the recorded changes on the %s engine', (name) => {
    let deliveredCount = 0;
    let rejectedCount = 0;
    for (let seed = 1; seed <= 8; seed++) {
      const random = new Random(`changes ${seed}`);
      const engine: VersionEngine = name === 'model' ? new ModelEngine() : new MemoryEngine();
      const machine = new StateMachine(engine);
      const model = new KvModel();
      const watches: { readonly range: KeyRange; after: number }[] = [];
      for (let i = 0; i < 400; i++) {
        const operation = generateOperation(random, model.revision);
        apply(machine, operation);
        model.apply(operation);
        if (random.chance(0.3)) engine.doBackgroundWork();
        if (random.chance(0.05)) watches.push({ range: generateRange(random), after: random.int(0, model.revision) });
        // Simulate the installation of a snapshot. The engine keeps its versions, but the in-memory queue of recent
        // changes is cleared.
        if (random.chance(0.02)) machine.restore(machine.appliedIndex, [...machine.captureStateLines()]);
        for (const watch of watches) {
          if (random.chance(0.8)) continue;
          const { range, after } = watch;
          const result = runToEnd(machine.readChanges({ range, after, prevKv: true }));
          if (result.kind !== 'changes') {
            expect(result).toMatchObject({ reason: 'compacted' });
            expect(after + 1, `seed ${seed}`).toBeLessThan(model.compactedRevision);
            watch.after = model.compactedRevision;
            rejectedCount += 1;
            continue;
          }
          const expected = model.history
            .filter(({ revision, key }) => revision > after && contains(range, key))
            .map((event) => toChange(event, model.compactedRevision));
          expect(result, `seed ${seed}`).toEqual({
            kind: 'changes',
            revision: model.revision,
            changes: expected,
          });
          watch.after = result.revision;
          deliveredCount += expected.length;
        }
      }
    }
    expect(rejectedCount).toBeGreaterThan(5);
    expect(deliveredCount).toBeGreaterThan(2_000);
  });

  it('splits many changes into responses that hold whole revisions, whether they come from the engine or the in-memory queue', () => {
    const machine = new StateMachine(new MemoryEngine());
    const value = 'v'.repeat(100_000);
    const writeAll = (): void => {
      for (let i = 0; i < 100; i++) {
        const success = [createPut(`a${i % 7}`, value), createPut(`b${i % 7}`, value)];
        apply(machine, { kind: 'txn', compares: [], success, failure: [] });
      }
    };
    for (const afterRevision of [1, 101]) {
      writeAll();
      const responses = readAllChanges(machine, afterRevision);
      expect(responses.flat()).toEqual(Array.from({ length: 200 }, (_, i) => afterRevision + 1 + (i >> 1)));
      expect(Math.max(...responses.map(({ length }) => length))).toBeLessThanOrEqual(16);
    }
  });

  it('splits a single revision that is far larger than a response', () => {
    const machine = new StateMachine(new MemoryEngine());
    for (let i = 0; i < 20_000; i++) apply(machine, createPut(`${i}`.padEnd(1000), ''));
    apply(machine, { kind: 'deleteRange', range: ALL_KEYS, prevKv: false });
    apply(machine, createPut('last', ''));
    const responses = readAllChanges(machine, 20_001);
    expect(responses.flat()).toEqual([...Array.from({ length: 20_000 }, () => 20_002), 20_003]);
    expect(Math.max(...responses.map(({ length }) => length))).toBeLessThan(6000);
  });
});

it('gives all watches the same copy of a large value, and keeps only a few such copies', () => {
  const machine = new StateMachine(new MemoryEngine());
  const readValues = (after: number): readonly (Uint8Array | undefined)[] => {
    const result = runToEnd(machine.readChanges({ range: ALL_KEYS, after, prevKv: true }));
    return result.kind === 'changes' ? result.changes.flatMap(({ value, previous }) => [previous?.value, value]) : [];
  };
  for (const letter of 'abc') apply(machine, createPut('key', letter.repeat(10_000)));
  const values = readValues(2);
  expect(values.map((value) => String.fromCharCode(value?.[0] ?? 0)).join('')).toBe('abbc');
  expect(readValues(2).map((value, i) => value === values[i])).toEqual([true, true, true, true]);

  for (let i = 0; i < 5; i++) {
    apply(machine, createPut(`other${i}`, 'x'.repeat(1_000_000)));
    readValues(machine.store.revision - 1);
  }
  expect(readValues(2)[1] === values[1]).toBe(false);
});
