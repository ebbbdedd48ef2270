/** Tests that the actions of a run are stored compactly and read back unchanged. */
import { createPut } from '../../../src/kv/operation.ts';
import { expect, test } from 'vitest';
import { Recording, type RecordedAction } from '../../../src/sim/time-travel/recording.ts';
import type { VirtualAction } from '../../../src/sim/time-travel/api.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';

function createAction(i: number): VirtualAction {
  if (i % 100 === 0) return { kind: 'command', text: `command ${i}` };
  if (i % 100 === 1) return { kind: 'partition', groups: [[1, 2], [3]] };
  const session = { id: 7, seq: i, ackedBelow: i - 1 };
  const request = createWriteRequest(createPut(`key ${i}`, 'ü'.repeat(i % 7)), session);
  return { kind: 'request', node: 1 + (i % 3), id: i + 1, request, forward: true };
}

test('a recording returns all actions before a position, including across batch boundaries', () => {
  const recording = new Recording();
  const actions = Array.from({ length: 2500 }, (_, i): RecordedAction => {
    const position = { step: i * 3, atMs: i * 1.1 + (i % 2), actionCount: i, hash: `hash ${i}` };
    return { position, action: createAction(i) };
  });
  for (const recorded of actions) recording.add(recorded);
  expect(recording.count).toBe(2500);
  // A recording packs its actions in batches of 1,000, so these counts lie around the end of a batch.
  for (const actionCount of [0, 999, 1000, 1001, 2500]) {
    const position = { step: 0, atMs: 0, actionCount, hash: '' };
    expect(recording.listActionsBefore(position)).toEqual(actions.slice(0, actionCount));
  }
  expect(recording.commands.map(({ text }) => text)).toEqual(
    Array.from({ length: 25 }, (_, i) => `command ${i * 100}`),
  );
});
