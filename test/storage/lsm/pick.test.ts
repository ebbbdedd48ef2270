/**
 * Tests the choice of compactions and the arrangement of levels. The levels and the expected choices are written as
 * text.
 */

import { describe, expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import {
  EMPTY_LEVELS,
  type Levels,
  type LevelTable,
  iterateTables,
  applyLevelsEdit,
  computeKeyRange,
  findOverlapping,
  findTable,
  findTablesInRange,
} from '../../../src/storage/lsm/levels.ts';
import { type CompactionPlan, pickCompaction } from '../../../src/storage/lsm/pick.ts';
import { LEVELS_MAX, DEFAULT_LSM_OPTIONS, type LsmOptions } from '../../../src/storage/lsm/table-format.ts';
import { createTableMeta } from './lsm-support.ts';

const OPTIONS: LsmOptions = {
  ...DEFAULT_LSM_OPTIONS,
  level0CompactionTrigger: 2,
  level0TablesMax: 5,
  level1Bytes: 300,
  levelSizeMultiplier: 10,
};

/** The size of a full table, in bytes. */
const TABLE_BYTES = OPTIONS.tableBytesMax;

/**
 * Parses levels that are written one per line, such as "L1: 4[a-f] 5[g-k 900 1..7 o5 c3]". Each table is written as its
 * file number and its key range. These optional fields may follow:
 *
 * - `900`: the size in bytes (default 100).
 * - `1..7`: the range of revisions (default: only the revision that equals the file number).
 * - `o5`: how many of the table's 10 versions are obsolete (default 0).
 * - `c3`: the compacted revision at the time when the table was written (default 0).
 */
function parseLevels(text: string): Levels {
  const added: LevelTable[] = [];
  for (const line of text.split('\n')) {
    const [name, rest = ''] = line.split(':');
    const level = Number(name?.trim().slice(1));
    for (const [, number, first, last, fields = ''] of rest.matchAll(/(\d+)\[(\w)-(\w)([^\]]*)\]/g)) {
      const bytes = /(?:^| )(\d+)(?: |$)/.exec(fields)?.[1];
      const revisions = /(\d+)\.\.(\d+)/.exec(fields);
      const meta = createTableMeta(Number(number), {
        firstKey: first ?? '',
        lastKey: last ?? '',
        ...(bytes !== undefined && { bytes: Number(bytes) }),
        ...(revisions !== null && {
          revisionMin: Number(revisions[1]),
          revisionMax: Number(revisions[2]),
        }),
        obsoleteCount: Number(/o(\d+)/.exec(fields)?.[1] ?? 0),
      });
      added.push({ level, meta, compactedRevision: Number(/c(\d+)/.exec(fields)?.[1] ?? 0) });
    }
  }
  const levels = applyLevelsEdit(EMPTY_LEVELS, { added, removed: [] });
  return typeof levels === 'string' ? expect.fail(levels) : levels;
}

function formatPlan(plan: CompactionPlan | undefined): string {
  if (plan === undefined) return 'nothing';
  const { reason, fromLevel, toLevel, inputs, isDeepest, isTrivialMove } = plan;
  const numbers = inputs.map(({ level, meta }) => `L${level}:${meta.fileNumber}`).join(' ');
  const flags = `${isDeepest ? ' deepest' : ''}${isTrivialMove ? ' move' : ''}`;
  return `${reason}: ${numbers} → L${toLevel}${flags}${fromLevel > toLevel ? ' upwards!' : ''}`;
}

interface Case {
  readonly name: string;
  readonly levels: string;
  readonly compactedRevision?: number;
  /** For each level, the last key that was compacted from it. */
  readonly cursors?: readonly (string | undefined)[];
  /**
   * The plan as `formatPlan` writes it: the reason, the input tables, the target level, and two flags. "deepest" means
   * that no deeper level has these keys, so tombstones may be dropped. "move" means that the table moves down without
   * being rewritten.
   */
  readonly expected: string;
}

const CASES: readonly Case[] = [
  { name: 'picks nothing in an empty tree', levels: '', expected: 'nothing' },
  { name: 'picks nothing while level 0 has too few tables', levels: 'L0: 1[a-z]', expected: 'nothing' },
  {
    name: 'picks all of level 0, newest first, and the overlapping tables of level 1',
    levels: 'L0: 7[a-c] 8[e-f]\nL1: 1[a-b] 2[d-d] 3[g-h]',
    expected: 'level 0: L0:8 L0:7 L1:1 L1:2 → L1 deepest',
  },
  {
    name: 'keeps tombstones if a deeper level overlaps the inputs',
    levels: 'L0: 7[a-c] 8[e-f]\nL3: 2[f-x]',
    expected: 'level 0: L0:8 L0:7 → L1',
  },
  {
    name: 'drops tombstones if the deeper levels have only other keys',
    levels: 'L0: 7[a-c] 8[e-f]\nL3: 2[g-x]',
    expected: 'level 0: L0:8 L0:7 → L1 deepest',
  },
  {
    name: 'keeps tombstones if a deeper level overlaps only the inputs from the target level',
    levels: 'L0: 7[a-c] 8[e-f]\nL1: 3[f-h]\nL2: 2[h-x]',
    expected: 'level 0: L0:8 L0:7 L1:3 → L1',
  },
  {
    name: 'picks nothing for a level that is exactly at its size limit',
    levels: 'L1: 1[a-b 150] 2[c-d 150]',
    expected: 'nothing',
  },
  {
    name: 'moves down the first table of a level that exceeds its size limit',
    levels: 'L1: 1[a-b 150] 2[c-d 151]',
    expected: 'size: L1:1 → L2 deepest move',
  },
  {
    name: 'merges the first table after the last compacted key with the tables that it overlaps',
    levels: 'L1: 1[a-b 150] 2[c-f 151]\nL2: 3[a-d] 4[e-g] 5[h-i]',
    cursors: [undefined, 'b'],
    expected: 'size: L1:2 L2:3 L2:4 → L2 deepest',
  },
  {
    name: 'wraps around to the first table when the last compacted key is in the last table',
    levels: 'L1: 1[a-b 150] 2[c-f 151]\nL2: 3[a-d]',
    cursors: [undefined, 'f'],
    expected: 'size: L1:1 L2:3 → L2 deepest',
  },
  {
    name: 'picks enough adjacent tables to bring the level within its size limit',
    levels: 'L1: 1[a-b 150] 2[c-d 150] 3[e-f 150] 6[g-h 150]\nL2: 4[a-d] 5[e-g]',
    expected: 'size: L1:1 L1:2 L2:4 → L2 deepest',
  },
  {
    name: 'includes a table of the next level only once, even if two adjacent inputs overlap it',
    levels: 'L1: 1[a-b 150] 2[c-d 150] 3[e-f 150] 6[g-h 150]\nL2: 4[a-d] 5[e-g]',
    cursors: [undefined, 'd'],
    expected: 'size: L1:3 L1:6 L2:5 → L2 deepest',
  },
  {
    name: 'leaves out an adjacent table that overlaps nothing, because it can be moved later',
    levels: 'L1: 1[a-b 150] 2[c-d 150] 3[e-f 151]\nL2: 4[a-b] 5[e-g]',
    expected: 'size: L1:1 L2:4 → L2 deepest',
  },
  {
    name: 'moves a table down on its own if it overlaps nothing in the next level',
    levels: 'L1: 1[a-b 150] 2[c-d 150] 3[e-f 151]\nL2: 5[e-g]',
    expected: 'size: L1:1 → L2 deepest move',
  },
  {
    name: 'limits the size of a merge, so that a compaction of level 0 does not have to wait long',
    levels: `L1: 1[a-b ${5 * TABLE_BYTES}] 2[c-d ${2 * TABLE_BYTES}] 3[e-f ${TABLE_BYTES}]\nL2: 4[a-b ${5 * TABLE_BYTES}] 5[c-g ${5 * TABLE_BYTES}]`,
    expected: 'size: L1:1 L2:4 → L2 deepest',
  },
  {
    name: 'picks at least one table, however much data it overlaps',
    levels: `L1: 1[a-b ${50 * TABLE_BYTES}]\nL2: 4[a-a ${9 * TABLE_BYTES}] 5[b-b ${9 * TABLE_BYTES}]`,
    expected: 'size: L1:1 L2:4 L2:5 → L2 deepest',
  },
  {
    name: 'prefers a deeper level to level 0 if the deeper level is further over its limit',
    levels: 'L0: 7[a-c] 8[e-f]\nL1: 1[a-b 900] 2[c-f 100]',
    expected: 'size: L1:1 → L2 deepest move',
  },
  {
    name: 'prefers level 0 if it is further over its limit than the deeper level',
    levels: 'L0: 7[a-c] 8[e-f] 9[e-f]\nL1: 1[a-b 400]',
    expected: 'level 0: L0:9 L0:8 L0:7 L1:1 → L1 deepest',
  },
  {
    name: 'prefers level 0 if it is so full that writes are about to stall',
    levels: 'L0: 6[a-c] 7[a-c] 8[e-f] 9[e-f]\nL1: 1[a-b 9000]',
    expected: 'level 0: L0:9 L0:8 L0:7 L0:6 L1:1 → L1 deepest',
  },
  {
    name: 'gives each level a size limit ten times that of the previous level',
    levels: 'L2: 1[a-b 2999]',
    expected: 'nothing',
  },
  {
    name: 'puts no size limit on the deepest level',
    levels: `L${LEVELS_MAX - 1}: 1[a-b 999999999999]`,
    expected: 'nothing',
  },
  {
    name: 'ignores obsolete versions above the compacted revision',
    levels: 'L2: 1[a-b 1..100 o9]',
    expected: 'nothing',
  },
  {
    name: 'picks a table whose versions are all at or below the compacted revision, even if few of them are obsolete',
    levels: 'L2: 1[a-b 1..100 o1] 2[c-d 1..100]',
    compactedRevision: 100,
    expected: 'history: L2:1 → L2 deepest',
  },
  {
    name: 'ignores a table that was written at the current compacted revision',
    levels: 'L2: 1[a-b 1..100 o3 c100]',
    compactedRevision: 100,
    expected: 'nothing',
  },
  {
    name: 'merges a table with obsolete versions into the next level if it overlaps tables there',
    levels: 'L1: 1[a-d 1..100 o1]\nL2: 2[b-c] 3[x-y]\nL3: 4[c-e]',
    compactedRevision: 100,
    expected: 'history: L1:1 L2:2 → L2',
  },
  {
    name: 'moves a table with obsolete versions down if it overlaps only tables below the next level',
    levels: 'L1: 1[a-d 1..100 o1]\nL3: 4[c-e]',
    compactedRevision: 100,
    expected: 'history: L1:1 → L2 move',
  },
  {
    name: 'ignores a table with too few obsolete versions below the compacted revision',
    levels: 'L2: 1[a-b 1..100 o4]',
    compactedRevision: 50,
    expected: 'nothing',
  },
  {
    name: 'picks a table with enough obsolete versions below the compacted revision',
    levels: 'L2: 1[a-b 1..100 o6]',
    compactedRevision: 50,
    expected: 'history: L2:1 → L2 deepest',
  },
  {
    name: 'counts only the versions that have fallen below the compacted revision since the table was written',
    levels: 'L2: 1[a-b 1..100 o9 c40]',
    compactedRevision: 50,
    expected: 'nothing',
  },
  {
    name: 'compacts level 0 into level 1 to drop its obsolete versions',
    levels: 'L0: 7[a-c 10..12 o2]\nL1: 1[a-b 1..9]',
    compactedRevision: 12,
    expected: 'history: L0:7 L1:1 → L1 deepest',
  },
  {
    name: 'prefers the table with the most obsolete versions',
    levels: 'L1: 1[a-b 1..9 o3]\nL2: 2[c-d 1..9 o8] 3[e-f 1..9 o5]',
    compactedRevision: 9,
    expected: 'history: L2:2 → L2 deepest',
  },
];

describe('pickCompaction()', () => {
  test.each(CASES)('$name', ({ levels, compactedRevision = 0, cursors = [], expected }) => {
    expect(
      formatPlan(pickCompaction({ levels: parseLevels(levels), options: OPTIONS, compactedRevision, cursors })),
    ).toBe(expected);
  });

  test('eventually picks nothing for any tree if there are no new writes', () => {
    for (let seed = 0; seed < 300; seed++) {
      const random = new Random(`rest/${seed}`);
      let levels = randomLevels(random);
      const compactedRevision = random.int(0, 1000);
      const cursors: (string | undefined)[] = [];
      let lastFileNumber = 10_000;
      let steps = 0;
      for (; steps < 2000; steps++) {
        const plan = pickCompaction({ levels, options: OPTIONS, compactedRevision, cursors });
        if (plan === undefined) break;
        const sourceTables = plan.inputs.filter((table) => table.level === plan.fromLevel);
        if (plan.fromLevel > 0) cursors[plan.fromLevel] = computeKeyRange(sourceTables).lastKey;
        const editedLevels = applyLevelsEdit(levels, {
          added: simulateCompaction(plan, random, compactedRevision, () => (lastFileNumber += 1)),
          removed: plan.inputs.map(({ meta }) => meta.fileNumber),
        });
        if (typeof editedLevels === 'string') expect.fail(`seed ${seed}: ${formatPlan(plan)}: ${editedLevels}`);
        levels = editedLevels;
      }
      expect(steps, `seed ${seed}`).toBeLessThan(2000);
    }
  });
});

/**
 * Simulates the output of a compaction. The output never has more versions than the input. At the deepest level, it has
 * no obsolete versions if all revisions are at or below the compacted revision.
 */
function simulateCompaction(
  plan: CompactionPlan,
  random: Random,
  compactedRevision: number,
  allocateFileNumber: () => number,
): readonly LevelTable[] {
  if (plan.isTrivialMove) return plan.inputs.map((table) => ({ ...table, level: plan.toLevel }));
  if (random.chance(0.1)) return [];
  const keys = computeKeyRange(plan.inputs);
  const metas = plan.inputs.map(({ meta }) => meta);
  const versions = metas.reduce((sum, meta) => sum + meta.versionCount, 0);
  const revisionMax = Math.max(...metas.map((meta) => meta.revisionMax));
  // Obsolete versions above the compacted revision cannot be dropped yet.
  const dropsAllObsolete = plan.isDeepest && revisionMax <= compactedRevision;
  const meta = createTableMeta(allocateFileNumber(), {
    ...keys,
    bytes: Math.max(1, Math.floor(metas.reduce((sum, { bytes }) => sum + bytes, 0) * random.fraction())),
    revisionMin: Math.min(...metas.map(({ revisionMin }) => revisionMin)),
    revisionMax,
    versionCount: versions,
    obsoleteCount: dropsAllObsolete ? 0 : random.int(0, versions),
  });
  return [{ level: plan.toLevel, meta, compactedRevision: plan.isDeepest ? compactedRevision : 0 }];
}

function randomLevels(random: Random): Levels {
  const added: LevelTable[] = [];
  let number = 1;
  for (let level = 0; level < LEVELS_MAX; level++) {
    // 0x61 is "a", and 0x7a is "z".
    for (let first = 0x61; first < 0x7a && random.chance(0.7);) {
      const last = random.int(first, 0x7a);
      const revisionMin = level === 0 ? number * 10 : random.int(1, 900);
      const meta = createTableMeta(number++, {
        firstKey: String.fromCharCode(first),
        lastKey: String.fromCharCode(last),
        bytes: random.int(1, 400 * 10 ** level),
        revisionMin,
        revisionMax: revisionMin + random.int(0, level === 0 ? 9 : 100),
        obsoleteCount: random.int(0, 10),
      });
      added.push({ level, meta, compactedRevision: random.chance(0.3) ? random.int(0, 1000) : 0 });
      first = level === 0 ? random.int(0x61, 0x79) : last + 1;
    }
  }
  const levels = applyLevelsEdit(EMPTY_LEVELS, { added, removed: [] });
  return typeof levels === 'string' ? expect.fail(levels) : levels;
}

describe('applyLevelsEdit()', () => {
  test('sorts level 0 from newest to oldest, and the other levels by key', () => {
    const levels = parseLevels('L0: 3[a-z 5..9] 4[a-z 20..30] 5[a-z 10..19]\nL2: 1[m-n] 2[a-b]');
    expect(levels.map((tables) => tables.map(({ meta }) => meta.fileNumber))).toEqual([
      [4, 5, 3],
      [],
      [2, 1],
      [],
      [],
      [],
      [],
    ]);
  });

  test.each([
    ['a key in two tables of a sorted level', 'L1: 1[a-c]', { level: 1, firstKey: 'c', lastKey: 'd' }, 'overlap'],
    [
      'overlapping revision ranges in level 0',
      'L0: 1[a-c 5..9]',
      { level: 0, revisionMin: 8, revisionMax: 12 },
      'overlap',
    ],
    ['a duplicate table number', 'L1: 9[a-c]', { level: 2, firstKey: 'x' }, 'twice'],
    ['a level that does not exist', '', { level: LEVELS_MAX }, 'into level'],
  ])('rejects %s', (_name, text, { level, ...overrides }, expectedError) => {
    const added = [{ level, meta: createTableMeta(9, overrides), compactedRevision: 0 }];
    expect(applyLevelsEdit(parseLevels(text), { added, removed: [] })).toContain(expectedError);
  });

  test('rejects removing a table that does not exist, or removing one twice', () => {
    const levels = parseLevels('L1: 1[a-c]');
    expect(applyLevelsEdit(levels, { added: [], removed: [2] })).toContain('not there');
    expect(applyLevelsEdit(levels, { added: [], removed: [1, 1] })).toContain('twice');
  });

  test('a table with a new number may replace the tables that it was merged from', () => {
    const levels = parseLevels('L1: 1[a-c] 2[d-f]\nL2: 3[a-z]');
    const added = [{ level: 2, meta: createTableMeta(4), compactedRevision: 0 }];
    const editedLevels = applyLevelsEdit(levels, { added, removed: [1, 2, 3] });
    expect(
      typeof editedLevels === 'string'
        ? editedLevels
        : Array.from(iterateTables(editedLevels), ({ meta }) => meta.fileNumber),
    ).toEqual([4]);
  });
});

describe('finding tables', () => {
  test('findTable(), findOverlapping() and findTablesInRange() agree with a linear search', () => {
    const letters = 'abcdefghijklmnopqrstuvwxyz'.split('');
    const mismatches: string[] = [];
    for (let seed = 0; seed < 50; seed++) {
      for (const [level, tables] of randomLevels(new Random(`find/${seed}`)).entries()) {
        for (const key of letters) {
          const tablesWithKey = tables.filter(({ meta }) => meta.firstKey <= key && key <= meta.lastKey);
          if (level > 0 && findTable(tables, key) !== tablesWithKey[0]) mismatches.push(`${seed}: findTable ${key}`);
          const overlappingTables = findOverlapping(tables, { firstKey: key, lastKey: key });
          if (!isSame(overlappingTables, tablesWithKey)) mismatches.push(`${seed}: findOverlapping ${key}`);
          for (const end of [...letters.filter((letter) => letter > key), undefined]) {
            const tablesInRange = tables.filter(
              ({ meta }) => meta.lastKey >= key && (end === undefined || meta.firstKey < end),
            );
            if (!isSame(findTablesInRange(level, tables, { start: key, end }), tablesInRange)) {
              mismatches.push(`${seed}: findTablesInRange ${key} to ${end}`);
            }
          }
        }
      }
    }
    expect(mismatches).toEqual([]);
  });
});

function isSame(a: readonly LevelTable[], b: readonly LevelTable[]): boolean {
  return a.length === b.length && a.every((table, i) => table === b[i]);
}
