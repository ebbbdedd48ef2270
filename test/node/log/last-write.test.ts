/** Tests that damage in the last acknowledged write is reported, and is not cut off as a torn write. */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { openStore } from '../../../src/storage/open-store.ts';
import { SoloNode, createDisk } from '../solo.ts';

const SEGMENT = 'data/wal/000001.wal';
const VALUE = 'the-last-value';
const DELAY_MS = 50;

function write(solo: SoloNode, value: string): void {
  const replies = solo.submit(createWriteRequest(createPut('key', value)));
  solo.runTurns();
  expect(replies).toMatchObject([{ kind: 'done' }]);
}

function copyWithDamage({ fs }: SoloNode): CrashFileSystem {
  const copy = fs.copy();
  const bytes = Buffer.from(copy.peekFile(SEGMENT));
  bytes.write('T', bytes.indexOf(VALUE));
  copy.overwriteFile(SEGMENT, bytes);
  return copy;
}

describe.each(['memory', 'lsm'] as const)('a lone node with the %s engine', (kind) => {
  function start(fs: CrashFileSystem): SoloNode {
    return new SoloNode({
      fs,
      voters: [1],
      proofDelayMs: DELAY_MS,
      openStore: (disk, directory) => openStore({ fs: disk, directory, choice: { kind } }),
    });
  }

  function startAndWrite(): SoloNode {
    const solo = start(createDisk());
    solo.runTurns(10_000);
    write(solo, VALUE);
    return solo;
  }

  test('reports the damage after a short pause, for which it asks for a turn', () => {
    const solo = startAndWrite();
    expect(solo.node.deadlineMs).toBeLessThanOrEqual(solo.nowMs + DELAY_MS);
    solo.runTurns(DELAY_MS);
    expect(() => start(copyWithDamage(solo))).toThrow(/damaged at offset \d+/);
  });

  test('reports the damage after a clean stop', () => {
    const solo = startAndWrite();
    solo.node.stop();
    expect(() => start(copyWithDamage(solo))).toThrow(CorruptionError);
  });

  test('reports the damage if it crashed before the pause, and has since run without a write', () => {
    const restarted = start(startAndWrite().fs.copy());
    restarted.node.stop();
    expect(() => start(copyWithDamage(restarted))).toThrow(CorruptionError);
  });

  test('appends nothing between close writes, and one record without a sync when it is idle', () => {
    const solo = startAndWrite();
    const calls: string[] = [];
    solo.fs.intercept = (call) => void (['write', 'sync'].includes(call.kind) && calls.push(call.kind));
    for (const value of ['a', 'b']) {
      solo.runTurns(DELAY_MS - 2);
      write(solo, value);
    }
    for (let i = 0; i < 10; i++) solo.runTurns(DELAY_MS);
    expect(calls).toEqual(['write', 'sync', 'write', 'sync', 'write']);
  });
});
