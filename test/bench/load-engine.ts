/**
 * Loads many keys into a storage engine, and then reopens the engine. The engine is driven as a node would drive it, but without
 * a log or threads.
 */
import { mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { CheckpointStore, CheckpointWriter } from '../../src/storage/checkpoint.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import { DEFAULT_LSM_OPTIONS } from '../../src/storage/lsm/table-format.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import type { EngineKind, EngineStats } from '../../src/storage/version-engine.ts';
import { KeyValueGenerator } from './load-keys.ts';
import { type MemoryReport, ResidentMemorySampler } from './resident-memory.ts';

export interface EngineLoadOptions {
  readonly engine: EngineKind;
  readonly keys: number;
  readonly valueBytes: number;
  readonly directory: string;
}

export interface EngineLoadResult extends MemoryReport {
  readonly putsPerSecond: number;
  readonly putsPerCpuSecond: number;
  /** The total size of all files at the end. */
  readonly diskMiB: number;
  /** The time from opening the engine until the first key has been read. */
  readonly openMs: number;
  /** The limit for the resident memory of the process. */
  readonly memoryLimitMiB: number;
  readonly stats: EngineStats;
}

const BATCH_KEYS = 1000;
/**
 * A checkpoint is written incrementally. One step writes fewer versions than one batch of puts adds, so the checkpoint needs this
 * many steps per batch to keep up.
 */
const CHECKPOINT_STEPS_PER_BATCH = 4;

/** The memory for Node.js itself, its compiled code, and garbage that has not been collected yet. */
const PROCESS_MIB = 160;
/** The memory for the index and the filter of an open table of 8 MiB. */
const OPEN_TABLE_MIB = 0.5;
/** The memory engine needs this much for each key, in addition to the bytes of the key and its value. */
const MEMORY_OVERHEAD_BYTES = 400;

/** Returns the memory limit for a process with one engine that holds this much data. */
export function computeMemoryLimitMiB(engine: EngineKind, dataBytes: number, keys: number): number {
  const dataMiB = dataBytes / 2 ** 20;
  if (engine === 'memory') {
    // The live data is counted twice, because the garbage collector lets the heap grow before it collects.
    return Math.round(PROCESS_MIB + 2 * (dataMiB + (keys * MEMORY_OVERHEAD_BYTES) / 2 ** 20));
  }
  const { memtableBytesMax, cacheBytesMax, openTablesMax, tableBytesMax } = DEFAULT_LSM_OPTIONS;
  const tables = Math.min(openTablesMax, Math.ceil((2 * dataBytes) / tableBytesMax));
  // The active memtable can grow to twice its nominal size while the previous one is being flushed, which makes three times that
  // size in total.
  const memtablesMiB = (3 * memtableBytesMax) / 2 ** 20;
  return Math.round(PROCESS_MIB + memtablesMiB + cacheBytesMax / 2 ** 20 + tables * OPEN_TABLE_MIB);
}

/** Puts all keys, makes them durable, and reopens the engine. `log` is called with a progress line every ten seconds. */
export function loadEngine(options: EngineLoadOptions, log: (line: string) => void): EngineLoadResult {
  const { engine, directory, valueBytes } = options;
  const keys = new KeyValueGenerator(options.keys, valueBytes);
  mkdirSync(directory, { recursive: true });
  const store = openStore(engine, directory);
  const sampler = new ResidentMemorySampler(log);
  const cpuAtStart = process.cpuUsage();
  const startedMs = performance.now();
  const checkpointer = new Checkpointer(store);
  for (let from = 0; from < keys.count; from += BATCH_KEYS) {
    const to = Math.min(keys.count, from + BATCH_KEYS);
    for (let i = from; i < to; i++) putOne(store, keys, i);
    checkpointer.advance(to);
    store.engine.doBackgroundWork();
    sampler.sample(() => `${to} keys, ${Math.round((to / (performance.now() - startedMs)) * 1000)}/s`);
  }
  checkpointer.finish(keys.count);
  const seconds = (performance.now() - startedMs) / 1000;
  const { user, system } = process.cpuUsage(cpuAtStart);
  while (store.engine.doBackgroundWork()) sampler.sample(() => 'finishing compactions');
  const { stats } = store.engine;
  store.close();
  const openMs = measureOpenMs(engine, directory, keys);
  sampler.sample(() => 'reopened');
  return {
    putsPerSecond: Math.round(keys.count / seconds),
    putsPerCpuSecond: Math.round((keys.count / (user + system)) * 1e6),
    ...sampler.report,
    memoryLimitMiB: computeMemoryLimitMiB(engine, keys.count * keys.entryBytes, keys.count),
    diskMiB: Math.round(measureDirectoryBytes(directory) / 2 ** 20),
    openMs,
    stats,
  };
}

/** Writes a checkpoint incrementally whenever one is due. */
class Checkpointer {
  readonly #store: CheckpointStore;
  #writer: CheckpointWriter | undefined;

  constructor(store: CheckpointStore) {
    this.#store = store;
  }

  /** Continues the checkpoint in progress, or begins one at `index` if it is due. */
  advance(index: number): void {
    const store = this.#store;
    if (store.isCheckpointDue) this.#writer ??= store.beginCheckpoint({ index, term: 1 }, []);
    for (let i = 0; i < CHECKPOINT_STEPS_PER_BATCH && this.#writer !== undefined; i++) {
      if (this.#writer.advance()) this.#writer = undefined;
    }
    // Like a real node, stall writes until compactions have brought the engine's backlog below its limit.
    while (this.#writer === undefined && store.engine.pressurePercent >= 100 && store.engine.doBackgroundWork());
  }

  /** Makes everything durable, up to `index`. */
  finish(index: number): void {
    while (this.#writer?.advance() === false);
    this.#writer = undefined;
    if (this.#store.newestCheckpoint?.meta.index === index) return;
    const writer = this.#store.beginCheckpoint({ index, term: 1 }, []);
    while (!writer.advance());
  }
}

function openStore(engine: EngineKind, directory: string): CheckpointStore {
  const fs = new NodeFileSystem();
  return engine === 'lsm'
    ? new LsmStore({ fs, directory: join(directory, 'lsm') })
    : new MemoryStore({ fs, directory });
}

function putOne(store: CheckpointStore, keys: KeyValueGenerator, i: number): void {
  const revision = i + 1;
  const key = keys.key(i).toString('latin1');
  const value = keys.value(i).toString('latin1');
  store.engine.put({ key, revision, subRevision: 0, createRevision: revision, version: 1, lease: 0n, value });
}

/** Measures the time to open the engine and read a key. Throws if the key has the wrong value. */
function measureOpenMs(engine: EngineKind, directory: string, keys: KeyValueGenerator): number {
  const startedMs = performance.now();
  const store = openStore(engine, directory);
  const lastIndex = keys.count - 1;
  const version = store.engine.get(keys.key(lastIndex).toString('latin1'), keys.count);
  const openMs = Math.round(performance.now() - startedMs);
  const isCorrect = version?.value === keys.value(lastIndex).toString('latin1');
  store.close();
  if (!isCorrect) throw new Error('The last key does not have the value that was put');
  return openMs;
}

/** Returns the total size of all files below a directory. */
export function measureDirectoryBytes(directory: string): number {
  let bytes = 0;
  for (const entry of readdirSync(directory, { withFileTypes: true, recursive: true })) {
    if (!entry.isFile()) continue;
    // A file may disappear during the listing, because the store removes files that it no longer needs.
    bytes += statSync(join(entry.parentPath, entry.name), { throwIfNoEntry: false })?.size ?? 0;
  }
  return bytes;
}
