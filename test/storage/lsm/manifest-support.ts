/** A sequence of manifest edits and the states that they lead to, for the tests of the manifest. */
import { expect } from 'vitest';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { Manifest } from '../../../src/storage/lsm/manifest.ts';
import { EMPTY_STATE, type TreeEdit, type TreeState, applyTreeEdit } from '../../../src/storage/lsm/tree-state.ts';
import { DIRECTORY, createTableMeta, newDisk } from './lsm-support.ts';

export function createEmptyDisk(): CrashFileSystem {
  const fs = newDisk();
  fs.makeDirectory(DIRECTORY);
  fs.syncDirectory('data');
  return fs;
}

export function openManifest(fs: CrashFileSystem, editBytesMax = 1_000_000): Manifest {
  return new Manifest({ fs, directory: DIRECTORY, editBytesMax });
}

/**
 * Returns the nth edit of the test sequence. Each edit is a flush, and the third also compacts into level 1.
 */
export function createEdit(n: number): TreeEdit {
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

export const STATES = buildStates(6);
const STATE_JSONS = STATES.map((state) => JSON.stringify(state));

export function readState(fs: CrashFileSystem): TreeState {
  const manifest = openManifest(fs);
  const { state } = manifest;
  manifest.close();
  return state;
}

/** Returns the number of edits that lead to the state on disk, or -1 if no prefix of the edits does. */
export function countEdits(fs: CrashFileSystem): number {
  return STATE_JSONS.indexOf(JSON.stringify(readState(fs)));
}
