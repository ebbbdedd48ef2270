/** Each rule of history compaction has a situation in which the decision is wrong without it. */

import { expect, test } from 'vitest';
import {
  COMPACTION_RULES,
  type HistoryState,
  chooseCompactionRevision,
} from '../../../src/node/space/compaction-rules.ts';

const HEALTHY: HistoryState = {
  revision: 100,
  compactedRevision: 20,
  oldestRetainedRevision: undefined,
  historyBytes: 500,
  historyBytesMax: 1000,
  retainedBytes: 800,
  dataBytes: 32_000,
  isStoreFull: false,
  lacksWriteQuorum: false,
  diskLevel: 'ok',
  largeDeletion: undefined,
  hasManyTombstones: false,
  findRevisionForSize: (bytes) => 100 - bytes / 20,
};
const FULL = { isStoreFull: true, lacksWriteQuorum: true, diskLevel: 'full', historyBytesMax: 0 } as const;
const DELETION = { revision: 90, bytes: 5000, isDue: false };
const AFTER_DELETION = { historyBytes: 5500, largeDeletion: DELETION };

type Situation = readonly [rule: string, claim: string, state: Partial<HistoryState>, revision: number | undefined];

const SITUATIONS: readonly Situation[] = [
  ['keepHistoryForSuccessor', 'ignores one full disk', { diskLevel: 'full', historyBytesMax: 0 }, undefined],
  ['limitRevisions', 'applies even to the short history of a full store', { ...FULL, oldestRetainedRevision: 30 }, 30],
  ['keepNewestRevision', 'repeats no compaction', { compactedRevision: 100, historyBytesMax: 0 }, undefined],
  ['keepShortHistoryOfFullStore', 'lets an export finish', FULL, undefined],
  ['dropHistoryWithoutRoom', 'compacts everything in a full store', { ...FULL, historyBytes: 1000 }, 100],
  ['dropHistoryWithoutRoom', 'also removes mere tombstones', { historyBytesMax: 0, historyBytes: 0 }, 100],
  ['dropTombstonesOnLowDisk', 'compacts one revision more', { hasManyTombstones: true, diskLevel: 'nearlyFull' }, 21],
  [
    'dropLargeDeletion',
    'makes room when it is due',
    { ...AFTER_DELETION, largeDeletion: { ...DELETION, isDue: true } },
    90,
  ],
  ['limitBytes', 'leaves the retained size', { historyBytes: 1001 }, 60],
  ['limitBytes', 'gives a deletion no grace in a full store', { ...AFTER_DELETION, isStoreFull: true }, 60],
];

test.each(SITUATIONS)('%s %s', (rule, _, changes, revision) => {
  const state = { ...HEALTHY, ...changes };
  const otherRules = COMPACTION_RULES.filter(({ name }) => name !== rule);
  expect(chooseCompactionRevision(state)).toBe(revision);
  expect(chooseCompactionRevision(state, otherRules)).not.toBe(revision);
});

test('every rule has a situation', () => {
  expect(new Set(SITUATIONS.map(([rule]) => rule))).toEqual(new Set(COMPACTION_RULES.map(({ name }) => name)));
});

test.each([{}, AFTER_DELETION, { hasManyTombstones: true }])('a store with room keeps its history: %j', (changes) => {
  expect(chooseCompactionRevision({ ...HEALTHY, ...changes })).toBeUndefined();
});
