/** Tests that the manifest returns exactly the edits that were appended, or reports what is wrong. */

import { beforeAll, describe, expect, test } from 'vitest';
import { encodeUtf8, formatHex32 } from '../../../src/lib/bytes.ts';
import { crc32 } from '../../../src/lib/crc32.ts';
import { CorruptionError, StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { type CrashFileSystem, type Fault, PowerCut } from '../../../src/sim/engine/disk.ts';
import { CURRENT_FILE_NAME, Manifest } from '../../../src/storage/lsm/manifest.ts';
import {
  EMPTY_STATE,
  type TreeEdit,
  type TreeState,
  applyTreeEdit,
  createFullEdit,
  formatEdit,
  parseEdit,
} from '../../../src/storage/lsm/tree-state.ts';
import { RECORD_HEADER_BYTES } from '../../../src/storage/wal/record.ts';
import { RecordEncoder } from '../../../src/storage/wal/record.ts';
import { failNthCall } from '../../support/disk-faults.ts';
import { getStride, scaleIterations } from '../../support/iterations.ts';
import { LONG } from '../../support/tags.ts';
import { DIRECTORY, createTableMeta, newDisk } from './lsm-support.ts';

function createEmptyDisk(): CrashFileSystem {
  const fs = newDisk();
  fs.makeDirectory(DIRECTORY);
  fs.syncDirectory('data');
  return fs;
}

function openManifest(fs: CrashFileSystem, editBytesMax = 1_000_000): Manifest {
  return new Manifest({ fs, directory: DIRECTORY, editBytesMax });
}

/**
 * Returns the nth edit of the test sequence. Each edit is a flush, and the third also compacts into level 1.
 */
function createEdit(n: number): TreeEdit {
  const level0 = { level: 0, meta: createTableMeta(2 * n, { firstKey: '\0', lastKey: '\xff' }), compactedRevision: 0 };
  const level1 = {
    level: 1,
    meta: createTableMeta(2 * n - 2, { firstKey: '\0', lastKey: '\xff' }),
    compactedRevision: 3,
  };
  return {
    added: n === 3 ? [level0, { ...level1, meta: { ...level1.meta, fileNumber: 5 } }] : [level0],
    removed: n === 3 ? [2, 4] : [],
    checkpoint: { index: 10 * n, term: n, fileNumber: 2 * n + 1, bytes: 100, crc32: 7 },
    ...(n > 1 && { compactedRevision: n }),
    nextFileNumber: 2 * n + 2,
  };
}

/** Element k of the result is the state after the first k edits. */
function buildStates(count: number): readonly TreeState[] {
  const states = [EMPTY_STATE];
  for (let n = 1; n <= count; n++) {
    const next = applyTreeEdit(states.at(-1) ?? EMPTY_STATE, createEdit(n));
    states.push(typeof next === 'string' ? expect.fail(next) : next);
  }
  return states;
}

const STATES = buildStates(6);
const STATE_JSONS = STATES.map((state) => JSON.stringify(state));

function readState(fs: CrashFileSystem): TreeState {
  const manifest = openManifest(fs);
  const { state } = manifest;
  manifest.close();
  return state;
}

/** Returns the number of edits that lead to the state on disk, or -1 if no prefix of the edits does. */
function countEdits(fs: CrashFileSystem): number {
  return STATE_JSONS.indexOf(JSON.stringify(readState(fs)));
}

function writeManifest(editCount: number, editBytesMax?: number): CrashFileSystem {
  const fs = createEmptyDisk();
  const manifest = openManifest(fs, editBytesMax);
  for (let n = 1; n <= editCount; n++) manifest.append(createEdit(n));
  manifest.close();
  return fs;
}

function createDisk(files: ReadonlyMap<string, Uint8Array>): CrashFileSystem {
  const fs = createEmptyDisk();
  for (const [name, bytes] of files) fs.overwriteFile(`${DIRECTORY}/${name}`, bytes);
  return fs;
}

function readFiles(fs: CrashFileSystem): ReadonlyMap<string, Uint8Array> {
  return new Map(fs.list(DIRECTORY).map((name) => [name, fs.peekFile(`${DIRECTORY}/${name}`)]));
}

describe('Manifest', () => {
  test('recovers the appended edits, however often the manifest file is rewritten', () => {
    for (const editBytesMax of [1, 700, 1_000_000]) {
      let fs = createEmptyDisk();
      for (let n = 1; n <= 6; n++) {
        const manifest = openManifest(fs, editBytesMax);
        expect(manifest.state).toEqual(STATES[n - 1]);
        manifest.append(createEdit(n));
        expect(manifest.state).toEqual(STATES[n]);
        manifest.close();
        fs = fs.crash(new Random(n), 'loseAll');
      }
      expect(readState(fs)).toEqual(STATES[6]);
    }
  });

  test('replaces a large manifest with a new one, and removes the old file', () => {
    const fs = writeManifest(6, 700);
    const names = fs.list(DIRECTORY);
    expect(names).toEqual([CURRENT_FILE_NAME, expect.stringMatching(/^MANIFEST-00000[2-9]$/)]);
    expect(readState(fs)).toEqual(STATES[6]);
  });

  test('reopening changes nothing', () => {
    for (const mode of ['keepAll', 'loseAll', 'random'] as const) {
      const fs = writeManifest(4).crash(new Random(mode), mode);
      readState(fs);
      const filesBefore = readFiles(fs);
      readState(fs);
      expect(readFiles(fs)).toEqual(filesBefore);
    }
  });

  test('an invalid edit fails an assertion, and is not written', () => {
    const manifest = openManifest(createEmptyDisk());
    manifest.append(createEdit(1));
    expect(() => manifest.append({ added: [], removed: [77], nextFileNumber: 9 })).toThrow('removes table 77');
    expect(() => manifest.append({ added: [], removed: [], nextFileNumber: 1 })).toThrow(
      'moves the next file number back',
    );
    expect(() => manifest.append({ ...createEdit(2), nextFileNumber: 4 })).toThrow('the next free file number is 4');
    manifest.append(createEdit(2));
    expect(() => manifest.append({ added: [], removed: [], compactedRevision: 1, nextFileNumber: 9 })).toThrow(
      'compacted revision back',
    );
    expect(manifest.state).toEqual(STATES[2]);
  });

  test('rejects a newer format with a clear error', () => {
    const files = new Map(readFiles(writeManifest(0)));
    const text = formatEdit(createFullEdit(EMPTY_STATE)).replace('"format":3', '"format":4');
    expect(text).toContain('"format":4');
    const record = new RecordEncoder().encode({ type: 1, syncedOffset: 0, segment: 1, offset: 0, tag: 0 }, [
      encodeUtf8(text),
    ]);
    files.set('MANIFEST-000001', record.slice());
    expect(() => readState(createDisk(files))).toThrow(
      new StorageError(
        'Cannot open manifest "data/lsm/MANIFEST-000001": it has format 4, but this program supports only formats up to 3; upgrade oxide-kv',
      ),
    );
  });

  test('starts empty if the creation of the first manifest was interrupted, but reports corruption if an existing store has lost CURRENT', () => {
    const files = readFiles(writeManifest(0));
    const manifest = files.get('MANIFEST-000001') ?? expect.fail();
    const tornFiles = new Map([
      ['MANIFEST-000001', manifest.slice(0, 20)],
      ['CURRENT.tmp', new Uint8Array(3)],
    ]);
    expect(readState(createDisk(tornFiles))).toEqual(EMPTY_STATE);
    for (const other of ['MANIFEST-000002', '000001.sst', '000001.state']) {
      const withoutCurrent = new Map([...files, [other, manifest]]);
      withoutCurrent.delete(CURRENT_FILE_NAME);
      expect(() => readState(createDisk(withoutCurrent))).toThrow(
        'Cannot open manifest "data/lsm/CURRENT": it is missing',
      );
    }
  });

  test('reports corruption when the manifest that CURRENT names is missing', () => {
    const files = new Map(readFiles(writeManifest(2)));
    files.delete('MANIFEST-000001');
    expect(() => readState(createDisk(files))).toThrow('MANIFEST-000001": it is missing');
  });

  test('reports corruption when CURRENT has a valid checksum but invalid content', () => {
    const files = new Map(readFiles(writeManifest(2)));
    const text = 'MANIFEST-1 5';
    files.set(CURRENT_FILE_NAME, encodeUtf8(`${text} ${formatHex32(crc32(encodeUtf8(text)))}\n`));
    expect(() => readState(createDisk(files))).toThrow('it does not name a manifest');
  });
});

describe('parseEdit()', () => {
  test('reads what formatEdit() wrote', () => {
    for (const state of STATES) {
      for (const edit of [createFullEdit(state), createEdit(3)]) {
        expect(parseEdit(formatEdit(edit))).toEqual({ kind: 'edit', edit });
      }
    }
  });

  test('rejects an edit with a missing or invalid field, and any edit that it accepts survives a round trip', () => {
    const validEdit: unknown = JSON.parse(formatEdit(createEdit(3)));
    const invalidValues: readonly unknown[] = [undefined, null, -1, 0.5, 'x', '\u0100', {}, [], 2 ** 53, 2 ** 32, 7];
    let rejectedCount = 0;
    // Tries each invalid value in each field below `value`. `rebuildEdit` returns the whole edit with `value` replaced.
    const mutateFields = (value: unknown, rebuildEdit: (replacement: unknown) => unknown): void => {
      if (typeof value !== 'object' || value === null) return;
      for (const [key, inner] of Object.entries(value)) {
        const replaceField = (fieldValue: unknown): unknown => {
          const copy: Record<string, unknown> = { ...value, [key]: fieldValue };
          return rebuildEdit(Array.isArray(value) ? Object.values(copy) : copy);
        };
        for (const invalidValue of invalidValues) {
          const parsed = parseEdit(JSON.stringify(replaceField(invalidValue)));
          if (parsed.kind !== 'edit') {
            rejectedCount += 1;
          } else {
            // An edit that is accepted must survive a round trip unchanged.
            expect(parseEdit(formatEdit(parsed.edit))).toEqual(parsed);
          }
        }
        mutateFields(inner, replaceField);
      }
    };
    mutateFields(validEdit, (root) => root);
    expect(rejectedCount).toBeGreaterThan(200);
  });
});

describe('Manifest with damaged files', () => {
  let files: ReadonlyMap<string, Uint8Array>;
  beforeAll(() => {
    files = readFiles(writeManifest(2));
  });

  test('every flipped bit is either detected or harmless', () => {
    let detectedCount = 0;
    for (const [name, bytes] of files) {
      for (let bit = 0; bit < bytes.length * 8; bit += getStride()) {
        const flipped = bytes.slice();
        flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        const fs = createDisk(new Map([...files, [name, flipped]]));
        try {
          if (countEdits(fs) !== 2) expect.fail(`${name}, bit ${bit}`);
          // Each edit is followed by a sync mark, an empty record that proves that the edit was durable. Only flips in
          // the last sync mark are harmless. No record follows it, so recovery treats damage to it as a torn write.
          const isInLastSyncMark = name !== CURRENT_FILE_NAME && bit >> 3 >= bytes.length - RECORD_HEADER_BYTES;
          if (!isInLastSyncMark) expect.fail(`${name}, bit ${bit} is not detected`);
        } catch (error) {
          if (!(error instanceof CorruptionError)) throw error;
          if (!error.message.includes(`${DIRECTORY}/`)) expect.fail(error.message);
          detectedCount += 1;
        }
      }
    }
    expect(detectedCount).toBeGreaterThan(scaleIterations(5000));
  });

  test('a manifest truncated at any length yields a complete earlier state, or is reported as damaged', LONG, () => {
    const name = 'MANIFEST-000001';
    const bytes = files.get(name) ?? expect.fail();
    let detectedCount = 0;
    let minEditCount = STATES.length;
    for (let length = 0; length < bytes.length; length++) {
      const fs = createDisk(new Map([...files, [name, bytes.slice(0, length)]]));
      try {
        const editCount = countEdits(fs);
        expect(editCount).toBeGreaterThanOrEqual(0);
        minEditCount = Math.min(minEditCount, editCount);
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        detectedCount += 1;
      }
    }
    expect(minEditCount).toBe(0);
    expect(detectedCount).toBeGreaterThan(30);
  });

  test('detects a CURRENT that is truncated at any length', () => {
    const bytes = files.get(CURRENT_FILE_NAME) ?? expect.fail();
    for (let length = 0; length < bytes.length; length++) {
      const fs = createDisk(new Map([...files, [CURRENT_FILE_NAME, bytes.slice(0, length)]]));
      expect(() => readState(fs)).toThrow(CorruptionError);
    }
  });
});

/** Appends edits up to the sixth, and stops early if a fault occurs. Returns how many edits are certainly durable. */
function appendUntilFault(fs: CrashFileSystem, editBytesMax: number, firstEdit = 1): number {
  let durableCount = firstEdit - 1;
  try {
    const manifest = openManifest(fs, editBytesMax);
    for (let n = firstEdit; n <= 6; n++) {
      manifest.append(createEdit(n));
      durableCount = n;
    }
    manifest.close();
  } catch (error) {
    if (!(error instanceof PowerCut || error instanceof StorageError)) throw error;
  }
  return durableCount;
}

describe('Manifest with power cuts and disk errors', LONG, () => {
  const FAULTS: readonly Fault[] = [
    { kind: 'powerCut' },
    { kind: 'error', errno: 'EIO' },
    { kind: 'shortWrite', errno: 'ENOSPC', bytes: 30 },
    { kind: 'dropPages', errno: 'EIO' },
  ];

  test.each(FAULTS)(
    'after %o at any call, recovery finds the completed edits and possibly the one in progress, and makes them durable',
    (fault) => {
      for (const editBytesMax of [1, 700, 1_000_000]) {
        for (let n = 1, totalCallCount = Infinity; n <= totalCallCount; n++) {
          for (let seed = 0; seed < 4; seed++) {
            const fs = createEmptyDisk();
            const initialCalls = fs.callCount;
            const injectFault = failNthCall(initialCalls + n, fault);
            fs.intercept = (call) => {
              if (fault.kind === 'shortWrite' && call.kind !== 'write') return undefined;
              if (fault.kind === 'dropPages' && call.kind !== 'sync') return undefined;
              return injectFault(call);
            };
            const durableCount = appendUntilFault(fs, editBytesMax);
            if (durableCount === 6) totalCallCount = Math.min(totalCallCount, fs.callCount - initialCalls);
            fs.intercept = undefined;
            const random = new Random(`${n}/${seed}`);
            const isRestartWithoutPowerCut = seed === 2 && fault.kind !== 'powerCut';
            const mode = seed === 0 ? 'loseAll' : seed === 1 ? 'keepAll' : 'random';
            const recoveredFs = isRestartWithoutPowerCut ? fs : fs.crash(random, mode);
            const editCount = countEdits(recoveredFs);
            if (editCount !== durableCount && editCount !== durableCount + 1) {
              expect.fail(`call ${n}, seed ${seed}: recovered ${editCount} edits, but ${durableCount} were durable`);
            }
            // The recovered state must be durable, and must accept further edits.
            const secondCrashDisk = recoveredFs.crash(random, 'loseAll');
            const editCounts = [
              countEdits(secondCrashDisk),
              appendUntilFault(secondCrashDisk, editBytesMax, editCount + 1),
              countEdits(secondCrashDisk.crash(random, 'loseAll')),
            ];
            if (editCounts.join(' ') !== `${editCount} 6 6`) {
              expect.fail(`call ${n}, seed ${seed}: edit counts ${editCounts.join(' ')}, expected ${editCount} 6 6`);
            }
          }
        }
      }
    },
  );

  test('after a failure the next edit goes into a new manifest, whether or not the failed edit reached the disk', () => {
    for (const fault of FAULTS.slice(1)) {
      for (let n = 1; n < 12; n++) {
        const fs = createEmptyDisk();
        const manifest = openManifest(fs);
        manifest.append(createEdit(1));
        fs.intercept = failNthCall(fs.callCount + n, fault);
        let hasFailed = false;
        try {
          manifest.append(createEdit(2));
        } catch (error) {
          expect(error).toBeInstanceOf(StorageError);
          hasFailed = true;
        }
        fs.intercept = undefined;
        if (hasFailed) {
          expect(manifest.state).toEqual(STATES[1]);
          manifest.append(createEdit(2));
        }
        manifest.append(createEdit(3));
        expect(fs.list(DIRECTORY)).toEqual([CURRENT_FILE_NAME, manifest.name]);
        manifest.close();
        expect(readState(fs.crash(new Random(n), 'loseAll'))).toEqual(STATES[3]);
      }
    }
  });
});
