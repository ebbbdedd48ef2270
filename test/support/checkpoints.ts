/** Helps tests to write, transfer and compare the checkpoints of any store. */

import { expect } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import type { Random } from '../../src/lib/random.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type {
  Checkpoint,
  CheckpointStore,
  CheckpointWriter,
  IncomingCheckpoint,
  SnapshotSource,
} from '../../src/storage/checkpoint.ts';
import type { SnapshotIdentity } from '../../src/storage/checkpoint.ts';
import type { SnapshotFields } from '../../src/storage/snapshot-file.ts';
import { type VersionWriter, collectResults } from './version-model.ts';

export const DIRECTORY = 'data/checkpoints';

/** Opens a store as a starting node does. `random` chooses sizes and other settings that may vary. */
export type StoreFactory = (fs: CrashFileSystem, directory: string, random: Random) => CheckpointStore;

/** Everything that can be read from a store. Stores with the same data have equal contents. */
export interface StoreContents {
  readonly newest: Checkpoint | undefined;
  readonly readResults: readonly string[];
}

export function newDisk(): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory(DIRECTORY);
  fs.syncDirectory('.');
  fs.syncDirectory('data');
  return fs;
}

export function finishCheckpoint(writer: CheckpointWriter): void {
  while (!writer.advance());
}

export function listFiles(fs: CrashFileSystem, directory: string = DIRECTORY): readonly string[] {
  return fs.list(directory).flatMap((name) => {
    const path = `${directory}/${name}`;
    try {
      return listFiles(fs, path);
    } catch {
      return [path];
    }
  });
}

/** Creates another disk with the same files. */
export function copyDisk(fs: CrashFileSystem): CrashFileSystem {
  const copy = newDisk();
  for (const path of listFiles(fs)) {
    copy.makeDirectory(path.slice(0, path.lastIndexOf('/')));
    copy.overwriteFile(path, fs.peekFile(path));
  }
  return copy;
}

/** Reads the metadata of the newest checkpoint, and all data from `oldestRevision` on. */
export function readContents(store: CheckpointStore, oldestRevision = 0): StoreContents {
  return { newest: store.newestCheckpoint, readResults: collectResults(store.engine, oldestRevision) };
}

/** Writes a whole checkpoint, and returns the number of steps. Calls `onStep` between the steps. */
export function saveCheckpoint(
  store: CheckpointStore,
  meta: SnapshotFields,
  state: readonly string[] = [],
  onStep: () => void = () => {},
): number {
  const writer = store.beginCheckpoint(meta, state);
  for (let steps = 1; steps < 100_000; steps++) {
    if (writer.advance()) return steps;
    onStep();
    store.engine.doBackgroundWork();
  }
  return expect.fail('The checkpoint never finishes');
}

/** Writes random puts and deletes over a few dozen keys. */
export function writeRandomVersions(writer: VersionWriter, random: Random, count: number): void {
  for (let i = 0; i < count; i++) {
    writer.nextRevision();
    const key = `k${random.int(0, 60)}\0\xff`;
    if (random.chance(0.3)) writer.delete(key);
    else writer.put(key, encodeUtf8('é'.repeat(random.int(0, 30))), random.chance(0.2) ? -5n : 0n);
  }
}

/** Opens the newest checkpoint of a store for sending, and prepares it for reading. */
export function openSource(store: CheckpointStore): SnapshotSource {
  const source = store.openSource();
  for (let steps = 0; !source.verifyNext(); steps++) if (steps > 100_000) expect.fail('The source is never ready');
  return source;
}

export function getSourceIdentity(store: CheckpointStore, source: SnapshotSource): SnapshotIdentity {
  const { index, term } = store.newestCheckpoint?.meta ?? expect.fail('There is nothing to send');
  return { index, term, totalBytes: source.totalBytes, crc32: source.crc32 };
}

/** Reads all chunks of a source with their offsets, in order. */
export function readChunks(source: SnapshotSource): readonly (readonly [number, Uint8Array])[] {
  const chunks: (readonly [number, Uint8Array])[] = [];
  for (let offset = 0; offset < source.totalBytes;) {
    const bytes = source.read(offset);
    if (bytes.length === 0 || bytes.length > 65_536) expect.fail(`Invalid chunk size: ${bytes.length} bytes`);
    chunks.push([offset, bytes]);
    offset += bytes.length;
  }
  return chunks;
}

/**
 * Delivers chunks as an unreliable network would: some are lost, duplicated or out of order. Stops once `stopAtBytes`
 * bytes have arrived.
 */
export function deliverChunks(
  incoming: IncomingCheckpoint,
  chunks: readonly (readonly [number, Uint8Array])[],
  random: Random,
  stopAtBytes = Infinity,
): void {
  for (let tries = 0; !incoming.isComplete && incoming.receivedBytes < stopAtBytes; tries++) {
    if (tries > chunks.length * 100 + 1000) expect.fail('The chunks never arrive');
    const firstMissingIndex = chunks.findIndex(([offset, bytes]) => offset + bytes.length > incoming.receivedBytes);
    const chunk = chunks[firstMissingIndex + (random.chance(0.4) ? 0 : random.int(0, 5))];
    if (chunk === undefined || random.chance(0.2)) continue;
    const [offset, bytes] = chunk;
    const { receivedBytes } = incoming;
    incoming.write(offset, bytes);
    const end = offset <= receivedBytes ? offset + bytes.length : receivedBytes;
    if (incoming.receivedBytes < end) expect.fail('A chunk that continues the received bytes was not accepted');
  }
}

/** Verifies a completely received checkpoint, and returns the result. */
export function verifyIncoming(incoming: IncomingCheckpoint): string {
  for (let steps = 0; steps < 100_000; steps++) {
    const result = incoming.verify();
    if (result.kind !== 'inProgress') return result.kind;
  }
  return expect.fail('The verification never finishes');
}

/** Sends the newest checkpoint of one store to another, where it is verified but not yet installed. */
export function transfer(sender: CheckpointStore, receiver: CheckpointStore, random: Random): IncomingCheckpoint {
  const source = openSource(sender);
  const incoming = receiver.receive(getSourceIdentity(sender, source));
  deliverChunks(incoming, readChunks(source), random);
  source.close();
  expect(verifyIncoming(incoming)).toBe('valid');
  return incoming;
}
