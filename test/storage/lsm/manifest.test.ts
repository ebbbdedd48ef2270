/** Tests that the manifest returns exactly the edits that were appended, or reports what is wrong. */
import { beforeAll, describe, expect, test } from 'vitest';
import { encodeUtf8, formatHex32 } from '../../../src/lib/bytes.ts';
import { crc32 } from '../../../src/lib/crc32.ts';
import { CorruptionError, StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { CURRENT_FILE_NAME } from '../../../src/storage/lsm/manifest.ts';
import { EMPTY_STATE, createFullEdit, formatEdit, parseEdit } from '../../../src/storage/lsm/tree-state.ts';
import { RecordEncoder } from '../../../src/storage/wal/record.ts';
import { scaleIterations, getStride } from '../../support/iterations.ts';
import { DIRECTORY } from './lsm-support.ts';
import { STATES, countEdits, createEdit, createEmptyDisk, openManifest, readState } from './manifest-support.ts';
import { LONG } from '../../support/tags.ts';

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
    const text = formatEdit(createFullEdit(EMPTY_STATE)).replace('"format":2', '"format":3');
    expect(text).toContain('"format":3');
    const record = new RecordEncoder().encode({ type: 1, syncedOffset: 0, segment: 1, offset: 0 }, [encodeUtf8(text)]);
    files.set('MANIFEST-000001', record.slice());
    expect(() => readState(createDisk(files))).toThrow(
      new StorageError(
        'Cannot open manifest "data/lsm/MANIFEST-000001": it has format 3, but this program supports only formats up to 2; upgrade oxide-kv',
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
    let harmlessCount = 0;
    for (const [name, bytes] of files) {
      for (let bit = 0; bit < bytes.length * 8; bit += getStride()) {
        const flipped = bytes.slice();
        flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        const fs = createDisk(new Map([...files, [name, flipped]]));
        try {
          if (countEdits(fs) !== 2) expect.fail(`${name}, bit ${bit}`);
          harmlessCount += 1;
        } catch (error) {
          if (!(error instanceof CorruptionError)) throw error;
          if (!error.message.includes(`${DIRECTORY}/`)) expect.fail(error.message);
          detectedCount += 1;
        }
      }
    }
    // Each edit is followed by a sync mark, an empty record of 15 bytes that proves that the edit was durable. Only
    // flips in the last sync mark are harmless. No record follows it, so recovery treats damage to it as a torn write.
    expect(harmlessCount).toBeLessThanOrEqual(scaleIterations(13 * 8));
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
