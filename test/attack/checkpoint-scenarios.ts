/**
 * Scenarios for both checkpoint stores (memory and LSM tree). After a restart, the newest checkpoint and all MVCC
 * versions are compared with what was written.
 */

import { IncompleteFileChangeError, StorageError } from '../../src/lib/errors.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { Checkpoint, CheckpointStore, IncomingCheckpoint } from '../../src/storage/checkpoint.ts';
import type { SnapshotIdentity } from '../../src/storage/checkpoint.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import { DEFAULT_LSM_OPTIONS, type LsmOptions } from '../../src/storage/lsm/table-format.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { removeOrphansClosingOnError } from '../support/remove-orphans.ts';
import { type Scenario, Oracle, Violation } from './oracle.ts';
import { formatContents, writeVersionBatch } from './versions.ts';

const DIRECTORY = 'data/checkpoints';
const STEPS_MAX = 10_000;

/** With these sizes, a little data fills several tables on several levels. */
export const TINY_LSM_OPTIONS: LsmOptions = {
  ...DEFAULT_LSM_OPTIONS,
  memtableBytesMax: 2000,
  tableBytesMax: 900,
  blockBytes: 512,
  cacheBytesMax: 4096,
  level0CompactionTrigger: 2,
  level0TablesMax: 6,
  level1Bytes: 1500,
  levelSizeMultiplier: 3,
  openTablesMax: 8,
};

interface StoreKind {
  readonly name: string;
  readonly open: (fs: FileSystem) => CheckpointStore;
  /** Describes any files that should not exist right after the store is opened. */
  readonly describeLeftovers: (store: CheckpointStore, names: readonly string[]) => string | undefined;
}

function countMatches(names: readonly string[], pattern: RegExp): number {
  return names.filter((name) => pattern.test(name)).length;
}

const MEMORY: StoreKind = {
  name: 'memory',
  open: (fs) => new MemoryStore({ fs, directory: DIRECTORY }),
  describeLeftovers: (_store, names) => {
    // Old snapshots may reappear after a power cut, because their removal only becomes durable with the next snapshot.
    if (countMatches(names, /^snapshot-/) > 4) return 'more than four snapshots';
    if (countMatches(names, /^incoming-/) > 2) return 'more than two incoming snapshots';
    const unexpectedName = names.find((name) => !/^(snapshot|incoming)-/.test(name));
    return unexpectedName === undefined ? undefined : `"${unexpectedName}"`;
  },
};

function createLsmKind(manifestEditBytesMax: number): StoreKind {
  return {
    name: 'tree',
    open: (fs) =>
      removeOrphansClosingOnError(
        new LsmStore({ fs, directory: DIRECTORY, options: TINY_LSM_OPTIONS, manifestEditBytesMax }),
      ),
    describeLeftovers: (store, names) => {
      const { stats } = store.engine;
      let tableCount = 0;
      if (stats.kind === 'lsm') for (const level of stats.levels) tableCount += level.tables;
      const stateFileCount = store.newestCheckpoint === undefined ? 0 : 1;
      if (countMatches(names, /^MANIFEST-/) !== 1) return 'a number of manifests other than one';
      if (countMatches(names, /\.tmp$/) > 0) return 'a temporary file';
      if (countMatches(names, /^incoming-/) > 2) return 'more than two incoming checkpoints';
      if (countMatches(names, /^incoming-/) > 0) return undefined;
      const extraFileCount =
        countMatches(names, /\.sst$/) - tableCount + countMatches(names, /\.state$/) - stateFileCount;
      return extraFileCount === 0 ? undefined : `${extraFileCount} files`;
    },
  };
}

const LSM = createLsmKind(100_000);
const LSM_WITH_SMALL_MANIFEST = createLsmKind(700);

function makeDirectory(fs: FileSystem): void {
  fs.makeDirectory(DIRECTORY);
}

function createRecoverFunction(kind: StoreKind): (fs: FileSystem) => string {
  return (fs) => {
    const store = kind.open(fs);
    try {
      const leftover = kind.describeLeftovers(store, fs.list(DIRECTORY));
      if (leftover !== undefined) throw new Violation(`${leftover} left over in ${fs.list(DIRECTORY).join(' ')}`);
      return formatContents(store);
    } finally {
      store.close();
    }
  };
}

function runUntilDone(isDone: () => boolean): void {
  for (let steps = 0; !isDone(); steps++) if (steps > STEPS_MAX) throw new Violation('the operation never finishes');
}

/**
 * Writes a checkpoint. As on a real node, a failed attempt is retried with whatever the engine holds at the time of the
 * retry.
 */
function saveCheckpoint(store: CheckpointStore, oracle: Oracle, checkpoint: Checkpoint): void {
  oracle.addCandidate(formatContents(store, checkpoint));
  oracle.runWithRetries(() => {
    const writer = store.beginCheckpoint(checkpoint.meta, checkpoint.state);
    try {
      runUntilDone(() => writer.advance());
    } catch (error) {
      writer.abort();
      throw error;
    }
  });
  oracle.markDurable();
}

function finishBackgroundWork(store: CheckpointStore, oracle: Oracle): void {
  oracle.runWithRetries(() => runUntilDone(() => !store.engine.doBackgroundWork()));
}

function createCheckpoint(index: number, compactedRevision = 0): Checkpoint {
  return { meta: { index, term: 1 }, state: [String(compactedRevision), `state of ${index}`] };
}

/** A checkpoint from another store, ready to be sent. */
interface OutgoingCheckpoint {
  readonly identity: SnapshotIdentity;
  /** The parts of the checkpoint stream, as pairs of offset and bytes. */
  readonly parts: readonly (readonly [number, Uint8Array])[];
  /** The contents of a store that has installed this checkpoint. */
  readonly contents: string;
}

function createOutgoingCheckpoint(kind: StoreKind): OutgoingCheckpoint {
  const fs = new CrashFileSystem();
  makeDirectory(fs);
  const store = kind.open(fs);
  const oracle = new Oracle('');
  for (const batch of [7, 8, 9]) {
    writeVersionBatch(store.engine, batch);
    saveCheckpoint(store, oracle, createCheckpoint(batch));
    finishBackgroundWork(store, oracle);
  }
  const source = store.openSource();
  runUntilDone(() => source.verifyNext());
  const parts: (readonly [number, Uint8Array])[] = [];
  // The parts are smaller than those of a real node, so that there are several.
  for (let offset = 0; offset < source.totalBytes;) {
    const bytes = source.read(offset).slice(0, 1000);
    parts.push([offset, bytes]);
    offset += bytes.length;
  }
  const identity = { index: 9, term: 1, totalBytes: source.totalBytes, crc32: source.crc32 };
  source.close();
  return { identity, parts, contents: formatContents(store) };
}

function receive(
  store: CheckpointStore,
  outgoing: OutgoingCheckpoint,
  onReceived: (incoming: IncomingCheckpoint) => void,
  partsMax = Infinity,
): void {
  const incoming = store.receive(outgoing.identity);
  try {
    for (const [offset, bytes] of outgoing.parts.slice(0, partsMax)) incoming.write(offset, bytes);
    onReceived(incoming);
  } finally {
    incoming.close();
  }
}

/** Receives and installs `outgoing`, unless the store already has a checkpoint with the same or a higher index. */
function install(
  store: CheckpointStore,
  oracle: Oracle,
  outgoing: OutgoingCheckpoint,
  onBeforeInstall: () => void = () => {},
): void {
  if ((store.newestCheckpoint?.meta.index ?? 0) >= outgoing.identity.index) return;
  onBeforeInstall();
  oracle.addCandidate(outgoing.contents);
  oracle.runWithRetries(() =>
    receive(store, outgoing, (incoming) => {
      runUntilDone(() => incoming.verify().kind !== 'inProgress');
      if (incoming.verify().kind !== 'valid') {
        throw new Violation(`the received checkpoint is ${incoming.verify().kind}`);
      }
      store.install(incoming);
    }),
  );
  oracle.markDurable();
}

/**
 * Opens a store, runs the scenario's steps on it, and closes it. If a step fails, `checkReads()` runs before the store
 * is closed.
 */
function runWithStore(kind: StoreKind, fs: FileSystem, runSteps: (store: CheckpointStore) => void): void {
  const store = kind.open(fs);
  try {
    runSteps(store);
  } catch (error) {
    // After this error, the contract of `install()` requires a restart, so a node does not use the store again.
    if (!(error instanceof IncompleteFileChangeError)) checkReads(store);
    throw error;
  } finally {
    store.close();
  }
}

/**
 * After a disk error, reading the store's contents and its checkpoint stream must either succeed or throw a
 * StorageError.
 */
function checkReads(store: CheckpointStore): void {
  try {
    formatContents(store);
    if (store.newestCheckpoint === undefined) return;
    const source = store.openSource();
    try {
      runUntilDone(() => source.verifyNext());
      for (let offset = 0; offset < source.totalBytes;) offset += source.read(offset).length;
    } finally {
      source.close();
    }
  } catch (error) {
    if (!(error instanceof StorageError)) throw error;
  }
}

/** Returns a setup function that writes a checkpoint at each of these indexes. */
function createSetUp(kind: StoreKind, indexes: readonly number[]): (fs: CrashFileSystem) => void {
  return (fs) => {
    makeDirectory(fs);
    const store = kind.open(fs);
    const oracle = new Oracle('');
    for (const index of indexes) {
      writeVersionBatch(store.engine, index);
      saveCheckpoint(store, oracle, createCheckpoint(index));
    }
    store.close();
  };
}

function createScenario(
  kind: StoreKind,
  name: string,
  setUp: (fs: CrashFileSystem) => void,
  runSteps: (store: CheckpointStore, oracle: Oracle) => void,
): Scenario {
  return {
    name: `${kind.name}: ${name}`,
    setUp,
    recover: createRecoverFunction(kind),
    run: (fs, oracle) => runWithStore(kind, fs, (store) => runSteps(store, oracle)),
  };
}

/**
 * Writes a batch of versions and saves a checkpoint, `count` times. If `shouldCompact` is set, the MVCC history is
 * compacted before the last batch.
 */
function writeAndCheckpoint(store: CheckpointStore, oracle: Oracle, count: number, shouldCompact = false): void {
  for (let batch = 1; batch <= count; batch++) {
    const index = (store.newestCheckpoint?.meta.index ?? 0) + 1;
    const previousCompactedRevision = Number(store.newestCheckpoint?.state[0] ?? 0);
    const compactedRevision = shouldCompact && batch === count ? (index - 1) * 1000 + 5 : previousCompactedRevision;
    if (compactedRevision > previousCompactedRevision) store.engine.compact(compactedRevision);
    writeVersionBatch(store.engine, index);
    saveCheckpoint(store, oracle, createCheckpoint(index, compactedRevision));
  }
}

/** Creates the scenarios that apply to both stores. */
function createCommonScenarios(kind: StoreKind): readonly Scenario[] {
  let outgoing: OutgoingCheckpoint | undefined;
  const getOutgoing = (): OutgoingCheckpoint => (outgoing ??= createOutgoingCheckpoint(kind));
  return [
    createScenario(kind, 'creation and first checkpoint', makeDirectory, (store, oracle) =>
      writeAndCheckpoint(store, oracle, 1),
    ),
    createScenario(kind, 'checkpoints', createSetUp(kind, [1]), (store, oracle) => {
      writeAndCheckpoint(store, oracle, 2);
      writeVersionBatch(store.engine, (store.newestCheckpoint?.meta.index ?? 0) + 1);
    }),
    createScenario(kind, 'receiving and installing', createSetUp(kind, [1, 2]), (store, oracle) => {
      install(store, oracle, getOutgoing(), () => writeVersionBatch(store.engine, 3));
      writeAndCheckpoint(store, oracle, 1);
    }),
    {
      name: `${kind.name}: receiving again after a restart`,
      setUp: createSetUp(kind, [1]),
      recover: createRecoverFunction(kind),
      run: (fs, oracle) => {
        runWithStore(kind, fs, (store) => {
          oracle.runWithRetries(() => receive(store, getOutgoing(), () => {}, 2));
        });
        runWithStore(kind, fs, (store) => install(store, oracle, getOutgoing()));
      },
    },
    createScenario(kind, 'receiving abandoned for another checkpoint', createSetUp(kind, [1]), (store, oracle) => {
      oracle.runWithRetries(() => {
        const olderOutgoing = { ...getOutgoing(), identity: { ...getOutgoing().identity, index: 8 } };
        const switchCheckpoint = (incoming: IncomingCheckpoint): void => {
          incoming.close();
          store.receive(getOutgoing().identity).close();
        };
        receive(store, olderOutgoing, switchCheckpoint, 2);
      });
      install(store, oracle, getOutgoing());
    }),
  ];
}

export const CHECKPOINT_SCENARIOS: readonly Scenario[] = [
  ...createCommonScenarios(MEMORY),
  ...createCommonScenarios(LSM),
  createScenario(LSM, 'compactions', createSetUp(LSM, [1, 2, 3]), (store, oracle) => {
    finishBackgroundWork(store, oracle);
    writeAndCheckpoint(store, oracle, 2);
    finishBackgroundWork(store, oracle);
  }),
  createScenario(LSM, 'history is compacted', createSetUp(LSM, [1, 2, 3]), (store, oracle) => {
    writeAndCheckpoint(store, oracle, 1, true);
    finishBackgroundWork(store, oracle);
    writeAndCheckpoint(store, oracle, 1);
  }),
  createScenario(
    LSM_WITH_SMALL_MANIFEST,
    'manifest is rewritten',
    createSetUp(LSM_WITH_SMALL_MANIFEST, [1, 2]),
    (store, oracle) => {
      writeAndCheckpoint(store, oracle, 2);
      finishBackgroundWork(store, oracle);
      writeAndCheckpoint(store, oracle, 1);
    },
  ),
];
