/** Replays the calls of one simulated node on a thread of its own, and compares the results by a hash. */
import { performance } from 'node:perf_hooks';
import { setTimeout } from 'node:timers';
import { MessageChannel, type MessagePort, Worker, receiveMessageOnPort } from 'node:worker_threads';
import { messageOf } from '../../lib/errors.ts';
import type { HostCall, HostResult } from '../engine/host.ts';
import { RunHash, hashResult } from '../engine/run-hash.ts';
import type { PackedDisk } from '../engine/sim-disk.ts';
import { type SimThreadAnswer, type SimThreadMessage, type SimThreadStart, packCalls } from './sim-thread.ts';

/** A batch is sent when it has this many calls, or after this time. */
const BATCH_CALLS_MAX = 256;
const BATCH_MS = 100;
/** How far the thread may lag: queued calls take memory. */
const BEHIND_CALLS_MAX = 60_000;
/** While waiting for a thread that catches up. */
const POLL_EVERY_MS = 1;

interface ReplayOptions {
  readonly node: number;
  /** The seed of the node's disk. */
  readonly seed: string;
  readonly disk: PackedDisk;
  /** The thread's program. */
  readonly entry: URL;
  /** A thread without progress for longer has failed. */
  readonly timeoutMs: number;
  /** Called at most once: when its results differ, it hangs, or it has ended by itself. */
  readonly onFailure: (why: string) => void;
}

export class ReplayThread {
  readonly #options: ReplayOptions;
  readonly #port: MessagePort;
  readonly #farPort: MessagePort;
  /** Undefined before {@link start}. */
  #worker: Worker | undefined;
  /** The hash of all results so far. */
  readonly #hash: RunHash = new RunHash();
  #batch: HostCall[] = [];
  #sentCount = 0;
  #doneCount = 0;
  /** When it last got work while idle, or made progress. */
  #busySinceMs = 0;
  #isEnding = false;
  #hasFailed = false;

  constructor(options: ReplayOptions) {
    const { port1, port2 } = new MessageChannel();
    this.#options = options;
    this.#port = port1;
    this.#farPort = port2;
    port1.on('message', (answer: SimThreadAnswer) => this.#onAnswer(answer));
    port1.unref();
    // Packed now, before the disk changes.
    this.#post({ kind: 'disk', disk: options.disk });
  }

  /** Does nothing when the node is down already. Resolves when the thread is ready. */
  async start(): Promise<void> {
    if (this.#isEnding || this.#worker !== undefined) return;
    const worker = this.#newWorker();
    this.#worker = worker;
    await new Promise((resolve) => {
      this.#port.once('message', resolve);
      worker.once('exit', resolve);
    });
  }

  repeat(call: HostCall, result: HostResult): void {
    hashResult(this.#hash, result);
    this.#batch.push(call);
    if (this.#batch.length === 1) setTimeout(() => this.#send(), BATCH_MS).unref();
    if (this.#batch.length === BATCH_CALLS_MAX) this.#send();
  }

  /** See `NodeHost.isAhead`. */
  get isBehind(): boolean {
    return this.#isBehindBy(BEHIND_CALLS_MAX);
  }

  /** Resolves when the thread has replayed everything, or has failed. */
  async catchUp(): Promise<void> {
    this.#send();
    void this.start();
    while (this.#isBehindBy(0)) await new Promise((resolve) => setTimeout(resolve, POLL_EVERY_MS));
  }

  /** The node is down. Resolves when its thread has replayed everything and ended. */
  async end(): Promise<void> {
    if (this.#worker === undefined) return this.terminate();
    this.#send();
    this.#isEnding = true;
    this.#post({ kind: 'end' });
    await new Promise((resolve) => this.#worker?.once('exit', resolve));
  }

  /** Ends the thread at once. */
  async terminate(): Promise<void> {
    this.#isEnding = true;
    this.#batch = [];
    this.#sentCount = this.#doneCount;
    this.#port.close();
    await this.#worker?.terminate();
  }

  #send(): void {
    if (this.#batch.length === 0) return;
    if (this.#sentCount === this.#doneCount) this.#busySinceMs = performance.now();
    this.#sentCount += this.#batch.length;
    const calls = packCalls(this.#batch);
    this.#post({ kind: 'calls', calls, hash: this.#hash.hex() }, [calls.buffer]);
    this.#batch = [];
  }

  #post(message: SimThreadMessage, transfer: readonly ArrayBuffer[] = []): void {
    this.#port.postMessage(message, transfer);
  }

  #onAnswer(answer: SimThreadAnswer): void {
    this.#busySinceMs = performance.now();
    if (answer.kind === 'done') this.#doneCount += answer.count;
    else this.#fail(answer.why);
  }

  #fail(why: string): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.#options.onFailure(`Cannot run node ${this.#options.node}: ${why}`);
  }

  /** Whether more than `count` calls are left to replay. */
  #isBehindBy(count: number): boolean {
    if (this.#hasFailed || this.#sentCount - this.#doneCount <= count) return false;
    const { timeoutMs } = this.#options;
    if (performance.now() - this.#busySinceMs <= timeoutMs) return true;
    this.#fail(`its thread has done nothing for ${timeoutMs} ms`);
    return false;
  }

  #newWorker(): Worker {
    const { node, seed, entry } = this.#options;
    const start: SimThreadStart = { seed, port: this.#farPort };
    const worker = new Worker(entry, {
      workerData: start,
      transferList: [this.#farPort],
      name: `simulated node ${node}`,
      // The thread runs compiled code. A flag of the process, such as `--input-type`, would break it.
      execArgv: [],
      // Nodes make much short-lived garbage, of which each thread would collect 50 MB by default.
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
      // A thread's output must never reach the screen by itself.
      stdout: true,
      stderr: true,
    });
    worker.on('error', (error) => this.#fail(messageOf(error)));
    worker.once('exit', () => {
      // Its last messages may still be in the port.
      for (
        let last = receiveMessageOnPort(this.#port);
        last !== undefined;
        last = receiveMessageOnPort(this.#port)
      )
        this.#onAnswer(last.message);
      if (!this.#isEnding) this.#fail('its thread has ended');
    });
    worker.unref();
    return worker;
  }
}
