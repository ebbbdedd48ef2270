/** Tests that a snapshot received in parts ends up on disk as it was sent, despite lost parts and crashes. */

import { describe, expect, test } from 'vitest';
import { equalBytes } from '../../src/lib/bytes.ts';
import { StorageError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { IncomingSnapshot, UNSYNCED_BYTES_MAX } from '../../src/storage/incoming-snapshot.ts';
import { SNAPSHOT_SLICE_BYTES } from '../../src/storage/snapshot-file.ts';
import { createDisk, failNthCall } from '../support/disk-faults.ts';
import { buildSnapshotBytes, computeIdentity, splitIntoSlices } from '../support/snapshots.ts';
import { LONG } from '../support/tags.ts';

const POSITION = { index: 9, term: 2 };
const DIRECTORY = 'snapshots';

/** Returns a snapshot of about `length` bytes. */
function createSnapshotBytes(length: number): Uint8Array {
  const lines = Array.from({ length: Math.ceil(length / 1000) }, (_, i) => `${i} `.padEnd(999, 'x'));
  return buildSnapshotBytes(POSITION, lines);
}

function openIncoming(fs: CrashFileSystem, bytes: Uint8Array): IncomingSnapshot {
  return new IncomingSnapshot(fs, DIRECTORY, computeIdentity(POSITION, bytes));
}

function verifyAll(incoming: IncomingSnapshot): string {
  for (;;) {
    const result = incoming.verify();
    if (result.kind !== 'inProgress') return result.kind;
  }
}

describe('IncomingSnapshot', () => {
  test('writes a part only if it extends the bytes already received without a gap', () => {
    const bytes = createSnapshotBytes(4 * SNAPSHOT_SLICE_BYTES);
    const fs = createDisk(DIRECTORY);
    const incoming = openIncoming(fs, bytes);
    const writeRange = (start: number, end: number): number => {
      incoming.write(start, bytes.subarray(start, end));
      return incoming.receivedBytes;
    };
    expect([
      writeRange(0, 100),
      writeRange(101, 200),
      writeRange(0, 100),
      writeRange(50, 150),
      writeRange(150, 300),
    ]).toEqual([100, 100, 100, 150, 300]);
    // This part would end one byte beyond the end of the snapshot, so it is ignored.
    incoming.write(300, new Uint8Array(bytes.length - 299));
    expect(incoming.receivedBytes).toBe(300);
    expect(() => incoming.verify()).toThrow('Only a complete snapshot');
    writeRange(300, bytes.length);
    expect(verifyAll(incoming)).toBe('valid');
    expect(equalBytes(fs.peekFile(incoming.path), bytes)).toBe(true);
  });

  test.each(['size', 'truncate'] as const)(
    'leaves no file open if %s() fails while it resumes an earlier transfer',
    (kind) => {
      const bytes = createSnapshotBytes(4 * SNAPSHOT_SLICE_BYTES);
      const fs = createDisk(DIRECTORY);
      openIncoming(fs, bytes).close();
      fs.intercept = failNthCall(1, { kind: 'error', errno: 'EIO' }, kind);
      expect(() => openIncoming(fs, bytes)).toThrow(StorageError);
      expect(fs.openFileCount).toBe(0);
    },
  );

  test('detects any damaged byte of a small snapshot, and a snapshot with another index or term', () => {
    const bytes = createSnapshotBytes(50);
    for (let i = 0; i < bytes.length; i++) {
      const damaged = bytes.slice();
      damaged[i] = (damaged[i] ?? 0) ^ 0x10;
      const incoming = openIncoming(createDisk(DIRECTORY), bytes);
      incoming.write(0, damaged);
      expect(verifyAll(incoming), `byte ${i}`).toBe('damaged');
    }
    for (const position of [
      { index: 8, term: 2 },
      { index: 9, term: 1 },
    ]) {
      const incoming = new IncomingSnapshot(createDisk(DIRECTORY), DIRECTORY, computeIdentity(position, bytes));
      incoming.write(0, bytes);
      expect(verifyAll(incoming)).toBe('damaged');
    }
  });

  test('rejects a well-formed snapshot whose checksum differs from the one that the sender announced', () => {
    const bytes = createSnapshotBytes(50);
    const identity = { ...computeIdentity(POSITION, bytes), crc32: 7 };
    const incoming = new IncomingSnapshot(createDisk(DIRECTORY), DIRECTORY, identity);
    incoming.write(0, bytes);
    expect(verifyAll(incoming)).toBe('damaged');
  });

  test('reports a newer format as `otherFormat`, not as damage', () => {
    const bytes = buildSnapshotBytes({ ...POSITION, format: 7 }, []);
    const incoming = openIncoming(createDisk(DIRECTORY), bytes);
    incoming.write(0, bytes);
    expect(incoming.verify()).toEqual({
      kind: 'otherFormat',
      reason: 'it has format 7, but this program supports only formats up to 6; upgrade oxide-kv',
    });
  });

  test('close() keeps the file, and discard() removes it and is idempotent', () => {
    const fs = createDisk(DIRECTORY);
    const bytes = createSnapshotBytes(100);
    openIncoming(fs, bytes).close();
    expect(fs.list(DIRECTORY)).toHaveLength(1);
    const incoming = openIncoming(fs, bytes);
    incoming.discard();
    incoming.discard();
    incoming.close();
    expect(fs.list(DIRECTORY)).toEqual([]);
    expect(fs.openFileCount).toBe(0);
  });

  test('resumes after a restart or a power cut, and every byte that it keeps is correct', LONG, () => {
    // On resuming, the last `UNSYNCED_BYTES_MAX` bytes are discarded, because they may be torn. The snapshot is a
    // little larger than that, so some bytes can be kept.
    const bytes = createSnapshotBytes(1.3 * UNSYNCED_BYTES_MAX);
    const slices = splitIntoSlices(bytes);
    const random = new Random('arrival');
    let resumedRuns = 0;
    for (let run = 0; run < 4; run++) {
      let fs = createDisk(DIRECTORY);
      let incoming = openIncoming(fs, bytes);
      fs.syncDirectory(DIRECTORY);
      const sentSliceCount = random.int(Math.ceil(0.9 * slices.length), slices.length - 1);
      for (const slice of slices.slice(0, sentSliceCount)) incoming.write(...slice);
      if (run === 0) incoming.close();
      else fs = fs.crash(random);
      incoming = openIncoming(fs, bytes);
      if (incoming.receivedBytes > 0) resumedRuns += 1;
      const keptBytes = fs.peekFile(incoming.path).subarray(0, incoming.receivedBytes);
      if (!equalBytes(keptBytes, bytes.subarray(0, incoming.receivedBytes))) expect.fail(`run ${run}`);
      for (const slice of slices) incoming.write(...slice);
      expect(verifyAll(incoming)).toBe('valid');
    }
    expect(resumedRuns).toBeGreaterThan(1);
  });
});
