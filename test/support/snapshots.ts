/** Builds snapshot files for tests, and delivers them to a store without a network. */

import { crc32 } from '../../src/lib/crc32.ts';
import type { LogPosition } from '../../src/raft/messages.ts';
import type { IncomingCheckpoint } from '../../src/storage/checkpoint.ts';
import type { SnapshotIdentity } from '../../src/storage/checkpoint.ts';
import { SNAPSHOT_SLICE_BYTES, type SnapshotFields, encodeSnapshot } from '../../src/storage/snapshot-file.ts';

/** Encodes a snapshot file that has no key-value data. */
export function buildSnapshotBytes(meta: SnapshotFields, state: readonly string[]): Uint8Array {
  return Buffer.concat([...encodeSnapshot(meta, state)]);
}

export function computeIdentity({ index, term }: LogPosition, bytes: Uint8Array): SnapshotIdentity {
  return { index, term, totalBytes: bytes.length, crc32: crc32(bytes) };
}

/** Splits `bytes` into slices, each with its offset. */
export function splitIntoSlices(bytes: Uint8Array): readonly (readonly [number, Uint8Array])[] {
  const slices: (readonly [number, Uint8Array])[] = [];
  for (let offset = 0; offset < bytes.length; offset += SNAPSHOT_SLICE_BYTES) {
    slices.push([offset, bytes.subarray(offset, offset + SNAPSHOT_SLICE_BYTES)]);
  }
  return slices;
}

interface Receiver<I> {
  receive(identity: SnapshotIdentity): I;
}

/** Delivers a whole snapshot to a store, where it is verified but not yet installed. */
export function deliverSnapshot<I extends IncomingCheckpoint>(
  store: Receiver<I>,
  position: LogPosition,
  bytes: Uint8Array,
): I {
  const incoming = store.receive(computeIdentity(position, bytes));
  for (const [offset, slice] of splitIntoSlices(bytes)) incoming.write(offset, slice);
  while (incoming.verify().kind === 'inProgress');
  return incoming;
}
