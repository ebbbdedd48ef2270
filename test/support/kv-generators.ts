/**
 * Generates random operations and queries. They use only a few keys, values, leases and revisions, so that they often
 * conflict.
 */

import type {
  Compare,
  CompareResult,
  Operation,
  Put,
  RangeQuery,
  SortOrder,
  SortTarget,
  Txn,
  TxnStep,
} from '../../src/kv/operation.ts';
import { at } from '../../src/lib/assert.ts';
import { createSingleKeyRange, type KeyRange } from '../../src/lib/key-range.ts';
import type { Random } from '../../src/lib/random.ts';

const KEYS: readonly string[] = ['a', 'aa', 'b', 'c', '__proto__', '\0', '\xff', '\xff\xff'];
const SORT_TARGETS: readonly SortTarget[] = ['key', 'version', 'createRevision', 'modRevision', 'value'];
const SORT_ORDERS: readonly SortOrder[] = ['none', 'ascending', 'descending'];
const COMPARE_RESULTS: readonly CompareResult[] = ['equal', 'notEqual', 'greater', 'less'];

export function pick<T>(random: Random, list: readonly T[]): T {
  return at(list, random.int(0, list.length - 1));
}

export function generateRange(random: Random): KeyRange {
  const start = pick(random, KEYS);
  const kind = random.int(0, 9);
  if (kind < 5) return createSingleKeyRange(start);
  if (kind === 5) return { start: '', end: undefined };
  return { start, end: kind === 6 ? undefined : pick(random, KEYS) };
}

export function generateRangeQuery(random: Random, revision: number): RangeQuery {
  const generateBound = (): number => (random.chance(0.8) ? 0 : random.int(0, revision + 1));
  return {
    kind: 'range',
    range: generateRange(random),
    revision: random.chance(0.5) ? 0 : random.int(Math.max(-1, revision - 20), revision + 1),
    limit: random.chance(0.5) ? 0 : random.int(-1, 4),
    sortTarget: random.chance(0.5) ? 'key' : pick(random, SORT_TARGETS),
    sortOrder: pick(random, SORT_ORDERS),
    minModRevision: generateBound(),
    maxModRevision: generateBound(),
    minCreateRevision: generateBound(),
    maxCreateRevision: generateBound(),
    keysOnly: random.chance(0.2),
    countOnly: random.chance(0.1),
  };
}

export function generatePut(random: Random): Put {
  const ignoreValue = random.chance(0.1);
  const ignoreLease = random.chance(0.1);
  const hasTtl = random.chance(0.1);
  const isInvalid = random.chance(0.05);
  return {
    kind: 'put',
    key: random.chance(0.02) ? '' : pick(random, KEYS),
    value: ignoreValue && !isInvalid ? '' : pick(random, ['', '0', '1', '10', '2']),
    lease: (ignoreLease || hasTtl) && !isInvalid ? 0n : generateLease(random),
    ...(hasTtl && (!ignoreLease || isInvalid) && { ttlMs: random.int(1, 5000) }),
    prevKv: random.chance(0.5),
    ignoreValue,
    ignoreLease,
    ...(random.chance(0.2) ? { onlyIf: { value: generateExpectedValue(random) } } : {}),
  };
}

/** Generates a value that a key may have, or undefined for an absent key. */
function generateExpectedValue(random: Random): string | undefined {
  return random.chance(0.3) ? undefined : pick(random, ['', '1', '10']);
}

function generateLease(random: Random): bigint {
  // The lease ids -5 to -2 are those that `generateOperation` grants.
  return random.chance(0.6) ? 0n : BigInt(random.int(1, 4) - 6);
}

function generateCompare(random: Random, revision: number): Compare {
  const range = generateRange(random);
  const result = pick(random, COMPARE_RESULTS);
  const kind = pick(random, ['version', 'createRevision', 'modRevision', 'value', 'lease'] as const);
  if (kind === 'value') return { kind, range, result, operand: pick(random, ['', '1', '10']) };
  if (kind === 'lease') return { kind, range, result, operand: generateLease(random) };
  return { kind, range, result, operand: random.chance(0.5) ? random.int(0, 2) : random.int(-1, revision) };
}

export function generateTxn(random: Random, revision: number, depth = 0): Txn {
  const generateList = <T>(max: number, generateItem: () => T): T[] =>
    Array.from({ length: random.int(0, max) }, generateItem);
  const generateStep = (): TxnStep => {
    const kind = random.int(0, 9);
    if (kind < 3) return generateRangeQuery(random, revision);
    if (kind < 6) return generatePut(random);
    if (kind < 8 || depth > 2) return { kind: 'deleteRange', range: generateRange(random), prevKv: true };
    return generateTxn(random, revision, depth + 1);
  };
  return {
    kind: 'txn',
    compares: generateList(2, () => generateCompare(random, revision)),
    success: generateList(3, generateStep),
    failure: generateList(3, generateStep),
  };
}

/** `revision` is the approximate revision of the store. */
export function generateOperation(random: Random, revision: number): Operation {
  const kind = random.int(0, 99);
  const id = BigInt(random.int(1, 4) - 6);
  if (kind < 45) return generatePut(random);
  if (kind < 55) return { kind: 'deleteRange', range: generateRange(random), prevKv: random.chance(0.5) };
  if (kind < 80) return generateTxn(random, revision);
  if (kind < 82) return { kind: 'compact', revision: random.int(revision - 20, revision + 1) };
  if (kind < 90) return { kind: 'leaseGrant', id, ttlSeconds: random.int(-1, 100) };
  const leaderAppliedIndex = random.int(0, 2 * revision);
  if (kind < 94) return { kind: 'leaseRevoke', id, ...(random.chance(0.5) && { leaderAppliedIndex }) };
  if (kind < 97) return { kind: 'leaseKeepAlive', id };
  return { kind: 'leaseClock', clockMs: random.int(0, 90_000), leaderAppliedIndex };
}
