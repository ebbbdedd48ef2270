/** Tests that a snapshot received in parts ends up on disk as it was sent, despite lost parts and crashes. */
import { describe, expect, test } from 'vitest';
import { equalBytes } from '../../src/lib/bytes.ts';
import { StorageError } from '../../src/lib/errors.ts';
import { IncomingSnapshot } from '../../src/storage/incoming-snapshot.ts';
import { SNAPSHOT_SLICE_BYTES } from '../../src/storage/snapshot-file.ts';
import { computeIdentity, buildSnapshotBytes } from '../support/snapshots.ts';
import { failNthCall } from '../support/disk-faults.ts';
import {
  DIRECTORY,
  POSITION,
  createSnapshotBytes,
  newDisk,
  openIncoming,
  verifyAll,
} from './incoming-snapshot-support.ts';

describe('IncomingSnapshot', () => {
  test('writes a part only if it extends the bytes already received without a gap', () => {
    const bytes = createSnapshotBytes(4 * SNAPSHOT_SLICE_BYTES);
    const fs = newDisk();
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
      const fs = newDisk();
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
      const incoming = openIncoming(newDisk(), bytes);
      incoming.write(0, damaged);
      expect(verifyAll(incoming), `byte ${i}`).toBe('damaged');
    }
    for (const position of [
      { index: 8, term: 2 },
      { index: 9, term: 1 },
    ]) {
      const incoming = new IncomingSnapshot(newDisk(), DIRECTORY, computeIdentity(position, bytes));
      incoming.write(0, bytes);
      expect(verifyAll(incoming)).toBe('damaged');
    }
  });

  test('rejects a well-formed snapshot whose checksum differs from the one that the sender announced', () => {
    const bytes = createSnapshotBytes(50);
    const identity = { ...computeIdentity(POSITION, bytes), crc32: 7 };
    const incoming = new IncomingSnapshot(newDisk(), DIRECTORY, identity);
    incoming.write(0, bytes);
    expect(verifyAll(incoming)).toBe('damaged');
  });

  test('reports a newer format as `otherFormat`, not as damage', () => {
    const bytes = buildSnapshotBytes({ ...POSITION, format: 7 }, []);
    const incoming = openIncoming(newDisk(), bytes);
    incoming.write(0, bytes);
    expect(incoming.verify()).toEqual({
      kind: 'otherFormat',
      reason: 'it has format 7, but this program supports only formats up to 6; upgrade oxide-kv',
    });
  });

  test('close() keeps the file, and discard() removes it and is idempotent', () => {
    const fs = newDisk();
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
});
