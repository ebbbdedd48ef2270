/**
 * Scenarios for the write-ahead log. After each crash and restart, the oracle checks the texts of the recovered
 * records.
 */

import { encodeUtf8 } from '../../src/lib/bytes.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import { Wal } from '../../src/storage/wal/wal.ts';
import { TAG } from '../storage/wal/support.ts';
import { type Scenario, type Oracle, Violation } from './oracle.ts';

const DIRECTORY = 'wal';

function makeDirectory(fs: CrashFileSystem): void {
  fs.makeDirectory(DIRECTORY);
}

interface TextRecord {
  readonly segment: number;
  readonly text: string;
}

function open(fs: FileSystem): { readonly wal: Wal; readonly records: readonly TextRecord[] } {
  const { wal, records } = Wal.open({ fs, tag: TAG, directory: DIRECTORY });
  return {
    wal,
    records: records.map(({ segment, payload }) => ({ segment, text: Buffer.from(payload).toString() })),
  };
}

/** Formats records as the contents to compare, with long texts abbreviated. */
function formatRecords(records: readonly TextRecord[]): string {
  return JSON.stringify(records.map(({ text }) => (text.length > 20 ? `${text.slice(0, 20)}+${text.length}` : text)));
}

function recover(fs: FileSystem): string {
  const { wal, records } = open(fs);
  const { firstSegment, currentSegment } = wal;
  wal.close();
  const fileCount = fs.list(DIRECTORY).length;
  if (fileCount !== currentSegment - firstSegment + 1) {
    throw new Violation(`${fileCount} files found, expected only segments ${firstSegment} to ${currentSegment}`);
  }
  return formatRecords(records);
}

/** Performs operations on a log, and records which contents a restart may find. */
class LogDriver {
  readonly #wal: Wal;
  readonly #oracle: Oracle;
  #records: readonly TextRecord[];

  constructor(wal: Wal, oracle: Oracle, records: readonly TextRecord[]) {
    this.#wal = wal;
    this.#oracle = oracle;
    this.#records = records;
  }

  append(text: string): void {
    this.#records = [...this.#records, { segment: this.#wal.currentSegment, text }];
    this.#addCandidate();
    this.#oracle.runWithRetries(() => this.#wal.append(1, [encodeUtf8(text)]));
  }

  sync(): void {
    this.#oracle.runWithRetries(() => this.#wal.sync());
    this.#oracle.markDurable();
  }

  roll(): void {
    this.#oracle.runWithRetries(() => this.#wal.roll());
    this.#oracle.markDurable();
  }

  /** Removes all segments before the current one. */
  removeOldSegments(): void {
    const { currentSegment } = this.#wal;
    for (let first = this.#wal.firstSegment; first < currentSegment; first++) {
      this.#records = this.#records.filter((record) => record.segment > first);
      this.#addCandidate();
    }
    this.#oracle.runWithRetries(() => this.#wal.removeBefore(currentSegment));
    this.#oracle.markDurable();
  }

  #addCandidate(): void {
    this.#oracle.addCandidate(formatRecords(this.#records));
  }
}

function createScenario(
  name: string,
  setUp: (fs: CrashFileSystem) => void,
  runSteps: (log: LogDriver) => void,
): Scenario {
  return {
    name: `log: ${name}`,
    setUp,
    recover,
    run: (fs, oracle) => {
      const { wal, records } = open(fs);
      try {
        runSteps(new LogDriver(wal, oracle, records));
      } finally {
        wal.close();
      }
      oracle.markDurable();
    },
  };
}

/** Writes `count` segments with one record each. */
function writeSegments(fs: CrashFileSystem, count: number): void {
  makeDirectory(fs);
  const { wal } = open(fs);
  for (let i = 1; i < count; i++) {
    wal.append(1, [encodeUtf8(`${i}`)]);
    wal.roll();
  }
  wal.append(1, [encodeUtf8(`${count}`)]);
  wal.close();
}

/** Writes a log whose last record is torn. */
function writeTornLog(fs: CrashFileSystem): void {
  writeSegments(fs, 2);
  const path = `${DIRECTORY}/000002.wal`;
  const originalBytes = fs.peekFile(path);
  const extendedBytes = new Uint8Array(originalBytes.length + 700);
  extendedBytes.set(originalBytes);
  extendedBytes.set(encodeUtf8('half a record'), originalBytes.length + 300);
  fs.overwriteFile(path, extendedBytes);
}

export const LOG_SCENARIOS: readonly Scenario[] = [
  createScenario('creation', makeDirectory, (log) => {
    log.append('a');
    log.sync();
  }),
  createScenario(
    'append and sync',
    (fs) => writeSegments(fs, 1),
    (log) => {
      for (const bytes of [5, 700, 30]) log.append(`a${bytes}`.padEnd(bytes, 'a'));
      log.sync();
      for (const bytes of [3, 1500, 40, 600]) log.append(`b${bytes}`.padEnd(bytes, 'b'));
      log.sync();
      log.append('c');
      log.append('d'.padEnd(9000, 'd'));
      log.sync();
      log.append('e');
    },
  ),
  createScenario('batches', makeDirectory, (log) => {
    for (const batch of [0, 1, 2, 3]) {
      for (let i = 0; i < 7; i++) log.append(`${batch}.${i}:`.padEnd(20 + ((i * 397 + batch * 811) % 1100), 'r'));
      log.sync();
    }
  }),
  createScenario('appends after a torn tail', writeTornLog, (log) => {
    log.append('x'.padEnd(400, 'x'));
    log.append('y'.padEnd(700, 'y'));
    log.sync();
  }),
  createScenario(
    'roll',
    (fs) => writeSegments(fs, 2),
    (log) => {
      for (let i = 0; i < 3; i++) {
        log.append(`a${i}`.padEnd(i * 600, 'a'));
        log.append(`b${i}`);
        log.roll();
      }
      log.append('c');
      log.append('d'.padEnd(800, 'd'));
    },
  ),
  createScenario(
    // To "repeat the state" is to write a checkpoint record to the new segment. The name seeds the scenario's random
    // stream.
    'roll, repeat the state and remove old segments',
    (fs) => writeSegments(fs, 4),
    (log) => {
      log.append('a'.padEnd(700, 'a'));
      log.roll();
      log.append('new base'.padEnd(600, '.'));
      log.sync();
      log.removeOldSegments();
      log.append('b');
      log.roll();
      log.append('newer log base');
      log.sync();
      log.removeOldSegments();
      log.append('c');
    },
  ),
];
