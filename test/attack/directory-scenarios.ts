/** Scenarios for the data directory and its metadata files, node.json and peers.json. */

import { PeerStore } from '../../src/node/peers/peer-store.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { readIdentity, type NodeIdentity, openDataDirectory } from '../../src/storage/data-directory.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import { type Scenario, type Oracle, Violation } from './oracle.ts';

const PATH = 'srv/node';
const LOCK = 'LOCK.7.local.0a1b2c3d.host';

function open(fs: FileSystem, dataDirectoryId = 'set by restart'): NodeIdentity {
  return openDataDirectory({
    fs,
    path: PATH,
    cluster: 'attacked',
    nodeId: 3,
    createDirectoryId: () => dataDirectoryId,
  });
}

/**
 * Checks that the directory has only the expected files. Each may have one temporary file, which the next write
 * replaces.
 */
function checkNoLeftoverFiles(fs: FileSystem): void {
  const allowed = /^(node\.json|peers\.json(\.tmp)?|node\.json\.tmp|wal|snapshots)$/;
  const other = fs.list(PATH).find((name) => !allowed.test(name) && name !== LOCK);
  if (other !== undefined) throw new Violation(`"${other}" is left over`);
}

/** Opens the directory, creating it if needed. Returns the id that the directory got when it was created. */
function recoverDirectory(fs: FileSystem): string {
  const storedDirectoryId = fs.exists(PATH) ? readIdentity(fs, PATH)?.dataDirectoryId : undefined;
  const { dataDirectoryId } = open(fs);
  if (dataDirectoryId !== (storedDirectoryId ?? 'set by restart')) {
    throw new Violation('the directory id is neither the stored one nor a new one');
  }
  checkNoLeftoverFiles(fs);
  return dataDirectoryId;
}

/** Opens the directory and its peer store, and returns the contents of the peer store. */
function recoverPeerStore(fs: FileSystem): string {
  open(fs);
  const peerStore = new PeerStore(fs, PATH, [1, 2, 3]);
  checkNoLeftoverFiles(fs);
  return formatPeers(peerStore);
}

function formatPeers(peerStore: PeerStore): string {
  const directoryIds = [1, 2, 3, 4].map((id) => peerStore.getDirectory(id, id === 4 ? 17 : 0)?.dataDirectoryId ?? '-');
  return `${peerStore.initialMembers.join()} ${directoryIds.join()}`;
}

/** Sets up a directory with this process's lock file and the temporary file of an interrupted creation. */
function setUpInterruptedCreation(fs: CrashFileSystem): void {
  fs.makeDirectory(PATH);
  fs.overwriteFile(`${PATH}/${LOCK}`, new Uint8Array(0));
  fs.overwriteFile(`${PATH}/node.json.tmp`, new Uint8Array(30));
}

function setUpDirectory(fs: CrashFileSystem): void {
  open(fs);
}

/** Creates the directory. Once `open` has returned, the directory id must never change. */
function createDirectory(fs: FileSystem, oracle: Oracle): void {
  oracle.addCandidate('set by first start');
  oracle.runWithRetries(() => {
    open(fs, 'set by first start');
    oracle.markDurable();
  });
}

export const DIRECTORY_SCENARIOS: readonly Scenario[] = [
  {
    name: 'directory: creation',
    setUp: () => {},
    recover: recoverDirectory,
    run: createDirectory,
    needsInitialDisk: true,
  },
  {
    name: 'directory: creation among leftovers',
    setUp: setUpInterruptedCreation,
    recover: recoverDirectory,
    run: createDirectory,
    needsInitialDisk: true,
  },
  {
    name: 'directory: peers.json replaced',
    setUp: (fs) => {
      setUpDirectory(fs);
      formatPeers(new PeerStore(fs, PATH, [1, 2, 3]));
    },
    recover: recoverPeerStore,
    needsInitialDisk: true,
    run: (fs, oracle) => {
      open(fs);
      const peerStore = new PeerStore(fs, PATH, [1, 2, 3]);
      const peers = [
        [1, 0, 'first'],
        [2, 0, 'second'.padEnd(700, '.')],
        [4, 17, 'fourth'],
      ] as const;
      let directoryIds = ['-', '-', '-', '-'];
      for (const [id, addedAtIndex, dataDirectoryId] of peers) {
        directoryIds = directoryIds.with(id - 1, dataDirectoryId);
        oracle.addCandidate(`1,2,3 ${directoryIds.join()}`);
        oracle.runWithRetries(() =>
          peerStore.record(id, { addedAtIndex, dataDirectoryId, bootCount: 1, progressCounter: 0, runId: 7 }),
        );
        oracle.markDurable();
        if (formatPeers(peerStore) !== `1,2,3 ${directoryIds.join()}`) {
          throw new Violation('the peer store lost a record');
        }
      }
    },
  },
];
