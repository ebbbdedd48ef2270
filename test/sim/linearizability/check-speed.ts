/** Bounds the CPU time that the linearizability checker takes. */
import { expect } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { checkHistory } from '../../../src/sim/linearizability/check.ts';
import type { Operation } from '../../../src/sim/linearizability/history.ts';
import { measureMinCpuMs } from '../../support/cpu-time.ts';
import { type HistoryParams, generateCorrectHistory } from './history-script.ts';

/**
 * Checks a correct history of `keys` keys within `limitMs` of CPU time. The limits should be five times what an idle machine
 * takes, so that they catch exponential growth but tolerate load.
 */
export function expectCheckedWithin(params: HistoryParams, keys: number, limitMs: number): void {
  const history = Array.from({ length: keys }, (__, i) =>
    generateCorrectHistory(new Random(`time ${i}`), params).map((operation) => withKey(operation, `key ${i}`)),
  ).flat();
  const check = (): void => expect(checkHistory(history)).toEqual({ kind: 'linearizable' });
  expect(measureMinCpuMs(limitMs, () => check)).toBeLessThan(limitMs);
}

function withKey(operation: Operation, key: string): Operation {
  const { action } = operation;
  return action.kind === 'txn' ? operation : { ...operation, action: { ...action, key } };
}
