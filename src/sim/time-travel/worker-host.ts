/**
 * Runs nodes in virtual time on real threads. The scheduler needs the result of a call before time can advance, and waiting for a thread
 * takes ten times as long as the call. So each call runs twice: at once on this thread, and later, in batches, on the node's own thread,
 * where the results must be equal.
 */
import { setTimeout } from 'node:timers';
import { OxideError } from '../../lib/errors.ts';
import type { HostCall, HostResult, NodeHost } from '../engine/host.ts';
import { InProcessHost } from '../engine/in-process-host.ts';
import type { SimNode } from '../engine/sim-node.ts';
import { packageFile } from '../../cluster/package-files.ts';
import type { HostOptions } from './platform.ts';
import { ReplayThread } from './replay-thread.ts';

const TIMEOUT_MS = 30_000;
/** Delays the first thread, so that the first views get the processor. */
const FIRST_START_MS = 1000;

export interface WorkerOptions extends HostOptions {
  /** The program of the threads, for tests. */
  readonly entry?: URL;
  /** A thread without progress for longer has failed. */
  readonly timeoutMs?: number;
}

/** Starts a new thread each time a node starts. */
export class WorkerHost implements NodeHost {
  readonly #here: InProcessHost;
  readonly #options: WorkerOptions;
  readonly #threads: Map<number, ReplayThread> = new Map();
  /** Threads of nodes that are down, until they have caught up. */
  readonly #ending: Set<ReplayThread> = new Set();
  /** Threads start one after the other, to leave processor time for keys and the screen. */
  #starts: Promise<void> = this.#calm();
  #failure: OxideError | undefined;

  constructor(options: WorkerOptions) {
    this.#options = options;
    this.#here = new InProcessHost(options);
  }

  /** @throws OxideError `unavailable` when a thread has failed, or its results differ */
  call(node: number, call: HostCall): HostResult {
    if (this.#failure !== undefined) throw this.#failure;
    if (call.kind === 'start') this.#begin(node);
    const result = this.#here.call(node, call);
    const thread = this.#threads.get(node);
    if (thread === undefined || call.kind === 'status') return result;
    // The cause may exist on this thread only, so the results are not compared.
    if (result.kind === 'down') this.#end(node, thread);
    else thread.repeat(call, result);
    return result;
  }

  /** The node on this thread, to read its state between calls. */
  node(id: number): SimNode {
    return this.#here.node(id);
  }

  get isAhead(): boolean {
    return [...this.#threads.values()].some((thread) => thread.isBehind);
  }

  /** Resolves when all threads have caught up. @throws as {@link call} does */
  async catchUp(): Promise<void> {
    await Promise.all([...this.#ending, ...this.#threads.values()].map((thread) => thread.catchUp()));
    if (this.#failure !== undefined) throw this.#failure;
  }

  async close(): Promise<void> {
    this.#failure ??= new OxideError('closed', 'Cannot call a node: the host is closed');
    await Promise.all([...this.#ending, ...this.#threads.values()].map((thread) => thread.terminate()));
  }

  async #calm(): Promise<void> {
    do await new Promise((resolve) => void setTimeout(resolve, FIRST_START_MS).unref());
    while (this.#options.isHurried?.() === true && !this.isAhead);
  }

  #begin(node: number): void {
    const { seed, entry, timeoutMs } = this.#options;
    const thread = new ReplayThread({
      node,
      seed: `${seed}/disk/${node}`,
      disk: this.#here.node(node).disk.pack(),
      entry: entry ?? packageFile('#workers/sim-node'),
      timeoutMs: timeoutMs ?? TIMEOUT_MS,
      onFailure: (why) => {
        this.#failure ??= new OxideError('unavailable', why);
      },
    });
    this.#threads.set(node, thread);
    this.#starts = this.#starts.then(() => thread.start());
  }

  #end(node: number, thread: ReplayThread): void {
    this.#threads.delete(node);
    this.#ending.add(thread);
    void thread.end().finally(() => this.#ending.delete(thread));
  }
}
