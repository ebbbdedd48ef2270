/**
 * Tests that the LSM tree recovers a valid state after a power cut, a disk error or a full disk at any file system
 * call.
 */

import { createHash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { type CrashFileSystem, type Errno, type CallInterceptor, PowerCut } from '../../../src/sim/engine/disk.ts';
import type { LsmStore } from '../../../src/storage/lsm/lsm-store.ts';
import type { LsmOptions } from '../../../src/storage/lsm/table-format.ts';
import {
  type StoreContents,
  readContents,
  deliverChunks,
  getSourceIdentity,
  openSource,
  readChunks,
  saveCheckpoint,
  verifyIncoming,
} from '../../support/checkpoints.ts';
import { failNthCall } from '../../support/disk-faults.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { listSeeds } from '../../support/seed.ts';
import { FullHistoryEngine, VersionWriter, collectResults, finishBackgroundWork } from '../../support/version-model.ts';
import {
  DIRECTORY,
  ManualCompactor,
  TINY_OPTIONS,
  expectFilesMatchManifest,
  captureFiles,
  newDisk,
  openStore,
  randomOptions,
  writeRandomVersions,
} from './lsm-support.ts';

const OPTIONS: LsmOptions = {
  ...TINY_OPTIONS,
  tableBytesMax: 900,
  blockBytes: 512,
  cacheBytesMax: 2 ** 20,
  openTablesMax: 50,
};
const REVISIONS_PER_ROUND = 40;
/**
 * The tests inject errors into only about one in this many file system calls, because errors at neighbouring calls have
 * similar effects.
 */
const FAULT_STRIDE = 8;

function writeRound(engines: ConstructorParameters<typeof VersionWriter>[0], round: number): void {
  const writer = new VersionWriter(engines, round * REVISIONS_PER_ROUND);
  writeRandomVersions(writer, new Random(`round ${round}`), { count: REVISIONS_PER_ROUND, keys: 25 });
}

/**
 * The files of a store whose newest checkpoint is at index 2. Some tables are compacted, and one more table in level 0
 * triggers the next compaction.
 */
const BASE_FILES: ReadonlyMap<string, string> = (() => {
  const fs = newDisk();
  const store = openStore(fs, OPTIONS);
  for (let round = 0; round < 3; round++) {
    writeRound([store.engine], round);
    saveCheckpoint(store, { index: round, term: 1 }, [`state ${round}`]);
    if (round === 1) finishBackgroundWork(store.engine);
  }
  store.close();
  return captureFiles(fs);
})();

/** Creates a disk with the files of {@link BASE_FILES}. */
function createBaseDisk(): CrashFileSystem {
  const fs = newDisk();
  fs.makeDirectory(DIRECTORY);
  fs.syncDirectory('data');
  for (const [name, text] of BASE_FILES) fs.overwriteFile(`${DIRECTORY}/${name}`, Buffer.from(text, 'latin1'));
  return fs;
}

/** Copies the files as a process would find them after a restart without a power cut. */
function copyDisk(fs: CrashFileSystem): CrashFileSystem {
  const copy = newDisk();
  copy.makeDirectory(DIRECTORY);
  copy.syncDirectory('data');
  for (const [name, text] of captureFiles(fs)) copy.overwriteFile(`${DIRECTORY}/${name}`, Buffer.from(text, 'latin1'));
  return copy;
}

/** The store that sends its checkpoint, at index 9, to the store under test. */
const SENDER: LsmStore = (() => {
  const store = openStore(newDisk(), OPTIONS);
  for (let round = 0; round < 3; round++) {
    writeRound([store.engine], 10 + round);
    saveCheckpoint(store, { index: 7 + round, term: 2 }, [`sent ${round}`]);
    finishBackgroundWork(store.engine);
  }
  return store;
})();

interface Scenario {
  readonly name: string;
  readonly run: (store: LsmStore) => void;
}

const SCENARIOS: readonly Scenario[] = [
  {
    name: 'flush and compaction',
    run: (store) => {
      writeRound([store.engine], 3);
      saveCheckpoint(store, { index: 3, term: 1 }, ['state 3']);
      finishBackgroundWork(store.engine);
    },
  },
  {
    name: 'receiving and installing a checkpoint',
    run: (store) => {
      const source = openSource(SENDER);
      const incoming = store.receive(getSourceIdentity(SENDER, source));
      for (const [offset, bytes] of readChunks(source)) incoming.write(offset, bytes);
      source.close();
      expect(verifyIncoming(incoming)).toBe('valid');
      store.install(incoming);
      finishBackgroundWork(store.engine);
    },
  },
];

const RECOVERY_CACHE: Map<string, StoreContents> = new Map();

/**
 * Returns the contents of the store after a restart. The result is cached under a hash of the files, because faults at
 * neighbouring calls usually leave the same files.
 */
function recoverCached(fs: CrashFileSystem): StoreContents {
  const filesHash = createHash('sha256')
    .update(JSON.stringify([...captureFiles(fs)]))
    .digest('hex');
  const contents = RECOVERY_CACHE.get(filesHash) ?? recover(fs);
  RECOVERY_CACHE.set(filesHash, contents);
  return contents;
}

/**
 * Opens the store and returns its contents. Checks that no file is missing or left over, and that reopening the store
 * changes nothing.
 */
function recover(fs: CrashFileSystem): StoreContents {
  const store = openStore(fs, OPTIONS);
  const contents = readContents(store);
  store.close();
  expectFilesMatchManifest(fs);
  const filesAfterRecovery = captureFiles(fs);
  const reopenedStore = openStore(fs, OPTIONS);
  expect(JSON.stringify(readContents(reopenedStore))).toBe(JSON.stringify(contents));
  reopenedStore.close();
  expect(captureFiles(fs)).toEqual(filesAfterRecovery);
  expect(fs.openFileCount).toBe(0);
  return contents;
}

function isSame(a: StoreContents, b: StoreContents): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

describe.each(SCENARIOS)('$name', ({ run }) => {
  const oldContents = recoverCached(createBaseDisk());
  const faultFreeRun = (() => {
    const fs = createBaseDisk();
    const store = openStore(fs, OPTIONS);
    run(store);
    const contents = readContents(store);
    store.close();
    return { contents, calls: fs.callCount };
  })();

  /** The contents at the start of a flush, when the new versions are in the memtable but not yet durable. */
  const unflushedContents = (() => {
    const store = openStore(createBaseDisk(), OPTIONS);
    writeRound([store.engine], 3);
    return readContents(store);
  })();

  test('a power cut at any call leaves the old state or the new one, with no missing or leftover files', () => {
    const outcomeCounts = { old: 0, new: 0 };
    for (let n = 1; n <= faultFreeRun.calls; n++) {
      const fs = createBaseDisk();
      fs.intercept = failNthCall(n, { kind: 'powerCut' });
      let isDone = false;
      try {
        run(openStore(fs, OPTIONS));
        isDone = true;
      } catch (error) {
        if (!(error instanceof PowerCut)) throw error;
      }
      const mode = n % 3 === 0 ? 'loseAll' : n % 3 === 1 ? 'keepAll' : 'random';
      const contents = recoverCached(fs.crash(new Random(n), mode));
      const isNew = isSame(contents, faultFreeRun.contents);
      if (!isNew && (isDone || !isSame(contents, oldContents))) {
        expect.fail(`call ${n}: ${JSON.stringify(contents.newest)}`);
      }
      outcomeCounts[isNew ? 'new' : 'old'] += 1;
    }
    expect(Math.min(outcomeCounts.old, outcomeCounts.new)).toBeGreaterThan(5);
  });

  const faults: readonly (readonly [string, (n: number) => CallInterceptor])[] = (
    ['EIO', 'ENOSPC', 'EMFILE'] as const
  ).flatMap((errno: Errno) => [
    [`${errno} once`, (n: number) => failNthCall(n, { kind: 'error', errno })] as const,
    [
      `${errno} on every call from the nth`,
      (n: number) => (call: { readonly number: number }) => (call.number >= n ? { kind: 'error', errno } : undefined),
    ] as const,
  ]);

  test.each(faults)('%s: reads stay correct, both immediately and after a restart', (name, createIntercept) => {
    let failures = 0;
    const random = new Random(name);
    for (let n = random.int(1, FAULT_STRIDE); n <= faultFreeRun.calls; n += random.int(1, 2 * FAULT_STRIDE)) {
      const fs = createBaseDisk();
      fs.intercept = createIntercept(n);
      let store: LsmStore | undefined;
      let isDone = false;
      try {
        store = openStore(fs, OPTIONS);
        run(store);
        isDone = true;
      } catch (error) {
        if (!(error instanceof StorageError)) throw error;
        failures += 1;
      }
      fs.intercept = undefined;
      if (store !== undefined) {
        // Reads must show the old state, the state with the new puts, or the final state, however far the operation
        // got.
        const results = collectResults(store.engine).join();
        const isLegalState = [oldContents, unflushedContents, faultFreeRun.contents].some(
          (state) => state.readResults.join() === results,
        );
        if (!isLegalState || (isDone && results !== faultFreeRun.contents.readResults.join())) {
          expect.fail(`call ${n}: wrong read results`);
        }
      }
      if (random.chance(0.5)) {
        store?.close();
        expect(fs.openFileCount, `call ${n}`).toBe(0);
      }
      const contents = recoverCached(
        random.chance(0.3) ? copyDisk(fs) : fs.crash(random, random.chance(0.5) ? 'loseAll' : 'random'),
      );
      const isNew = isSame(contents, faultFreeRun.contents);
      if (!isNew && !isSame(contents, oldContents)) expect.fail(`call ${n}: ${JSON.stringify(contents.newest)}`);
    }
    expect(failures).toBeGreaterThan(2);
  });
});

/**
 * Runs random flushes, compactions, restarts, power cuts and checkpoint installations on an LSM tree, and compares it
 * with a model.
 */
function runRandomOperations(seed: string): {
  readonly restarts: number;
  readonly installs: number;
  readonly checks: number;
} {
  const random = new Random(seed);
  const options = randomOptions(random);
  const useBackgroundCompactor = random.chance(0.3);
  let fs = newDisk();
  let compactor = new ManualCompactor(fs);
  let store = openStore(fs, options, useBackgroundCompactor ? compactor : undefined);
  let model = new FullHistoryEngine();
  let writer = new VersionWriter([store.engine, model]);
  let durable = { versions: 0, index: 0, revision: 0 };
  const counters = { restarts: 0, installs: 0, checks: 0 };

  const compareWithModel = (): void => {
    const actualResults = collectResults(store.engine).join('\n');
    if (actualResults !== collectResults(model).join('\n')) {
      expect(actualResults, seed).toBe(collectResults(model).join('\n'));
    }
    counters.checks += 1;
  };
  const reopen = (disk: CrashFileSystem): void => {
    fs = disk;
    compactor = new ManualCompactor(fs);
    store = openStore(fs, options, useBackgroundCompactor ? compactor : undefined);
    const durableVersions = model.versions.slice(0, durable.versions);
    model = new FullHistoryEngine();
    model.versions.push(...durableVersions);
    expect(store.newestCheckpoint?.meta.index ?? 0, seed).toBe(durable.index);
    // The writer tracks which keys exist, so it is recreated for the restored model.
    writer = new VersionWriter([store.engine, model], durable.revision);
    counters.restarts += 1;
    compareWithModel();
  };

  for (let step = 0; step < 60; step++) {
    const choice = random.int(0, 9);
    if (choice <= 3) {
      writeRandomVersions(writer, random, { count: random.int(1, 50), keys: random.int(1, 200) });
    } else if (choice <= 5) {
      const versions = model.versions.length;
      saveCheckpoint(store, { index: durable.index + 1, term: 1 }, [seed]);
      durable = { versions, index: durable.index + 1, revision: writer.revision };
    } else if (choice === 6) {
      for (let i = random.int(1, 40); i > 0; i--) store.engine.doBackgroundWork();
    } else if (choice === 7) {
      compactor.runPendingJobs();
    } else if (choice === 8 && random.chance(0.5)) {
      if (random.chance(0.5)) {
        store.close();
        expectFilesMatchManifest(fs);
        reopen(fs);
      } else {
        reopen(fs.crash(random, random.chance(0.2) ? 'loseAll' : 'random'));
      }
    } else if (choice === 9 && durable.index > 0 && random.chance(0.3)) {
      const disk = newDisk();
      const receiver = openStore(disk, randomOptions(random));
      const source = openSource(store);
      const incoming = receiver.receive(getSourceIdentity(store, source));
      deliverChunks(incoming, readChunks(source), random);
      source.close();
      expect(verifyIncoming(incoming)).toBe('valid');
      receiver.install(incoming);
      receiver.close();
      counters.installs += 1;
      reopen(disk.crash(random));
    }
    if (random.chance(0.2)) compareWithModel();
  }
  compareWithModel();
  return counters;
}

test('a tree returns the same read results as the model throughout random operations', () => {
  const total = { restarts: 0, installs: 0, checks: 0 };
  const runCount = scaleIterations(80);
  for (const seed of listSeeds(runCount)) {
    try {
      const { restarts, installs, checks } = runRandomOperations(`life/${seed}`);
      total.restarts += restarts;
      total.installs += installs;
      total.checks += checks;
    } catch (error) {
      throw new Error(`The run with seed ${seed} failed`, { cause: error });
    }
  }
  expect(total.restarts).toBeGreaterThan(runCount);
  expect(total.installs).toBeGreaterThan(runCount / 8);
});
