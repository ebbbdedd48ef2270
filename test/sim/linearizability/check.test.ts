/** Tests that the linearizability checker accepts exactly the histories that a correct store could produce. */

import { describe, expect, test } from 'vitest';
import { at, unreachable } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { checkHistory } from '../../../src/sim/linearizability/check.ts';
import { compileHistory } from '../../../src/sim/linearizability/compile.ts';
import type { Explanation } from '../../../src/sim/linearizability/explanation.ts';
import { type Operation, type Step, listSteps } from '../../../src/sim/linearizability/history.ts';
import { checkRegister } from '../../../src/sim/linearizability/register.ts';
import { search } from '../../../src/sim/linearizability/search.ts';
import { scaleIterations } from '../../support/iterations.ts';
import {
  REALISTIC_HISTORY_PARAMS,
  type HistoryParams,
  SMALL_HISTORY_PARAMS,
  generateCorrectHistory,
  parseHistoryScript,
} from './history-script.ts';

// In the titles, an "unknown" operation has an unknown outcome, and a "failed" operation certainly had no effect. A
// "mismatched" cas completed, but did not find the expected value. `parseHistoryScript()` describes the notation.
describe('checkHistory() accepts', () => {
  test.each([
    ['an empty history', ''],
    ['a read of an absent key', '1 get k - 0-1'],
    ['a read after a write', '1 set k a 0-1 \n 2 get k a 2-3'],
    ['reads during a write that see the old and then the new value', '1 set k a 0-9 \n 2 get k - 1-2 \n 2 get k a 3-4'],
    ['concurrent writes that take effect in reverse order', '1 set k a 0-5 \n 2 set k b 1-6 \n 3 get k a 7-8'],
    ['an operation that starts at the instant another ends', '1 set k a 0-5 \n 2 get k - 5-6'],
    ['a failed write that nobody saw', '1 set k a 0-1! \n 2 get k - 2-3'],
    ['an unknown write that never took effect', '1 set k a 0-? \n 2 get k - 2-3'],
    ['an unknown write that took effect late', '1 set k a 0-? \n 2 get k - 2-3 \n 2 get k a 9-10'],
    ['an unknown write between two others', '1 set k a 0-? \n 2 set k b 1-2 \n 3 get k b 3-4 \n 3 get k a 5-6'],
    ['an unknown read', '1 set k a 0-1 \n 2 get k x 2-? \n 2 get k a 3-4'],
    ['a cas that swaps', '1 set k a 0-1 \n 2 cas k a b swapped 2-3 \n 3 get k b 4-5'],
    ['a mismatched cas', '1 set k a 0-1 \n 2 cas k b c mismatch 2-3 \n 3 get k a 4-5'],
    ['a cas that expects an absent key', '1 cas k - a swapped 0-1 \n 2 cas k - b mismatch 2-3 \n 3 get k a 4-5'],
    ['two concurrent cas operations of which one swaps', '1 cas k - a swapped 0-5 \n 2 cas k - b mismatch 1-4'],
    ['an unknown cas that took effect', '1 set k a 0-1 \n 2 cas k a b 2-? \n 3 get k b 4-5'],
    ['a chain of unknown cas operations', '1 cas k - a 0-? \n 2 cas k a b 0-? \n 3 cas k b c 0-? \n 4 get k c 4-5'],
    [
      'a mismatched cas that only an unknown write explains',
      '1 set k a 0-? \n 2 cas k - b mismatch 1-2 \n 3 get k a 5-6',
    ],
    ['a mismatched cas caused by an unknown write that nobody read', '1 set k a 0-? \n 2 cas k - b mismatch 1-2'],
    [
      'a delete of a key from an unknown write that nobody read',
      '1 set k a 0-? \n 2 delete k existed 1-2 \n 3 get k - 3-4',
    ],
    ['deletes', '1 set k a 0-1 \n 1 delete k existed 2-3 \n 1 delete k absent 4-5 \n 2 get k - 6-7'],
    ['a delete that does not report whether the key existed', '1 set k a 0-1 \n 1 delete k 2-3 \n 2 get k - 6-7'],
    ['a value that is set again', '1 set k a 0-1 \n 1 set k b 2-3 \n 1 set k a 4-5 \n 2 get k a 6-7'],
    ['a transaction on two keys', '1 set a x & set b x 0-1 \n 2 get a x & get b x 2-3'],
    [
      'a transaction that reads its own writes',
      '1 set a x & get a x & set a y & delete a existed 0-1 \n 2 get a - 2-3',
    ],
    ['a transaction with a mismatched cas', '1 cas a z y mismatch & set b x 0-1 \n 2 get a - & get b x 2-3'],
    ['the key __proto__', '1 set __proto__ a 0-1 \n 2 get __proto__ a 2-3 \n 3 get constructor - 0-1'],
  ])('%s', (_, text) => {
    expect(checkHistory(parseHistoryScript(text))).toEqual({ kind: 'linearizable' });
  });
});

describe('checkHistory() rejects', () => {
  // The last column is the number of operations that the explanation must list.
  test.each([
    ['a stale read', '1 set k a 0-1 \n 1 set k b 2-3 \n 2 get k a 4-5', 3],
    ['a lost write', '1 set k a 0-1 \n 2 get k - 2-3', 2],
    ['a value that no operation wrote', '1 get k z 0-1', 1],
    ['a value from the future', '1 get k a 0-1 \n 2 set k a 2-3', 2],
    ['a read that returns an older value than an earlier read', '1 set k a 0-9 \n 2 get k a 1-2 \n 3 get k - 3-4', 3],
    [
      'two reads that disagree on which write was last',
      '1 set k a 0-3 \n 2 set k b 0-3 \n 3 get k a 4-5 \n 4 get k b 6-7',
      4,
    ],
    ['a failed write that was seen', '1 set k a 0-1! \n 2 get k a 2-3', 2],
    ['a failed delete that took effect', '1 set k a 0-1 \n 2 delete k 2-3! \n 3 get k - 4-5', 2],
    [
      'an unknown write that took effect twice',
      '1 set k a 0-? \n 2 get k a 1-2 \n 3 set k b 3-4 \n 4 get k b 5-6 \n 4 get k a 7-8',
      4,
    ],
    ['an unknown write that took effect before it was sent', '1 get k a 0-1 \n 2 set k a 2-?', 2],
    ['a lost update', '1 set k a 0-1 \n 2 cas k a b swapped 2-5 \n 3 cas k a c swapped 2-5', 2],
    ['a swap from the wrong value', '1 set k a 0-1 \n 2 cas k b c swapped 2-3', 1],
    ['a cas that reports a mismatch although the value matched', '1 set k a 0-1 \n 2 cas k a b mismatch 2-3', 2],
    ['a swap without effect', '1 set k a 0-1 \n 2 cas k a b swapped 2-3 \n 3 get k a 4-5', 2],
    ['a mismatched cas that took effect', '1 set k a 0-1 \n 2 cas k b c mismatch 2-3 \n 3 get k c 4-5', 2],
    ['a delete that finds a key that was never written', '1 delete k existed 0-1', 1],
    ['a delete that missed an existing key', '1 set k a 0-1 \n 2 delete k absent 2-3', 2],
    ['a delete without effect', '1 set k a 0-1 \n 2 delete k existed 2-3 \n 3 get k a 4-5', 2],
    ['one value deleted twice', '1 set k a 0-1 \n 2 delete k existed 2-5 \n 3 delete k existed 2-5', 2],
    ['a torn transaction', '1 set a x & set b x 0-9 \n 2 get a x 1-2 \n 3 get b - 3-4', 3],
    ['a scan that saw half of a transaction', '1 set a x & set b x 0-9 \n 2 get a x & get b - 1-2', 2],
    [
      'two scans that disagree',
      '1 set a x 0-9 \n 2 set b x 0-9 \n 3 get a x & get b - 1-8 \n 4 get a - & get b x 1-8',
      4,
    ],
    ['an unknown transaction that took effect in part', '1 set a x & set b x 0-? \n 2 get a x 1-2 \n 2 get b - 3-4', 3],
    ['write skew', '1 get a - & set b x 0-9 \n 2 get b - & set a x 0-9', 2],
  ])('%s', (_, text, lineCount) => {
    const verdict = checkHistory(parseHistoryScript(text));
    expect(verdict.kind).toBe('violation');
    if (verdict.kind === 'violation') {
      expect(verdict.explanation.lines, verdict.explanation.reason).toHaveLength(lineCount);
    }
  });

  test('a violation on one key among many, and names the key', () => {
    const validLines = Array.from({ length: 50 }, (_, i) => `1 set g${i} a 0-1 \n 2 get g${i} a 2-3`);
    const verdict = checkHistory(parseHistoryScript(`${validLines.join('\n')} \n 1 set bad a 0-1 \n 2 get bad - 2-3`));
    expect(verdict).toMatchObject({ kind: 'violation', keys: ['bad'] });
  });
});

describe('the explanation', () => {
  test('does not complain that no operation wrote a value if the initial state is unknown', () => {
    const history = parseHistoryScript('1 set k b 2-3 \n 2 get k a 4-5');
    const verdict = checkHistory(history, { initialState: 'unknown' });
    if (verdict.kind !== 'violation') throw new Error('Expected a violation');
    expect(verdict.explanation.reason).toMatch(
      /^No order fits. The longest valid prefix is #1. Next must be #2, but it saw "a"/,
    );
  });

  test.each([
    [
      '1 set k a 0-1 \n 1 set k b 2-3 \n 4 get k b 3-4 \n 2 get k a 4-5 \n 3 set k z 7-8',
      ['set "k" to "a"', 'set "k" to "b"', 'get "k" saw "a"'],
      'No order fits. The longest valid prefix is #1, #2. Next must be #3, but it saw "a" and "k" holds "b"',
    ],
    [
      '1 set k a 0-1! \n 2 get k a 2-3 \n 2 get k - 4-5',
      ['set "k" to "a": failed without effect', 'get "k" saw "a"'],
      '#2 found "a" in "k", and #1, which would have written it, certainly had no effect',
    ],
    ['1 get k z 0-1', ['get "k" saw "z"'], '#1 found "z" in "k", which no operation wrote'],
    [
      '2 set k a 2-3 \n 1 get k a 0-1',
      ['get "k" saw "a"', 'set "k" to "a"'],
      '#1 found "a" in "k", and ended before #2 began to write it',
    ],
    [
      '1 set a x & set b x & get c - 0-9 \n 2 get a x & get b - & get d - 1-2',
      [
        'atomically: set "a" to "x", set "b" to "x", 1 more',
        'atomically: get "a" saw "x", get "b" saw nothing, 1 more',
      ],
      'No order fits. The longest valid prefix is #1. Next must be #2, but it saw nothing and "b" holds "x"',
    ],
    [
      '1 delete k existed 0-1',
      ['delete "k", which was there'],
      'No order fits. First must be #1, but it found something to delete and "k" holds nothing',
    ],
  ])('of %j', (text, lines, reason) => {
    const verdict = checkHistory(parseHistoryScript(text));
    if (verdict.kind !== 'violation') throw new Error('Expected a violation');
    expect(verdict.explanation.lines.map((line) => line.text)).toEqual(lines);
    expect(verdict.explanation.reason).toBe(reason);
  });
});

/**
 * Checks linearizability by brute force. It tries every order of the operations. Those with unknown outcomes may be
 * left out.
 */
function hasLinearization(remainingOperations: readonly Operation[], values: ReadonlyMap<string, string>): boolean {
  const okOperations = remainingOperations.filter(({ outcome }) => outcome === 'ok');
  if (okOperations.length === 0) return true;
  return remainingOperations.some((next) => {
    if (next.outcome === 'fail' || okOperations.some(({ end }) => end !== undefined && end < next.start)) return false;
    const nextValues = new Map(values);
    for (const step of listSteps(next.action)) {
      if (!applyStep(step, nextValues, next.outcome === 'ok')) return false;
    }
    return hasLinearization(
      remainingOperations.filter((other) => other !== next),
      nextValues,
    );
  });
}

/** Applies one step. Returns false if its response is wrong. */
function applyStep(step: Step, values: Map<string, string>, hasResponse: boolean): boolean {
  const oldValue = values.get(step.key);
  switch (step.kind) {
    case 'get':
      return !hasResponse || oldValue === step.value;
    case 'set':
      values.set(step.key, step.value);
      return true;
    case 'delete':
      values.delete(step.key);
      return !hasResponse || step.existed === undefined || step.existed === (oldValue !== undefined);
    case 'cas':
      if (oldValue === step.expected) values.set(step.key, step.value);
      return !hasResponse || step.swapped === undefined || step.swapped === (oldValue === step.expected);
    default:
      return unreachable(step);
  }
}

/**
 * Whether the operations that an explanation lists really are not linearizable. If the explanation claims that no
 * initial value makes them linearizable, that claim is checked too.
 */
function isValidExplanation({ lines, reason }: Explanation): boolean {
  const operations = lines.map(({ operation }) => operation);
  if (!reason.startsWith('No order fits')) return lines.length > 0;
  let initialStates: ReadonlyMap<string, string>[] = [new Map()];
  if (reason.includes('for any initial values')) {
    const keys = new Set(operations.flatMap(({ action }) => listSteps(action).map(({ key }) => key)));
    for (const key of keys) {
      initialStates = initialStates.flatMap((values) => [
        values,
        ...['v1', 'v2', 'v3', 'other'].map((value) => new Map([...values, [key, value]])),
      ]);
    }
  }
  return !initialStates.some((values) => hasLinearization(operations, values));
}

/** Returns the step with a random, possibly wrong response. */
function randomizeResponse(random: Random, step: Step): Step {
  switch (step.kind) {
    case 'get':
      return { ...step, value: [undefined, 'v1', 'v2', 'v3'][random.int(0, 3)] };
    case 'set':
      return { ...step, value: `v${random.int(1, 3)}` };
    case 'delete':
      return { ...step, existed: [undefined, true, false][random.int(0, 2)] };
    case 'cas':
      return { ...step, swapped: [undefined, true, false][random.int(0, 2)] };
    default:
      return unreachable(step);
  }
}

/** Returns the history with the responses, written values or times of some operations changed. */
function corruptHistory(random: Random, history: readonly Operation[], probability: number): readonly Operation[] {
  return history.map((operation) => {
    if (!random.chance(probability)) return operation;
    const { action } = operation;
    if (random.chance(0.2) && operation.end !== undefined) {
      const shift = BigInt(random.int(0, 20_000_000));
      return { ...operation, start: operation.start + shift, end: operation.end + shift };
    }
    if (action.kind !== 'txn') return { ...operation, action: randomizeResponse(random, action) };
    return {
      ...operation,
      action: { kind: 'txn', steps: action.steps.map((step) => randomizeResponse(random, step)) },
    };
  });
}

describe('checkHistory() agrees with a brute-force check', () => {
  test.each<[string, HistoryParams, number]>([
    ['for all kinds of operations on one key', SMALL_HISTORY_PARAMS, 2000],
    [
      'for plain reads and writes',
      { ...SMALL_HISTORY_PARAMS, valueCount: 0, ratios: { ...SMALL_HISTORY_PARAMS.ratios, delete: 0, cas: 0 } },
      1500,
    ],
    [
      'for many cas operations',
      { ...SMALL_HISTORY_PARAMS, ratios: { ...SMALL_HISTORY_PARAMS.ratios, set: 0.2, cas: 0.5, unknown: 0.4 } },
      1500,
    ],
    [
      'for transactions on two keys',
      { ...SMALL_HISTORY_PARAMS, keyCount: 2, ratios: { ...SMALL_HISTORY_PARAMS.ratios, txn: 0.5 } },
      2000,
    ],
    [
      'for mostly unknown outcomes',
      {
        ...SMALL_HISTORY_PARAMS,
        operationCount: 7,
        keyCount: 2,
        ratios: { ...SMALL_HISTORY_PARAMS.ratios, txn: 0.3, unknown: 0.6 },
      },
      1000,
    ],
    [
      'for seven concurrent operations',
      { ...SMALL_HISTORY_PARAMS, operationCount: 7, processCount: 7, valueCount: 3 },
      700,
    ],
  ])('%s', (_, params, iterationsMax) => {
    const count = scaleIterations(iterationsMax);
    let violationCount = 0;
    for (let seed = 1; seed <= count; seed++) {
      const random = new Random(`${seed}`);
      const history = corruptHistory(random, generateCorrectHistory(random, params), 0.3);
      const expected = hasLinearization(history, new Map()) ? 'linearizable' : 'violation';
      const verdict = checkHistory(history);
      if (verdict.kind !== expected) expect.fail(`seed ${seed}: ${verdict.kind}, not ${expected}`);
      if (verdict.kind !== 'violation') continue;
      violationCount += 1;
      if (!isValidExplanation(verdict.explanation)) expect.fail(`seed ${seed}: the explanation proves nothing`);
      if (verdict.explanation.reason.includes('does not fit')) {
        expect.fail(`seed ${seed}: ${verdict.explanation.reason}`);
      }
    }
    expect(violationCount).toBeGreaterThan(count / 20);
    expect(violationCount).toBeLessThan(count * 0.95);
  });

  test('with an unknown initial state, rejects a history only if it is not linearizable from any initial state', () => {
    const count = scaleIterations(1500);
    let [violationCount, detectedCount] = [0, 0];
    for (let seed = 1; seed <= count; seed++) {
      const random = new Random(`open ${seed}`);
      const history = corruptHistory(random, generateCorrectHistory(random, SMALL_HISTORY_PARAMS), 0.3);
      const hasUnknownCasResult = history.some(
        ({ action, outcome }) => outcome === 'ok' && action.kind === 'cas' && action.swapped === undefined,
      );
      if (hasUnknownCasResult) continue;
      const { key } = at(listSteps(at(history, 0).action), 0);
      const initialStates = [new Map(), ...['v1', 'v2', 'v3', 'other'].map((value) => new Map([[key, value]]))];
      const isViolation = !initialStates.some((values) => hasLinearization(history, values));
      const { kind } = checkHistory(history, { initialState: 'unknown' });
      if (isViolation) violationCount += 1;
      if (kind === 'violation') detectedCount += 1;
      if (kind === 'violation') expect(isViolation, `seed ${seed}`).toBe(true);
    }
    expect(violationCount).toBeGreaterThan(count / 8);
    expect(detectedCount).toBeGreaterThan(0.9 * violationCount);
  });

  test('checkRegister() and search() agree on histories of reads and unique writes on one key', () => {
    const params: HistoryParams = {
      operationCount: 40,
      processCount: 5,
      keyCount: 1,
      valueCount: 0,
      ratios: { set: 0.4, delete: 0, cas: 0, txn: 0, unknown: 0.1, fail: 0 },
    };
    const count = scaleIterations(1500);
    let violationCount = 0;
    for (let seed = 1; seed <= count; seed++) {
      const random = new Random(`register ${seed}`);
      const moves = compileHistory(injectStaleReads(random, generateCorrectHistory(random, params)));
      const fastVerdict = checkRegister(moves);
      const { kind } = search(moves, { stepsMax: 1_000_000 });
      if (fastVerdict.kind !== kind) expect.fail(`seed ${seed}: ${fastVerdict.kind}, not ${kind}`);
      if (fastVerdict.kind === 'violation') violationCount += 1;
    }
    expect(violationCount).toBeGreaterThan(count / 8);
    expect(violationCount).toBeLessThan(0.95 * count);
  });
});

/** Makes some reads return the value that another read returned. */
function injectStaleReads(random: Random, history: readonly Operation[]): readonly Operation[] {
  const reads = history.filter(({ action }) => action.kind === 'get');
  return history.map((operation) => {
    if (operation.action.kind !== 'get' || !random.chance(0.05)) return operation;
    return { ...operation, action: at(reads, random.int(0, reads.length - 1)).action };
  });
}

describe('checkHistory() on runs of a correct store', () => {
  test.each<[string, HistoryParams]>([
    ['of 300 operations on a key', REALISTIC_HISTORY_PARAMS],
    ['with repeated values', { ...REALISTIC_HISTORY_PARAMS, valueCount: 3 }],
    [
      'with many unknown operations',
      { ...REALISTIC_HISTORY_PARAMS, ratios: { ...REALISTIC_HISTORY_PARAMS.ratios, unknown: 0.2 } },
    ],
    [
      'with transactions and scans',
      { ...REALISTIC_HISTORY_PARAMS, keyCount: 4, ratios: { ...REALISTIC_HISTORY_PARAMS.ratios, txn: 0.3 } },
    ],
  ])('accepts all histories %s', (_, params) => {
    for (let seed = 1; seed <= scaleIterations(200); seed++) {
      const verdict = checkHistory(generateCorrectHistory(new Random(`correct ${seed}`), params));
      expect(verdict.kind, `seed ${seed}: ${JSON.stringify(verdict, replaceBigint)}`).toBe('linearizable');
    }
  });

  test('detects a stale read', () => {
    const count = scaleIterations(60);
    let testedCount = 0;
    for (let seed = 1; seed <= count; seed++) {
      const history = generateCorrectHistory(new Random(`mutant ${seed}`), REALISTIC_HISTORY_PARAMS);
      const staleHistory = withStaleRead(history);
      if (staleHistory === undefined) continue;
      testedCount += 1;
      const verdict = checkHistory(staleHistory);
      expect(verdict.kind, `seed ${seed}`).toBe('violation');
      if (verdict.kind === 'violation') expect(verdict.explanation.lines.length, `seed ${seed}`).toBeLessThan(9);
    }
    expect(testedCount).toBeGreaterThan(count / 2);
  });

  test('detects a read of a write that is marked as failed', () => {
    const count = scaleIterations(200);
    let explainedCount = 0;
    for (let seed = 1; seed <= count; seed++) {
      const history = generateCorrectHistory(new Random(`mutant ${seed}`), REALISTIC_HISTORY_PARAMS);
      const readValues = new Set(history.flatMap(({ action }) => (action.kind === 'get' ? [action.value] : [])));
      const observedWrite = history.find(
        ({ action, outcome }) => action.kind === 'set' && outcome === 'ok' && readValues.has(action.value),
      );
      const corruptedHistory = history.map((operation): Operation =>
        operation === observedWrite ? { ...operation, outcome: 'fail' } : operation,
      );
      const verdict = checkHistory(corruptedHistory);
      expect(verdict.kind, `seed ${seed}`).toBe('violation');
      if (verdict.kind !== 'violation') continue;
      if (verdict.explanation.lines.some(({ operation }) => operation.outcome === 'fail')) explainedCount += 1;
    }
    expect(explainedCount).toBeGreaterThan(0.8 * count);
  });
});

function replaceBigint(_: string, value: unknown): unknown {
  return typeof value === 'bigint' ? String(value) : value;
}

/** Makes the last suitable read return an older value that an acknowledged write had already overwritten. */
function withStaleRead(history: readonly Operation[]): readonly Operation[] | undefined {
  for (const read of history.toReversed()) {
    if (read.action.kind !== 'get' || read.action.value === undefined) continue;
    const { value } = read.action;
    const observedWrite = history.find(({ action }) => action.kind === 'set' && action.value === value);
    const olderWrite = history.findLast(
      ({ action, outcome, end }) =>
        action.kind === 'set' && outcome === 'ok' && end !== undefined && end < (observedWrite?.start ?? 0n),
    );
    if (observedWrite?.outcome !== 'ok' || observedWrite.end === undefined || observedWrite.end >= read.start) continue;
    if (olderWrite?.action.kind !== 'set') continue;
    const action = { ...read.action, value: olderWrite.action.value };
    return history.map((operation) => (operation === read ? { ...operation, action } : operation));
  }
  return undefined;
}
