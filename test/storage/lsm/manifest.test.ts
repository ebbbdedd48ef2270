/** Tests that the manifest returns exactly the edits that were appended, or reports what is wrong. */
import { beforeAll, describe, expect, test } from 'vitest';

import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { crc32 } from '../../../src/lib/crc32.ts';
import { CorruptionError, StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { type CrashFileSystem, type Fault, PowerCut } from '../../../src/sim/engine/disk.ts';
import { CURRENT_FILE_NAME, Manifest } from '../../../src/storage/lsm/manifest.ts';
import {
  EMPTY_STATE,
  type TreeEdit,
  type TreeState,
  createFullEdit,
  applyTreeEdit,
  formatEdit,
  parseEdit,
} from '../../../src/storage/lsm/tree-state.ts';
import { RecordEncoder, formatHex32 } from '../../../src/storage/wal/record.ts';
import { scaleIterations, getStride } from '../../support/iterations.ts';
import { makeLongWhere } from '../../support/long.ts';
import { DIRECTORY, createTableMeta, newDisk } from './lsm-support.ts';
import { nthCall } from '../../support/disk-faults.ts';

function newDirectory(): CrashFileSystem {
  const fs = newDisk();
  fs.makeDirectory(DIRECTORY);
  fs.syncDirectory('data');
  return fs;
}

function open(fs: CrashFileSystem, editBytesMax = 1_000_000): Manifest {
  return new Manifest({ fs, directory: DIRECTORY, editBytesMax });
}

/** Returns the nth edit of the test sequence. Each edit is a flush, and the third also compacts into level 1. */
function edit(n: number): TreeEdit {
  const level0 = { level: 0, meta: createTableMeta(2 * n, { first: '\0', last: '\xff' }), horizon: 0 };
  const deeper = { level: 1, meta: createTableMeta(2 * n - 2, { first: '\0', last: '\xff' }), horizon: 3 };
  return {
    added: n === 3 ? [level0, { ...deeper, meta: { ...deeper.meta, number: 5 } }] : [level0],
    removed: n === 3 ? [2, 4] : [],
    checkpoint: { index: 10 * n, term: n, number: 2 * n + 1, bytes: 100, crc32: 7 },
    ...(n > 1 && { horizon: n }),
    nextNumber: 2 * n + 2,
  };
}

/** Element k of the result is the state after the first k edits. */
function buildStates(count: number): readonly TreeState[] {
  const states = [EMPTY_STATE];
  for (let n = 1; n <= count; n++) {
    const next = applyTreeEdit(states.at(-1) ?? EMPTY_STATE, edit(n));
    states.push(typeof next === 'string' ? expect.fail(next) : next);
  }
  return states;
}

const STATES = buildStates(6);
const TEXTS = STATES.map((state) => JSON.stringify(state));

function writeManifest(count: number, editBytesMax?: number): CrashFileSystem {
  const fs = newDirectory();
  const manifest = open(fs, editBytesMax);
  for (let n = 1; n <= count; n++) manifest.append(edit(n));
  manifest.close();
  return fs;
}

function createDisk(files: ReadonlyMap<string, Uint8Array>): CrashFileSystem {
  const fs = newDirectory();
  for (const [name, bytes] of files) fs.overwriteFile(`${DIRECTORY}/${name}`, bytes);
  return fs;
}

function readFiles(fs: CrashFileSystem): ReadonlyMap<string, Uint8Array> {
  return new Map(fs.list(DIRECTORY).map((name) => [name, fs.peekFile(`${DIRECTORY}/${name}`)]));
}

function readState(fs: CrashFileSystem): TreeState {
  const manifest = open(fs);
  const { state } = manifest;
  manifest.close();
  return state;
}

/** Returns the number of edits that lead to the state on disk, or -1 if no prefix of the edits does. */
function countEdits(fs: CrashFileSystem): number {
  return TEXTS.indexOf(JSON.stringify(readState(fs)));
}

describe('Manifest', () => {
  test('returns the appended edits, whether they span one file or many', () => {
    for (const editBytesMax of [1, 700, 1_000_000]) {
      let fs = newDirectory();
      for (let n = 1; n <= 6; n++) {
        const manifest = open(fs, editBytesMax);
        expect(manifest.state).toEqual(STATES[n - 1]);
        manifest.append(edit(n));
        expect(manifest.state).toEqual(STATES[n]);
        manifest.close();
        fs = fs.crash(new Random(n), 'worst');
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
    for (const mode of ['best', 'worst', 'any'] as const) {
      const fs = writeManifest(4).crash(new Random(mode), mode);
      readState(fs);
      const before = readFiles(fs);
      readState(fs);
      expect(readFiles(fs)).toEqual(before);
    }
  });

  test('an invalid edit fails an assertion, and is not written', () => {
    const manifest = open(newDirectory());
    manifest.append(edit(1));
    expect(() => manifest.append({ added: [], removed: [77], nextNumber: 9 })).toThrow('removes table 77');
    expect(() => manifest.append({ added: [], removed: [], nextNumber: 1 })).toThrow(
      'moves the next number back',
    );
    expect(() => manifest.append({ ...edit(2), nextNumber: 4 })).toThrow('the next free file number is 4');
    manifest.append(edit(2));
    expect(() => manifest.append({ added: [], removed: [], horizon: 1, nextNumber: 9 })).toThrow(
      'horizon back',
    );
    expect(manifest.state).toEqual(STATES[2]);
  });

  test('rejects a newer format with a clear error', () => {
    const files = new Map(readFiles(writeManifest(0)));
    const text = formatEdit(createFullEdit(EMPTY_STATE)).replace('"format":1', '"format":2');
    expect(text).toContain('"format":2');
    const record = new RecordEncoder().encode({ type: 1, shard: 0, syncedOffset: 0, segment: 1, offset: 0 }, [
      encodeUtf8(text),
    ]);
    files.set('MANIFEST-000001', record.slice());
    expect(() => readState(createDisk(files))).toThrow(
      new StorageError(
        'Cannot open manifest "data/lsm/MANIFEST-000001": its format is 2, this program reads up to 1; start a later version of it',
      ),
    );
  });

  test('starts over after an interrupted first start, but reports a lost CURRENT as corruption', () => {
    const files = readFiles(writeManifest(0));
    const manifest = files.get('MANIFEST-000001') ?? expect.fail();
    const torn = new Map([
      ['MANIFEST-000001', manifest.slice(0, 20)],
      ['CURRENT.tmp', new Uint8Array(3)],
    ]);
    expect(readState(createDisk(torn))).toEqual(EMPTY_STATE);
    for (const other of ['MANIFEST-000002', '000001.sst', '000001.state']) {
      const lost = new Map([...files, [other, manifest]]);
      lost.delete(CURRENT_FILE_NAME);
      expect(() => readState(createDisk(lost))).toThrow(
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
      for (const each of [createFullEdit(state), edit(3)])
        expect(parseEdit(formatEdit(each))).toEqual({ kind: 'edit', edit: each });
    }
  });

  test('rejects an edit in which any field is missing or has the wrong type', () => {
    const validEdit: unknown = JSON.parse(formatEdit(edit(3)));
    const wrongs: readonly unknown[] = [undefined, null, -1, 0.5, 'x', '\u0100', {}, [], 2 ** 53, 2 ** 32, 7];
    let rejectedCount = 0;
    const visit = (value: unknown, replace: (by: unknown) => unknown): void => {
      if (typeof value !== 'object' || value === null) return;
      for (const [key, inner] of Object.entries(value)) {
        const put = (by: unknown): unknown => {
          const copy: Record<string, unknown> = { ...value, [key]: by };
          return replace(Array.isArray(value) ? Object.values(copy) : copy);
        };
        for (const wrong of wrongs) {
          const parsed = parseEdit(JSON.stringify(put(wrong)));
          if (parsed.kind !== 'edit') rejectedCount += 1;
          else {
            // An edit that is accepted must survive a round trip unchanged.
            expect(parseEdit(formatEdit(parsed.edit))).toEqual(parsed);
          }
        }
        visit(inner, put);
      }
    };
    visit(validEdit, (by) => by);
    expect(rejectedCount).toBeGreaterThan(200);
  });
});

describe('Manifest, damaged', () => {
  let files: ReadonlyMap<string, Uint8Array>;
  beforeAll(() => {
    files = readFiles(writeManifest(2));
  });

  test('every flipped bit is either detected or harmless', () => {
    let found = 0;
    let harmless = 0;
    for (const [name, bytes] of files) {
      for (let bit = 0; bit < bytes.length * 8; bit += getStride()) {
        const flipped = bytes.slice();
        flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        const fs = createDisk(new Map([...files, [name, flipped]]));
        try {
          if (countEdits(fs) !== 2) expect.fail(`${name}, bit ${bit}`);
          harmless += 1;
        } catch (error) {
          if (!(error instanceof CorruptionError)) throw error;
          if (!error.message.includes(`${DIRECTORY}/`)) expect.fail(error.message);
          found += 1;
        }
      }
    }
    // The last mark proves that the edit before it was durable, but nothing proves that for the mark itself.
    expect(harmless).toBeLessThanOrEqual(scaleIterations(15 * 8));
    expect(found).toBeGreaterThan(scaleIterations(5000));
  });

  test('a manifest truncated at any length yields a complete earlier state, or is reported as damaged', () => {
    const name = 'MANIFEST-000001';
    const bytes = files.get(name) ?? expect.fail();
    let found = 0;
    let lowest = STATES.length;
    for (let length = 0; length < bytes.length; length++) {
      const fs = createDisk(new Map([...files, [name, bytes.slice(0, length)]]));
      try {
        const state = countEdits(fs);
        expect(state).toBeGreaterThanOrEqual(0);
        lowest = Math.min(lowest, state);
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        found += 1;
      }
    }
    expect(lowest).toBe(0);
    expect(found).toBeGreaterThan(30);
  });

  test('detects a CURRENT that is truncated at any length', () => {
    const bytes = files.get(CURRENT_FILE_NAME) ?? expect.fail();
    for (let length = 0; length < bytes.length; length++) {
      const fs = createDisk(new Map([...files, [CURRENT_FILE_NAME, bytes.slice(0, length)]]));
      expect(() => readState(fs)).toThrow(CorruptionError);
    }
  });
});

/** Appends edits until a fault stops it. Returns how many edits are certainly durable. */
function appendUntilFault(fs: CrashFileSystem, editBytesMax: number, from = 1): number {
  let done = from - 1;
  try {
    const manifest = open(fs, editBytesMax);
    for (let n = from; n <= 6; n++) {
      manifest.append(edit(n));
      done = n;
    }
    manifest.close();
  } catch (error) {
    if (!(error instanceof PowerCut || error instanceof StorageError)) throw error;
  }
  return done;
}

describe('Manifest, power cuts and failures', () => {
  const FAULTS: readonly Fault[] = [
    { kind: 'powerCut' },
    { kind: 'error', errno: 'EIO' },
    { kind: 'shortWrite', errno: 'ENOSPC', bytes: 30 },
    { kind: 'dropPages', errno: 'EIO' },
  ];

  test.each(FAULTS)(
    '%o at any call leaves the last completed edit or the one in progress, and the result is durable',
    makeLongWhere(/errno/),
    (fault) => {
      for (const editBytesMax of [1, 700, 1_000_000]) {
        for (let n = 1, calls = Infinity; n <= calls; n++) {
          for (let seed = 0; seed < 4; seed++) {
            const fs = newDirectory();
            const start = fs.callCount;
            const nth = nthCall(start + n, fault);
            fs.intercept = (call) => {
              if (fault.kind === 'shortWrite' && call.kind !== 'write') return undefined;
              if (fault.kind === 'dropPages' && call.kind !== 'sync') return undefined;
              return nth(call);
            };
            const done = appendUntilFault(fs, editBytesMax);
            if (done === 6) calls = Math.min(calls, fs.callCount - start);
            fs.intercept = undefined;
            const random = new Random(`${n}/${seed}`);
            const isRestart = seed === 2 && fault.kind !== 'powerCut';
            const mode = seed === 0 ? 'worst' : seed === 1 ? 'best' : 'any';
            const after = isRestart ? fs : fs.crash(random, mode);
            const editCount = countEdits(after);
            if (editCount !== done && editCount !== done + 1)
              expect.fail(`call ${n}, seed ${seed}: ${editCount} after ${done}`);
            // The recovered state must be durable, and must accept further edits.
            const secondCrashDisk = after.crash(random, 'worst');
            const kept = [
              countEdits(secondCrashDisk),
              appendUntilFault(secondCrashDisk, editBytesMax, editCount + 1),
              countEdits(secondCrashDisk.crash(random, 'worst')),
            ];
            if (kept.join(' ') !== `${editCount} 6 6`)
              expect.fail(`call ${n}, seed ${seed}: ${kept.join(' ')} after ${editCount}`);
          }
        }
      }
    },
  );

  test('after a failure the next edit goes into a new manifest, whether or not the failed edit reached the disk', () => {
    for (const fault of FAULTS.slice(1)) {
      for (let n = 1; n < 12; n++) {
        const fs = newDirectory();
        const manifest = open(fs);
        manifest.append(edit(1));
        fs.intercept = nthCall(fs.callCount + n, fault);
        let isFailed = false;
        try {
          manifest.append(edit(2));
        } catch (error) {
          expect(error).toBeInstanceOf(StorageError);
          isFailed = true;
        }
        fs.intercept = undefined;
        if (isFailed) {
          expect(manifest.state).toEqual(STATES[1]);
          manifest.append(edit(2));
        }
        manifest.append(edit(3));
        expect(fs.list(DIRECTORY)).toEqual([CURRENT_FILE_NAME, manifest.name]);
        manifest.close();
        expect(readState(fs.crash(new Random(n), 'worst'))).toEqual(STATES[3]);
      }
    }
  });
});
