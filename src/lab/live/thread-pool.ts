/** Starts and ends the threads of the student's nodes, and watches their time and memory. */

import { existsSync, mkdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { Worker } from 'node:worker_threads';
import { resolvePackageFile } from '../../cluster/package-files.ts';
import { type Build, compile } from '../adapters/compile.ts';
import { needsAdapter } from '../languages.ts';
import { type Location, OUT_OF_MEMORY_ERROR } from '../load/code-error.ts';
import type { CodeError, NodeEvent } from '../protocol.ts';
import { ADAPTER_LIMITS, OWN_LIMITS, explainExit, HEAP_MIB_MAX, START_SECONDS_MAX } from '../run-lab.ts';
import type { Threads } from './monitor.ts';
import type { StepReport } from './node-runner.ts';
import type { MonitorConfig } from './protocol.ts';
import { CELL, type LoadReport, type ThreadConfig, type ThreadOutput } from './thread.ts';

const BUSY_MS_PER_ENTRY = 3;
/** The limit on all memory of the process. It stops a single step that fills one buffer after another. */
const MEMORY_BYTES_MAX = 1536 * 2 ** 20;

interface Thread {
  readonly worker: Worker;
  readonly cells: Int32Array;
  /** The step that the watchdog has last seen, for how long it has been running, and in which loop it was last seen. */
  busyStep: number;
  busyMs: number;
  slowLoop: Location | undefined;
}

export class ThreadPool implements Threads {
  readonly #config: MonitorConfig;
  readonly #onFailure: (error: CodeError) => void;
  readonly #threads = new Map<number, Thread>();
  /** A node that restarts must not draw its old timeouts again, so its seed includes the number of its starts. */
  readonly #startCounts = new Map<number, number>();
  readonly #workingDirectory = process.cwd();
  #snapshot: LoadReport['snapshot'] | undefined;
  #build: Build | undefined;
  #entryCount = 0;

  constructor(config: MonitorConfig, onFailure: (error: CodeError) => void) {
    this.#config = config;
    this.#onFailure = onFailure;
  }

  /** The student's files, as they were loaded. */
  get textByPath(): ReadonlyMap<string, string> {
    return new Map(this.#build?.files ?? this.#snapshot?.textByPath);
  }

  /** Compiles the code, and loads it in a thread that then ends. It does not call `onLoad` after a failure. */
  async load(onLoad: (report: LoadReport) => void): Promise<void> {
    const { path, directory } = this.#config;
    if (needsAdapter(path)) {
      const compilation = await compile(path, directory);
      if ('error' in compilation) return this.#onFailure(compilation.error);
      this.#build = compilation.build;
    }
    this.#spawn(1, (report) => {
      if (!('snapshot' in report)) return;
      this.#snapshot = report.snapshot;
      onLoad(report);
    });
  }

  start(id: number, onStep: (report: StepReport) => void): number {
    return this.#spawn(id, (report) => {
      if (!('snapshot' in report)) onStep(report);
    });
  }

  post(id: number, event: NodeEvent): void {
    this.#threads.get(id)?.worker.postMessage(event);
  }

  async stop(id: number): Promise<void> {
    await this.#threads.get(id)?.worker.terminate();
    this.#threads.delete(id);
  }

  setEntryCount(count: number): void {
    this.#entryCount = count;
    for (const { cells } of this.#threads.values()) Atomics.store(cells, CELL.entryCount, count);
  }

  /**
   * The watchdog adds up the intervals of its caller instead of reading a clock, so that time during which the machine
   * was suspended does not count.
   */
  watch(intervalMs: number): void {
    // A correct step may take longer when the log is long.
    const { silenceSeconds, silenceError } = this.#build === undefined ? OWN_LIMITS : ADAPTER_LIMITS;
    const busyMsMax = 1000 * silenceSeconds + BUSY_MS_PER_ENTRY * this.#entryCount;
    const threads = [...this.#threads.values()];
    for (const thread of threads) {
      const busyStep = Atomics.load(thread.cells, CELL.busyStep);
      thread.busyMs = busyStep !== 0 && busyStep === thread.busyStep ? thread.busyMs + intervalMs : 0;
      thread.busyStep = busyStep;
      // The first step of a thread also loads the code.
      const loadMsMax = busyStep === 1 ? 1000 * START_SECONDS_MAX : 0;
      if (thread.busyMs > busyMsMax + loadMsMax) this.#failWhileStuck(thread, silenceError);
    }
    const slowThread = threads.find(({ slowLoop }) => slowLoop !== undefined);
    if (process.memoryUsage.rss() > MEMORY_BYTES_MAX) this.#failWhileStuck(slowThread, OUT_OF_MEMORY_ERROR);
  }

  #spawn(id: number, onReport: (report: LoadReport | StepReport) => void): number {
    // No thread can start in a deleted folder. If the student has replaced it, only its name leads to the new one.
    process.chdir(existsSync(this.#workingDirectory) ? this.#workingDirectory : tmpdir());
    const directory = join(this.#config.directory, `n${id}`);
    mkdirSync(directory, { recursive: true });

    const cells = new Int32Array(new SharedArrayBuffer(Object.keys(CELL).length * Int32Array.BYTES_PER_ELEMENT));
    cells[CELL.entryCount] = this.#entryCount;
    const stateFile = join(directory, 'state.jsonl');
    const isFirst = this.#snapshot === undefined;
    const snapshot = this.#snapshot ?? { textByPath: new Map(), resolvedPaths: new Map() };
    const peers = this.#config.nodeIds.filter((peer) => peer !== id);
    this.#startCounts.set(id, (this.#startCounts.get(id) ?? 0) + 1);
    const seed = `${this.#config.seed} ${id} ${this.#startCounts.get(id)}`;
    const shared = { path: this.#config.path, isFirst, snapshot, build: this.#build };
    const worker = new Worker(resolvePackageFile('#workers/lab-node'), {
      workerData: { ...shared, id, peers, seed, stateFile, cells } satisfies ThreadConfig,
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MIB_MAX, maxYoungGenerationSizeMb: 16 },
    });
    const thread: Thread = { worker, cells, busyStep: 0, busyMs: 0, slowLoop: undefined };
    this.#threads.set(id, thread);

    worker.on('error', (error) => this.#failWhileStuck(thread, explainExit(inspect(error))));
    worker.on('message', (output: ThreadOutput) => {
      if ('failure' in output) return this.#onFailure(output.failure);
      thread.slowLoop = 'slowLoop' in output ? output.slowLoop : undefined;
      if (!('slowLoop' in output)) onReport(output);
    });
    return worker.threadId;
  }

  /** Only a step that never ended is blamed on its loop. Any other loop may only have been slowed by a busy machine. */
  #failWhileStuck(thread: Thread | undefined, error: CodeError): void {
    const location = error.kind === 'limit' ? thread?.slowLoop : undefined;
    this.#onFailure({ ...(location && { location }), ...error });
  }
}
