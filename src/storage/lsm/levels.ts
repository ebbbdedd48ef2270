/**
 * Describes which tables are in each level. The data is immutable, so that a reader keeps the levels that it started
 * with. Level 0 has the flushed tables, newest first, and their keys may overlap. In every other level each key is in
 * at most one table. A key's newer versions are in the lower-numbered levels.
 */

import { assert, at } from '../../lib/assert.ts';
import { findLowerBound } from '../../lib/binary-search.ts';
import { compareAscending } from '../../lib/compare.ts';
import type { KeyRange } from '../../lib/key-range.ts';
import { LEVELS_MAX, type LsmOptions, type TableMeta } from './table-format.ts';

export interface LevelTable {
  readonly level: number;
  readonly meta: TableMeta;
  /**
   * The compacted revision at the time when this table was written, or 0 if it is unknown. The table no longer has the
   * history before that revision, including tombstones.
   */
  readonly compactedRevision: number;
}

/**
 * Element k holds the tables of level k. Level 0 is sorted from newest to oldest, and all other levels are in key
 * order.
 */
export type Levels = readonly (readonly LevelTable[])[];

interface LevelsEdit {
  readonly added: readonly LevelTable[];
  /** The file numbers of the removed tables. */
  readonly removed: readonly number[];
}

export const EMPTY_LEVELS: Levels = Array.from({ length: LEVELS_MAX }, () => []);

/** Returns the levels after `edit`, or the reason why the edit is invalid. */
export function applyLevelsEdit(levels: Levels, edit: LevelsEdit): Levels | string {
  const removedNumbers = new Set(edit.removed);
  if (removedNumbers.size < edit.removed.length) return 'it removes a table twice';

  const presentNumbers = new Set<number>();
  for (const table of iterateTables(levels)) presentNumbers.add(table.meta.fileNumber);
  for (const number of removedNumbers) {
    if (!presentNumbers.has(number)) return `it removes table ${number}, which is not there`;
    presentNumbers.delete(number);
  }
  for (const { level, meta } of edit.added) {
    if (level >= LEVELS_MAX) return `it puts table ${meta.fileNumber} into level ${level}`;
    if (presentNumbers.has(meta.fileNumber)) return `it adds table ${meta.fileNumber} twice`;
    presentNumbers.add(meta.fileNumber);
  }

  const newLevels: (readonly LevelTable[])[] = [];
  for (const [level, tables] of levels.entries()) {
    const keptTables = tables.filter((table) => !removedNumbers.has(table.meta.fileNumber));
    const addedTables = edit.added.filter((table) => table.level === level);
    const isUnchanged = addedTables.length === 0 && keptTables.length === tables.length;
    if (isUnchanged) {
      newLevels.push(tables);
      continue;
    }

    const sortedTables = [...keptTables, ...addedTables].toSorted(level === 0 ? compareByAge : compareByKey);
    const overlap = describeOverlap(level, sortedTables);
    if (overlap !== undefined) return overlap;
    newLevels.push(sortedTables);
  }
  return newLevels;
}

/** Yields all tables, starting with level 0. */
export function* iterateTables(levels: Levels): IterableIterator<LevelTable> {
  for (const tables of levels) yield* tables;
}

/** Finds the only table of a sorted level (any level but 0) that may contain `key`. */
export function findTable(tables: readonly LevelTable[], key: string): LevelTable | undefined {
  const table = tables[findTableIndex(tables, key)];
  return table !== undefined && table.meta.firstKey <= key ? table : undefined;
}

/** Returns the tables that overlap `first <= key <= last`, in their original order. It works for any level. */
export function findOverlapping(
  tables: readonly LevelTable[],
  keyRange: { readonly firstKey: string; readonly lastKey: string },
): readonly LevelTable[] {
  return tables.filter(({ meta }) => meta.firstKey <= keyRange.lastKey && meta.lastKey >= keyRange.firstKey);
}

/** Returns the tables of a level that may contain keys of a range. */
export function findTablesInRange(
  level: number,
  tables: readonly LevelTable[],
  { start, end }: KeyRange,
): readonly LevelTable[] {
  if (level === 0) {
    return tables.filter(({ meta }) => meta.lastKey >= start && (end === undefined || meta.firstKey < end));
  }

  const startIndex = findTableIndex(tables, start);
  let endIndex = end === undefined ? tables.length : findTableIndex(tables, end);
  // The table that contains `end` may also contain keys before it.
  if (end !== undefined && endIndex < tables.length && at(tables, endIndex).meta.firstKey < end) endIndex += 1;
  return tables.slice(startIndex, endIndex);
}

/**
 * Returns the index of the first table of a sorted level whose last key is at or after `key`, or `tables.length` if
 * none is.
 */
function findTableIndex(tables: readonly LevelTable[], key: string): number {
  return findLowerBound(tables, ({ meta }) => meta.lastKey < key);
}

/** Returns the first and the last key of `tables`, which must not be empty. */
export function computeKeyRange(tables: readonly LevelTable[]): {
  readonly firstKey: string;
  readonly lastKey: string;
} {
  let { firstKey, lastKey } = at(tables, 0).meta;
  for (const { meta } of tables) {
    if (meta.firstKey < firstKey) firstKey = meta.firstKey;
    if (meta.lastKey > lastKey) lastKey = meta.lastKey;
  }
  return { firstKey, lastKey };
}

/** Whether a deeper level than `level` has a table that overlaps the keys of `tables`. */
export function hasOverlapInDeeperLevel(levels: Levels, level: number, tables: readonly LevelTable[]): boolean {
  const keyRange = computeKeyRange(tables);
  return levels.slice(level + 1).some((deeperTables) => findOverlapping(deeperTables, keyRange).length > 0);
}

export function sumTableBytes(tables: readonly LevelTable[]): number {
  let bytes = 0;
  for (const { meta } of tables) bytes += meta.bytes;
  return bytes;
}

/** Returns the size limit of a level. The deepest level has no limit. */
export function computeLevelLimit(level: number, options: LsmOptions): number {
  assert(level >= 1 && level < LEVELS_MAX, 'Expected an existing level other than level 0');
  return level === LEVELS_MAX - 1 ? Infinity : options.level1Bytes * options.levelSizeMultiplier ** (level - 1);
}

/**
 * Sorts the newest table first. Tables flushed later have higher revisions. Two tables may share their boundary
 * revision, but each then holds different keys of that revision.
 */
function compareByAge(a: LevelTable, b: LevelTable): number {
  return b.meta.revisionMax - a.meta.revisionMax || b.meta.revisionMin - a.meta.revisionMin;
}

function compareByKey(a: LevelTable, b: LevelTable): number {
  return compareAscending(a.meta.firstKey, b.meta.firstKey);
}

/**
 * Describes the first overlap between tables of a level, if there is one. In level 0 the revision ranges must not
 * overlap, because a reader stops at the newest table that has the key. In other levels the key ranges must not
 * overlap, because a reader reads only one table per level.
 */
function describeOverlap(level: number, tables: readonly LevelTable[]): string | undefined {
  for (let i = 1; i < tables.length; i++) {
    const a = at(tables, i - 1).meta;
    const b = at(tables, i).meta;
    const isOverlap = level === 0 ? b.revisionMax > a.revisionMin : b.firstKey <= a.lastKey;
    if (isOverlap) return `tables ${a.fileNumber} and ${b.fileNumber} overlap in level ${level}`;
  }
  return undefined;
}
