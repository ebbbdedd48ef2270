/**
 * Builds small data directories of both engines, for testing the tools that read a data directory without starting a
 * node.
 */

import { inspect } from '../../../src/cli/offline/inspect.ts';
import type { NodeReport } from '../../../src/cli/offline/report.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { BASE_RECORD, WRITE_RECORD, encodeBase, encodeWrite } from '../../../src/node/log/log-replay.ts';
import { PeerStore } from '../../../src/node/peers/peer-store.ts';
import { type EntryKind, makeEntry } from '../../../src/raft/entry.ts';
import { bootstrapConfig, encodeConfig, toPlainConfig } from '../../../src/raft/membership.ts';
import type { HardState } from '../../../src/raft/messages.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import type { CheckpointStore } from '../../../src/storage/checkpoint.ts';
import { openDataDirectory } from '../../../src/storage/data-directory.ts';
import type { FileSystem } from '../../../src/storage/fs.ts';
import { LsmStore } from '../../../src/storage/lsm/lsm-store.ts';
import { MemoryStore } from '../../../src/storage/memory-store.ts';
import { Wal } from '../../../src/storage/wal/wal.ts';
import { TAG } from '../../storage/wal/support.ts';
import { VersionWriter } from '../../support/version-model.ts';

export const DIRECTORY = 'data/node-1';
const CONFIG = bootstrapConfig([1, 2, 3]);

/**
 * Creates a directory of node 1 with a log of ten entries in two segments, and a checkpoint of three keys at index 4.
 */
export function createDataDirectory(kind: 'memory' | 'lsm'): CrashFileSystem {
  const fs = new CrashFileSystem();
  fillDirectory(fs, DIRECTORY, kind);
  return fs;
}

/** Writes the same files as {@link createDataDirectory}, but to the given file system and path. */
export function fillDirectory(fs: FileSystem, path: string, kind: 'memory' | 'lsm'): void {
  openDataDirectory({
    fs,
    path,
    cluster: 'test',
    nodeId: 1,
    engine: kind,
    createDirectoryId: () => 'directory1',
  });
  new PeerStore(fs, path, [1, 2, 3]).record(2, {
    addedAtIndex: 0,
    dataDirectoryId: 'dir-of-n2',
    bootCount: 1,
    progressCounter: 0,
    runId: 7,
  });
  writeLog(fs, path);
  writeCheckpoint(openStore(fs, path, kind));
}

export function openStore(fs: FileSystem, path: string, kind: 'memory' | 'lsm'): CheckpointStore {
  return kind === 'memory'
    ? new MemoryStore({ fs, directory: `${path}/snapshots` })
    : new LsmStore({ fs, directory: `${path}/lsm` });
}

function writeLog(fs: FileSystem, path: string): void {
  const { wal } = Wal.open({ fs, tag: TAG, directory: `${path}/wal` });
  appendEntries(wal, { term: 1, vote: 1, commit: 0 }, 0, [1, 2, 3, 4, 5]);
  wal.sync();
  // A new leader replaces entry 5.
  appendEntries(wal, { term: 2, vote: 3, commit: 4 }, 4, [5, 6]);
  wal.sync();
  wal.roll();
  appendRestart(wal, { term: 2, vote: 3, commit: 4 });
  appendEntries(wal, { term: 2, vote: 3, commit: 6 }, 6, [7, 8, 9, 10]);
  wal.close();
}

/** Appends entries as a node does. The second entry is a configuration, and all others are commands. */
export function appendEntries(wal: Wal, hardState: HardState, after: number, indexes: readonly number[]): void {
  const entries = indexes.map((index) => {
    const kind: EntryKind = index === 2 ? 'config' : 'command';
    const payload = kind === 'config' ? encodeConfig(CONFIG) : encodeUtf8(`command ${index}`);
    return makeEntry({ term: hardState.term, index, kind, payload });
  });
  wal.append(WRITE_RECORD, encodeWrite(hardState, { after, entries }));
}

function appendRestart(wal: Wal, hardState: HardState): void {
  wal.append(BASE_RECORD, [encodeBase({ hardState, base: { index: 0, term: 0 }, keepLog: true })]);
}

function writeCheckpoint(store: CheckpointStore): void {
  const versions = new VersionWriter([store.engine]);
  for (const key of ['apple', 'pear', '\xff']) {
    versions.nextRevision();
    versions.put(key, encodeUtf8(`value of ${key}`));
  }
  const meta = { index: 4, term: 1, config: toPlainConfig(CONFIG) };
  const writer = store.beginCheckpoint(meta, ['{"state":1}']);
  while (!writer.advance());
  store.close();
}

/** Lists the paths of all files below a directory. */
export function listFiles(fs: FileSystem, directory: string): readonly string[] {
  return fs.list(directory).flatMap((name) => {
    const path = `${directory}/${name}`;
    return ['wal', 'snapshots', 'lsm'].includes(name) ? listFiles(fs, path) : [path];
  });
}

/** Reads the contents of all files, so that a test can see whether anything changed. */
export function readAllFiles(fs: CrashFileSystem): ReadonlyMap<string, string> {
  return new Map(listFiles(fs, DIRECTORY).map((path) => [path, Buffer.from(fs.peekFile(path)).toString('latin1')]));
}

export function inspectDirectory(fs: FileSystem, verify: boolean): NodeReport {
  const work = inspect({ fs, path: DIRECTORY, verify });
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}
