/**
 * Tests the search of the linearizability checker: its limits, its speed, its cache of failed search states, and the
 * shrinking of violations.
 */

import { describe, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { checkHistory } from '../../../src/sim/linearizability/check.ts';
import { type InitialState, compileHistory } from '../../../src/sim/linearizability/compile.ts';
import type { Operation } from '../../../src/sim/linearizability/history.ts';
import { FailedStateCache } from '../../../src/sim/linearizability/search-state.ts';
import { checkOperations, search } from '../../../src/sim/linearizability/search.ts';
import { type CandidateOperation, takePrefix, takeSuffix } from '../../../src/sim/linearizability/shrink.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { LONG } from '../../support/tags.ts';
import {
  type HistoryParams,
  REALISTIC_HISTORY_PARAMS,
  SMALL_HISTORY_PARAMS,
  generateCorrectHistory,
  parseHistoryScript,
} from './history-script.ts';

/**
 * Checks a correct history of `keys` keys within `stepsMax` search steps. The limits should be about twice what the
 * search takes.
 */
function expectCheckedWithin(params: HistoryParams, keys: number, stepsMax: number): void {
  const history = Array.from({ length: keys }, (__, i) =>
    generateCorrectHistory(new Random(`time ${i}`), params).map((operation) => withKey(operation, `key ${i}`)),
  ).flat();
  expect(checkHistory(history, { stepsMax })).toEqual({ kind: 'linearizable' });
}

function withKey(operation: Operation, key: string): Operation {
  const { action } = operation;
  return action.kind === 'txn' ? operation : { ...operation, action: { ...action, key } };
}

describe('checkHistory() within limits', () => {
  /** This history is expensive to check, because all operations are concurrent and the last response is wrong. */
  const hardHistory = parseHistoryScript(
    [
      ...Array.from({ length: 32 }, (_, i) => `${i} cas k v${i % 5} v${(i * 3 + 1) % 5} 0-100`),
      ...Array.from({ length: 5 }, (_, i) => `${40 + i} set k v${i} 0-100`),
      '50 get k v1 200-201',
      '50 get k v2 202-203',
    ].join('\n'),
  );

  test('returns `undecided` at the step limit, deterministically', LONG, () => {
    const easyHistory = parseHistoryScript('1 set e a 0-1');
    const verdict = checkHistory([...hardHistory, ...easyHistory], { stepsMax: 50_000 });
    expect(verdict).toMatchObject({ kind: 'undecided', keys: ['k'] });
    expect(checkHistory([...hardHistory, ...easyHistory], { stepsMax: 50_000 })).toEqual(verdict);
    if (verdict.kind === 'undecided') expect(verdict.steps).toBeLessThan(50_100);
  });

  test('stops when shouldStop returns true', () => {
    let callCount = 0;
    const verdict = checkHistory(hardHistory, { shouldStop: () => ++callCount > 40 });
    expect(verdict).toMatchObject({ kind: 'undecided' });
    expect(callCount).toBeLessThan(50);
  });

  test('keeps the verdict, wherever shouldStop interrupts the explanation', () => {
    const writes = Array.from({ length: 12 }, (_, i) => `1 set k v${i % 5} ${2 * i}-${2 * i + 1}`);
    const history = parseHistoryScript([...writes, '2 get k v3 50-51'].join('\n'));
    let pollCount = 0;
    const fullVerdict = checkHistory(history, { shouldStop: () => ++pollCount < 0 });

    const reasons = new Set<string>();
    for (let pollsMax = 0; pollsMax <= pollCount; pollsMax++) {
      let polls = 0;
      const verdict = checkHistory(history, { shouldStop: () => ++polls > pollsMax });
      expect(verdict.kind).toMatch(reasons.size === 0 ? /undecided|violation/ : /violation/);
      if (verdict.kind === 'violation') reasons.add(verdict.explanation.reason);
    }
    expect([...reasons].at(0)).toMatch(/^No order of these 13 operations fits their responses\. The time ran out/);
    expect(fullVerdict).toMatchObject({ explanation: { reason: [...reasons].at(-1) } });
  });

  test('finds a violation on another key despite a key that is hard to check', () => {
    const badHistory = parseHistoryScript('1 set bad a 0-1 \n 2 get bad - 2-3');
    expect(checkHistory([...hardHistory, ...badHistory], { stepsMax: 50_000 })).toMatchObject({
      keys: ['bad'],
    });
  });

  test('reports its progress', () => {
    const progressCounts: number[] = [];
    checkHistory(parseHistoryScript('1 set a a 0-1 \n 1 get b - 0-1 \n 2 get a a 3-4'), {
      onProgress: (count) => progressCounts.push(count),
    });
    expect(progressCounts).toEqual([2, 3]);
  });

  test('compares times exactly even if they exceed 2^53', () => {
    const history = parseHistoryScript('1 set k a 0-1 \n 1 set k b 9007199254740993-9007199254740995 \n 2 get k a 3-4');
    expect(checkHistory(history).kind).toBe('linearizable');
    const [first, second, third] = [at(history, 0), at(history, 1), at(history, 2)];
    const lateRead = { ...third, start: 9_007_199_254_740_996n, end: 9_007_199_254_740_997n };
    expect(checkHistory([first, second, lateRead]).kind).toBe('violation');
    expect(checkHistory([first, second, { ...lateRead, start: 9_007_199_254_740_995n }]).kind).toBe('linearizable');
  });
});

describe('checkHistory() finishes in time', () => {
  test.each<[string, HistoryParams, number, number]>([
    ['3,000 operations of 8 clients on a key', { ...REALISTIC_HISTORY_PARAMS, operationCount: 3000 }, 1, 9000],
    [
      '3,000 plain reads and writes on a key',
      {
        ...REALISTIC_HISTORY_PARAMS,
        operationCount: 3000,
        ratios: { ...REALISTIC_HISTORY_PARAMS.ratios, delete: 0, cas: 0 },
      },
      1,
      // The check of a plain register needs no search, and counts as one step.
      1,
    ],
    ['300 operations of 32 clients on a key', { ...REALISTIC_HISTORY_PARAMS, processCount: 32 }, 1, 600],
  ])('%s', (_, params, keys, stepsMax) => expectCheckedWithin(params, keys, stepsMax));

  test('100,000 operations on 500 keys', LONG, () =>
    expectCheckedWithin({ ...REALISTIC_HISTORY_PARAMS, operationCount: 200 }, 500, 250_000),
  );
});

describe('shrinking', () => {
  test('the prefixes and suffixes of a linearizable history are linearizable too', () => {
    for (const [name, params] of Object.entries({
      one: { ...SMALL_HISTORY_PARAMS, operationCount: 12 },
      two: { ...SMALL_HISTORY_PARAMS, keyCount: 2 },
    })) {
      for (let seed = 1; seed <= scaleIterations(300); seed++) {
        const history = generateCorrectHistory(new Random(`${name} ${seed}`), params);
        const candidates = history.map((original) => ({ original, weakened: original }));
        for (const { start, end } of history) {
          for (const time of end === undefined ? [start] : [start, end]) {
            expect(checkCandidates(takePrefix(candidates, time), 'empty'), `${name} ${seed}: until ${time}`).toBe(
              'linearizable',
            );
            expect(checkCandidates(takeSuffix(candidates, time), 'unknown'), `${name} ${seed}: since ${time}`).toBe(
              'linearizable',
            );
          }
        }
      }
    }
  });

  test.each([
    ['1 get k a 0-1', 'linearizable'],
    ['1 get k a 0-1 \n 2 get k a 2-3 \n 3 cas k a b swapped 4-5 \n 4 get k b 6-7', 'linearizable'],
    ['1 cas k a b mismatch 0-1 \n 1 delete k existed 2-3 \n 1 delete k absent 4-5', 'linearizable'],
    ['1 get k a 0-9 \n 2 set k b 0-9 \n 3 get k b 10-11', 'linearizable'],
    ['1 get k a & get m b 0-1 \n 2 get m b 2-3', 'linearizable'],
    ['1 get k a 0-1 \n 2 get k b 2-3', 'violation'],
    ['1 set k a 0-1 \n 2 get k b 2-3', 'violation'],
    ['1 get k a 0-1 \n 2 cas k a b mismatch 2-3', 'violation'],
    ['1 get k a & get m b 0-1 \n 2 get m c 2-3', 'violation'],
  ])('with an unknown initial state, the verdict for %j is %s', (text, verdict) => {
    const candidates = parseHistoryScript(text).map((original) => ({ original, weakened: original }));
    expect(checkCandidates(candidates, 'unknown')).toBe(verdict);
  });
});

function checkCandidates(candidates: readonly CandidateOperation[], initialState: InitialState): string {
  const operations = candidates.map(({ weakened }) => weakened);
  return checkOperations(operations, { stepsMax: 1_000_000 }, initialState).kind;
}

test('FailedStateCache tells search states apart even if their hashes are equal', () => {
  // A search state consists of the operations that are linearized so far, and the resulting values of the keys.
  const values = Int32Array.of(1, 2);
  const cache = new FailedStateCache(values, 4);
  cache.setLinearized(3, true);
  // The arguments are the position of the earliest end among the remaining operations, the pending operations, and the
  // linearized operations with unknown outcomes.
  cache.add(7, [0, 1], [3]);
  expect(cache.has(7, [0, 1])).toBe(true);
  expect(cache.has(7, [0])).toBe(false);
  expect(cache.has(8, [0, 1])).toBe(false);
  // The value changes without a notification to the cache, so the hash stays the same. This simulates a hash collision.
  values[1] = 3;
  expect(cache.has(7, [0, 1])).toBe(false);
  values[1] = 2;
  cache.setLinearized(2, true);
  expect(cache.has(7, [0, 1])).toBe(true);
  cache.setLinearized(3, false);
  expect(cache.has(7, [0, 1])).toBe(false);
});

test('the search does not linearize a write while a later operation still needs the old value', () => {
  // Without pruning, the search takes ten times as many steps.
  const history = generateCorrectHistory(new Random('3'), {
    ...REALISTIC_HISTORY_PARAMS,
    operationCount: 3000,
    processCount: 32,
  });
  const result = search(compileHistory(history), { stepsMax: 1_000_000 });
  expect(result.kind).toBe('linearizable');
  expect(result.steps).toBeLessThan(60_000);
});
