/** Checks how a node spreads the flush of a memtable over its turns. */

import { expect, test } from 'vitest';
import { TXN_OPERATIONS_MAX, createPut, createTxn } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { LsmStore } from '../../../src/storage/lsm/lsm-store.ts';
import { DEFAULT_LSM_OPTIONS } from '../../../src/storage/lsm/table-format.ts';
import { LONG } from '../../support/tags.ts';
import { SoloNode } from '../solo.ts';

/** A memtable of this size holds about 12,800 small versions, which take 25 steps to write. */
const MEMTABLE_BYTES = 4 * 2 ** 20;

/** Writes new keys in every turn, and returns how full the next memtable was after each turn of the first flush. */
function writeThroughFlush(txnsPerTurn: number, value = 'v'): readonly number[] {
  const options = { ...DEFAULT_LSM_OPTIONS, memtableBytesMax: MEMTABLE_BYTES };
  const solo = new SoloNode({
    voters: [1],
    openStore: (fs, path) => new LsmStore({ fs, directory: `${path}/snapshots`, options }),
  });
  solo.runTurns(10_000);

  const ratios: number[] = [];
  let keyCount = 0;
  while (solo.node.status().snapshotIndex === 0) {
    for (let i = 0; i < txnsPerTurn; i++) {
      const puts = Array.from({ length: TXN_OPERATIONS_MAX }, () => createPut(`k${keyCount++}`, value));
      solo.submit(createWriteRequest(createTxn([], puts)));
    }
    solo.node.turn(++solo.nowMs);

    const { engine } = solo.node.status();
    if (engine.kind === 'lsm' && engine.flushingBytes > 0) ratios.push(engine.memtableBytes / MEMTABLE_BYTES);
  }
  return ratios;
}

test('a flush that keeps up with the writes takes one step in each turn', LONG, () => {
  expect(writeThroughFlush(1).length).toBeGreaterThan(25);
});

test('a flush takes several steps in a turn if the next memtable would otherwise fill up first', LONG, () => {
  const ratios = writeThroughFlush(5);
  expect(ratios.length).toBeGreaterThan(5);
  expect(Math.max(...ratios)).toBeLessThan(1);
});

test('the last steps of a flush, which only sync, do not let large writes fill the next memtable', () => {
  expect(Math.max(...writeThroughFlush(1, 'v'.repeat(6000)))).toBeLessThan(1);
});
