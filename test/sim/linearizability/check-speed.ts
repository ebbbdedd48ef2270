/** Bounds the work that the linearizability checker does. */
import { expect } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { checkHistory } from '../../../src/sim/linearizability/check.ts';
import type { Operation } from '../../../src/sim/linearizability/history.ts';
import { type HistoryParams, generateCorrectHistory } from './history-script.ts';

/**
 * Checks a correct history of `keys` keys within `stepsMax` search steps. The limits should be about twice what the
 * search takes.
 */
export function expectCheckedWithin(params: HistoryParams, keys: number, stepsMax: number): void {
  const history = Array.from({ length: keys }, (__, i) =>
    generateCorrectHistory(new Random(`time ${i}`), params).map((operation) => withKey(operation, `key ${i}`)),
  ).flat();
  expect(checkHistory(history, { stepsMax })).toEqual({ kind: 'linearizable' });
}

function withKey(operation: Operation, key: string): Operation {
  const { action } = operation;
  return action.kind === 'txn' ? operation : { ...operation, action: { ...action, key } };
}
