/**
 * Injects a disk error or a power cut at every file system call of a checkpoint. Afterwards, either the old or the new
 * checkpoint must be intact.
 */

import { describe, expect, test } from 'vitest';
import { IncompleteFileChangeError, StorageError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { type CrashFileSystem, type Fault, PowerCut } from '../../src/sim/engine/disk.ts';
import type { CheckpointStore } from '../../src/storage/checkpoint.ts';
import {
  type StoreContents,
  DIRECTORY,
  type StoreFactory,
  readContents,
  deliverChunks,
  getSourceIdentity,
  newDisk,
  openSource,
  readChunks,
  saveCheckpoint,
  writeRandomVersions,
} from '../support/checkpoints.ts';
import { crashWorstCase, failNthCall } from '../support/disk-faults.ts';
import { scaleIterations } from '../support/iterations.ts';
import { VersionWriter, collectResults } from '../support/version-model.ts';

const FAULTS: readonly Fault[] = [
  { kind: 'powerCut' },
  { kind: 'error', errno: 'EIO' },
  { kind: 'shortWrite', errno: 'ENOSPC', bytes: 100 },
  { kind: 'dropPages', errno: 'EIO' },
];
const SEEDS_PER_CALL_MAX = 3;

/** An operation into which faults are injected. It replaces the durable checkpoint at index 5 with one at index 9. */
interface Scenario {
  readonly name: string;
  readonly run: (store: CheckpointStore) => void;
}

/** Whether the fault can happen in a call of this kind. */
function canInjectFault(fault: Fault, kind: string): boolean {
  if (fault.kind === 'shortWrite') return kind === 'write';
  return fault.kind === 'dropPages' ? kind === 'sync' : true;
}

export function describeCheckpointCrashes(name: string, createStore: StoreFactory): void {
  const open = (fs: CrashFileSystem): CheckpointStore => createStore(fs, DIRECTORY, new Random('crash'));

  /** Creates a store with a checkpoint at index 5 on disk, and further writes that are only in memory. */
  const prepareStore = (): { fs: CrashFileSystem; store: CheckpointStore; oldContents: StoreContents } => {
    const fs = newDisk();
    const store = open(fs);
    const writer = new VersionWriter([store.engine]);
    writeRandomVersions(writer, new Random('old'), 40);
    saveCheckpoint(store, { index: 5, term: 1 }, ['old']);
    const oldContents = readContents(store);
    writeRandomVersions(writer, new Random('new'), 40);
    return { fs, store, oldContents };
  };

  const sender = open(newDisk());
  const senderWriter = new VersionWriter([sender.engine]);
  writeRandomVersions(senderWriter, new Random('sent'), 60);
  senderWriter.nextRevision();
  senderWriter.put('large', new Uint8Array(80_000).fill(0xc3));
  saveCheckpoint(sender, { index: 9, term: 2 }, ['sent']);

  const source = openSource(sender);
  const identity = getSourceIdentity(sender, source);
  const chunks = readChunks(source);

  const scenarios: readonly Scenario[] = [
    { name: 'a checkpoint', run: (store) => void saveCheckpoint(store, { index: 9, term: 2 }, ['new']) },
    {
      name: 'receiving and installing a snapshot',
      run: (store) => {
        const incoming = store.receive(identity);
        deliverChunks(incoming, chunks, new Random('way'));
        while (incoming.verify().kind === 'inProgress');
        store.install(incoming);
      },
    },
  ];

  describe(`Interrupted checkpoints: ${name}`, () => {
    for (const { name: scenarioName, run } of scenarios) {
      test.each(FAULTS.map((fault) => [fault.kind, fault] as const))(
        `${scenarioName} leaves the old or the new state, whichever file system call fails with %s`,
        (_kind, fault) => {
          let failures = 0;
          for (let n = 1, isPastLastCall = false; !isPastLastCall; n++) {
            for (let seed = 0; seed < scaleIterations(SEEDS_PER_CALL_MAX) && !isPastLastCall; seed++) {
              const { fs, store, oldContents } = prepareStore();
              let callsLeft = n;
              fs.intercept = (call) => {
                if (canInjectFault(fault, call.kind)) callsLeft -= 1;
                return callsLeft === 0 && canInjectFault(fault, call.kind) ? fault : undefined;
              };
              let hasSucceeded = false;
              try {
                run(store);
                hasSucceeded = true;
                isPastLastCall = callsLeft > 0;
              } catch (error) {
                if (!(error instanceof StorageError || error instanceof PowerCut)) throw error;
                failures += 1;
              }
              fs.intercept = undefined;
              checkRecovery(fs, { oldContents, hasSucceeded, seed: `${scenarioName}/${n}/${seed}` });
            }
            if (n > 5000) expect.fail('The operation never completes');
          }
          expect(failures).toBeGreaterThan(0);
        },
      );
    }

    test.each([
      ['is durable', false],
      ['can be followed by another checkpoint', true],
    ])(
      'a checkpoint %s if its installation is retried after ENOSPC, whichever file system call failed',
      (_description, hasNextCheckpoint) => {
        let failures = 0;
        for (let n = 1, isPastLastCall = false; !isPastLastCall; n++) {
          const { fs, store, oldContents } = prepareStore();
          const incoming = store.receive(identity);
          deliverChunks(incoming, chunks, new Random('way'));
          while (incoming.verify().kind === 'inProgress');
          let callsLeft = n;
          fs.intercept = ({ kind }) => {
            callsLeft -= 1;
            return callsLeft > 0 ? undefined : { kind: kind === 'sync' ? 'dropPages' : 'error', errno: 'ENOSPC' };
          };
          const failure = catchStorageError(() => store.install(incoming));
          isPastLastCall = failure === undefined;
          const isFatal = failure instanceof IncompleteFileChangeError || failure?.isResourceExhausted === false;
          if (failure !== undefined && !isFatal) {
            failures += 1;
            expect(() => store.install(incoming)).toThrow(StorageError);
          }
          fs.intercept = undefined;
          if (isFatal) {
            // The installation cannot be retried, because a directory sync has failed or the engine has already
            // switched partly to the new checkpoint.
            checkRecovery(fs, { oldContents, hasSucceeded: false, seed: `final/${n}` });
            continue;
          }
          if (failure !== undefined) store.install(incoming);
          const installed = readContents(store);
          expect(newStates.some((state) => isEqual(state, installed))).toBe(true);
          while (store.engine.doBackgroundWork());
          if (hasNextCheckpoint) {
            saveCheckpoint(store, { index: 20, term: 3 }, ['next']);
            const next = open(fs.crash(new Random(n), 'loseAll'));
            expect(next.newestCheckpoint).toEqual({ meta: { index: 20, term: 3 }, state: ['next'] });
            expect(collectResults(next.engine)).toEqual(installed.readResults);
          } else {
            checkRecovery(fs, { oldContents: installed, hasSucceeded: true, seed: `room/${n}` });
          }
        }
        expect(failures).toBeGreaterThan(0);
      },
    );

    test('a power cut while the store is being opened does not change what the next open finds', () => {
      for (let n = 1, isPastLastCall = false; !isPastLastCall; n++) {
        const { fs, store, oldContents } = prepareStore();
        const random = new Random(`open/${n}`);
        const writer = store.beginCheckpoint({ index: 9, term: 2 }, ['new']);
        for (let i = random.int(0, 3); i > 0; i--) if (writer.advance()) break;
        store.receive({ index: 12, term: 2, totalBytes: 1000, crc32: 1 }).write(0, new Uint8Array(10));
        const crashedFs = fs.crash(random);
        crashedFs.intercept = failNthCall(n, { kind: 'powerCut' });
        try {
          readContents(open(crashedFs));
          isPastLastCall = crashedFs.callCount < n;
        } catch (error) {
          expect(error).toBeInstanceOf(PowerCut);
        }
        crashedFs.intercept = undefined;
        checkRecovery(crashedFs, { oldContents, hasSucceeded: false, seed: `again/${n}` });
      }
    });

    test('random scenarios with power cuts recover their last checkpoint', () => {
      for (let i = 1; i <= scaleIterations(50); i++) runRandomScenario(createStore, `life/${i}`);
    });
  });

  /** The state that each scenario produces without faults. */
  const newStates = scenarios.map(({ run }) => {
    const { store } = prepareStore();
    run(store);
    return readContents(store);
  });

  /**
   * Cuts the power, and checks that the store recovers either the old or the new state. If `hasSucceeded` is set, it
   * must be the new state. Also checks that the recovered state is durable, and that the next checkpoint succeeds.
   */
  function checkRecovery(
    fs: CrashFileSystem,
    options: { readonly oldContents: StoreContents; readonly hasSucceeded: boolean; readonly seed: string },
  ): void {
    const crashedFs = fs.crash(new Random(options.seed));
    const contents = readContents(open(crashedFs));
    const isNew = newStates.some((state) => isEqual(state, contents));
    if (!isNew && (options.hasSucceeded || !isEqual(contents, options.oldContents))) {
      expect.fail(
        `${options.seed}: recovered an unexpected state (index ${String(contents.newest?.meta.index)}, ${contents.readResults.length} read results)`,
      );
    }
    const crashedAgainFs = crashWorstCase(crashedFs);
    const store = open(crashedAgainFs);
    if (!isEqual(readContents(store), contents)) expect.fail(`${options.seed}: the recovered state was not durable`);
    saveCheckpoint(store, { index: 20, term: 3 }, ['next']);
    const next = open(crashWorstCase(crashedAgainFs));
    expect(next.newestCheckpoint).toEqual({ meta: { index: 20, term: 3 }, state: ['next'] });
    if (next.engine.stats.kind === 'memory') expect(collectResults(next.engine)).toEqual(contents.readResults);
  }
}

/** Returns the StorageError that `run` throws, or undefined if it succeeds. */
function catchStorageError(run: () => unknown): StorageError | undefined {
  try {
    run();
    return undefined;
  } catch (error) {
    if (!(error instanceof StorageError)) throw error;
    return error;
  }
}

function isEqual(a: StoreContents, b: StoreContents): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

/** The state that a restart must recover. */
interface DurableState {
  readonly contents: StoreContents;
  readonly compactedRevision: number;
  readonly revision: number;
}

/**
 * Performs random operations on a store: writes, saved and aborted checkpoints, compactions, snapshot transfers and
 * power cuts.
 */
function runRandomScenario(createStore: StoreFactory, name: string): void {
  const random = new Random(name);
  const open = (disk: CrashFileSystem): CheckpointStore => createStore(disk, DIRECTORY, random.fork('open'));
  let fs = newDisk();
  let store = open(fs);
  let writer = new VersionWriter([store.engine]);
  let compactedRevision = 0;
  let index = 0;
  let durableState: DurableState = { contents: readContents(store), compactedRevision, revision: 0 };
  let pendingCheckpoint:
    | { readonly writer: ReturnType<CheckpointStore['beginCheckpoint']>; readonly nextState: DurableState }
    | undefined;

  const beginCheckpoint = (): void => {
    index += 1;
    const newest = { meta: { index, term: 1, compactedRevision }, state: [`at ${writer.revision}`] };
    const nextState = {
      contents: { newest, readResults: collectResults(store.engine, compactedRevision) },
      compactedRevision,
      revision: writer.revision,
    };
    pendingCheckpoint = { writer: store.beginCheckpoint(newest.meta, newest.state), nextState };
  };
  const advanceCheckpoint = (stepCount: number): void => {
    for (let i = 0; i < stepCount && pendingCheckpoint !== undefined; i++) {
      if (!pendingCheckpoint.writer.advance()) continue;
      durableState = pendingCheckpoint.nextState;
      pendingCheckpoint = undefined;
    }
  };
  const checkContents = (event: string): void => {
    const contents = readContents(store, durableState.compactedRevision);
    if (!isEqual(contents, durableState.contents)) expect(contents, `${name}: ${event}`).toEqual(durableState.contents);
  };
  const restart = (): void => {
    fs = fs.crash(random);
    store = open(fs);
    // The checkpoint may be complete on disk even if the power was cut before its last step.
    if (pendingCheckpoint !== undefined && store.newestCheckpoint?.meta.index === index) {
      durableState = pendingCheckpoint.nextState;
    }
    pendingCheckpoint = undefined;
    checkContents('restart');
    compactedRevision = durableState.compactedRevision;
    store.engine.compact(compactedRevision);
    writer = new VersionWriter([store.engine], durableState.revision);
  };
  const transferSnapshotToNewStore = (): void => {
    advanceCheckpoint(Infinity);
    if (store.newestCheckpoint === undefined) return;
    const disk = newDisk();
    const target = open(disk);
    writeRandomVersions(new VersionWriter([target.engine]), random, random.int(0, 20));
    const source = openSource(store);
    const incoming = target.receive(getSourceIdentity(store, source));
    deliverChunks(incoming, readChunks(source), random);
    source.close();
    while (incoming.verify().kind === 'inProgress');
    target.install(incoming);
    [fs, store] = [disk, target];
    checkContents('snapshot transfer');
    compactedRevision = durableState.compactedRevision;
    store.engine.compact(compactedRevision);
    writer = new VersionWriter([store.engine], durableState.revision);
  };

  for (let step = 0; step < 80; step++) {
    const choice = random.int(0, 9);
    if (choice <= 2) {
      writeRandomVersions(writer, random, random.int(1, 60));
    } else if (choice <= 4) {
      if (pendingCheckpoint === undefined) beginCheckpoint();
      else advanceCheckpoint(random.int(1, 4));
    } else if (choice === 5) {
      compactedRevision = Math.max(compactedRevision, writer.revision - random.int(0, 100));
      store.engine.compact(compactedRevision);
    } else if (choice === 6) {
      for (let i = random.int(1, 5); i > 0; i--) store.engine.doBackgroundWork();
    } else if (choice === 7 && pendingCheckpoint !== undefined && random.chance(0.3)) {
      // A put may have had to wait for the checkpoint. In that case, the put has already completed the checkpoint.
      if (store.newestCheckpoint?.meta.index === index) durableState = pendingCheckpoint.nextState;
      pendingCheckpoint.writer.abort();
      pendingCheckpoint = undefined;
    } else if (choice === 8 && random.chance(0.5)) {
      restart();
    } else if (choice === 9 && random.chance(0.4)) {
      transferSnapshotToNewStore();
    }
  }
  restart();
}
