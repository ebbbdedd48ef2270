/** Helpers for the tests of incoming snapshots. */
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { IncomingSnapshot } from '../../src/storage/incoming-snapshot.ts';
import { computeIdentity, buildSnapshotBytes } from '../support/snapshots.ts';

export const POSITION = { index: 9, term: 2 };
export const DIRECTORY = 'snapshots';

export function newDisk(): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory(DIRECTORY);
  fs.syncDirectory('.');
  return fs;
}

/** Returns a snapshot of about `length` bytes. */
export function createSnapshotBytes(length: number): Uint8Array {
  const lines = Array.from({ length: Math.ceil(length / 1000) }, (_, i) => `${i} `.padEnd(999, 'x'));
  return buildSnapshotBytes(POSITION, lines);
}

export function openIncoming(fs: CrashFileSystem, bytes: Uint8Array): IncomingSnapshot {
  return new IncomingSnapshot(fs, DIRECTORY, computeIdentity(POSITION, bytes));
}

export function verifyAll(incoming: IncomingSnapshot): string {
  for (;;) {
    const result = incoming.verify();
    if (result.kind !== 'inProgress') return result.kind;
  }
}
