/** The cache of empty ranges changes no result, makes repeated scans cheap, and stays small. */

import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { Store } from '../../src/kv/store.ts';
import { StaleReadError } from '../../src/kv/work-meter.ts';
import { defined } from '../../src/lib/assert.ts';
import { ALL_KEYS, type KeyRange, contains, createPrefixRange } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import { runToEnd } from '../../src/lib/run-to-end.ts';
import type { CheckpointStore } from '../../src/storage/checkpoint.ts';
import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { DIRECTORY, newDisk, saveCheckpoint, transfer } from '../support/checkpoints.ts';
import { scaleIterations } from '../support/iterations.ts';
import { generateOperation, generateRangeQuery } from '../support/kv-generators.ts';
import { KvModel } from '../support/kv-model.ts';
import { createLogCommand } from '../support/requests.ts';
import { listSeeds } from '../support/seed.ts';
import { LONG } from '../support/tags.ts';

const JOBS = createPrefixRange('job/');

/** Creates the key if it does not exist, and deletes it otherwise. */
function toggle(store: Store, key: string): void {
  const version = store.get(key);
  if (version === undefined) store.put(key, undefined, '', 0n);
  else store.delete(version);
}

function write(store: Store, ...keys: readonly string[]): void {
  for (const key of keys) toggle(store, key);
  store.commit();
}

function leaveTombstones(store: Store, keys: readonly string[]): void {
  write(store, ...keys);
  write(store, ...keys);
}

function listKeys(store: Store, range: KeyRange, revision = store.readRevision): readonly string[] {
  return Array.from(store.scan(range, revision), ({ key }) => key);
}

function measureWork({ meter }: Store, run: () => unknown): number {
  const { work } = meter;
  run();
  return meter.work - work;
}

/** Scans in steps, and compares the result with `expected` at its end. */
function* checkScan(
  store: Store,
  range: KeyRange,
  revision: number,
  expected: readonly string[],
): Generator<undefined> {
  const keys: string[] = [];
  for (const version of store.scanInSteps(range, revision)) {
    if (version === undefined) yield;
    else keys.push(version.key);
  }
  expect(keys).toEqual(expected);
}

/** Mixes writes, paused scans of any revision, compactions and snapshots. The model has the keys of each revision. */
function runAgainstModel(open: () => CheckpointStore, random: Random): void {
  const [files, leaderFiles] = [open(), open()];
  const store = new Store(files.engine, { skippedWorkMin: random.pick([1, 2, 8]) });
  const leader = new Store(leaderFiles.engine);
  const model: (readonly string[])[] = [[], []];
  const scans = new Set<Generator<undefined>>();
  const generateKey = (): string => `${random.int(10, 29)}${random.pick(['', '\0'])}`;
  const generateRange = (): KeyRange => random.pick([ALL_KEYS, { start: generateKey(), end: generateKey() }]);
  const lookUp = (range: KeyRange, revision: number) =>
    defined(model[revision], 'keys').filter((key) => contains(range, key));

  /** Changes a few keys, and reads between the changes. Most keys are deleted soon. */
  const writeTo = (stores: readonly Store[]): void => {
    const keys = new Set(model.at(-1));
    for (const key of new Set([generateKey(), ...[...keys].filter(() => random.chance(0.25))])) {
      if (!keys.delete(key)) keys.add(key);
      model[leader.revision + 1] = [...keys].toSorted();
      for (const each of stores) toggle(each, key);

      const [range, revision] = [generateRange(), random.int(store.revision, store.readRevision)];
      if (random.chance(0.2)) expect(listKeys(store, range, revision)).toEqual(lookUp(range, revision));
    }
    for (const each of stores) each.commit();
  };
  const resume = (scan: Generator<undefined>): void => {
    store.meter.pauseAtWork = store.meter.work + random.int(1, 20);
    if (scan.next().done === true) scans.delete(scan);
    store.meter.pauseAtWork = Infinity;
  };

  for (let index = 1; index <= 400; index++) {
    writeTo([store, leader]);
    const range = generateRange();
    const revision = Math.max(1, store.compactedRevision, store.revision - random.pick([0, 0, 1, 9]));
    const scan = checkScan(store, range, revision, lookUp(range, revision));
    scans.add(scan);
    resume(scan);
    for (const each of scans) if (random.chance(0.3)) resume(each);
    if (random.chance(0.1)) {
      expect(runToEnd(store.keyCounter.count(range, revision))).toBe(lookUp(range, revision).length);
    }

    if (random.chance(0.02)) for (const each of [store, leader]) each.compact(store.revision);
    files.engine.doBackgroundWork();
    if (random.chance(0.05)) {
      saveCheckpoint(files, { index, term: 1 });
    } else if (random.chance(0.02)) {
      writeTo([leader]);
      saveCheckpoint(leaderFiles, { index, term: 1 });
      files.install(transfer(leaderFiles, files, random));
      store.restore(leader.counters);
      for (const each of scans) expect(() => runToEnd(each)).toThrow(StaleReadError);
      scans.clear();
    }
  }
}

describe.each(['memory', 'lsm'])('on the %s engine', (kind) => {
  const open = (): CheckpointStore =>
    new (kind === 'lsm' ? LsmStore : MemoryStore)({ fs: newDisk(), directory: DIRECTORY });

  test('scans agree with a model through pauses, writes, compactions and snapshots', LONG, () => {
    for (const seed of listSeeds(scaleIterations(100))) {
      expect(() => runAgainstModel(open, new Random(seed)), `seed ${seed}`).not.toThrow();
    }
  });

  test('transactions agree with a model, also if they read their own writes or are rejected', LONG, () => {
    for (const seed of listSeeds(scaleIterations(100))) {
      const random = new Random(seed);
      const machine = new StateMachine(open().engine, { skippedWorkMin: 1 });
      const model = new KvModel();
      for (let index = 1; index <= 400; index++) {
        const operation = generateOperation(random, model.revision);
        const result = machine.apply(index, encodeCommand(createLogCommand(operation)));
        expect(result, `seed ${seed}`).toEqual({ kind: 'done', index, result: model.apply(operation) });
        const query = { ...generateRangeQuery(random, model.revision), revision: 0 };
        expect(machine.query(query), `seed ${seed}`).toEqual(model.range(query));
      }
    }
  });

  test.for([
    { order: 'rising', formatName: (i: number) => `job/${10_000 + i}` },
    { order: 'random', formatName: (i: number) => `job/${new Random(i).uint32()}` },
  ])('a job with $order names does not pay for earlier jobs', ({ formatName }) => {
    const store = new Store(open().engine);
    leaveTombstones(
      store,
      Array.from({ length: 1000 }, (_, i) => formatName(i)),
    );
    expect(measureWork(store, () => listKeys(store, JOBS))).toBeGreaterThan(1000);

    for (let i = 1000; i < 1100; i++) {
      write(store, formatName(i), `other/${i}`);
      expect(measureWork(store, () => expect(listKeys(store, JOBS)).toEqual([formatName(i)]))).toBeLessThan(60);
      expect(measureWork(store, () => runToEnd(store.keyCounter.count(JOBS, 0)))).toBeLessThan(60);
      write(store, formatName(i));
    }
  });

  test('a scan learns although other keys are created before it begins and while it pauses', () => {
    const store = new Store(open().engine);
    leaveTombstones(
      store,
      Array.from({ length: 1000 }, (_, i) => `job/${i}`),
    );
    const scan = checkScan(store, JOBS, store.revision, []);
    do {
      write(store, `a${store.revision}`, `z${store.revision}`);
      store.meter.pauseAtWork = store.meter.work + 100;
    } while (scan.next().done !== true);
    expect(measureWork(store, () => listKeys(store, JOBS))).toBeLessThan(10);
  });
});

test.for([10, 4000])('keys of %i bytes neither overfill the cache nor push out a range in use', LONG, (keyBytes) => {
  const store = new Store(new MemoryEngine());
  const others = createPrefixRange('other/');
  for (const { start } of [JOBS, others]) {
    leaveTombstones(
      store,
      Array.from({ length: 100 }, (_, i) => `${start}${i}`),
    );
  }
  listKeys(store, others);
  listKeys(store, JOBS);

  for (let i = 0; i < 3e6 / (128 + keyBytes); i++) {
    write(store, `other/x${100_000 + i}`.padEnd(keyBytes));
    expect(store.emptyRanges.bytes).toBeLessThanOrEqual(1.5 * 2 ** 20);
    expect(measureWork(store, () => listKeys(store, JOBS))).toBeLessThan(10);
  }
});

test('a paused scan does not jump once its revision is compacted', () => {
  const files = new LsmStore({ fs: newDisk(), directory: DIRECTORY });
  const store = new Store(files.engine, { skippedWorkMin: 1 });
  leaveTombstones(store, ['b', 'c']);
  write(store, 'a', 'd');
  saveCheckpoint(files, { index: 1, term: 1 });
  const scan = checkScan(store, ALL_KEYS, store.revision, listKeys(store, ALL_KEYS));
  store.meter.pauseAtWork = 0;
  scan.next();
  store.meter.pauseAtWork = Infinity;

  write(store, 'd');
  store.compact(store.revision);
  saveCheckpoint(files, { index: 2, term: 1 });
  files.engine.compactionScheduler.beginReclaim();
  while (files.engine.doBackgroundWork());
  runToEnd(scan);
});

test('a range that is joined with a newer one is not used for older revisions', () => {
  const store = new Store(new MemoryEngine(), { skippedWorkMin: 1 });
  leaveTombstones(store, ['a', 'b']);
  write(store, 'c');
  const { revision } = store;
  write(store, 'c');

  expect(listKeys(store, { start: 'b', end: 'd' })).toEqual([]);
  expect(listKeys(store, { start: 'a', end: 'c' }, revision)).toEqual([]);
  expect(listKeys(store, ALL_KEYS, revision)).toEqual(['c']);
});

test.for([
  { newKeyCount: 100, learns: true },
  { newKeyCount: 3000, learns: false },
])('a scan checks $newKeyCount newer keys only if that costs about as much as the scan', ({ newKeyCount, learns }) => {
  const store = new Store(new MemoryEngine());
  leaveTombstones(
    store,
    Array.from({ length: 100 }, (_, i) => `job/${i}`),
  );
  const { revision } = store;
  write(store, ...Array.from({ length: newKeyCount }, (_, i) => `other/${i}`));

  listKeys(store, JOBS, revision);
  expect(measureWork(store, () => listKeys(store, JOBS)) < 100).toBe(learns);
});
