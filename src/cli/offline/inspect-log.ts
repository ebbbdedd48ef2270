/**
 * Reads the write-ahead log of a data directory without changing it. Unlike recovery it continues after damage, so that
 * all damage is reported.
 */

import { at } from '../../lib/assert.ts';
import { hasLossRecord } from '../../node/log/log-damage.ts';
import { decodeLogRecord, createEmptyReplay, type ReplayedLog, replayRecord } from '../../node/log/log-replay.ts';
import type { Entry } from '../../raft/entry.ts';
import { readFile } from '../../storage/files.ts';
import type { FileSystem } from '../../storage/fs.ts';
import { findLostSegment } from '../../storage/wal/newest-segment.ts';
import { type WalRecord, readSegment, formatSegmentName, parseSegmentNumber } from '../../storage/wal/segment.ts';
import type { Findings } from './findings.ts';
import type { EntryRange, LogReport, ReadProgress, SegmentReport } from './report.ts';

/** The report on the log, and the state that results from replaying the log. */
export interface LogContents {
  readonly report: LogReport;
  readonly replay: ReplayedLog;
}

interface ReadState {
  readonly segments: SegmentReport[];
  readonly replay: ReplayedLog;
  /**
   * Whether the replay has stopped at an invalid record. Only the first such record is reported, because later records
   * cannot be replayed without it.
   */
  isReplayStopped: boolean;
  hasRecords: boolean;
}

/** Reads all segments in `directory`/`folder`, oldest first. */
export function* inspectLog(
  fs: FileSystem,
  directory: string,
  findings: Findings,
  folder = 'wal',
): Generator<ReadProgress, LogContents> {
  const readState: ReadState = {
    segments: [],
    replay: createEmptyReplay(),
    isReplayStopped: false,
    hasRecords: false,
  };

  const lost = findings.tryRead('wal', () => findLostSegment(fs, `${directory}/wal`));
  if (lost !== undefined) findings.add(`wal/${lost.name}`, 'damaged', `${lost.reason}, and it was the newest segment`);

  const segmentNumbers = listSegmentNumbers(fs, `${directory}/${folder}`, findings);
  let previous: { readonly number: number; readonly bytes: number } | undefined;
  for (const [i, number] of segmentNumbers.entries()) {
    const name = formatSegmentName(number);
    const bytes = findings.tryRead(`${folder}/${name}`, () => readFile(fs, `${directory}/${folder}/${name}`));
    if (bytes === undefined) {
      readState.isReplayStopped = true;
      continue;
    }

    const parsedSegment = readSegment(bytes, number, { previous, isLast: i === segmentNumbers.length - 1 });
    previous = { number, bytes: parsedSegment.bytes };
    for (const { segment, offset, reason, isOtherFormat } of parsedSegment.problems) {
      findings.add(
        `${folder}/${formatSegmentName(segment)}`,
        isOtherFormat ? 'unreadable' : 'damaged',
        `offset ${offset}: ${reason}`,
      );
    }

    const entries = parsedSegment.records.flatMap(decodeEntries);
    readState.segments.push({
      name,
      bytes: parsedSegment.bytes,
      records: parsedSegment.records.length,
      entries: entries.length,
      ...computeEntryRange(entries),
      tornBytes: parsedSegment.isTorn ? parsedSegment.bytes - parsedSegment.end : 0,
    });

    // If the segment is damaged, `records` holds only the records before the damage.
    for (const record of parsedSegment.records) replayAndCheck(readState, `${folder}/${name}`, record, findings);
    if (parsedSegment.problems.some(({ segment }) => segment === number)) readState.isReplayStopped = true;
    yield { file: `${folder}/${name}`, bytes: bytes.length };
  }

  // Compaction keeps the newest segment that has a record.
  const [firstSegment = 1] = segmentNumbers;
  const isUnexplained = findings.list.length === 0 && !hasLossRecord(fs, directory);
  if (!readState.hasRecords && firstSegment > 1 && isUnexplained) {
    findings.add(`${folder}/${formatSegmentName(firstSegment - 1)}`, 'damaged', 'it is missing');
  }

  const { hardState, entries } = readState.replay;
  const report = {
    segments: readState.segments,
    hardState: readState.hasRecords ? hardState : undefined,
    ...computeEntryRange(entries),
  };
  return { report, replay: readState.replay };
}

function replayAndCheck(readState: ReadState, file: string, record: WalRecord, findings: Findings): void {
  if (readState.isReplayStopped) return;
  const decoded = decodeLogRecord(record.type, record.payload);
  const problem = typeof decoded === 'string' ? decoded : replayRecord(readState.replay, decoded);
  readState.hasRecords = true;
  if (problem === undefined) return;
  findings.add(file, 'damaged', problem);
  readState.isReplayStopped = true;
}

function decodeEntries({ type, payload }: WalRecord): readonly Entry[] {
  const record = decodeLogRecord(type, payload);
  return typeof record === 'string' || record.kind === 'base' ? [] : (record.entries ?? []);
}

/**
 * Returns the range of indexes and terms. The indexes need not be ascending, because a new leader may replace
 * uncommitted entries.
 */
function computeEntryRange(entries: readonly Entry[]): EntryRange {
  const [first] = entries;
  return {
    firstIndex: entries.reduce((lowest, { index }) => Math.min(lowest, index), first?.index ?? 0),
    lastIndex: entries.reduce((highest, { index }) => Math.max(highest, index), 0),
    firstTerm: first?.term ?? 0,
    lastTerm: entries.at(-1)?.term ?? 0,
  };
}

function listSegmentNumbers(fs: FileSystem, directory: string, findings: Findings): readonly number[] {
  // A copy of a restored directory may lack this folder, because it is empty.
  const names = findings.tryRead('wal', () => (fs.exists(directory) ? fs.list(directory) : [])) ?? [];
  const numbers: number[] = [];
  for (const name of names) {
    if (name.startsWith('.')) continue;
    const number = parseSegmentNumber(name);
    if (number === undefined) findings.add(`wal/${name}`, 'unreadable', 'it does not belong there; move it away');
    else numbers.push(number);
  }
  numbers.sort((a, b) => a - b);
  for (let i = 1; i < numbers.length; i++) {
    for (let missingNumber = at(numbers, i - 1) + 1; missingNumber < at(numbers, i); missingNumber++) {
      findings.add(`wal/${formatSegmentName(missingNumber)}`, 'damaged', 'it is missing');
    }
  }
  return numbers;
}
