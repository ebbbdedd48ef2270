/** Tests of the in-memory log: what goes into a write, and which finished writes count as durable. */

import { describe, expect, it } from 'vitest';
import { AssertionError } from '../../src/lib/assert.ts';
import type { Entry } from '../../src/raft/entry.ts';
import { makeEntry, readEntrySize } from '../../src/raft/entry.ts';
import { RaftLog } from '../../src/raft/log.ts';
import { bootstrapConfig } from '../../src/raft/membership.ts';

const LOG_START = { index: 0, term: 0 };
const CONFIG = bootstrapConfig([1, 2, 3]);

function createEntry(index: number, term: number): Entry {
  return makeEntry({ index, term, kind: 'command', payload: new Uint8Array(10) });
}

/** Creates consecutive entries from `firstIndex` on, one for each of the given terms. */
function createEntries(firstIndex: number, ...terms: readonly number[]): readonly Entry[] {
  return terms.map((term, i) => createEntry(firstIndex + i, term));
}

describe('RaftLog', () => {
  it('findTermStarts() finds the first entry of each term', () => {
    const log = new RaftLog({ index: 10, term: 2 }, CONFIG, createEntries(11, 2, 2, 2, 3, 7, 7, 7, 7, 7), 10);
    const starts = [
      { index: 11, term: 2 },
      { index: 14, term: 3 },
      { index: 15, term: 7 },
    ];
    expect(log.findTermStarts()).toEqual(starts);
    log.truncateAfter(14);
    expect(log.findTermStarts()).toEqual(starts.slice(0, 2));
    log.truncateAfter(10);
    expect(log.findTermStarts()).toEqual([]);
  });

  it('takeUnsaved() reports the entry after which a truncated log continues', () => {
    const log = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1, 1), 1);
    log.truncateAfter(1);
    log.append(createEntries(2, 2), 2);
    expect(log.takeUnsaved()).toEqual({ after: 1, entries: createEntries(2, 2) });
    expect(log.takeUnsaved()).toBeUndefined();
  });

  it('takeUnsaved() reports a truncation even if nothing was appended', () => {
    const log = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1, 1), 0);
    log.truncateAfter(2);
    expect(log.takeUnsaved()).toEqual({ after: 2, entries: [] });
  });

  it('countBefore() counts how many entries, going backwards from an index, fit within a count limit and a size limit', () => {
    const log = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1, 1, 1), 4);
    const entryBytes = readEntrySize(createEntry(1, 1).chunk, createEntry(1, 1).start);
    expect(log.countTrailingEntries(3, 9, Infinity)).toBe(3);
    expect(log.countTrailingEntries(4, 2, Infinity)).toBe(2);
    expect([0, entryBytes - 1, entryBytes, 2 * entryBytes].map((max) => log.countTrailingEntries(4, 9, max))).toEqual([
      0, 0, 1, 2,
    ]);
    log.compact(3);
    expect(log.countTrailingEntries(4, 9, Infinity)).toBe(1);
    expect(log.countTrailingEntries(3, 9, Infinity)).toBe(0);
  });

  it('truncating entries that were never passed to a write does not truncate the log on disk', () => {
    const log = new RaftLog(LOG_START, CONFIG, [], 0);
    log.append(createEntries(1, 1, 1), 1);
    log.truncateAfter(1);
    expect(log.takeUnsaved()).toEqual({ after: 0, entries: createEntries(1, 1) });
  });

  it('markPersisted() ignores a finished write whose entries a later leader has replaced (the ABA race of etcd raft#8)', () => {
    const log = new RaftLog(LOG_START, CONFIG, createEntries(1, 1), 0);
    // The leaders of terms 1, 2 and 3 each write an entry at index 2. Only the last of these writes makes that index
    // durable.
    log.append(createEntries(2, 1), 1);
    const firstMark = log.verifiedMark;
    log.truncateAfter(1);
    log.append(createEntries(2, 2), 2);
    const secondMark = log.verifiedMark;
    log.truncateAfter(1);
    log.append(createEntries(2, 1 + 2), 3);
    const thirdMark = log.verifiedMark;
    expect(log.durable).toBe(1);
    log.markPersisted(firstMark);
    expect(log.durable).toBe(1);
    log.markPersisted(secondMark);
    expect(log.durable).toBe(1);
    log.markPersisted(thirdMark);
    expect(log.durable).toBe(2);
  });

  it('markPersisted() never lowers the durable index, even if writes finish out of order', () => {
    const log = new RaftLog(LOG_START, CONFIG, [], 0);
    log.append(createEntries(1, 1), 1);
    const firstMark = log.verifiedMark;
    log.append(createEntries(2, 1), 1);
    const secondMark = log.verifiedMark;
    log.markPersisted(secondMark);
    log.markPersisted(firstMark);
    expect(log.durable).toBe(2);
  });

  it('markVerified() records the last index that is known to match the current leader, and never lowers it within a term', () => {
    const log = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1, 1), 0);
    log.markVerified(2, 1);
    expect(log.verifiedMark).toEqual({ acceptedTerm: 2, index: 1 });
    log.markVerified(2, 3);
    log.markVerified(2, 2);
    expect(log.verifiedMark).toEqual({ acceptedTerm: 2, index: 3 });
  });

  it('reset() to a snapshot drops all entries, unless keepLog is set, in which case a pending truncation is still written', () => {
    const droppedLog = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1, 1), 1);
    droppedLog.reset({ index: 2, term: 2 }, CONFIG, false, 2);
    expect(droppedLog.last).toEqual({ index: 2, term: 2 });
    expect([droppedLog.commit, droppedLog.durable]).toEqual([2, 1]);
    expect(droppedLog.takeUnsaved()).toBeUndefined();

    const keptLog = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1, 1), 1);
    keptLog.truncateAfter(1);
    keptLog.append(createEntries(2, 2), 2);
    keptLog.reset({ index: 2, term: 2 }, CONFIG, true, 2);
    expect(keptLog.takeUnsaved()).toEqual({ after: 2, entries: [] });
  });

  it('compact() drops entries and keeps the indexes of the others', () => {
    const log = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1, 2, 2), 4);
    log.compact(2);
    expect([log.base, log.last]).toEqual([
      { index: 2, term: 1 },
      { index: 4, term: 2 },
    ]);
    expect([log.term(1), log.term(2), log.term(3), log.term(4), log.term(5)]).toEqual([undefined, 1, 2, 2, undefined]);
    expect(log.slice(3, 4, Infinity).map(({ index }) => index)).toEqual([3, 4]);
    log.compact(1);
    expect(log.base.index).toBe(2);
  });

  it('compact() beyond the commit index fails an assertion', () => {
    const log = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1), 1);
    expect(() => log.compact(2)).toThrow(AssertionError);
  });

  it('slice() returns as many entries as fit, but at least one', () => {
    const log = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1, 1), 0);
    const entryBytes = createEntry(1, 1).encoded.length;
    expect(log.slice(1, 3, 1)).toHaveLength(1);
    expect(log.slice(1, 3, 2 * entryBytes)).toHaveLength(2);
    expect(log.slice(1, 3, 3 * entryBytes - 1)).toHaveLength(2);
  });

  it('findConflictHint() skips a whole term of conflicts at once (§5.3)', () => {
    const log = new RaftLog(LOG_START, CONFIG, createEntries(1, 1, 1, 4, 4, 4, 6), 0);
    expect(log.findConflictHint(6, 5)).toEqual({ index: 5, term: 4 });
    expect(log.findConflictHint(5, 3)).toEqual({ index: 2, term: 1 });
    expect(log.findConflictHint(5, 0)).toEqual({ index: 0, term: 0 });
    expect(log.findConflictHint(99, 9)).toEqual({ index: 6, term: 6 });
  });
});
