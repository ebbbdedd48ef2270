/**
 * Creates the files that {@link attackByFlips} damages: one of each kind that the storage writes, most of about 4 KiB.
 */

import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { PeerStore } from '../../src/node/peers/peer-store.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { CheckpointStore } from '../../src/storage/checkpoint.ts';
import { type NodeIdentity, openDataDirectory } from '../../src/storage/data-directory.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import { DEFAULT_LSM_OPTIONS } from '../../src/storage/lsm/table-format.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { RECORD_HEADER_BYTES } from '../../src/storage/wal/record.ts';
import { Wal } from '../../src/storage/wal/wal.ts';
import { TAG } from '../storage/wal/support.ts';
import type { FlipTarget } from './flip-attack.ts';
import { captureImage } from './images.ts';
import { createExampleNode } from './node-scenarios.ts';
import { formatContents, writeVersionBatch } from './versions.ts';

const FILE_BYTES = 4096;
const DIRECTORY = 'data';

function createDisk(): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory(DIRECTORY);
  return fs;
}

function recoverLog(fs: FileSystem): string {
  const { wal, records } = Wal.open({ fs, tag: TAG, directory: DIRECTORY });
  wal.close();
  return records.map(({ payload }) => Buffer.from(payload).toString()).join();
}

/**
 * Creates a log segment of about 4 KiB in which every record but the last two is synced before the next is appended. If
 * `hasNextSegment` is set, another segment follows the targeted one.
 */
function createLogTarget(hasNextSegment: boolean): FlipTarget {
  const fs = createDisk();
  const { wal } = Wal.open({ fs, tag: TAG, directory: DIRECTORY });
  const texts: string[] = [];
  const appendRecord = (bytes: number): void => {
    const text = `${texts.length}`.padEnd(bytes, 'r');
    texts.push(text);
    wal.append(1, [encodeUtf8(text)]);
  };
  while (wal.bytes < FILE_BYTES - 300) {
    appendRecord(10 + ((texts.length * 37) % 150));
    wal.sync();
  }
  appendRecord(40);
  appendRecord(FILE_BYTES - wal.bytes - RECORD_HEADER_BYTES);
  if (hasNextSegment) {
    wal.roll();
    appendRecord(20);
  }
  wal.close();
  const prefixes = texts.map((_, i) => texts.slice(0, i).join());
  return {
    name: hasNextSegment ? 'older log segment' : 'last log segment',
    image: captureImage(fs),
    path: `${DIRECTORY}/000001.wal`,
    recover: recoverLog,
    allowedAfterFlip: hasNextSegment ? [] : prefixes.slice(-2),
    // Nothing on disk records the length of the last segment, so its truncation cannot be detected.
    allowedAfterTruncation: hasNextSegment ? [] : prefixes,
  };
}

function writeCheckpoint(store: CheckpointStore, index: number, state: readonly string[]): void {
  const writer = store.beginCheckpoint({ index, term: 1 }, state);
  while (!writer.advance());
}

function createRecoverFunction(open: (fs: FileSystem) => CheckpointStore): (fs: FileSystem) => string {
  return (fs) => {
    const store = open(fs);
    try {
      return formatContents(store);
    } finally {
      store.close();
    }
  };
}

function openMemoryStore(fs: FileSystem): CheckpointStore {
  return new MemoryStore({ fs, directory: DIRECTORY });
}

function openLsmStore(fs: FileSystem): CheckpointStore {
  const options = { ...DEFAULT_LSM_OPTIONS, blockBytes: 700 };
  return new LsmStore({ fs, directory: DIRECTORY, options });
}

function createStateLines(): readonly string[] {
  return ['0', ...Array.from({ length: 72 }, (_, i) => `{"session":${i},"note":"é${'x'.repeat(30)}"}`)];
}

function createSnapshotTarget(): FlipTarget {
  const fs = createDisk();
  const store = openMemoryStore(fs);
  writeVersionBatch(store.engine, 1, 47);
  writeCheckpoint(store, 1, ['0', 'state']);
  store.close();
  const path = `${DIRECTORY}/snapshot-00000000000000000001.jsonl`;
  const recover = createRecoverFunction(openMemoryStore);
  return {
    name: 'snapshot',
    image: captureImage(fs),
    path,
    recover,
    allowedAfterFlip: [],
    allowedAfterTruncation: [],
  };
}

/** Creates an LSM tree, and targets the first of its files whose name matches `pattern`. */
function createLsmTarget(name: string, pattern: RegExp, batchCount: number, versionsPerBatch: number): FlipTarget {
  const fs = createDisk();
  const store = openLsmStore(fs);
  // Nothing records how many edits a manifest had, so a truncated manifest may look like a valid earlier one. The
  // earlier manifests refer to files that have since been deleted, so only the initial, empty one can be opened.
  const emptyContents = formatContents(store);
  for (let batch = 1; batch <= batchCount; batch++) {
    writeVersionBatch(store.engine, batch, versionsPerBatch);
    writeCheckpoint(store, batch, batch === batchCount ? createStateLines() : ['0']);
  }
  store.close();
  const file = fs.list(DIRECTORY).find((candidate) => pattern.test(candidate));
  return {
    name,
    image: captureImage(fs),
    path: `${DIRECTORY}/${file}`,
    recover: createRecoverFunction(openLsmStore),
    allowedAfterFlip: [],
    allowedAfterTruncation: name === 'manifest' ? [emptyContents] : [],
  };
}

function openDirectory(fs: FileSystem, cluster: string): NodeIdentity {
  return openDataDirectory({
    fs,
    path: DIRECTORY,
    cluster,
    nodeId: 1,
    createDirectoryId: () => 'directory-1',
  });
}

function createIdentityTarget(): FlipTarget {
  const fs = new CrashFileSystem();
  const cluster = 'c'.repeat(FILE_BYTES - 84);
  openDirectory(fs, cluster);
  const recover = (disk: FileSystem): string => {
    const directory = openDirectory(disk, cluster);
    return `${directory.cluster} ${directory.dataDirectoryId}`;
  };
  const path = `${DIRECTORY}/node.json`;
  return {
    name: 'node.json',
    image: captureImage(fs),
    path,
    recover,
    allowedAfterFlip: [],
    allowedAfterTruncation: [],
  };
}

function createPeersTarget(): FlipTarget {
  const fs = createDisk();
  const ids = Array.from({ length: 71 }, (_, i) => i + 1);
  const peerStore = new PeerStore(fs, DIRECTORY, [1, 2, 3]);
  for (const id of ids) {
    peerStore.record(id, {
      addedAtIndex: id > 3 ? id : 0,
      dataDirectoryId: `directory ${id}`.padEnd(20, '.'),
      bootCount: id,
      progressCounter: 0,
      runId: 7,
    });
  }
  const recover = (disk: FileSystem): string => {
    const reopenedStore = new PeerStore(disk, DIRECTORY, [9]);
    const directories = ids.map((id) => reopenedStore.getDirectory(id, id > 3 ? id : 0));
    return `${reopenedStore.initialMembers.join()} ${JSON.stringify(directories)}`;
  };
  const path = `${DIRECTORY}/peers.json`;
  return {
    name: 'peers.json',
    image: captureImage(fs),
    path,
    recover,
    allowedAfterFlip: [],
    allowedAfterTruncation: [],
  };
}

/** Targets the log of a whole node, with its terms, votes and entries. */
function createNodeLogTarget(): FlipTarget {
  const { fs, path, recover, contentsHistory } = createExampleNode(FILE_BYTES);
  return {
    name: 'log of a node',
    image: captureImage(fs),
    path,
    recover,
    // A flip may drop the last batch, because no later record proves that this batch was durable.
    allowedAfterFlip: contentsHistory.slice(-2),
    allowedAfterTruncation: contentsHistory,
  };
}

export function createFlipTargets(): readonly FlipTarget[] {
  return [
    createLogTarget(false),
    createLogTarget(true),
    createNodeLogTarget(),
    createSnapshotTarget(),
    createLsmTarget('table', /\.sst$/, 1, 170),
    createLsmTarget('checkpoint state', /\.state$/, 1, 10),
    createLsmTarget('manifest', /^MANIFEST-/, 13, 10),
    createLsmTarget('CURRENT', /^CURRENT$/, 2, 10),
    createIdentityTarget(),
    createPeersTarget(),
  ];
}
