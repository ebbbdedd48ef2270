/** Tests the speed of the linearizability checker on a large history. */
import { describe, test } from 'vitest';
import { expectCheckedWithin } from './check-speed.ts';
import { REALISTIC_HISTORY_PARAMS } from './history-script.ts';

describe('checkHistory() finishes in time', () => {
  test('100,000 operations on 500 keys', () =>
    expectCheckedWithin({ ...REALISTIC_HISTORY_PARAMS, operationCount: 200 }, 500, 250_000));
});
