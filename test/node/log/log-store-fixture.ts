/** A replica's log and checkpoints on a simulated disk, with helpers that write to the log and recover it. */

import { expect } from 'vitest';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { LogStore, type RecoveredLog } from '../../../src/node/log/log-store.ts';
import { SAFETY_HOOKS } from '../../../src/node/safety-hooks.ts';
import { Checkpoints } from '../../../src/node/snapshot/checkpoints.ts';
import { type Entry, makeEntry } from '../../../src/raft/entry.ts';
import { type Config, bootstrapConfig } from '../../../src/raft/membership.ts';
import type { HardState, LogPosition, Write } from '../../../src/raft/messages.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import type { Checkpoint } from '../../../src/storage/checkpoint.ts';
import type { FileSystem } from '../../../src/storage/fs.ts';
import { MemoryStore } from '../../../src/storage/memory-store.ts';
import { finishCheckpoint } from '../../support/checkpoints.ts';

export const CONFIG: Config = bootstrapConfig([1, 2, 3]);
export const HARD_STATE: HardState = { term: 1, vote: 2, commit: 0 };

export function createDisk(): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory('data/wal');
  fs.makeDirectory('data/snapshots');
  for (const directory of ['.', 'data']) fs.syncDirectory(directory);
  return fs;
}

export interface RecoveredState extends RecoveredLog {
  /** The position of the newest snapshot. The recovered entries follow it. */
  readonly base: LogPosition;
  readonly snapshot: Checkpoint | undefined;
}

/** The durable parts of a replica, which are its log and its checkpoints. */
export class Replica {
  readonly checkpoints: Checkpoints;
  readonly recovered: RecoveredState;
  readonly #log: LogStore;

  constructor(fs: FileSystem, segmentBytesMax: number | undefined) {
    const memoryStore = new MemoryStore({ fs, directory: 'data/snapshots' });
    const snapshot = memoryStore.newestCheckpoint;
    this.checkpoints = new Checkpoints(memoryStore);
    const { store, recovered } = LogStore.open({
      dataDirectoryId: 'id',
      fs,
      directory: 'data',
      checkpoints: this.checkpoints,
      safetyHooks: SAFETY_HOOKS,
      canRestoreFromPeers: () => false,
      segmentBytesMax,
    });
    this.#log = store;
    this.recovered = { ...recovered, base: this.checkpoints.position, snapshot };
  }

  get walBytes(): number {
    return this.#log.walBytes;
  }

  get snapshotIndex(): number {
    return this.checkpoints.position.index;
  }

  write(write: Write): void {
    this.#log.write(write);
  }

  sync(): void {
    this.#log.sync();
  }

  saveSnapshot(position: LogPosition, config: Config, state: readonly string[]): void {
    finishCheckpoint(this.checkpoints.begin(position, config, state));
  }

  compact(index: number): void {
    this.compactOneSegment(index);
    while (this.#log.hasSegmentsToRemove) this.#log.removeNextSegment();
  }

  /** Removes at most one segment that ends at or before `index`, and returns whether there is more to remove. */
  compactOneSegment(index: number): boolean {
    this.#log.compact(index);
    return this.#log.hasSegmentsToRemove;
  }

  close(): void {
    this.#log.close();
  }
}

export function openReplica(
  fs: FileSystem,
  segmentBytesMax?: number,
): { readonly store: Replica; readonly recovered: RecoveredState } {
  const store = new Replica(fs, segmentBytesMax);
  return { store, recovered: store.recovered };
}

/** Recovers the log, and closes it again. */
export function recover(fs: FileSystem): RecoveredState {
  const { store, recovered } = openReplica(fs);
  store.close();
  return recovered;
}

/** Creates the entries `from` to `to`, each with a payload that names its term and index. */
export function createEntries(term: number, from: number, to: number): readonly Entry[] {
  return Array.from({ length: to - from + 1 }, (_, i) =>
    makeEntry({ term, index: from + i, kind: 'command', payload: encodeUtf8(`${from + i}@${term}`) }),
  );
}

let seq = 0;
export function createWrite(fields: Omit<Write, 'seq' | 'mark'>): Write {
  seq += 1;
  return { seq, mark: { acceptedTerm: 0, index: 0 }, ...fields };
}

export function append(
  store: Replica,
  term: number,
  from: number,
  to: number,
  hardState: HardState = HARD_STATE,
): void {
  store.write(createWrite({ hardState, append: { after: from - 1, entries: createEntries(term, from, to) } }));
  store.sync();
}

/** Formats the recovered entries. For example, `5@2` is entry 5 of term 2. */
export function formatLog(recovered: RecoveredState): readonly string[] {
  return recovered.entries.map(({ index, term, payload }) => {
    expect(Buffer.from(payload).toString()).toBe(`${index}@${term}`);
    return `${index}@${term}`;
  });
}
